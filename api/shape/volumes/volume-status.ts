/** Converts a stored volume to JSON. `rules/api/volume-status.ts` declares the fields. */

import { MILLISECOND_NS } from '../../../lib/clock.ts'
import { describePoints } from '../../../manager/model/checkpoints/reach.ts'
import { isProduction } from '../../../manager/model/production.ts'
import { findStackName } from '../../../manager/model/stacks.ts'
import { findAttemptWallMs, isBackupOverdue } from '../../../manager/model/volumes/backups.ts'
import { isRemoved } from '../../../manager/model/volumes/copies.ts'
import { describeOtherCode } from '../../../manager/model/volumes/doubt.ts'
import {
  findNodeVolume,
  isHomeLost,
  listGroup,
  nameOfNodeId,
} from '../../../manager/model/volumes/homes.ts'
import { getHomeState, getVolumeState } from '../../../manager/model/volumes/life-cycle.ts'
import { getCopyAgeMs, getLossMs, isWritingBound } from '../../../manager/model/volumes/loss.ts'
import { hasCompleteMirror } from '../../../manager/model/volumes/mirror-link.ts'
import { findImported } from '../../../manager/model/volumes/moved-folders.ts'
import { adviseOnLostHome, describeHome } from '../../../manager/model/volumes/placement.ts'
import { listVolumeProblems } from '../../../manager/model/volumes/problems.ts'
import type { View } from '../../../manager/store/view.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import { emptyVolumeSettings } from '../../../proto/gen/specs.ts'
import {
  emptyBackupStatus,
  type OperationKind,
  type Standby,
  type SwarmVolume,
  type VolumeOutcome,
} from '../../../proto/gen/volumes.ts'
import type {
  CopyJson,
  OperationJson,
  OutcomeJson,
  PlaceJson,
  StandbyJson,
  UserJson,
  VolumeProblemJson,
  VolumeStatus,
} from '../../../rules/api/volume-status.ts'
import { formatLoss } from '../../../rules/data/loss.ts'
import { backupFactsToJson } from '../backup-facts.ts'
import { formatTime } from '../objects.ts'
import { describeOrigin } from './volume-copies.ts'
import { describeOutlook } from './volume-outlook.ts'
import { volumeSettings } from './volume-settings.ts'

/** A volume and who has or mounts its name. One that the managers do not store has no id. */
export type KnownVolume = {
  readonly volume: SwarmVolume
  /** The nodes that report a volume of this name. */
  readonly nodeIds: readonly string[]
  readonly services: readonly Service[]
}

const BUSY_STATES: Readonly<Record<OperationKind, VolumeStatus['State']>> = {
  move: 'moving',
  promote: 'promoting',
  restore: 'restoring',
  import: 'importing',
  adopt: 'adopting',
  backup: 'backing-up',
}

export function volumeStatusToJson(view: View, known: KnownVolume, wallMs: number): VolumeStatus {
  const Group = listGroup(view, known.volume).map(({ name }) => name)
  return { ...describeVolume(view, known, wallMs), Group: Group.slice(1) }
}

