/**
 * Lists all request handlers and all reconcilers. The reconcilers run in the listed order. New
 * handlers and reconcilers must be added here.
 */

import { SwarmError } from '../lib/errors.ts'
import type { Token } from '../proto/gen/access.ts'
import { emptyRewind } from '../proto/gen/checkpoints.ts'
import type { WriteRequest } from '../proto/gen/control.ts'
import { newAllocator } from './allocator/allocator.ts'
import { handleScaleVerdict } from './autoscaling/requests.ts'
import { handleBackupScheduleChange } from './backups/requests.ts'
import { handleCertificateIssue } from './ca/ca.ts'
import { withCheckpoints } from './checkpoints/deployments.ts'
import { newCheckpointReconciler } from './checkpoints/loop.ts'
import { handleCheckpointChange } from './checkpoints/requests.ts'
import { rollBack } from './checkpoints/rewinds.ts'
import type { Loop } from './control-loops.ts'
import { handleNodeLeave, handleNodeRegister, handleStatusReport } from './dispatcher/handlers.ts'
import { handleCloneReport } from './dispatcher/reported-clones.ts'
import { newFolderUseReconciler } from './folder-uses.ts'
import { handleBranchReport } from './git/reports.ts'
import { handleBranchChange } from './git/requests.ts'
import {
  changeStackSettings,
  deployStack,
  removeStack,
  rollBackStack,
  withServiceRollback,
} from './git/stack-writes.ts'
import { newImageVolumeReconciler } from './image-volumes.ts'
import { handleLoginChange } from './logins/requests.ts'
import { passGate } from './loss-gate.ts'
import { ADMIN } from './model/access/access.ts'
import { listDivisions } from './model/claims/divisions.ts'
import { checkPortCount, withMirrorPorts } from './model/claims/port-checks.ts'
import { fitSpecs } from './model/history/former-specs.ts'
import { isScheduled } from './model/mode.ts'
import { checkObjectSizes, checkTaskBytes } from './model/object-size.ts'
import { checkVolumeCounts } from './model/volumes/counts.ts'
import { handleNotifyChange } from './notify/requests.ts'
import { handleRouteVerdict } from './notify/route-verdict.ts'
import { newCanaryReconciler } from './orchestrator/canary.ts'
import { newDrainReconciler } from './orchestrator/drain.ts'
import { newEnforcer } from './orchestrator/enforcer.ts'
import { newGlobalReconciler } from './orchestrator/global.ts'
import { newJobReconciler } from './orchestrator/jobs.ts'
import { newReaper } from './orchestrator/reaper.ts'
import { newRebalanceReconciler } from './orchestrator/rebalance.ts'
import { newReplacedReconciler } from './orchestrator/replaced-versions.ts'
import { newReplicatedReconciler } from './orchestrator/replicated.ts'
import { newRestartReconciler } from './orchestrator/restart.ts'
import { newStartOrderReconciler } from './orchestrator/start-order.ts'
import { newTrialReconciler } from './orchestrator/trials.ts'
import { newUpdateReconciler } from './orchestrator/update.ts'
import { newExpiryReconciler } from './previews/expiry.ts'
import { handleProductionUpdate } from './production.ts'
import { handleCanaryVerdict, handleServicePromote } from './requests/canary.ts'
import { passOpenGate } from './requests/guards/open-gate.ts'
import { keepStackRoutes } from './requests/guards/stack-routes.ts'
import {
  handleNetworkCreate,
  handleNetworkRemove,
  handleNetworkRotateKeys,
} from './requests/networks.ts'
import { handleNodeRemove, handleNodeUpdate } from './requests/nodes.ts'
import { handleRegistryAuthRenew } from './requests/registry-auth.ts'
import { getAcceptedLosses } from './requests/restricted-volumes.ts'
import { handleRestricted } from './requests/restricted-write.ts'
import { handleRoutingChange } from './requests/routing.ts'
import {
  handleConfigCreate,
  handleConfigRemove,
  handleConfigUpdate,
  handleSecretCreate,
  handleSecretRemove,
  handleSecretUpdate,
} from './requests/secrets.ts'
import { handleServicePause } from './requests/service-pause.ts'
import {
  handleServiceCreate,
  handleServiceRemove,
  handleServiceUpdate,
} from './requests/services.ts'
import { checkDataReaders } from './requests/stack-settings/data-readers.ts'
import { checkPreviewData } from './requests/stack-settings/preview-data.ts'
import { withPreviews } from './requests/stack-settings/preview-volumes.ts'
import { checkRollback, recordRevisions } from './requests/stack-settings/rollback-authors.ts'
import { handleClusterCreate, handleClusterUpdate } from './requests/swarm.ts'
import {
  handleApiCaPut,
  handleRolePut,
  handleRoleRemove,
  handleSignInEnd,
  handleTokenCreate,
  handleTokenRemove,
  handleTokenUpdate,
} from './requests/tokens.ts'
import { Scheduler } from './scheduler/scheduler.ts'
import { handleSchedulePause, handleServiceRun } from './schedules/requests.ts'
import { newRunReconciler } from './schedules/runs.ts'
import { newScheduleReconciler } from './schedules/schedule.ts'
import type { Handled, HandlerContext } from './store/handler.ts'
import type { View } from './store/view.ts'
import { handleServiceFollow } from './tags/requests.ts'
import { withTagFollowings } from './tags/user-changes.ts'
import { handleRouteTroubles, withVerifications } from './verification/requests.ts'
import { newVerificationReconciler } from './verification/verifier.ts'
import { newDeploymentBackupReconciler } from './volumes/backups/deployments.ts'
import { newPairingReconciler } from './volumes/backups/pairing.ts'
import { withDrainWarnings, withRemovalWarnings } from './volumes/departures.ts'
import { handleVolumeChange } from './volumes/requests.ts'
import { newVolumeReconciler } from './volumes/volumes.ts'

