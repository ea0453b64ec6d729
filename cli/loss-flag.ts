/** Gives `--accept-loss` to the commands whose steps the managers refuse if they would lose data. */
import type { CommandSpec, FlagSpec } from './command.ts'

const LOSS_FLAG: FlagSpec = {
  flags: '--accept-loss <VOLUME>',
  help: 'Go on although this volume would lose data',
  isList: true,
}

const COMMANDS: Readonly<Record<string, readonly string[]>> = {
  stack: ['deploy', 'rollback'],
  service: ['create', 'update', 'rollback', 'run'],
  node: ['update', 'rm'],
  swarm: ['leave'],
  machine: ['rm'],
  volume: ['promote', 'restore', 'import', 'adopt', 'forget', 'rm'],
}

/** Returns the command with the flag, if it is one of them. Its client sends the flag's values. */
export function withLossFlag(group: string, spec: CommandSpec): CommandSpec {
  if (!COMMANDS[group]?.includes(spec.name)) return spec
  return {
    ...spec,
    flags: [...spec.flags, LOSS_FLAG],
    run: (given) => {
      const volumes = given.flags.list('accept-loss')
      return spec.run(
        volumes.length === 0 ? given : { ...given, client: given.client.accepting(volumes) },
      )
    },
  }
}
