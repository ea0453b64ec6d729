/**
 * Manages the cluster version (`Cluster.clusterVersion`), which is the newest data format that all
 * managers support. New object kinds and fields are written only once the cluster version supports
 * them. The cluster version never decreases, so after it is raised, managers running older software
 * can no longer join.
 */

import { SwarmError } from '../lib/errors.ts'
import { migrate } from '../migrations/store/migrate.ts'
import type { Token } from '../proto/gen/access.ts'
import type { WriteRequest } from '../proto/gen/control.ts'
import type { NotifyChange } from '../proto/gen/notify.ts'
import type { VolumeSettings } from '../proto/gen/specs.ts'
import {
  CLUSTER_VERSION,
  FAILING_ROUTES_SINCE,
  ROUTES_SINCE,
  supportsVersion,
  VOLUMES_SINCE,
} from './model/cluster-version.ts'
import { FOLLOWING_SINCE } from './model/following/state.ts'
import {
  findNewSetting,
  findUnsupported,
  refuseNewFeature,
  type Spec,
  type SpecFeature,
} from './model/spec-versions.ts'
import { PREVIEW_DATA_SINCE } from './model/stack-settings/preview-data.ts'
import { PREVIEWS_SINCE } from './model/stack-settings/previews.ts'
import { STACK_SETTINGS_SINCE } from './model/stack-settings/settings.ts'
import type { Outcome, Round } from './store/round.ts'
import type { View } from './store/view.ts'

/**
 * Raises the cluster version to the highest version that all managers support, according to their
 * own reports.
 */
export function reconcileVersions({ view, random }: Round): Outcome {
  const [cluster] = view.clusters.list()
  const lowest = lowestVersion(view)
  if (cluster === undefined || lowest === undefined || lowest <= cluster.clusterVersion)
    return { changes: [], nextMs: undefined }
  return { changes: migrate(view, cluster, lowest, random), nextMs: undefined }
}

/**
 * Throws if the node's software is too old to be a manager in this cluster. A node that has not
 * reported its version yet is accepted.
 */
export function refuseOldVersion(view: View, nodeId: string): void {
  const [cluster] = view.clusters.list()
  const version = view.nodes.get(nodeId)?.description?.version
  if (cluster === undefined || version === undefined || version === 0) return
  if (version < cluster.clusterVersion)
    throw new SwarmError(
      'failed-precondition',
      `node ${nodeId} supports version ${version}, but the cluster needs version ${cluster.clusterVersion}: upgrade it first`,
    )
}

/**
 * Checks whether a manager running software `version` can read this cluster's data. After a
 * downgrade, the software may be too old. Returns an error message in that case, and undefined
 * otherwise.
 */
export function findDowngrade(view: View, version: number = CLUSTER_VERSION): string | undefined {
  const [cluster] = view.clusters.list()
  if (cluster === undefined || cluster.clusterVersion <= version) return undefined
  return (
    `this program supports version ${version}, but the cluster needs version ${cluster.clusterVersion}: ` +
    'upgrade it, because a manager cannot be downgraded after all managers were upgraded'
  )
}

/**
 * Returns an error if the request contains something that other managers of this cluster might not
 * support yet (see `model/spec-versions.ts`).
 */
