/** Says where its volumes allow a task to run. The scheduler and rolling updates obey it. */

import { MIB } from '../../../lib/amount.ts'
import type { Node, Task } from '../../../proto/gen/objects.ts'
import type { OperationKind, SwarmVolume } from '../../../proto/gen/volumes.ts'
import { listVolumeMounts } from '../../../rules/volume-mounts.ts'
import { driverOf } from '../../../rules/volume-options.ts'
import { wantsMirror } from '../../../rules/volume-settings.ts'
import type { View } from '../../store/view.ts'
import { isOfRestoredCode } from '../backups/surviving-code.ts'
import { describeRewinding, isOfRewindingStack, isRewinding } from '../checkpoints/rewinding.ts'
import { matchesPlacement } from '../outdated-task.ts'
import { findSealWait, isSealAtWork } from '../stack-settings/preview-data.ts'
import { isJobTask } from '../task.ts'
import { isInDoubt, listAdoptableCopies } from './copies.ts'
import { findDatabaseByPath } from './databases.ts'
import { describeDoubt, formatAdoption, referToNode } from './doubt.ts'
import { findFirstCopy } from './first-copy.ts'
import {
  findClaimError,
  findDeclaration,
  findNodeVolume,
  findVolume,
  isClosed,
  isHomeLost,
  isNodeUp,
  isShuttingDown,
  isSoleUser,
  listGroup,
  listTaskVolumes,
  listVolumeTasks,
  mayHaveVolume,
  mounterOf,
  nameOfNodeId,
  needsConversion,
} from './homes.ts'
import { getVolumeState } from './life-cycle.ts'
import { hasCompleteMirror } from './mirror-link.ts'
import { listWritten, Writers } from './writers.ts'

/** No node may get the task now. `reason` is for users. */
type Wait = {
  readonly kind: 'wait'
  readonly reason: string
  /** Whether an operation on a volume ends the wait by itself, however long its data takes. */
  readonly isAtWork?: boolean
}

export type VolumeRule =
  | Wait
  | {
      readonly kind: 'place'
      /** The volume whose home is the only node allowed. */
      readonly bound: SwarmVolume | undefined
      /** The volumes whose home the task's node becomes. */
      readonly homeless: readonly SwarmVolume[]
      /** The names of external volumes that the node must have. */
      readonly external: readonly string[]
    }

export const UNDER_WAY: Readonly<Record<OperationKind, string>> = {
  move: 'being moved',
  promote: 'switching to a standby',
  restore: 'being restored',
  import: 'being filled',
  adopt: 'switching to another copy',
  backup: 'being backed up',
}

/** `latest` returns a volume with the changes that `view` does not have yet. */
export function findVolumeRule(
  view: View,
  task: Task,
  latest: (volume: SwarmVolume) => SwarmVolume = (volume) => volume,
): VolumeRule {
  const volumes = listTaskVolumes(view, task).map(latest)
  const seal = findSealWait(view, task)
  if (seal !== undefined) return { kind: 'wait', reason: seal, isAtWork: isSealAtWork(view, task) }
  const wait =
    toWait(findUnknown(view, task), true) ??
    toWait(findUnexamined(view, task)) ??
    volumes.map((each) => findWait(view, each)).find(Boolean)
  if (wait !== undefined) return wait
  const newer = volumes.find((each) => isOfRestoredCode(view, each, task))
  if (newer !== undefined)
    return { kind: 'wait', reason: `volume ${newer.name} waits for the deployed version` }
  // An operation waits for a job by itself.
  const early = isJobTask(task) ? undefined : volumes.find((each) => awaitsConversion(view, each))
  if (early !== undefined)
    return { kind: 'wait', reason: `volume ${early.name} is being set up`, isAtWork: true }
  const homeless = volumes.filter(({ nodeId }) => nodeId === '')
  const isHomed = (volume: SwarmVolume): boolean =>
    volume.nodeId !== '' && !isHomeLost(view, volume)
  const homed = volumes.filter(isHomed)
  const bound =
    homed[0] ??
    listGroup(view, ...homeless)
      .map(latest)
      .find(isHomed)
  const apart = homed.find((each) => each.nodeId !== bound?.nodeId)
  if (bound !== undefined && apart !== undefined)
    return {
      kind: 'wait',
      reason: `${describeHome(view, bound)}, but ${describeHome(view, apart)}: one of them must move`,
    }
  const external = listExternal(view, task).filter((name) => !homed.some((v) => v.name === name))
  return { kind: 'place', bound, homeless, external }
}