/** Leaves out the group, whose cost grows with the number of volumes. */
export function describeVolume(
  view: View,
  known: KnownVolume,
  wallMs: number,
): Omit<VolumeStatus, 'Group'> {
  const { volume, nodeIds } = known
  const { name, nodeId, usage, declared } = volume
  const imported = findImported(volume)
  const otherCode = volume.users[0] && describeOtherCode(view, volume)
  const { lossMs, ...outlook } = describeOutlook(view, volume, wallMs)
  const problems = problemsToJson(view, volume, wallMs)
  const formatUntil = (untilMs: number | undefined): string | undefined =>
    untilMs === undefined ? undefined : formatTime(wallMs + untilMs - view.timeMs)
  return {
    Name: name,
    Version: { Index: volume.meta?.version ?? 0 },
    State: getState(view, known),
    Home: nodeId === '' ? undefined : placeToJson(view, nodeId),
    Nodes: nodeIds.map((id) => placeToJson(view, id)),
    Labels: Object.fromEntries(volume.labels),
    Users: usersToJson(known),
    Settings: volumeSettings.write(volume.settings ?? emptyVolumeSettings),
    Declared: declared && volumeSettings.write(declared),
    HasSnapshots: volume.hasSnapshots || volume.hasBlockFile,
    WaitsForHome: true,
    Outlook: { ...outlook, Loss: lossMs && lossMs * MILLISECOND_NS },
    Usage: usage?.measuredWallMs
      ? {
          UsedBytes: usage.usedBytes,
          CapacityBytes: usage.capacityBytes,
          Inodes: usage.capacityInodes
            ? { Used: usage.usedInodes, Capacity: usage.capacityInodes }
            : undefined,
          MeasuredAt: formatTime(usage.measuredWallMs),
        }
      : undefined,
    Standbys: volume.standbys.map((standby) => standbyToJson(view, volume, standby, wallMs)),
    Copies: volume.copies.map(
      (copy): CopyJson => ({
        ...placeToJson(view, copy.nodeId),
        Epoch: copy.epoch,
        Reason: copy.reason,
        Origin: describeOrigin(copy),
        IsFound: copy.isFound,
        IsNewer: copy.isNewer,
        IsOfStandby: copy.isOfStandby,
        IsComplete: copy.reason !== 'unfinished' && copy.snapshot === '',
        IsDiscarded: copy.isDiscarded,
        Since: formatTime(copy.sinceWallMs),
        // While such a time is pending, the log's cluster time is at most a few seconds behind.
        Until: formatUntil(copy.untilMs ?? copy.undoUntilMs ?? copy.removedUntilMs),
      }),
    ),
    Operation: operationToJson(view, volume),
    Checkpoints:
      nodeId !== '' && (volume.production || isProduction(view))
        ? describePoints(view, volume, wallMs)
        : undefined,
    Imported: imported && {
      Folder: imported.folder,
      Fingerprint: imported.fingerprint,
      ReplacesFolder: imported.replacesFolder,
    },
    Outcomes: volume.outcomes.map((outcome) => outcomeToJson(view, outcome)),
    Failures: volume.failures.map((failure) => ({
      ...placeToJson(view, failure.nodeId),
      Job: failure.kind,
      Error: failure.error,
      Count: failure.count,
      IsInProblems: problems.some(({ Message }) => Message.includes(failure.error)) || undefined,
    })),
    Backups: backupsToJson(volume, wallMs),
    Differs: volume.difference && true,
    OtherCode: otherCode && `${otherCode.message}: ${otherCode.advice}`,
    Hindrance: volume.hindrance || undefined,
    Problems: problems,
  }
}

function getState(view: View, { volume, nodeIds, services }: KnownVolume): VolumeStatus['State'] {
  const { name, nodeId, settings, users } = volume
  const state = getVolumeState(view, volume)
  if ('operation' in state && state.operation) return BUSY_STATES[state.operation.kind]
  if (volume.checkpoints?.rewind) return 'restoring'
  if (state.kind === 'searching' || state.kind === 'needs-restore') return state.kind
  if (isRemoved(volume) && users.length === 0) return 'removed'
  const isUnbound = users.length === 0 && (nodeId === '' ? nodeIds : services).length > 0
  if (settings?.perNode || isUnbound || volume.id === '') {
    const nodes = nodeIds.flatMap((id) => view.nodes.get(id) ?? [])
    const hasOptions = nodes.some((node) => findNodeVolume(node, name)?.hasOptions)
    return hasOptions ? 'external-storage' : 'per-node'
  }
  // A restore that is due shows as the lost home that is its reason.
  const home = getHomeState(view, volume)
  if (home === 'home-lost') return view.nodes.get(nodeId) ? 'home-down' : 'home-removed'
  return home === 'claiming' || home === 'opening' ? 'setting-up' : home
}

function problemsToJson(
  view: View,
  volume: SwarmVolume,
  wallMs: number,
): readonly VolumeProblemJson[] {
  const found = listVolumeProblems(view, volume, wallMs).map(
    ({ severity, message, advice, stopsTasks }): VolumeProblemJson => ({
      Severity: severity,
      Message: message,
      Advice: advice,
      StopsTasks: stopsTasks,
    }),
  )
  const isDown = view.nodes.get(volume.nodeId)?.status?.state === 'down'
  if (!isDown || volume.users.length > 0 || volume.settings?.perNode) return found
  // `doctor` ignores the home of an unused volume, but someone who asks wants its data.
  const Message = `${describeHome(view, volume)}, which is down`
  return [{ Severity: 'warning', Message, Advice: adviseOnLostHome(view, volume) }, ...found]
}

function placeToJson(view: View, nodeId: string): PlaceJson {
  const node = view.nodes.get(nodeId)
  return {
    NodeID: nodeId,
    Node: nameOfNodeId(view, nodeId),
    NodeState: node === undefined ? 'removed' : (node.status?.state ?? 'unknown'),
  }
}

function usersToJson({ volume, services }: KnownVolume): readonly UserJson[] {
  return services.map((service) => {
    const user = volume.users.find(({ serviceId }) => serviceId === service.id)
    return {
      ServiceID: service.id,
      Service: service.spec?.annotations?.name ?? '',
      Stack: findStackName(service),
      Slot: user?.slot || undefined,
      RunsAtHome: user !== undefined,
    }
  })
}

