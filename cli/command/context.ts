/**
 * `tsswarm context` saves the addresses of swarms under names, and switches between them
 * (docs/contexts.md). These commands talk to no daemon, except to end a removed context's sign-in.
 */
import type { Json } from '../../lib/json/json.ts'
import { parseEndpoint } from '../client-endpoint.ts'
import { type CommandSpec, forEachArgument, type Invocation } from '../command.ts'
import { findSetting, LOCAL_CONTEXT } from '../context/choice.ts'
import {
  type Context,
  checkContextName,
  DEFAULT_CONTEXT,
  findContext,
  getContext,
  readContexts,
  removeContext,
  saveContext,
  useContext,
} from '../context/store.ts'
import { INSPECT_FORMAT_FLAG, inspect } from '../inspect.ts'
import { endSignIn, forgetSignIn } from '../sign-in/commands.ts'
import { FORMAT_FLAG, NO_TRUNC_FLAG, printListing, QUIET_NAMES_FLAG } from '../text/list.ts'
import { usageError } from '../usage-error.ts'

export const contextCommands: readonly CommandSpec[] = [
  {
    name: 'create',
    summary: "Save the addresses of a swarm's managers under a name",
    args: '<name> <address...>',
    flags: [{ flags: '-f, --force', help: 'Replace the addresses if the context exists' }],
    refused: { docker: "give the managers' addresses after the name" },
    examples: [
      'tsswarm context create shop ssh://root@m1 ssh://root@m2 ssh://root@m3',
      'tsswarm context create --force lab tcp://10.0.0.1:2376',
    ],
    run: create,
  },
  {
    name: 'ls',
    aliases: ['list'],
    summary: 'List contexts, and mark the one in use',
    args: '',
    flags: [FORMAT_FLAG, NO_TRUNC_FLAG, QUIET_NAMES_FLAG],
    examples: ['tsswarm context ls'],
    run: list,
  },
  {
    name: 'use',
    summary: 'Choose the context for later commands',
    args: '<context>',
    flags: [],
    examples: ['tsswarm context use shop', 'tsswarm context use default'],
    run: async (invocation) => {
      const { args, world } = invocation
      const [name = ''] = args
      useContext(world.env, name)
      printName(invocation, name)
      const setting = findSetting({ host: undefined, context: undefined }, world.env)
      if (setting !== undefined && setting.value !== name)
        world.warn(`WARNING: ${setting.source} takes precedence: unset it to use the context`)
    },
  },
  {
    name: 'inspect',
    summary: 'Show the details of contexts, or of the one in use',
    args: '[context...]',
    flags: [INSPECT_FORMAT_FLAG],
    examples: ['tsswarm context inspect shop', "tsswarm context inspect --format '{{.Name}}'"],
    run: inspectContexts,
  },
  {
    name: 'rm',
    aliases: ['remove'],
    summary: 'Remove contexts, without changing their swarms',
    args: '<context...>',
    flags: [
      {
        flags: '-f, --force',
        help: 'Also remove the current context, or one that cannot sign out',
      },
    ],
    examples: ['tsswarm context rm lab'],
    run: (invocation) => forEachArgument(invocation.args, (name) => remove(invocation, name)),
  },
]

async function create(invocation: Invocation): Promise<void> {
  const { args, flags, world } = invocation
  const [name = '', ...addresses] = args
  checkContextName(name)
  for (const address of addresses) parseEndpoint(address, 'invalid address')
  const before = findContext(world.env, name)
  if (before !== undefined && !flags.has('force'))
    throw new Error(`the context "${name}" already exists: --force replaces its addresses`)
  const machines = before?.machines ?? []
  saveContext(world.env, { name, addresses: [...new Set(addresses)], machines })
  printName(invocation, name)
}

async function list(invocation: Invocation): Promise<void> {
  const { flags, world, hostFlags } = invocation
  const contexts = [LOCAL_CONTEXT, ...readContexts(world.env).contexts]
  const used = findNameInUse(invocation)
  printListing(world, flags, {
    rows: contexts.map(({ name, addresses }) => ({
      Name: name,
      Current: name === used ? '*' : '',
      Addresses: addresses.join(', '),
    })),
    columns: [
      { cell: '{{.Name}}', weight: 3 },
      { cell: '{{.Current}}', weight: 2 },
      { cell: '{{.Addresses}}', weight: 1, widthMin: 20 },
    ],
    quiet: '{{.Name}}',
    objects: contexts.map((context) => toJson(context, used)),
  })
  const setting = findSetting(hostFlags, world.env)
  if (setting?.kind === 'address' && !flags.has('quiet') && !flags.has('json'))
    world.warn(`WARNING: no context is in use, because ${setting.source} takes precedence`)
}

async function inspectContexts(invocation: Invocation): Promise<void> {
  const { args, flags, world } = invocation
  const used = findNameInUse(invocation)
  const refs = args.length > 0 || used === undefined ? args : [used]
  if (refs.length === 0)
    throw usageError('no context is in use, because an address takes precedence: name a context')
  await inspect(world, flags, {
    refs,
    find: async (name) =>
      toJson(name === DEFAULT_CONTEXT ? LOCAL_CONTEXT : getContext(world.env, name), used),
  })
}

async function remove(invocation: Invocation, name: string): Promise<void> {
  const { flags, world } = invocation
  if (name === DEFAULT_CONTEXT)
    throw new Error(`the context "${name}" stands for this machine's daemon, and cannot be removed`)
  if (name === readContexts(world.env).current && !flags.has('force'))
    throw new Error(`"${name}" is the current context: choose another one first, or use --force`)
  const context = getContext(world.env, name)
  await endSignIn(world, context).catch((error: unknown) => {
    if (!flags.has('force')) throw error
    forgetSignIn(world, context)
  })
  removeContext(world.env, name)
  printName(invocation, name)
}

function findNameInUse({ hostFlags, world }: Invocation): string | undefined {
  const setting = findSetting(hostFlags, world.env)
  if (setting === undefined) return readContexts(world.env).current
  return setting.kind === 'context' ? setting.value : undefined
}

function toJson({ name, addresses, machines }: Context, used: string | undefined): Json {
  return {
    Name: name,
    Current: name === used,
    Addresses: addresses,
    Machines: machines.map((each) => ({
      Name: each.name,
      NodeID: each.nodeId,
      Address: each.address,
    })),
  }
}

function printName({ flags, world }: Invocation, name: string): void {
  world.print(flags.has('json') ? JSON.stringify({ Name: name }) : name)
}
