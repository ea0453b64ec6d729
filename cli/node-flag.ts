/**
 * Lets commands for containers and images take `--node` after the command's name, as in `tsswarm
 * run --node h2 IMAGE`. Before the command's name, the flag works for all commands (`run.ts`).
 */
import type { CommandSpec } from './command.ts'

/** Returns the command with the additional flag `--node`. */
export function withNodeFlag(spec: CommandSpec): CommandSpec {
  return {
    ...spec,
    flags: [...spec.flags, { flags: '--node <NODE>', help: 'Use this node of the swarm' }],
    run: (invocation) => {
      const node = invocation.flags.text('node')
      const { client } = invocation
      return spec.run({ ...invocation, client: node === undefined ? client : client.atNode(node) })
    },
  }
}
