/** `tsswarm notify` manages the destinations of notifications (docs/notifications.md). */
import { type CommandSpec, forEachArgument, type Invocation } from '../command.ts'
import { withNodeFlag } from '../node-flag.ts'
import { FORMAT_FLAG, NO_TRUNC_FLAG, QUIET_NAMES_FLAG } from '../text/list.ts'
import { ADD_FLAGS, readDestination } from './add.ts'
import { printDestinations } from './list.ts'

export const notifyCommands: readonly CommandSpec[] = [
  {
    name: 'add',
    summary: 'Send problems and results to a chat, a webhook or by e-mail, or send a heartbeat',
    args: '<name> [url]',
    flags: ADD_FLAGS,
    examples: [
      'tsswarm notify add chat --type slack',
      'tsswarm notify add alive --type heartbeat',
      'tsswarm notify add monitor https://monitor.example.com/hook',
      'tsswarm notify add mail smtp://mail.example.com --user swarm --from swarm@example.com --to ops@example.com',
    ],
    run: async (invocation) => {
      const { args, flags, world, client } = invocation
      const added = await client.ask('POST /destinations', {
        body: await readDestination(invocation),
      })
      if (flags.has('json')) return world.print(JSON.stringify(added))
      world.print(args[0] ?? '')
      world.warn(`Try it with: tsswarm notify test ${args[0]}`)
    },
  },
  {
    name: 'ls',
    aliases: ['list'],
    summary: 'List the destinations, and whether their messages arrive',
    args: '',
    flags: [FORMAT_FLAG, NO_TRUNC_FLAG, QUIET_NAMES_FLAG],
    examples: ['tsswarm notify ls'],
    run: async (invocation) =>
      printDestinations(invocation, await invocation.client.ask('GET /destinations', {})),
  },
  {
    name: 'rm',
    aliases: ['remove'],
    summary: 'Remove destinations, and the messages that wait for them',
    args: '<destination...>',
    flags: [],
    examples: ['tsswarm notify rm chat'],
    run: (invocation) => changeEach(invocation, 'DELETE /destinations/:id'),
  },
  withNodeFlag({
    name: 'test',
    summary: 'Send a test message',
    args: '<destination...>',
    flags: [],
    examples: ['tsswarm notify test chat', 'tsswarm notify test --node manager2 chat'],
    run: (invocation) => forEachArgument(invocation.args, (name) => test(invocation, name)),
  }),
  {
    name: 'resume',
    summary: 'Send messages again after a restore of the swarm',
    args: '<destination...>',
    flags: [],
    examples: ['tsswarm notify resume chat'],
    run: (invocation) => changeEach(invocation, 'POST /destinations/:id/resume'),
  },
]

function changeEach(
  { args, flags, world, client }: Invocation,
  key: 'DELETE /destinations/:id' | 'POST /destinations/:id/resume',
): Promise<void> {
  return forEachArgument(args, async (name) => {
    await client.ask(key, { id: name })
    world.print(flags.has('json') ? JSON.stringify({ Name: name }) : name)
  })
}

async function test({ flags, world, client }: Invocation, name: string): Promise<void> {
  if (world.columns !== undefined && !flags.has('json')) world.warn(`Sending to ${name} ...`)
  const result = await client.ask('POST /destinations/:id/test', { id: name })
  const node = result.Node
  if (result.Delivered !== true)
    throw new Error(`the message from ${node} did not reach ${name}: ${result.Error ?? ''}`)
  world.print(
    flags.has('json')
      ? JSON.stringify({ Name: name, Node: node })
      : `${name} has accepted a test message from ${node}`,
  )
}
