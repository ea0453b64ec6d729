/**
 * `tsswarm role` lists roles and manages user-defined ones. A role lists the verbs that are allowed
 * on each kind of object (docs/access.md).
 */
import { type CommandSpec, type FlagSpec, forEachArgument, type Invocation } from '../command.ts'
import { FORMAT_FLAG, NO_TRUNC_FLAG, printListing, QUIET_NAMES_FLAG } from '../text/list.ts'
import { usageError } from '../usage-error.ts'

const ALLOW_FLAG: FlagSpec = {
  flags: '--allow <KIND:VERBS>',
  help: 'Allow these verbs, such as service:read,logs or config:* (required)',
  isList: true,
}

export const roleCommands: readonly CommandSpec[] = [
  {
    name: 'create',
    summary: 'Create a role',
    args: '<name>',
    flags: [ALLOW_FLAG],
    examples: ['tsswarm role create support --allow service:read,logs --allow node:read'],
    run: async (invocation) => {
      const [name = ''] = invocation.args
      const body = { Name: name, Permissions: readPermissions(invocation) }
      await invocation.client.ask('POST /roles', { body })
      printName(invocation, name)
    },
  },
  {
    name: 'update',
    summary: "Replace a role's permissions, including for existing tokens",
    args: '<role>',
    flags: [ALLOW_FLAG],
    examples: ['tsswarm role update support --allow service:read,logs,update --allow node:read'],
    run: async (invocation) => {
      const [name = ''] = invocation.args
      const body = { Permissions: readPermissions(invocation) }
      await invocation.client.ask('POST /roles/:name', { name, body })
      printName(invocation, name)
    },
  },
  {
    name: 'ls',
    aliases: ['list'],
    summary: 'List roles with their permissions',
    args: '',
    flags: [FORMAT_FLAG, NO_TRUNC_FLAG, QUIET_NAMES_FLAG],
    examples: ['tsswarm role ls --no-trunc'],
    run: listRoles,
  },
  {
    name: 'rm',
    aliases: ['remove'],
    summary: 'Remove roles that no token uses',
    args: '<role...>',
    flags: [],
    examples: ['tsswarm role rm support'],
    run: (invocation) =>
      forEachArgument(invocation.args, async (name) => {
        await invocation.client.ask('DELETE /roles/:name', { name })
        printName(invocation, name)
      }),
  },
]

function readPermissions({ flags }: Invocation): readonly string[] {
  if (!flags.isGiven('allow')) throw usageError('--allow is required, such as --allow service:read')
  return flags.list('allow').flatMap((text) => {
    const [kind, verbs] = text.split(/:(.*)/s)
    if (verbs === undefined)
      throw usageError(`invalid argument "${text}" for "--allow": use KIND:VERB,VERB`)
    return verbs.split(',').map((verb) => `${kind}:${verb}`)
  })
}

function printName({ flags, world }: Invocation, name: string): void {
  world.print(flags.has('json') ? JSON.stringify({ Name: name }) : name)
}

async function listRoles({ flags, world, client }: Invocation): Promise<void> {
  const roles = await client.ask('GET /roles', {})
  printListing(world, flags, {
    rows: roles.map((role) => ({
      Name: role.Name,
      Type: role.BuiltIn ? 'built-in' : 'custom',
      Permissions: formatPermissions(role.Permissions),
    })),
    columns: [
      { cell: '{{.Name}}', weight: 3 },
      { cell: '{{.Type}}', weight: 1 },
      { cell: '{{.Permissions}}', weight: 2, widthMin: 20 },
    ],
    quiet: '{{.Name}}',
    raw: { name: 'Name', permissions: 'Permissions' },
    configKey: 'rolesFormat',
    objects: roles,
  })
}

/** Formats permissions in `--allow` syntax, such as `service:read,logs node:read`. */
function formatPermissions(permissions: readonly string[]): string {
  const byKind = Map.groupBy(permissions, (permission) => permission.split(':')[0])
  return [...byKind]
    .map(([kind, ofKind]) => `${kind}:${ofKind.map((each) => each.split(':')[1]).join(',')}`)
    .join(' ')
}