/**
 * Returns the changes and the reply for a request. Throws a SwarmError if the request is refused.
 */
export function handleWrite(view: View, request: WriteRequest, context: HandlerContext): Handled {
  const token = findToken(view, request)
  const acceptedLosses = getAcceptedLosses(view, request, context)
  const authored = { ...context, author: token?.name ?? context.author, acceptedLosses }
  const handled = dispatch(view, request, authored)
  const { changes: own, reply } = withTagFollowings(view, request, handled, authored)
  checkVolumeCounts(view, own)
  checkPortCount(view, own)
  checkTaskBytes(view, own)
  const changes = withPreviews(view, own, context.random)
  checkPreviewData(view, changes)
  checkObjectSizes(view, changes)
  passGate(view, request, changes, authored)
  const opened = passOpenGate(view, request.body, changes, authored)
  const recorded = recordRevisions(view, request, changes, authored)
  checkDataReaders(view, request, recorded, authored)
  const verified = withVerifications(view, request, { changes: recorded, reply }, authored)
  const gated = withCheckpoints(view, request, verified, authored)
  const added = [...opened, ...listDivisions(view, token ?? ADMIN, changes)]
  const warnings = [...(reply.warnings ?? []), ...added]
  return { changes: fitSpecs(view, gated), reply: added[0] ? { ...reply, warnings } : reply }
}

function findToken(view: View, { body }: WriteRequest): Token | undefined {
  const id = body?.kind === 'restricted' ? body.restricted.identity?.tokenId : undefined
  return id === undefined ? undefined : view.tokens.get(id)
}

