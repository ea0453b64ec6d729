/** Gives `--accept-loss` to the commands whose steps the managers refuse if they would lose data. */
import type { CommandSpec, FlagSpec, Invocation } from './command.ts'

const LOSS_FLAG: FlagSpec = {
  flags: '--accept-loss <VOLUME>',
  help: 'Go on although this volume would lose data',
  isList: true,
}

/** The commands of each group. Those at the top level have the empty one. */
const COMMANDS: Readonly<Record<string, readonly string[]>> = {
  '': ['leave'],
  stack: ['deploy', 'rollback'],
  service: ['create', 'update', 'rollback', 'run'],
  node: ['update', 'rm'],
  swarm: ['leave'],
  machine: ['rm'],
  volume: ['promote', 'restore', 'import', 'adopt', 'forget', 'rm'],
}

/** Returns whether the user lets a restore or an import take the place of the volume's data. */
export function mayReplace({ flags, client }: Invocation, volume: string): boolean {
  return flags.has('replace') || client.acceptedLosses.includes(volume)
}

/** Returns the command with the flag, if it is one of them. Its client sends the flag's values. */
export function withLossFlag(group: string, spec: CommandSpec): CommandSpec {
  if (!COMMANDS[group]?.includes(spec.name)) return spec
  return {
    ...spec,
    flags: [...spec.flags, LOSS_FLAG],
    run: (given) => {
      const volumes = given.flags.list('accept-loss')
      if (volumes.length === 0) return spec.run(given)
      // The client is created on demand, because `machine rm` works without one.
      const { args, flags, world, hostFlags } = given
      return spec.run({
        args,
        flags,
        world,
        hostFlags,
        get client() {
          return given.client.accepting(volumes)
        },
      })
    },
  }
}
