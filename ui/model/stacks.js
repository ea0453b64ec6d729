/** Derives the stacks from service labels. */
import { compareText, isJob, sortByName, stackOf } from './cluster-state.js'
import { statusOfService } from './status.js'

/** @import { ClusterState } from './cluster-state.js' */
/** @import { Status, Tone } from './status.js' */

/** @type {Tone[]} */
const WORST_FIRST = ['failed', 'waiting', 'starting', 'running', 'stopped']

/** Returns the stacks by name. The name of a stack is also its ID. @param {ClusterState} state */
export function listStacks(state) {
  return [...Map.groupBy(sortByName(state.services), stackOf)]
    .filter(([name]) => name !== '')
    .sort(([a], [b]) => compareText(a, b))
    .map(([ID, services]) => {
      const lasting = services.filter((service) => !isJob(service))
      return {
        ID,
        services,
        status: combine(services.map(statusOfService)),
        running: lasting.reduce((sum, { Running }) => sum + Running, 0),
        desired: lasting.reduce((sum, { Desired }) => sum + Desired, 0),
        updatedMs: Math.max(...services.map(({ Updated }) => Updated)),
      }
    })
}

/** @param {Status[]} statuses @returns {Status} */
function combine(statuses) {
  const tone =
    WORST_FIRST.find((each) => statuses.some((status) => status.tone === each)) ?? 'stopped'
  if (tone === 'failed' && statuses.every((status) => status.tone === tone))
    return { tone, word: 'down' }
  if (tone === 'failed' || tone === 'waiting') return { tone, word: 'degraded' }
  return { tone, word: tone === 'starting' ? 'deploying' : tone }
}