function dispatch(view: View, request: WriteRequest, context: HandlerContext): Handled {
  const { body } = request
  switch (body?.kind) {
    case 'serviceCreate':
      return withMirrorPorts(view, handleServiceCreate(view, body.serviceCreate, context))
    case 'serviceUpdate': {
      const updated = handleServiceUpdate(view, keepStackRoutes(view, body.serviceUpdate), context)
      const checked = body.serviceUpdate.rollback
        ? checkRollback(view, body, updated, context)
        : withMirrorPorts(view, updated)
      return withServiceRollback(view, body.serviceUpdate, context, checked)
    }
    case 'servicePause':
      return isScheduled(view.services.get(body.servicePause.id))
        ? handleSchedulePause(view, body.servicePause, context)
        : handleServicePause(view, body.servicePause, context)
    case 'serviceRun':
      return handleServiceRun(view, body.serviceRun, context)
    case 'servicePromote':
      return handleServicePromote(view, body.servicePromote, context)
    case 'serviceFollow':
      return handleServiceFollow(view, body.serviceFollow, context)
    case 'canaryVerdict':
      return handleCanaryVerdict(view, body.canaryVerdict, context)
    case 'routeVerdict':
      return body.routeVerdict.deployment === undefined
        ? handleRouteVerdict(view, body.routeVerdict, context)
        : handleRouteTroubles(view, body.routeVerdict.deployment, context)
    case 'scaleVerdict':
      return handleScaleVerdict(view, body.scaleVerdict, context)
    case 'serviceRemove':
      return handleServiceRemove(view, body.serviceRemove, context)
    case 'registryAuthRenew':
      return handleRegistryAuthRenew(view, body.registryAuthRenew, context)
    case 'loginChange':
      return handleLoginChange(view, body.loginChange, context)
    case 'nodeUpdate':
      return withDrainWarnings(
        view,
        body.nodeUpdate.id,
        handleNodeUpdate(view, body.nodeUpdate, context),
      )
    case 'nodeRemove':
      return withRemovalWarnings(
        view,
        body.nodeRemove.id,
        handleNodeRemove(view, body.nodeRemove, context),
      )
    case 'secretCreate':
      return handleSecretCreate(view, body.secretCreate, context)
    case 'secretUpdate':
      return handleSecretUpdate(view, body.secretUpdate, context)
    case 'secretRemove':
      return handleSecretRemove(view, body.secretRemove, context)
    case 'configCreate':
      return handleConfigCreate(view, body.configCreate, context)
    case 'configUpdate':
      return handleConfigUpdate(view, body.configUpdate, context)
    case 'configRemove':
      return handleConfigRemove(view, body.configRemove, context)
    case 'networkCreate':
      return handleNetworkCreate(view, body.networkCreate, context)
    case 'networkRemove':
      return handleNetworkRemove(view, body.networkRemove, context)
    case 'networkRotateKeys':
      return handleNetworkRotateKeys(view, body.networkRotateKeys, context)
    case 'stackDeploy':
      return withMirrorPorts(view, deployStack(view, body.stackDeploy, context))
    case 'stackRollback':
      return checkRollback(view, body, rollBackStack(view, body.stackRollback, context), context)
    case 'stackRemove':
      return removeStack(view, body.stackRemove, context)
    case 'stackSettingsChange':
      return changeStackSettings(view, body.stackSettingsChange, context)
    case 'branchChange':
      return handleBranchChange(view, body.branchChange, context)
    case 'branchReport':
      return handleBranchReport(view, body.branchReport, context)
    case 'clusterUpdate':
      return handleClusterUpdate(view, body.clusterUpdate, context)
    case 'clusterCreate':
      return handleClusterCreate(view, body.clusterCreate, context)
    case 'nodeRegister':
      return handleNodeRegister(view, body.nodeRegister, context)
    case 'statusReport':
      return handleStatusReport(view, body.statusReport, context)
    case 'cloneReport':
      return handleCloneReport(view, body.cloneReport, context)
    case 'nodeLeave':
      return handleNodeLeave(view, body.nodeLeave, context)
    case 'certificateIssue':
      return handleCertificateIssue(view, body.certificateIssue, context)
    case 'restricted':
      return handleRestricted(view, body.restricted, context, dispatch)
    case 'tokenCreate':
      return handleTokenCreate(view, body.tokenCreate, context)
    case 'tokenUpdate':
      return handleTokenUpdate(view, body.tokenUpdate, context)
    case 'signInEnd':
      return handleSignInEnd(view, body.signInEnd, context)
    case 'tokenRemove':
      return handleTokenRemove(view, body.tokenRemove, context)
    case 'rolePut':
      return handleRolePut(view, body.rolePut, context)
    case 'roleRemove':
      return handleRoleRemove(view, body.roleRemove, context)
    case 'apiCaPut':
      return handleApiCaPut(view, body.apiCaPut, context)
    case 'volumeChange':
      return handleVolumeChange(view, body.volumeChange, context)
    case 'checkpointChange':
      return handleCheckpointChange(view, body.checkpointChange, context, handleWrite)
    case 'notifyChange':
      return handleNotifyChange(view, body.notifyChange, context)
    case 'routingChange':
      return handleRoutingChange(view, body.routingChange, context)
    case 'backupScheduleChange':
      return handleBackupScheduleChange(view, body.backupScheduleChange, context)
    case 'productionUpdate':
      return handleProductionUpdate(view, body.productionUpdate, context)
    case 'memberJoin':
      throw new SwarmError('internal', 'membership is changed through Raft, not through the store')
    case undefined:
      throw new SwarmError('invalid-argument', 'this version does not know the type of the request')
    default:
      return body satisfies never
  }
}