/** Returns whether its volumes allow the task to run on the node now. */
export function mayUseVolumes(view: View, task: Task, node: Node): boolean {
  const rule = findVolumeRule(view, task)
  return (
    rule.kind === 'place' &&
    (rule.bound?.nodeId ?? node.id) === node.id &&
    rule.external.every((name) => mayHaveVolume(node, name)) &&
    new Writers(view).newTest(task)(node.id) === undefined
  )
}

/** Returns whether the task has no node only until an operation on one of its volumes has ended. */
export function waitsForOperation(view: View, task: Task): boolean {
  if (isOfRewindingStack(view, task)) return true
  const service = view.services.get(task.serviceId)
  return listTaskVolumes(view, task).some((volume) => {
    if (volume.operation?.kind === 'move' || isClosed(volume) || isRewinding(volume)) return true
    if (awaitsGrownMirror(view, volume)) return true
    // The move that the constraints ask for may wait for its turn.
    const home = isNodeUp(view, volume.nodeId) ? view.nodes.get(volume.nodeId) : undefined
    const isDue = home && service && !matchesPlacement(service, home)
    return isDue && volume.hindrance === '' && volume.claim === undefined
  })
}

/**
 * Returns whether the task stands in for one that an operation stopped, and the volume has kept its
 * home. Such a task may run there even if the home is paused, or drained and before its deadline.
 */
export function isResuming(view: View, task: Task): boolean {
  return (
    !isJobTask(task) &&
    listTaskVolumes(view, task).some(({ nodeId, outcomes }) => {
      const { fromNodeId, stoppedForMs = 0, endedMs = 0 } = outcomes.at(-1) ?? {}
      return fromNodeId === nodeId && stoppedForMs > 0 && task.createdClusterMs <= endedMs
    })
  )
}

export function describeHome(view: View, { name, nodeId }: SwarmVolume): string {
  return `volume ${name} lives on ${nameOfNodeId(view, nodeId)}`
}

/** Returns whether a node has the name with driver options, so that the data is not on one node. */
export function isShared(view: View, name: string, homeId: string): boolean {
  const home = view.nodes.get(homeId)
  const nodes = homeId === '' ? [...view.nodes.list()] : home === undefined ? [] : [home]
  return (
    nodes.some((node) => findNodeVolume(node, name)?.hasOptions) ||
    (homeId === '' && isMountedWithPlugin(view, name))
  )
}

/** The control loop may not have stored a volume yet that the task's service gives a home. */
function findUnknown(view: View, task: Task): string | undefined {
  const service = view.services.get(task.serviceId)
  if (service === undefined) return undefined
  const unknown = listVolumeMounts(mounterOf(service, task.slot)).find(
    (mount) =>
      mount.isMovable &&
      findVolume(view, mount.name) === undefined &&
      (isSoleUser(service, mount) ||
        findDatabaseByPath(mounterOf(service, task.slot), mount.name) ||
        findDeclaration(service, mount)?.settings?.singleWriter !== undefined) &&
      !isShared(view, mount.name, ''),
  )
  return unknown && `volume ${unknown.name} is being set up`
}

/** A replica would split a database whose files the home is about to find. */
function findUnexamined(view: View, task: Task): string | undefined {
  const isUnexamined = (volume: SwarmVolume | undefined): boolean =>
    volume?.usage?.measuredWallMs === 0 &&
    volume.users.length === 0 &&
    volume.settings?.singleWriter === undefined &&
    !volume.settings?.perNode &&
    !volume.failures.some(({ kind }) => kind === 'measure') &&
    getVolumeState(view, volume).kind === 'ready'
  const name = listWritten(task).find((each) => isUnexamined(findVolume(view, each)))
  return name && `volume ${name} is new, so its node looks for a database in it for some seconds`
}

function toWait(reason: string | undefined, isAtWork = false): Wait | undefined {
  return reason ? { kind: 'wait', reason, isAtWork } : undefined
}

