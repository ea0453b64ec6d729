/** Prints what the daemon says about a change, such as where its volumes live, on stderr. */
import type { PlanJson } from '../../rules/api/stacks.ts'
import type { World } from '../command.ts'

export function printNotes(
  world: World,
  reply: Pick<PlanJson, 'Notes' | 'Warnings'>,
  warningPrefix = 'warning: ',
): void {
  for (const note of reply.Notes ?? []) world.warn(`note: ${note}`)
  for (const warning of reply.Warnings ?? []) world.warn(`${warningPrefix}${warning}`)
}