export function newLoops(): readonly Loop[] {
  const scheduler = new Scheduler()
  return [
    // This loop is first, so that a service's volumes are stored before it gets tasks.
    { name: 'volumes', reconcile: newVolumeReconciler() },
    { name: 'image-volumes', reconcile: newImageVolumeReconciler(), tables: ['tasks'] },
    // This loop comes before those that delete the tasks which show where a service has run.
    { name: 'folder-uses', reconcile: newFolderUseReconciler(), tables: ['tasks', 'clusters'] },
    {
      name: 'checkpoints',
      reconcile: newCheckpointReconciler(handleWrite),
      tables: ['volumes', 'tasks', 'clusters'],
    },
    {
      name: 'start-order',
      reconcile: newStartOrderReconciler(),
      tables: ['services', 'tasks', 'nodes', 'volumes'],
    },
    // This loop comes before those that would restart a failed canary, or overlook a promoted one.
    { name: 'canary', reconcile: newCanaryReconciler(), tables: ['services', 'tasks'] },
    { name: 'replicated', reconcile: newReplicatedReconciler() },
    { name: 'global', reconcile: newGlobalReconciler() },
    { name: 'jobs', reconcile: newJobReconciler() },
    { name: 'runs', reconcile: newRunReconciler() },
    { name: 'update', reconcile: newUpdateReconciler() },
    { name: 'drain', reconcile: newDrainReconciler() },
    { name: 'rebalance', reconcile: newRebalanceReconciler() },
    { name: 'restart', reconcile: newRestartReconciler() },
    // This loop comes after those that end a run, because it asks whether a run still goes on.
    { name: 'schedules', reconcile: newScheduleReconciler(), tables: ['services'] },
    { name: 'enforcer', reconcile: newEnforcer() },
    { name: 'allocator', reconcile: newAllocator(), completes: true },
    {
      name: 'scheduler',
      reconcile: (round) => scheduler.reconcile(round),
      knowsOwn: true,
      completes: true,
    },
    { name: 'trials', reconcile: newTrialReconciler() },
    // This loop comes before the reaper, which may delete the tasks that show a failure.
    {
      name: 'verification',
      reconcile: newVerificationReconciler(handleWrite),
      tables: ['stacks', 'services', 'tasks', 'nodes', 'volumes'],
    },
    {
      name: 'deployment-backups',
      reconcile: newDeploymentBackupReconciler(),
      tables: ['stacks', 'services', 'volumes'],
    },
    {
      name: 'pairing',
      reconcile: newPairingReconciler((round, stack, revision) =>
        rollBack(round, { ...emptyRewind, stack, revision }, handleWrite),
      ),
      tables: ['volumes'],
    },
    { name: 'reaper', reconcile: newReaper() },
    { name: 'replaced', reconcile: newReplacedReconciler() },
    { name: 'previews', reconcile: newExpiryReconciler(), tables: ['stackSettings'] },
  ]
}
