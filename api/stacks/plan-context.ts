/**
 * Creates the context for running request handlers as a dry run (a plan). The handlers work on a
 * copy of the cluster state, so nothing actually changes.
 */
import { newSeededRandom } from '../../lib/random.ts'
import type { planDeployment } from '../../manager/requests/stacks.ts'
import type { View } from '../../manager/store/view.ts'
import { emptyCaller } from '../../proto/gen/control.ts'

/**
 * Returns the context for a dry run. New objects get temporary IDs from a seeded random generator.
 * The seed is the Raft log index, so the same cluster state always gives the same IDs.
 */
export function newPlanContext(view: View, wallMs: number): Parameters<typeof planDeployment>[2] {
  return {
    now: view.timeMs,
    wallMs,
    random: newSeededRandom(view.index),
    caller: emptyCaller,
    managers: [],
  }
}
