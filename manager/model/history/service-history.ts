/**
 * Decides what a service remembers when its spec changes: the spec that a rollback restores, an
 * entry in its history, and the trial of the new version. `result.ts` judges the replaced version.
 */

import { isEqual } from '../../../lib/equal.ts'
import {
  emptyRevision,
  emptyTrial,
  type Revision,
  type RevisionResult,
  type Service,
  type SpecAuthors,
  type Trial,
} from '../../../proto/gen/objects.ts'
import { emptyServiceSpec } from '../../../proto/gen/specs.ts'
import { newChanges } from '../../../rules/reasons/codes.ts'
import type { HandlerContext } from '../../store/handler.ts'
import type { View } from '../../store/view.ts'
import { ADMIN } from '../access/access.ts'
import { imageOf, isFollowedUpdate } from '../following/tag-failures.ts'
import { isJob } from '../mode.ts'
import { hasRoomForHistory } from '../object-size.ts'
import { withoutCredentials } from '../stacks.ts'
import { isWaiting, replacesTasks } from '../start-order.ts'
import { findCurrentStatus, isRollback } from '../update-status.ts'
import { changesReplicas, describeChanges, limitChanges } from './changes.ts'
import { FORMER_SPECS_BYTES_MAX, limitSpecs } from './former-specs.ts'
import { findWatch, judgeService, type Moment } from './result.ts'
import { readSpecAuthors } from './spec-authors.ts'

/** The number of entries in a service's history. */
const HISTORY_MAX = 10

/** The author of a change that the managers have made by themselves. */
export const MANAGERS = ''

/** When a change was made, and by whom. `view` is the state before the change. */
export type Occasion = Moment & {
  readonly wallMs: number
  readonly author: string
  /** Returns who has chosen a new spec. Absent if the managers restore the previous one. */
  readonly getAuthors?: (after: Service) => SpecAuthors
}

/** Returns the occasion of a request. A request without a token comes from the administrator. */
export function occasionOf(
  view: View,
  { now, wallMs, author = ADMIN.name }: HandlerContext,
): Occasion {
  return { view, now, wallMs, author }
}

/**
 * Returns the rollback target of a changed service, that is, the spec that a rollback restores.
 * The replaced spec becomes the target only if it worked.
 */
export function previousSpecOf(
  at: Moment,
  before: Service,
  after: Service,
): Pick<Service, 'previousSpec' | 'previousSpecVersion'> {
  const { spec, specVersion, previousSpec, previousSpecVersion } = before
  if (previousSpec === undefined || !keepsTarget(at, before, after))
    return { previousSpec: spec ?? emptyServiceSpec, previousSpecVersion: specVersion }
  // A rollback undoes the update, but not the scaling that happened since.
  const mode = after.spec?.mode
  const isScaled = !replacesTasks(before, after) && !isEqual(spec?.mode, mode)
  return { previousSpec: isScaled ? { ...previousSpec, mode } : previousSpec, previousSpecVersion }
}

function keepsTarget(at: Moment, before: Service, after: Service): boolean {
  if (before.canary !== undefined) return true
  if (isWaiting(before)) return before.startedSpecVersion > 0
  // A target with the same tasks is no better, and would undo more than the last change.
  if (!isJob(before) && !replacesTasks({ ...before, spec: before.previousSpec }, before))
    return false
  const result = judgeService(at, before)
  const status = findCurrentStatus(before)
  // A rollback need not finish to prove its spec, and a job may run for any length of time.
  if (isRollback(status) || status?.followsRollback || isJob(before)) return result === 'failed'
  // An update that goes on after the change can still fail.
  const isOpen = status?.state === 'updating' || status?.state === 'paused'
  const isContinued = isOpen && !replacesTasks(before, after)
  return isContinued || result !== 'succeeded'
}

/**
 * Returns the service with a new entry in its history, if its spec differs from the stored one.
 * `known` is the result of the replaced version, if the store does not show it yet.
 */
export function withRevision(at: Occasion, after: Service, known?: RevisionResult): Service {
  const before = at.view.services.get(after.id)
  if (before?.specVersion === after.specVersion) return after
  const isBack = isRollback(findCurrentStatus(after))
  const reason = isBack ? ['rollback'] : []
  if (isFollowedUpdate(after) && imageOf(before?.spec) !== imageOf(after.spec))
    reason.push('followed')
  if (after.canary?.specVersion === after.specVersion) reason.push('canary')
  const changes = limitChanges([...reason, ...describeChanges(before?.spec, after.spec)])
  const isScaling = changes.length === 1 && changesReplicas(before?.spec, after.spec)
  const entry: Revision = {
    ...emptyRevision,
    number: after.specVersion,
    createdMs: at.wallMs,
    author: at.author,
    ...newChanges(changes, isBack ? ['rollback'] : isScaling ? ['only-scaled'] : []),
    authors:
      at.getAuthors?.(after) ??
      (before && readSpecAuthors(at.view, before, before.previousSpecVersion)),
  }
  if (before === undefined)
    return { ...after, history: [entry], trial: { ...emptyTrial, startedClusterMs: at.now } }
  const [replaced, ...rest] = listServiceHistory(at, before)
  const result = known ?? replaced.result
  const spec = before.spec && withoutCredentials(before.spec)
  const older = [{ ...replaced, result, spec }, ...rest]
  const trial = nextTrial(at, before, after, result)
  // The entry of the rollback target stays, however many versions have failed since.
  const target = older
    .slice(HISTORY_MAX - 2)
    .find(({ number }) => number === after.previousSpecVersion)
  const history = [entry, ...(target === undefined ? older : older.with(HISTORY_MAX - 2, target))]
  for (const roomBytes of [FORMER_SPECS_BYTES_MAX, 0]) {
    const kept = limitSpecs(history.slice(0, HISTORY_MAX), roomBytes)
    const recorded = { ...after, trial, history: kept }
    if (hasRoomForHistory(recorded)) return recorded
  }
  return { ...after, trial, history: [] }
}

function nextTrial(
  { now }: Moment,
  before: Service,
  after: Service,
  result: RevisionResult,
): Trial | undefined {
  if (replacesTasks(before, after)) {
    const followsFailure = after.previousSpecVersion !== before.specVersion
    return { ...emptyTrial, startedClusterMs: now, followsFailure }
  }
  // The change clears the update status, which may be the only sign of the failure.
  if (result === 'failed') return { ...(before.trial ?? emptyTrial), result, followsFailure: true }
  return before.trial
}

/** Returns the service's history, newest first, with the present result of the current version. */
export function listServiceHistory(
  at: Moment,
  service: Service,
): readonly [Revision, ...Revision[]] {
  const [current = { ...emptyRevision, number: service.specVersion }, ...older] = service.history
  const result = judgeService(at, service)
  const { state, change } = findWatch(at.view, service) ?? {}
  const isOpen = result === 'succeeded' && state === 'open' && change === 'deployment'
  return [{ ...current, result: isOpen ? 'unfinished' : result }, ...older]
}
