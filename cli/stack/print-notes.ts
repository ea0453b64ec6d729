/** Prints what the daemon says about a change, such as where its volumes live, on stderr. */
import { type Json, textsAt } from '../../lib/json/json.ts'
import type { World } from '../command.ts'

export function printNotes(world: World, reply: Json, warningPrefix = 'warning: '): void {
  for (const note of textsAt(reply, 'Notes')) world.warn(`note: ${note}`)
  for (const warning of textsAt(reply, 'Warnings')) world.warn(`${warningPrefix}${warning}`)
}
