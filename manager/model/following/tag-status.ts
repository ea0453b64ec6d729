/** Says what a service that follows a tag is doing, for the API and for the leader's decisions. */

import { emptyFollowing, type Following } from '../../../proto/gen/following.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { hasReason } from '../../../rules/reasons/codes.ts'
import { isolate } from '../../store/runner.ts'
import type { View } from '../../store/view.ts'
import { type ApiCaller, checkMay } from '../access/access.ts'
import { checkGrants, listImageGrants, listNeededGrants } from '../access/grants.ts'
import { findLastVerification, hasEnded } from '../history/verification.ts'
import { findStackName } from '../stacks.ts'
import { findCurrentStatus, isPaused, isRollback, isUnderWay } from '../update-status.ts'
import { findActiveRun, findBranch } from './branches.ts'
import { describeFollowing, type FollowState } from './state.ts'
import { isFollowedUpdate } from './tag-failures.ts'
import { findTagSettings, formatSource, type TagSettings } from './tag-settings.ts'

export type Followed = {
  readonly service: Service
  readonly name: string
  readonly settings: TagSettings
  readonly following: Following
}

export type TagStatus = {
  readonly source: string
  readonly state: FollowState
  readonly message: string
  /** Whether a user waits for the result of a check. */
  readonly isChecking: boolean
}

/** Returns undefined if the service follows nothing. */
export function findFollowed(service: Service): Followed | undefined {
  const settings = findTagSettings(service.spec)
  const name = service.spec?.annotations?.name ?? ''
  return settings && { service, name, settings, following: service.following ?? emptyFollowing }
}

export function listFollowed(view: View): readonly Followed[] {
  return [...view.services.by('followed', 'followed')].flatMap(
    (each) => isolate('services', each.id, () => findFollowed(each)) ?? [],
  )
}

export function getTagStatus({ service, settings, following }: Followed): TagStatus {
  const status = findCurrentStatus(service)
  const isWatched = isUnderWay(status) || service.verification?.state === 'open'
  const isDeploying = isFollowedUpdate(service) && isWatched && !isRollback(status)
  const { pause, checksRequested, checksDone } = following
  return {
    source: formatSource(settings),
    ...describeFollowing(following, isDeploying),
    isChecking: pause === 'none' && checksRequested > checksDone,
  }
}

/** Returns whether a new image must wait. It may replace an update that has failed. */
export function isBusy(view: View, service: Service): boolean {
  // A commit is judged by the tasks that it has started, and each update gets a verdict of its own.
  const branch = findBranch(view, findStackName(service) ?? '')
  if (branch !== undefined && findActiveRun(branch)?.specVersions.has(service.id)) return true
  const last = findLastVerification(view, service)
  if (last && last.formerRevision > 0 && last.watchMs > 0 && !hasEnded(last)) return true
  const status = findCurrentStatus(service)
  const isHeld = isPaused(status) && hasReason(status, 'paused-on-request')
  return service.canary !== undefined || isUnderWay(status) || isHeld
}

/** Throws SwarmError `permission-denied` unless the caller could look up and deploy a new image. */
export function checkMayFollow(view: View, caller: ApiCaller, spec: ServiceSpec | undefined): void {
  if (caller.isAdmin) return
  const { name = '', labels = new Map<string, string>() } = spec?.annotations ?? {}
  checkMay(caller, 'service:update', labels)
  checkMay(caller, 'registry:read')
  const [tag = ''] = (spec?.task?.container?.image ?? '').split('@')
  const needed = [
    ...listNeededGrants(view, caller, spec?.task),
    ...listImageGrants(view, caller, tag),
  ]
  checkGrants(caller, needed, `deploy service ${name}`)
}
