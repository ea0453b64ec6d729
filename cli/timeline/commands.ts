/** The commands `timeline` and `checkpoint`, which stacks and volumes both have. */
import type { CommandSpec, FlagSpec } from '../command.ts'
import { FORMAT_FLAG, NO_TRUNC_FLAG } from '../text/list.ts'
import type { SubjectKind } from './follow.ts'

export const AT_FLAG: FlagSpec = {
  flags: '--at <TIME>',
  help: "Go back to this time ('10 minutes ago', 14:30) or point of the timeline",
}

export function newTimelineCommands(kind: SubjectKind, example: string): readonly CommandSpec[] {
  return [
    {
      name: 'checkpoint',
      summary: `Make a point to go back to for a ${kind} now`,
      args: `<${kind}>`,
      flags: [{ flags: '-q, --quiet', help: 'Only display the point' }],
      examples: [`tsswarm ${kind} checkpoint ${example}`],
      run: async (given) => (await import('./checkpoint.ts')).takeCheckpoint(given, kind),
    },
    {
      name: 'timeline',
      summary: `List what has happened to a ${kind}, and the points to go back to`,
      args: `<${kind}>`,
      flags: [
        { flags: '--no-backups', help: 'Do not read the repositories of the backups' },
        FORMAT_FLAG,
        NO_TRUNC_FLAG,
        { flags: '-q, --quiet', help: 'Only display the points' },
      ],
      examples: [`tsswarm ${kind} timeline ${example}`],
      run: async (given) => (await import('./list.ts')).listTimeline(given, kind),
    },
  ]
}