export function refuseUnsupported(view: View, { body }: WriteRequest): SwarmError | undefined {
  const name = findPreviewFeature(body)
  const tooNew = name && refuseNewFeature(view, { name, since: PREVIEWS_SINCE })
  if (tooNew) return tooNew
  const data = isAboutPreviewData(body) && { name: '--data-from', since: PREVIEW_DATA_SINCE }
  const tooEarly = data && refuseNewFeature(view, data)
  if (tooEarly) return tooEarly
  const setting = findNewSetting(findSettings(body))
  if (setting !== undefined) return refuseNewFeature(view, setting)
  if (
    body?.kind === 'stackDeploy' &&
    !supportsVersion(view, VOLUMES_SINCE) &&
    body.stackDeploy.services.some(({ volumes }) => volumes[0])
  )
    return refuseNewFeature(view, { name: 'x-tsswarm on a volume', since: VOLUMES_SINCE })
  if (
    body?.kind === 'stackSettingsChange' ||
    (body?.kind === 'stackDeploy' && body.stackDeploy.routeEdit)
  ) {
    const name = "storing a stack's routes or variables"
    const unsupported = refuseNewFeature(view, { name, since: STACK_SETTINGS_SINCE })
    if (unsupported !== undefined) return unsupported
  }
  if (isAboutStacks(body))
    return (
      refuseNewFeature(view, { name: 'tsswarm stack', since: 3 }) ??
      (body?.kind === 'stackDeploy' ? body.stackDeploy.services : [])
        .map((spec) => findUnsupported(view, { kind: 'ServiceSpec', spec }))
        .find((error) => error !== undefined)
    )
  // An older leader would enforce neither of these limits.
  if (
    (body?.kind === 'tokenCreate' && body.tokenCreate.token?.previewsOnly) ||
    (body?.kind === 'tokenUpdate' && body.tokenUpdate.token?.previewsOnly)
  )
    return refuseNewFeature(view, { name: 'a token for previews only', since: 6 })
  if (
    body?.kind === 'signInEnd' ||
    (body?.kind === 'tokenCreate' && body.tokenCreate.token?.client)
  )
    return refuseNewFeature(view, { name: 'a token for people', since: 6 })
  if (body?.kind === 'tokenCreate' && body.tokenCreate.token?.quota !== undefined)
    return refuseNewFeature(view, { name: 'a quota', since: 4 })
  if (body?.kind === 'tokenUpdate')
    return refuseNewFeature(view, { name: 'changing a token', since: 4 })
  if (isAboutAccess(body)) return refuseNewFeature(view, { name: 'access control', since: 3 })
  if (body?.kind === 'branchChange')
    return refuseNewFeature(view, { name: 'following a branch', since: FOLLOWING_SINCE })
  if (body?.kind === 'servicePause')
    return refuseNewFeature(view, { name: 'pausing an update', since: 3 })
  if (body?.kind === 'serviceRun')
    return refuseNewFeature(view, { name: 'a scheduled job', since: 4 })
  if (body?.kind === 'serviceFollow')
    return refuseNewFeature(view, { name: 'following a tag', since: 4 })
  if (body?.kind === 'checkpointChange')
    return refuseNewFeature(view, { name: 'a checkpoint', since: 6 })
  if (body?.kind === 'volumeChange')
    return refuseNewFeature(view, { name: 'managing volumes', since: VOLUMES_SINCE })
  if (body?.kind === 'notifyChange')
    return refuseNewFeature(view, getNotifyFeature(body.notifyChange))
  if (body?.kind === 'routeVerdict')
    return refuseNewFeature(view, { name: 'a failing route', since: FAILING_ROUTES_SINCE })
  if (body?.kind === 'loginChange')
    return refuseNewFeature(view, { name: 'a login of the swarm', since: 4 })
  if (body?.kind === 'routingChange')
    return refuseNewFeature(view, { name: 'routing', since: ROUTES_SINCE })
  if (body?.kind === 'backupScheduleChange')
    return refuseNewFeature(view, { name: 'a schedule for backups', since: 4 })
  if (body?.kind === 'productionUpdate')
    return refuseNewFeature(view, { name: 'production', since: 5 })
  const spec = findSpec(body)
  const isAboutCanary =
    body?.kind === 'servicePromote' || (body?.kind === 'serviceUpdate' && body.serviceUpdate.canary)
  const unsupported = isAboutCanary
    ? refuseNewFeature(view, { name: 'a canary', since: ROUTES_SINCE })
    : undefined
  return unsupported ?? (spec && findUnsupported(view, spec))
}

