/** Derives the stacks from service labels, and from the branches that wait for a first deployment. */
import { compareText, isJob, sortByName, stackOf } from './cluster-state.js'
import { statusOfService } from './status.js'

/** @import { BranchJson } from '../../rules/api/following.ts' */
/** @import { ClusterState } from './cluster-state.js' */
/** @import { Status, Tone } from './status.js' */

/** @type {Tone[]} */
const WORST_FIRST = ['failed', 'waiting', 'starting', 'running', 'stopped']
/** @type {Status} */
const FAILED = { tone: 'failed', word: 'not deployed' }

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

/** Returns the stack of a branch that has no services yet. @param {BranchJson} branch @returns {ReturnType<typeof listStacks>[number]} */
export function toUndeployedStack(branch) {
  const { Stack, State, Checking, Commits } = branch
  /** @type {Status} */
  const idle =
    State === 'deploying' || Checking || (State === 'following' && branch.Deployed === '')
      ? { tone: 'starting', word: 'deploying' }
      : { tone: 'stopped', word: State === 'paused' ? 'paused' : 'no services' }
  const status = findBranchFault(branch) ? FAILED : idle
  const updatedMs = Commits[0] ? Date.parse(Commits[0].StartedAt) : 0
  return { ID: Stack, services: [], status, running: 0, desired: 0, updatedMs }
}

/** Returns why the newest commit of the branch is not deployed, if that needs a user. @param {BranchJson} branch */
export function findBranchFault({ State, Message, Head, Failed }) {
  const hasFailed = State === 'following' && Failed.includes(Head)
  return hasFailed || State === 'failing' || State === 'denied' ? Message : ''
}