function standbyToJson(
  view: View,
  volume: SwarmVolume,
  standby: Standby,
  wallMs: number,
): StandbyJson {
  const { nodeId, snapshot, takenWallMs } = standby
  const place = {
    ...placeToJson(view, nodeId),
    Mirror: volume.mirror?.nodeId === nodeId ? mirrorToJson(volume) : undefined,
  }
  if (snapshot === '') return place
  if (hasCompleteMirror(volume, nodeId))
    return {
      ...place,
      TakenAt: formatTime(takenWallMs),
      Age: 0,
      Loss: 0,
      IsBound: true,
      IsFinal: true,
    }
  const ageMs = getCopyAgeMs(standby, { now: view.timeMs, wallMs })
  const lossMs = getLossMs(view, volume, standby, { now: view.timeMs, wallMs })
  return {
    ...place,
    TakenAt: formatTime(takenWallMs),
    Age: ageMs * MILLISECOND_NS,
    Loss: lossMs * MILLISECOND_NS,
    IsBound: true,
    LossText: formatLoss(lossMs),
    IsFinal: isHomeLost(view, volume) && isWritingBound(view, volume, standby),
  }
}

function mirrorToJson({ mirror, jobs, difference }: SwarmVolume): StandbyJson['Mirror'] {
  const link = mirror?.link
  if (link === undefined) return { State: 'behind', Text: 'behind', CopiedBytes: 0 }
  if (link.isComplete && difference)
    return { State: 'differs', Text: 'has damaged blocks, or the home has', CopiedBytes: 0 }
  if (link.isComplete) return { State: 'in-sync', Text: 'in sync', CopiedBytes: link.copiedBytes }
  const { bytes = 0, totalBytes = 0 } = jobs.find(({ id }) => id === link.id)?.report ?? {}
  const percent = totalBytes && Math.floor((100 * bytes) / totalBytes)
  return { State: 'catching-up', Text: `catching up, ${percent}%`, CopiedBytes: 0 }
}

function operationToJson(view: View, volume: SwarmVolume): OperationJson | undefined {
  const { operation, nodeId, jobs } = volume
  if (operation === undefined) return undefined
  const report = jobs.find(({ isOfOperation }) => isOfOperation)?.report
  return {
    ID: operation.id,
    Kind: operation.kind,
    Cause: operation.cause,
    From: nodeId === '' ? undefined : placeToJson(view, nodeId),
    To: placeToJson(view, operation.nodeId),
    StartedAt: formatTime(operation.startedWallMs),
    Phase: operation.phase,
    IsProbing: operation.probes && operation.phase === 'preparing',
    UsesMirror: operation.usesMirror || undefined,
    Rounds: operation.rounds,
    Bytes: operation.bytes + (report?.bytes ?? 0),
    StepBytes: report?.bytes ?? 0,
    StepTotalBytes: report?.totalBytes ?? 0,
  }
}

function outcomeToJson(view: View, outcome: VolumeOutcome): OutcomeJson {
  const { kind, fromNodeId, usesMirror, unsyncedMs } = outcome
  const lossMs = usesMirror ? unsyncedMs : outcome.ageMs
  const isBound = usesMirror ? unsyncedMs > 0 : outcome.isBound
  return {
    ID: outcome.id,
    Kind: kind,
    Cause: outcome.cause,
    From: fromNodeId === '' ? undefined : placeToJson(view, fromNodeId),
    To: placeToJson(view, outcome.toNodeId),
    StartedAt: formatTime(outcome.startedWallMs),
    EndedAt: formatTime(outcome.endedWallMs),
    Error: outcome.error || undefined,
    StoppedFor: outcome.stoppedForMs * MILLISECOND_NS,
    Bytes: outcome.bytes,
    UsesMirror: outcome.usesMirror || undefined,
    Backup: outcome.snapshot || undefined,
    BackupFacts: outcome.facts && backupFactsToJson(outcome.facts),
    Loss: kind === 'promote' ? lossMs * MILLISECOND_NS : undefined,
    IsBound: kind === 'promote' ? isBound : undefined,
    LossText: kind === 'promote' && isBound ? formatLoss(lossMs) : undefined,
  }
}

function backupsToJson(volume: SwarmVolume, wallMs: number): VolumeStatus['Backups'] {
  const status = volume.backups ?? emptyBackupStatus
  const { succeededWallMs, snapshot, failedWallMs, error } = status
  const format = (ms: number | undefined): string | undefined => (ms ? formatTime(ms) : undefined)
  return {
    LastID: snapshot || undefined,
    LastAt: format(succeededWallMs),
    Method: snapshot === '' ? undefined : status.method,
    OldestAt: format(status.oldestWallMs),
    Count: status.count || undefined,
    CheckedAt: format(status.checkedWallMs),
    CheckError: status.checkError || status.checkObstacle || undefined,
    FailedAt: format(failedWallMs),
    Error: error || undefined,
    NextAt: format(findAttemptWallMs(volume)),
    IsOverdue: isBackupOverdue(volume, wallMs),
  }
}
