/**
 * Lets container and image commands accept `--node` after the command name, as in `tsswarm run
 * --node h2 IMAGE`. All commands accept it before the command name (`run.ts`).
 */
import type { CommandSpec } from './command.ts'

/** Returns the command with a `--node` flag added. */
export function withNodeFlag(spec: CommandSpec): CommandSpec {
  return {
    ...spec,
    flags: [...spec.flags, { flags: '--node <NODE>', help: 'Swarm node to act on' }],
    run: (invocation) => {
      const node = invocation.flags.text('node')
      const { client } = invocation
      return spec.run({ ...invocation, client: node === undefined ? client : client.atNode(node) })
    },
  }
}