function findWait(view: View, volume: SwarmVolume): Wait | undefined {
  const { name, operation, needsRestore, nodeId } = volume
  if (isRewinding(volume)) return toWait(describeRewinding(volume))
  if (operation !== undefined && (isClosed(volume) || nodeId === ''))
    return toWait(`volume ${name} is ${UNDER_WAY[operation.kind]}`, true)
  const doubt = describeDoubt(view, volume, true)
  if (doubt !== undefined) return toWait(`${doubt.message}: ${doubt.advice}`)
  if (volume.isRestoreDue)
    return toWait(`volume ${name} waits for its data${volume.hindrance && `; ${volume.hindrance}`}`)
  if (needsRestore && volume.imported?.taskId)
    return toWait(
      `${describeBequest(view, volume)}, or begin without them with 'tsswarm volume adopt ${name} NODE --empty'`,
    )
  if (needsRestore)
    return toWait(
      `the ${nameFailedFilling(volume)} of volume ${name} failed: repeat it, or begin without data with 'tsswarm volume adopt ${name} NODE --empty'`,
    )
  if (nodeId === '')
    return toWait(findFirstCopy(view, volume) && `volume ${name} is being set up`, true)
  if (awaitsGrownMirror(view, volume))
    return toWait(`volume ${name} has grown, and its mirror catches up`)
  if (!isHomeLost(view, volume)) {
    const error = findClaimError(volume)
    return toWait(error && `${describeHome(view, volume)}, which cannot set it up: ${error}`)
  }
  const state = view.nodes.get(nodeId) === undefined ? 'was removed' : 'is down'
  const hindrance = volume.hindrance && `; ${volume.hindrance}`
  return toWait(
    `${describeHome(view, volume)}, which ${state}${hindrance}: ${adviseOnLostHome(view, volume)}`,
  )
}

/**
 * A growth by a copy ends the link. The mirror's former copy lacks nothing until a task writes again,
 * so the tasks wait for as long as the mirror can catch up.
 */
function awaitsGrownMirror(view: View, volume: SwarmVolume): boolean {
  const { mirror, nodeId, outcomes, standbys, failures, settings } = volume
  if (mirror === undefined || hasCompleteMirror(volume) || !wantsMirror(settings)) return false
  const move = outcomes.findLast(({ kind }) => kind === 'move')
  return (
    move?.fromNodeId === nodeId &&
    move.error === '' &&
    standbys.some((each) => each.nodeId === mirror.nodeId && each.takenMs === move.endedMs) &&
    failures.length === 0 &&
    [nodeId, mirror.nodeId].every((id) => isNodeUp(view, id) && !isShuttingDown(view, id))
  )
}

/**
 * A conversion stops the tasks, which would interrupt a first task that is creating its
 * database. So that task waits, unless the copy cannot be made or may take long.
 */
function awaitsConversion(view: View, volume: SwarmVolume): boolean {
  const { claim, hindrance, outcomes, nodeId } = volume
  if (!needsConversion(volume) || claim?.isFirstUse || hindrance || outcomes.length > 0)
    return false
  const keepsHomeBusy = (each: SwarmVolume): boolean =>
    [each.nodeId, each.operation?.nodeId].includes(nodeId) &&
    each.jobs.some(({ kind, report }) => kind === 'copy' && (report?.bytes ?? 0) >= MIB)
  return (
    isNodeUp(view, nodeId) &&
    view.nodes.get(nodeId)?.description?.volumeSupport?.[
      wantsMirror(volume.settings) ? 'mirrors' : 'btrfs'
    ] === true &&
    ![...view.volumes.by('phase', 'preparing')].some(keepsHomeBusy) &&
    listVolumeTasks(view, volume).every((task) => task.nodeId === '')
  )
}

/** Says what a user can do about a volume whose home is down or was removed. */
export function adviseOnLostHome(view: View, volume: SwarmVolume): string {
  const { name, nodeId } = volume
  if (hasCompleteMirror(volume) && volume.users.length > 0 && volume.hindrance === '')
    return 'its mirror takes over by itself: wait, or start that node'
  const activation = adviseOnIdleMirror(view, volume)
  if (activation !== undefined) return activation
  if (awaitsFailover(view, volume))
    return 'its standby takes over by itself once the old tasks must have stopped: wait, or start that node'
  const command = adviseOnLostData(view, volume)
  return view.nodes.get(nodeId) === undefined
    ? `if the host has joined again, run 'tsswarm volume adopt ${name} NODE', or else ${command}`
    : `start that node, or ${command}`
}

