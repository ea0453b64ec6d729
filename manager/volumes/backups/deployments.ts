/**
 * Lets a backup of a stack's volumes follow each deployment, once its migrations have ended. It also
 * notes in each volume which code its data belongs to, and each backup records that. After a restore
 * of the swarm, the first deployment decides which code may use the data that has survived.
 */
import { SECOND_MS } from '../../../lib/clock.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import { emptyBackupStatus, type SwarmVolume } from '../../../proto/gen/volumes.ts'
import { isActive } from '../../../proto/task-state.ts'
import { CHANGING } from '../../../rules/data/backup-sets.ts'
import { findVolumeStack, getCode } from '../../model/backups/code.ts'
import { hasOtherCode, requiresCode } from '../../model/backups/surviving-code.ts'
import { isAwaited, listSet } from '../../model/checkpoints/sets.ts'
import { isPending } from '../../model/history/verification.ts'
import { isJob, isScheduled } from '../../model/mode.ts'
import { findStackName, listRevisions, listStackServices } from '../../model/stacks.ts'
import { isWaiting } from '../../model/start-order.ts'
import { getState } from '../../model/task.ts'
import { findCurrentStatus, isUnderWay } from '../../model/update-status.ts'
import { withOwedBackup } from '../../model/volumes/backups.ts'
import { isInDoubt } from '../../model/volumes/copies.ts'
import { type KeyOutcome, NOTHING, newReconciler } from '../../orchestrator/reconciler.ts'
import type { Reconcile, Round } from '../../store/round.ts'
import type { View } from '../../store/view.ts'

/** The loop does not watch the tasks, so it asks this often whether a job has ended. */
const RECHECK_MS = 5 * SECOND_MS

export function newDeploymentBackupReconciler(): Reconcile {
  return newReconciler({
    listTouched,
    reconcileKey: reconcileStack,
    subjectOf: (id) => ({ table: 'stacks', id }),
    keysPerRound: 50,
  })
}

function listTouched({ view, changed }: Round): Iterable<string> {
  if (view.volumes.size === 0) return []
  if (changed.all) return [...view.volumes.list()].flatMap((each) => findVolumeStack(each) ?? [])
  const { services, stacks, volumes } = changed.ids
  // Most changes of a volume are reports, which say nothing about its code.
  const unsettled = [...volumes]
    .flatMap((id) => view.volumes.get(id) ?? [])
    .filter(
      (each) =>
        (isFollowed(each) && (!each.backups?.deployedCode || each.checkpoints?.round)) ||
        isRedeployed(view, each),
    )
  return [
    ...[...services].flatMap((id) => view.services.get(id) ?? []).map(findStackName),
    ...[...stacks].map((id) => view.stacks.get(id)?.name),
    ...unsettled.map(findVolumeStack),
  ].flatMap((name) => name ?? [])
}

function isFollowed({ users, nodeId }: SwarmVolume): boolean {
  return users.length > 0 && nodeId !== ''
}

function isRedeployed(view: View, volume: SwarmVolume): boolean {
  return volume.restoredCode !== '' && !requiresCode(view, volume)
}

function reconcileStack(round: Round, stack: string): KeyOutcome {
  const { view, now } = round
  const redeployed = listSet(view, stack).filter((each) => isRedeployed(view, each))
  // A deployment that fails returns to the restored code, which must then stay away from the data.
  const released = redeployed.filter(
    (each) => !((hasOtherCode(view, each) || isInDoubt(each)) && isDeploying(view, stack)),
  )
  if (released.length > 0) {
    const objects = released.map((volume) => ({ ...volume, restoredCode: '' }))
    const changes = objects.map((object) => ({ kind: 'update', table: 'volumes', object }) as const)
    return { changes, nextMs: now }
  }
  const outcome = noteCode(round, stack)
  return redeployed.length > 0 ? { ...outcome, nextMs: now + RECHECK_MS } : outcome
}

function noteCode({ view, now, wallMs }: Round, stack: string): KeyOutcome {
  const volumes = listSet(view, stack).filter(isFollowed)
  if (volumes.length === 0) return NOTHING
  const code = getCode(view, stack)
  const outdated = volumes.filter(({ backups }) => backups?.deployedCode !== code)
  if (outdated.length === 0) return NOTHING
  const hasEnded = !isDeploying(view, stack)
  const deployedCode = hasEnded ? code : CHANGING
  // Until the tasks that wait for a point may start, the data is that of the former code.
  const changed = outdated
    .filter((each) => each.backups?.deployedCode !== deployedCode && (hasEnded || !isAwaited(each)))
    .map((volume) => {
      const backups = { ...emptyBackupStatus, ...volume.backups, deployedCode }
      const noted = { ...volume, backups }
      return hasEnded && needsBackup(volume) ? withOwedBackup(noted, wallMs) : noted
    })
  return {
    changes: changed.map((object) => ({ kind: 'update', table: 'volumes', object })),
    nextMs: hasEnded ? undefined : now + RECHECK_MS,
  }
}

/** The first backup is due anyway. One that stops the tasks would take the new version down at once. */
function needsBackup({ backups, operation, settings }: SwarmVolume): boolean {
  const hasBegun = Boolean(backups?.succeededWallMs) || operation?.kind === 'backup'
  return hasBegun && settings?.backup?.stop === false
}

function isDeploying(view: View, stack: string): boolean {
  const isBusy = (service: Service): boolean =>
    isPending(service) ||
    isWaiting(service) ||
    isUnderWay(findCurrentStatus(service)) ||
    (isJob(service) &&
      !isScheduled(service) &&
      [...view.tasks.by('service', service.id)].some((task) =>
        isActive(task.desiredState, getState(task)),
      ))
  return isPending(listRevisions(view, stack)[0]) || listStackServices(view, stack).some(isBusy)
}
