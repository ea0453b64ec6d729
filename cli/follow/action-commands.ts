/** Declares `follow pause`, `follow resume` and `follow run`, for services and for stacks. */
import { type CommandSpec, deriveCommand, type FlagSpec } from '../command.ts'

/** The former spellings of these commands were flags of `follow`. */
export const ACTION_FLAGS: readonly FlagSpec[] = [
  { flags: '--check', help: 'Same as follow run', isHidden: true },
  { flags: '--pause', help: 'Same as follow pause', isHidden: true },
  { flags: '--resume', help: 'Same as follow resume', isHidden: true },
  { flags: '--retry', help: 'Try the versions that failed again', isHidden: true },
]

/** Returns the command `follow` and its actions. */
export function withActions(
  follow: CommandSpec,
  kind: 'service' | 'stack',
): readonly CommandSpec[] {
  const [what, example] = kind === 'stack' ? ['commit', 'shop'] : ['image', 'web']
  const derive = (verb: string, summary: string, ...flags: readonly string[]): CommandSpec =>
    deriveCommand(follow, {
      name: `follow ${verb}`,
      summary,
      args: `<${kind}...>`,
      flags: [...flags, 'quiet'],
      implied: verb === 'run' ? 'check' : verb,
      examples: [`tsswarm ${kind} follow ${verb} ${example}`],
    })
  return [
    follow,
    derive('pause', `Deploy no new ${what}s`),
    derive('resume', `Deploy new ${what}s again, with your rights`, 'retry', 'detach'),
    derive('run', `Look for a new ${what} now, and deploy it`, 'detach'),
  ]
}