/** `manager/volumes/failover.ts` leaves a hindrance if it waits for more than the fence. */
function awaitsFailover(view: View, volume: SwarmVolume): boolean {
  const { settings, users, standbys, hindrance, isRestoreDue, search, nodeId } = volume
  return (
    (settings?.maxLossMs ?? 0) > 0 &&
    view.nodes.get(nodeId)?.status?.state === 'down' &&
    users.length > 0 &&
    standbys.some(({ snapshot }) => snapshot !== '') &&
    !(hindrance || isRestoreDue || search || listGroup(view, volume).some(isInDoubt))
  )
}

/** Names the way out that loses least. `upHome` is the name of a home that is up without its copy. */
export function adviseOnLostData(view: View, volume: SwarmVolume, upHome?: string): string {
  const { name, standbys, backups } = volume
  if (standbys.some(({ snapshot }) => snapshot !== ''))
    return `switch to ${describeStandby(volume)} with 'tsswarm volume promote ${name}${upHome ? ' --force' : ''}'`
  const kept = listAdoptableCopies(view, volume).findLast(({ nodeId }) => isNodeUp(view, nodeId))
  const isBetter =
    kept?.reason !== 'diverged' && (kept?.sinceWallMs ?? 0) > (backups?.succeededWallMs ?? 0)
  if (kept !== undefined && (isBetter || !backups?.snapshot))
    return `go back to an older copy with ${formatAdoption(view, volume, kept)}`
  return backups?.snapshot
    ? `restore its backup with 'tsswarm volume restore ${name} --replace'`
    : `give up its data with 'tsswarm volume adopt ${name} ${upHome ?? 'NODE'} --empty'`
}

/** Returns the next step if only its node's availability keeps a mirror from taking over. */
export function adviseOnIdleMirror(view: View, volume: SwarmVolume): string | undefined {
  const node = hasCompleteMirror(volume) ? view.nodes.get(volume.mirror?.nodeId ?? '') : undefined
  if (node === undefined || node.spec?.availability === 'active') return undefined
  return `let the mirror's node take tasks with 'tsswarm node update --availability active ${referToNode(view, node.id)}'`
}

function describeStandby(volume: SwarmVolume): string {
  if (volume.mirror === undefined) return 'its standby'
  return hasCompleteMirror(volume) ? 'its mirror' : "its mirror's older data"
}

function listExternal(view: View, task: Task): readonly string[] {
  const service = view.services.get(task.serviceId)
  if (service === undefined) return []
  // If a service omits the driver of a plugin's volume, another node would make an empty folder.
  return listVolumeMounts(task)
    .filter(
      (mount) =>
        mount.isMovable &&
        (findDeclaration(service, mount)?.external || isOfPlugin(view, mount.name)),
    )
    .map(({ name }) => name)
}

export function isOfPlugin(view: View, name: string): boolean {
  return (
    !findVolume(view, name)?.nodeId &&
    ([...view.nodes.list()].some((node) => findNodeVolume(node, name)?.hasPlugin) ||
      isMountedWithPlugin(view, name))
  )
}

/** A node reports a plugin's volume only once a task has used it. */
function isMountedWithPlugin(view: View, name: string): boolean {
  return [...view.services.by('plugins', 'plugins')].some(({ spec }) =>
    spec?.task?.container?.mounts.some(
      ({ source, volumeOptions }) => source === name && driverOf(volumeOptions) !== 'local',
    ),
  )
}

/** Says why a volume still lacks the files of an anonymous one (`manager/volumes/anonymous/bequests.ts`). */
function describeBequest(view: View, { name, imported, outcomes }: SwarmVolume): string {
  const { taskId = '', folder } = imported ?? {}
  const nodeId = view.tasks.get(taskId)?.nodeId ?? ''
  const error = outcomes.at(-1)?.error
  const wait = `volume ${name} waits for the files of task ${taskId} in ${folder}`
  if (view.nodes.get(nodeId) === undefined) return `${wait}, which are gone: import other files`
  if (!isNodeUp(view, nodeId)) return `${wait}: start ${nameOfNodeId(view, nodeId)}`
  return error ? `${wait}, whose copy has failed (${error}): repair that` : `${wait}: let it end`
}

/** Returns what was to create a volume that has `needsRestore`. */
export function nameFailedFilling({ outcomes }: SwarmVolume): 'import' | 'restore' {
  return outcomes.at(-1)?.kind === 'import' ? 'import' : 'restore'
}