function getNotifyFeature({ body }: NotifyChange): SpecFeature {
  const spec = body?.kind === 'add' ? body.add : undefined
  if (spec && !['webhook', 'slack', 'ntfy', 'email'].includes(spec.type))
    return { name: `the type ${spec.type}`, since: FAILING_ROUTES_SINCE }
  if (spec?.getsLogs) return { name: 'sending log lines', since: FAILING_ROUTES_SINCE }
  return { name: 'sending notifications', since: 4 }
}

function findPreviewFeature(body: WriteRequest['body']): string | undefined {
  const hasPattern = ({ token }: { readonly token: Token | undefined }): boolean =>
    token?.stacks.some((each) => each.includes('*')) === true
  if (body?.kind === 'stackDeploy' && body.stackDeploy.expiresMs > 0) return 'an expiry'
  if (body?.kind === 'tokenCreate' && hasPattern(body.tokenCreate)) return 'a pattern of stacks'
  if (body?.kind === 'tokenUpdate' && hasPattern(body.tokenUpdate)) return 'a pattern of stacks'
  const routing = body?.kind === 'routingChange' ? body.routingChange.body : undefined
  const hasWildcard = routing?.kind === 'update' && routing.update.spec?.acme?.wildcards[0]
  return hasWildcard ? 'a shared wildcard certificate' : undefined
}

function isAboutPreviewData(body: WriteRequest['body']): boolean {
  const hasGrant = ({ token }: { readonly token: Token | undefined }): boolean =>
    token?.grants.some((grant) => grant.startsWith('data-from=')) === true
  if (body?.kind === 'tokenCreate') return hasGrant(body.tokenCreate)
  if (body?.kind === 'tokenUpdate') return hasGrant(body.tokenUpdate)
  return body?.kind === 'stackDeploy' && body.stackDeploy.data !== undefined
}

function isAboutStacks(body: WriteRequest['body']): boolean {
  return ['stackDeploy', 'stackRollback', 'stackRemove'].includes(body?.kind ?? '')
}

function isAboutAccess(body: WriteRequest['body']): boolean {
  return ['tokenCreate', 'rolePut', 'apiCaPut'].includes(body?.kind ?? '')
}

function findSettings(body: WriteRequest['body']): Partial<VolumeSettings> | undefined {
  const schedule =
    body?.kind === 'backupScheduleChange' ? body.backupScheduleChange.body : undefined
  if (schedule?.kind === 'update') return { backup: schedule.update.settings }
  const action = body?.kind === 'volumeChange' ? body.volumeChange.action : undefined
  if (action?.kind === 'backup') return { backup: action.backup.settings }
  return action?.kind === 'set' ? action.set : undefined
}

function findSpec(body: WriteRequest['body']): Spec | undefined {
  switch (body?.kind) {
    case 'serviceCreate':
      return body.serviceCreate.spec && { kind: 'ServiceSpec', spec: body.serviceCreate.spec }
    case 'serviceUpdate':
      return body.serviceUpdate.spec && { kind: 'ServiceSpec', spec: body.serviceUpdate.spec }
    case 'nodeUpdate':
      return body.nodeUpdate.spec && { kind: 'NodeSpec', spec: body.nodeUpdate.spec }
    case 'clusterUpdate':
      return body.clusterUpdate.spec && { kind: 'ClusterSpec', spec: body.clusterUpdate.spec }
    default:
      return undefined
  }
}

/**
 * Returns the lowest version among the managers, or undefined if any of them has not reported its
 * version. Nodes that are being promoted count as managers. Otherwise the cluster version could
 * rise above such a node's version, and the node could not join.
 */
function lowestVersion(view: View): number | undefined {
  let lowest: number | undefined
  for (const node of view.nodes.by('manager', 'manager')) {
    const version = node.description?.version ?? 0
    if (version === 0) return undefined
    lowest = Math.min(lowest ?? version, version)
  }
  return lowest
}
