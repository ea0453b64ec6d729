/**
 * Promotes a standby by itself if the volume has `max-loss` and its home is down. It waits until
 * the tasks there have certainly been fenced. A home that returns before then loses nothing.
 * A complete mirror is the fence itself, so it takes over at once.
 */

import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import type { Task } from '../../proto/gen/objects.ts'
import type { OperationCause, SwarmVolume } from '../../proto/gen/volumes.ts'
import { emptyMirrorLink } from '../../proto/gen/volumes.ts'
import { hasReason } from '../../rules/reasons/codes.ts'
import { describeDifference, hasDifference } from '../model/damage/difference.ts'
import { getFenceMs, getStopGraceMs, isFenced } from '../model/disconnect.ts'
import { nameOfNode } from '../model/node.ts'
import { isInDoubt } from '../model/volumes/copies.ts'
import { isHomeLost } from '../model/volumes/homes.ts'
import { findWritingMs, getLossMs, listUnended } from '../model/volumes/loss.ts'
import { hasCompleteMirror } from '../model/volumes/mirror-link.ts'
import { UNDER_WAY } from '../model/volumes/placement.ts'
import {
  getStandby,
  listHomeGroup,
  type PromotionPlan,
  planFailover,
  planTakeover,
} from '../model/volumes/promotion.ts'
import { beginOperation } from './operations.ts'
import type { Moment, Step } from './step.ts'

const RECHECK_MS = 5 * SECOND_MS
/** A host that shuts down still stops its tasks and syncs its volumes after its goodbye. */
const LAST_WRITES_MS = MINUTE_MS

/** Passes `max-loss` on to the home. A lost home keeps the fence that it was given last. */
export const orderMaxLoss: Step = ({ view, now }, volume) => {
  const orderedMaxLossMs = volume.settings?.maxLossMs ?? 0
  if (orderedMaxLossMs === volume.orderedMaxLossMs || isHomeLost(view, volume)) return {}
  return { volumes: [{ ...volume, orderedMaxLossMs, orderedMaxLossSinceMs: now }] }
}

export const failOver: Step = (round, volume) => {
  const { view, now } = round
  const home = view.nodes.get(volume.nodeId)
  if (home === undefined || !volume.settings?.maxLossMs || volume.users.length === 0) return {}
  const group = listHomeGroup(view, volume)
  if (group.some(isInDoubt)) return { nextMs: now + RECHECK_MS }
  const tasks = listUnended(view, group)
  const isEndless = group.some((each) => findWritingMs(view, each, { takenMs: 0 }) === undefined)
  const plan = home.isAbsencePlanned
    ? `${nameOfNode(home)} was stopped on purpose, and has writes that no standby has`
    : (findUnfenced(tasks) ??
      findBusy(group) ??
      (isEndless ? 'a service has no --disconnect-stop-after' : planFailover(view, volume, round)))
  if (typeof plan === 'string')
    return { hindrance: `it does not fail over, because ${plan}`, nextMs: now + RECHECK_MS }
  const last = volume.outcomes.at(-1)
  const fencedMs = home.stateSinceMs + Math.max(0, ...tasks.map(({ spec }) => getFenceMs(spec)))
  const atMs = Math.max(fencedMs, last?.error ? last.endedMs + RECHECK_MS : 0)
  return now < atMs ? { nextMs: atMs } : { volumes: beginPromotion(round, plan, 'lost-home') }
}

export const failOverToMirror: Step = (round, volume) => {
  const { view, now } = round
  const { mirror, users, outcomes } = volume
  if (mirror === undefined || users.length === 0) return {}
  const last = outcomes.at(-1)
  const failedMs = last?.kind === 'promote' && last.error !== '' ? last.endedMs : -RECHECK_MS
  const { fault, completedMs } = mirror.link ?? emptyMirrorLink
  // A home whose file system has only failed can start it again, so its mirror gets one attempt.
  const isDue =
    isHomeLost(view, volume) || fault === 'lost' || (fault === 'failed' && failedMs < completedMs)
  if (!isDue) return {}
  const group = listHomeGroup(view, volume)
  if (group.some(isInDoubt)) return { nextMs: now + RECHECK_MS }
  const home = view.nodes.get(volume.nodeId)
  const isShutDown = hasReason(home?.status, 'shut-down')
  // A home that was shut down comes back, and its copy may be the only good one.
  const differing = isShutDown ? group.find(hasDifference) : undefined
  const plan =
    findBusy(group) ??
    (differing && describeDifference(view, differing)) ??
    planTakeover(view, volume, mirror.nodeId)
  if (typeof plan === 'string')
    return { hindrance: `it does not fail over, because ${plan}`, nextMs: now + SECOND_MS }
  const graceMs = Math.max(0, ...listUnended(view, group).map(({ spec }) => getStopGraceMs(spec)))
  const quietMs = home && isShutDown ? home.stateSinceMs + graceMs + LAST_WRITES_MS : 0
  const atMs = Math.max(quietMs, failedMs + RECHECK_MS)
  return now < atMs ? { nextMs: atMs } : { volumes: beginPromotion(round, plan, 'lost-home') }
}

export function beginPromotion(
  moment: Moment,
  { volumes, target }: PromotionPlan,
  cause: OperationCause,
): ReturnType<typeof beginOperation> {
  return beginOperation(moment, volumes, (volume) => {
    const standby = getStandby(volume, target.id)
    const ageMs = getLossMs(moment.view, volume, standby, moment)
    return {
      kind: 'promote',
      cause,
      nodeId: target.id,
      snapshot: standby.snapshot,
      ageMs,
      usesMirror: hasCompleteMirror(volume, target.id),
    }
  })
}

export function findBusy(volumes: readonly SwarmVolume[]): string | undefined {
  const busy = volumes.find(({ operation }) => operation !== undefined)
  return busy?.operation && `volume ${busy.name} is ${UNDER_WAY[busy.operation.kind]}`
}

export function findUnfenced(tasks: readonly Task[]): string | undefined {
  const task = tasks.find((each) => !isFenced(each))
  const name = task?.serviceAnnotations?.name
  return task && `service ${name} has no --disconnect-stop-after, so its task may still be running`
}
