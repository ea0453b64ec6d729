/** `tsswarm swarm reconnect` tells a node the new addresses of its swarm's managers. */
import { CONTROL_PORT } from '../../rules/swarm-ports.ts'
import type { CommandSpec } from '../command.ts'

const DEFAULT_PORT = new RegExp(`:${CONTROL_PORT}$`)

export const reconnectCommand: CommandSpec = {
  name: 'reconnect',
  summary: 'Find the managers after all of them got new addresses',
  args: '<address...>',
  flags: [],
  examples: ['tsswarm swarm reconnect 10.1.0.1 10.1.0.2 10.1.0.3'],
  run: async ({ args, flags, world, client }) => {
    const found = await client.ask('POST /reconnect', { body: { RemoteAddrs: args } })
    if (flags.has('json')) world.print(JSON.stringify(found))
    else
      for (const manager of found)
        world.print(`Found manager ${manager.NodeID} at ${manager.Addr}.`)
    if (found.length > 0 && !flags.has('json'))
      world.warn(
        "Check with 'tsswarm node ls' on a manager that this node becomes ready. A restored swarm does not know a node that joined after its backup.",
      )
    const count = new Set(args.map((addr) => addr.replace(DEFAULT_PORT, ''))).size
    if (found.length < count)
      world.warn(
        `WARNING: no manager of this swarm answered at ${count - found.length} of the ${count} addresses: run the command again when they are up`,
      )
  },
}
