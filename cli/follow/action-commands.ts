/** Declares `follow pause`, `follow resume` and `follow run`, for services and for stacks. */

import type { CommandSpec, FlagSpec } from '../command.ts'

const RETRY: FlagSpec = { flags: '--retry', help: 'Try the versions that failed again' }
const DETACH: FlagSpec = { flags: '-d, --detach', help: 'Do not wait for the deployment' }
const QUIET: FlagSpec = { flags: '-q, --quiet', help: 'Only display names, and no progress' }

/** Returns the command `follow` and its actions. */
export function withActions(
  follow: CommandSpec,
  kind: 'service' | 'stack',
): readonly CommandSpec[] {
  const [what, example] = kind === 'stack' ? ['commit', 'shop'] : ['image', 'web']
  const declare = (
    verb: 'pause' | 'resume' | 'run',
    summary: string,
    ...flags: readonly FlagSpec[]
  ): CommandSpec => ({
    name: `follow ${verb}`,
    summary,
    args: `<${kind}...>`,
    flags: [...flags, QUIET],
    examples: [`tsswarm ${kind} follow ${verb} ${example}`],
    run: async (given) => {
      const { runAction } =
        kind === 'stack' ? await import('../git/actions.ts') : await import('./tag-actions.ts')
      await runAction(given, verb === 'run' ? 'check' : verb)
    },
  })
  return [
    follow,
    declare('pause', `Deploy no new ${what}s`),
    declare('resume', `Deploy new ${what}s again, with your rights`, RETRY, DETACH),
    declare('run', `Look for a new ${what} now, and deploy it`, DETACH),
  ]
}
