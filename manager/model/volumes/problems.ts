/**
 * Says what is wrong with a volume, and what a user can do (docs/doctor-checks.md). `doctor`, the dashboard
 * and `volume status` all show these problems. The view may be limited to what a caller can read.
 */

import { formatBytes, formatMilliseconds } from '../../../lib/amount.ts'
import { DAY_MS, MINUTE_MS, SECOND_MS } from '../../../lib/clock.ts'
import type { Node, Task } from '../../../proto/gen/objects.ts'
import type { Standby, SwarmVolume, VolumeOutcome } from '../../../proto/gen/volumes.ts'
import { isWanted } from '../../../proto/task-state.ts'
import { formatLoss } from '../../../rules/data/loss.ts'
import { findDetail } from '../../../rules/reasons/codes.ts'
import {
  getIntervalMs,
  needsHome,
  wantsMirror,
  wantsSnapshots,
} from '../../../rules/volume-settings.ts'
import type { View } from '../../store/view.ts'
import { hasPausedBackups } from '../backup-schedule.ts'
import { isPassingFailure } from '../backups/hourly.ts'
import { listCheckpointProblems } from '../checkpoints/reach.ts'
import { listDifferenceProblems } from '../damage/difference.ts'
import { isJob } from '../mode.ts'
import { nameOfNode } from '../node.ts'
import { matchesPlacement } from '../outdated-task.ts'
import { getState } from '../task.ts'
import { BACKUP_CHECKS, problem } from './backup-problems.ts'
import { findDueWallMs, isBackupOverdue } from './backups.ts'
import { isInDoubt, isRemoved, isSetBack, listAdoptableCopies } from './copies.ts'
import { describeDoubt, formatAdoption, referToNode } from './doubt.ts'
import {
  findNodeVolume,
  isClosed,
  isHomeLost,
  isNodeLost,
  isNodeUp,
  listGroup,
  listUnfencedUsers,
  listUserServices,
  listUserTasks,
  nameOfNodeId,
  needsConversion,
} from './homes.ts'
import { findWritingMs } from './loss.ts'
import { findLinkFailure, hasCompleteMirror } from './mirror-link.ts'
import { listMissedPaths } from './missed-paths.ts'
import {
  adviseOnIdleMirror,
  adviseOnLostData,
  adviseOnLostHome,
  describeHome,
  nameFailedFilling,
  UNDER_WAY,
} from './placement.ts'
import { keepsQuorumWithout, planFailover } from './promotion.ts'
import { findSharedWriters } from './shared-writers.ts'
import { findGrownBytes, isDueToGrow } from './size.ts'

export type VolumeProblem = {
  /** With a `warning`, the volume works and its data is as safe as its settings ask for. */
  readonly severity: 'problem' | 'warning'
  readonly message: string
  readonly advice: string
  /** Whether this is the reason why the volume's tasks do not run. */
  readonly stopsTasks: boolean
}

type Check = (view: View, volume: SwarmVolume, wallMs: number) => readonly VolumeProblem[]

const FULL_RATIO = 0.8
const CRITICAL_RATIO = 0.95
/** One failed copy is normal, for example when a daemon restarts. */
const FAILURES_MIN = 2
/** A copy is late after this many intervals. Short intervals get at least `LATE_MIN_MS` more. */
const LATE_INTERVALS = 3
const LATE_MIN_MS = MINUTE_MS

/** Returns the volume's problems, causes first. A healthy volume has none. */
export function listVolumeProblems(
  view: View,
  volume: SwarmVolume,
  wallMs: number,
): readonly VolumeProblem[] {
  return listVolumeTopics(view, volume, wallMs).flatMap(([, problems]) => problems)
}

/** Returns the same problems by their topic, which stays the same while a message changes. */
export function listVolumeTopics(
  view: View,
  volume: SwarmVolume,
  wallMs: number,
): readonly (readonly [topic: string, problems: readonly VolumeProblem[]])[] {
  const isGone = isRemoved(volume) && volume.users.length === 0 && !volume.needsRestore
  if (volume.isForgotten || isGone) return []
  const checks: Readonly<Record<string, Check>> = {
    doubt: checkDoubt,
    home: checkHome,
    copy: checkCopy,
    difference: listDifferenceProblems,
    restore: checkRestore,
    programs: checkPrograms,
    hindrance: checkHindrance,
    paused: checkPaused,
    automatic: checkAutomatic,
    failover: checkFailover,
    standbys: checkStandbys,
    mirror: checkMirror,
    takeover: checkTakeover,
    [hasFailedBackup(volume, wallMs) ? 'failed-backup' : 'overdue-backup']: checkBackups,
    ...BACKUP_CHECKS,
    checkpoints: listCheckpointProblems,
    mounts: listMissedPaths,
    space: checkSpace,
    diverged: checkDiverged,
    services: checkOtherServices,
    writers: checkWriters,
  }
  // Every swarm has a node. A caller who may read none must not take them for removed.
  const [anyNode] = view.nodes.list()
  const withoutNodes = [
    ...Object.values(BACKUP_CHECKS),
    checkCopy,
    listDifferenceProblems,
    checkRestore,
    checkHindrance,
    checkPaused,
    checkBackups,
    listMissedPaths,
    checkSpace,
  ]
  return Object.entries(checks)
    .filter(([, check]) => anyNode !== undefined || withoutNodes.includes(check))
    .map(([topic, check]) => [topic, check(view, volume, wallMs)])
}

/** Returns the problem of a task that waits because an external volume does not exist. */
export function findExternalProblem(task: Task): VolumeProblem | undefined {
  const isWaiting = isWanted(task.desiredState) && getState(task) === 'pending'
  const reason = findDetail(task.status, 'no-external-volume')
  if (!isWaiting || reason === undefined) return undefined
  return stoppage(
    `service ${task.serviceAnnotations?.name} waits, because ${reason}`,
    "create it on a node with 'tsswarm volume create', restore it with 'tsswarm volume restore', or correct its name",
  )
}

const checkDoubt: Check = (view, volume) => {
  const doubt = describeDoubt(view, volume)
  return doubt === undefined ? [] : [stoppage(doubt.message, doubt.advice)]
}

const checkHome: Check = (view, volume) => {
  const { name, nodeId, users, operation } = volume
  if (!isHomeLost(view, volume) || isInDoubt(volume)) return []
  const isRemoved = view.nodes.get(nodeId) === undefined
  const lost = `${describeHome(view, volume)}, which ${isRemoved ? 'was removed' : 'is down'}`
  if (users.length === 0) {
    const keep = volume.standbys.some(({ snapshot }) => snapshot !== '')
      ? `keep its other copy with 'tsswarm volume promote ${name}', or `
      : ''
    const advice = `no service uses it: ${keep}if its data is not needed, run 'tsswarm volume forget ${name}'`
    return isRemoved ? [warning(lost, advice)] : []
  }
  const ids = users.map(({ serviceId }) => serviceId)
  const who = describeServices(view, ids)
  if (operation !== undefined)
    return [stoppage(`${lost}; the volume is ${UNDER_WAY[operation.kind]}`, '')]
  return [stoppage(`${lost}, so ${who} must wait`, adviseOnLostHome(view, volume))]
}

/** A task finds a missing copy at once. Without a task, the next measurement finds it. */
const checkCopy: Check = (view, volume) => {
  const { name, nodeId, failures } = volume
  const home = view.nodes.get(nodeId)
  if (home !== undefined && !isNodeUp(view, nodeId)) return []
  if (isSetBack(view, volume)) return [describeSetBack(view, volume)]
  const tasks = volume.users.flatMap((user) => [...listUserTasks(view, user)])
  const external = tasks.map(findExternalProblem).find((each) => names(each?.message, name))
  if (external !== undefined) return [external]
  const stuck = tasks.find(
    (task) =>
      task.nodeId === nodeId &&
      isWanted(task.desiredState) &&
      getState(task) === 'preparing' &&
      names(task.status?.error, name),
  )
  const failure = failures.find(
    (each) => each.nodeId === nodeId && ['claim', 'open', 'measure'].includes(each.kind),
  )
  const error = stuck?.status?.error ?? failure?.error
  if (error === undefined) return []
  const node = nameOfNodeId(view, nodeId)
  if (stuck === undefined && tasks.some((task) => getState(task) === 'running'))
    return [problem(`${node} cannot check volume ${name}: ${error}`, `see the log of ${node}`)]
  return [
    stoppage(
      `${node} has no usable copy of volume ${name}: ${error}`,
      // The node's error may name the commands already, but it knows of no kept copies.
      error.includes("'tsswarm ") && listAdoptableCopies(view, volume).length === 0
        ? ''
        : `if a disk is missing there, mount it again, or else ${adviseOnLostData(view, volume, node)}`,
    ),
  ]
}

function describeSetBack(view: View, volume: SwarmVolume): VolumeProblem {
  const { name, nodeId, standbys, backups } = volume
  const node = referToNode(view, nodeId)
  const hasOther =
    standbys.some(({ snapshot }) => snapshot !== '') ||
    backups?.snapshot ||
    listAdoptableCopies(view, volume).some((copy) => isNodeUp(view, copy.nodeId))
  const other = hasOther ? `${adviseOnLostData(view, volume, node)}, or ` : ''
  return stoppage(
    `${node} was cloned or set back to a snapshot, so volume ${name} lacks its latest writes there, as other volumes of ${node} may`,
    `if the original host exists, switch this one off; otherwise ${other}go on with the older data with 'tsswarm volume adopt ${name} ${node}'`,
  )
}

const checkRestore: Check = (_view, volume) => {
  const { name, needsRestore, isRestoreDue, operation, outcomes } = volume
  if (!needsRestore || isRestoreDue || operation !== undefined) return []
  // The task that waits for the files of its predecessor says why.
  if (volume.imported?.taskId) return []
  return [
    stoppage(
      `the ${nameFailedFilling(volume)} of volume ${name} failed: ${outcomes.at(-1)?.error}`,
      `repeat it, begin without data with 'tsswarm volume adopt ${name} NODE --empty', or run 'tsswarm volume forget ${name}'`,
    ),
  ]
}

const checkPrograms: Check = (view, volume) => {
  const { name, nodeId, settings, users, standbys } = volume
  const home = view.nodes.get(nodeId)
  if (home === undefined || users.length === 0) return []
  const node = nameOfNode(home)
  const support = home.description?.volumeSupport
  if (support === undefined) {
    const message = `${node} cannot manage volumes, so the settings of volume ${name} have no effect`
    return needsHome(settings) ? [problem(message, 'let it use containerd')] : []
  }
  const found: VolumeProblem[] = []
  if (wantsSnapshots(settings) && !support.btrfs)
    found.push(
      problem(
        `${node} lacks btrfs, which volume ${name} needs for its snapshots`,
        'install btrfs-progs there, and use a kernel with btrfs',
      ),
    )
  if (settings?.backup !== undefined)
    for (const each of [home, ...standbys.flatMap(({ nodeId }) => view.nodes.get(nodeId) ?? [])])
      if (each.description?.volumeSupport?.restic === false)
        found.push(
          (each === home ? problem : warning)(
            `${nameOfNode(each)} lacks restic, so it cannot back up volume ${name}`,
            'install restic there',
          ),
        )
  // The message names no volume, so that a node with many volumes is reported once.
  if (!support.rsync && !volume.hasSnapshots && view.nodes.size > 1)
    found.push(
      warning(`${node} lacks rsync, so a drain cannot move its volumes`, 'install rsync there'),
    )
  return found
}

const checkPaused: Check = (view, volume) =>
  hasPausedBackups(view, volume)
    ? [
        problem(
          `volume ${volume.name}: its scheduled backups are paused, because the swarm was restored`,
          "if it replaces the original, run 'tsswarm backup resume'",
        ),
      ]
    : []

const checkHindrance: Check = (_view, { name, hindrance, operation, search }) => {
  if (hindrance === '' || search !== undefined) return []
  if (operation === undefined) return [problem(`volume ${name}: ${hindrance}`, '')]
  return [
    warning(
      `volume ${name} is ${UNDER_WAY[operation.kind]}, but ${hindrance}`,
      `wait, or run 'tsswarm volume cancel ${name}'`,
    ),
  ]
}

/** A user sees the failure of a request at once. Nobody watches what the managers begin. */
const checkAutomatic: Check = (view, volume) => {
  const last = volume.outcomes.findLast(({ kind }) => kind !== 'backup')
  if (last === undefined || last.error === '' || !isStillDue(view, volume, last)) return []
  // The hindrance says this already, and a conversion has no other node to name.
  if (last.cause === 'snapshots' && volume.hindrance.includes(last.error)) return []
  const what = last.kind === 'promote' ? 'failover' : `automatic ${last.kind}`
  return [
    problem(
      `the ${what} of volume ${volume.name} to ${nameOfNodeId(view, last.toNodeId)} failed: ${last.error}`,
      'remove the cause; the managers try again by themselves',
    ),
  ]
}

function isStillDue(view: View, volume: SwarmVolume, { cause }: VolumeOutcome): boolean {
  const home = view.nodes.get(volume.nodeId)
  if (home === undefined) return false
  switch (cause) {
    case 'drain':
      return home.spec?.availability === 'drain' && volume.users.length > 0
    case 'placement': {
      const group = listGroup(view, volume)
      return (
        group.some(({ nodeId }) => nodeId !== home.id) ||
        listUserServices(view, group).some((service) => !matchesPlacement(service, home))
      )
    }
    case 'snapshots':
      return needsConversion(volume)
    case 'lost-home':
      return isHomeLost(view, volume)
    case 'request':
    case 'shutdown':
    case 'newer-copy':
    case 'balance':
    case 'schedule':
      return false
    default:
      return cause satisfies never
  }
}

/** Finds what would prevent a failover. Once the home is lost, the volume's hindrance says it. */
const checkFailover: Check = (view, volume, wallMs) => {
  if (!volume.settings?.maxLossMs || isHomeLost(view, volume)) return []
  const group = listGroup(view, volume)
  const start = `volume ${volume.name} has max-loss, but would not fail over, because`
  const unset = [
    // A job is an obstacle only while it runs.
    ...listUnfencedUsers(view, group)
      .filter((service) => !isJob(service))
      .map(({ spec }) => spec?.annotations?.name)
      .map((name) =>
        problem(
          `${start} service ${name} has no fence`,
          `run 'tsswarm service update --disconnect-stop-after 10s ${name}'`,
        ),
      ),
    ...group
      .filter(({ settings }) => !settings?.maxLossMs)
      .map(({ name }) =>
        problem(
          `${start} its tasks also use volume ${name}, which has no max-loss`,
          `give ${name} a standby and max-loss too, or run 'tsswarm volume update ${name} --per-node' if it is a cache`,
        ),
      ),
  ]
  // The check of the standbys reports one that is down or has no copy.
  const hasCopy = volume.standbys.some(({ nodeId, snapshot }) => snapshot && isNodeUp(view, nodeId))
  const isResting =
    !isNodeUp(view, volume.nodeId) || (volume.operation?.kind ?? 'backup') !== 'backup'
  if (unset.length > 0 || volume.users.length === 0 || !hasCopy || isResting) return unset
  const writingMs = findWritingMs(view, volume, { takenMs: volume.orderedMaxLossSinceMs }) ?? 0
  const intervalMs = getIntervalMs(volume.settings)
  if (writingMs + intervalMs >= volume.settings.maxLossMs)
    return [
      problem(
        `${start} a fence of ${formatLoss(writingMs)} and an interval of ${formatMilliseconds(intervalMs)} leave no room within ${formatMilliseconds(volume.settings.maxLossMs)}`,
        `lower --disconnect-stop-after, or run 'tsswarm volume update ${volume.name} --max-loss ${formatLoss(2 * (writingMs + intervalMs))}'`,
      ),
    ]
  const plan = planFailover(view, volume, { now: view.timeMs, wallMs })
  if (typeof plan !== 'string') return []
  const advice = keepsQuorumWithout(view, volume.nodeId)
    ? 'let the standby take tasks, and check the disks and the network of both nodes'
    : `have at least three managers up, or move the volume to a worker with 'tsswarm volume move ${volume.name} NODE'`
  return [problem(`${start} ${plan}`, advice)]
}

const checkStandbys: Check = (view, volume, wallMs) => {
  const { name, nodeId, settings, standbys, operation, hindrance } = volume
  const wanted = settings?.standbys ?? 0
  // No copy is made without a home or during a change of the home, so its age says nothing new.
  const isResting = !isNodeUp(view, nodeId) || (operation?.kind ?? 'backup') !== 'backup'
  if (wanted === 0 || isResting) return []
  const found = standbys.flatMap((standby) => checkStandby(view, volume, { standby, wallMs }))
  if (standbys.length >= wanted || hindrance !== '') return found
  return [...found, warning(`volume ${name} has ${standbys.length} of ${wanted} standbys`, '')]
}

function checkStandby(
  view: View,
  { name, settings, failures }: SwarmVolume,
  { standby, wallMs }: { readonly standby: Standby; readonly wallMs: number },
): readonly VolumeProblem[] {
  const node = nameOfNodeId(view, standby.nodeId)
  const subject = `the standby of volume ${name} on ${node}`
  const hasCopy = standby.snapshot !== ''
  const ageMs = wallMs - standby.takenWallMs
  const age = hasCopy ? `its copy is ${formatAge(ageMs)} old` : 'it has no copy yet'
  const failure = failures.find(({ nodeId, kind }) => nodeId === standby.nodeId && kind === 'copy')
  if (view.nodes.get(standby.nodeId)?.status?.state === 'down')
    return [
      problem(
        `${subject} is down, and ${age}`,
        'start that node; if it stays away, the managers choose another one',
      ),
    ]
  if (failure !== undefined && failure.count >= FAILURES_MIN)
    return [problem(`${subject} fails, and ${age}: ${failure.error}`, `see the log of ${node}`)]
  if (!hasCopy) return [warning(`${subject} has no copy yet`, '')]
  const intervalMs = getIntervalMs(settings)
  const advice = 'check the disks and the network of both nodes'
  if (ageMs <= Math.max(LATE_INTERVALS * intervalMs, intervalMs + LATE_MIN_MS)) return []
  return [
    problem(
      `${subject} is behind: ${age}, and the interval is ${formatMilliseconds(intervalMs)}`,
      `${advice}, or raise the interval`,
    ),
  ]
}

const checkMirror: Check = (view, volume) => {
  const { name, nodeId, mirror, settings, hindrance } = volume
  if (!wantsMirror(settings) || !isNodeUp(view, nodeId)) return []
  const start = `volume ${name} has only one complete copy`
  if (mirror === undefined || view.nodes.get(mirror.nodeId) === undefined)
    return hindrance === '' ? [warning(`${start}: its mirror is being set up`, '')] : []
  const node = nameOfNodeId(view, mirror.nodeId)
  if (isNodeLost(view, mirror.nodeId))
    return [
      problem(
        `${start}: its mirror on ${node} is down`,
        'start that node; if it stays away, the managers choose another one',
      ),
    ]
  if (hasCompleteMirror(volume)) return []
  const failure = findLinkFailure(volume)
  if (failure !== undefined)
    return [
      problem(
        `${start}: its mirror on ${node} fails: ${failure.error}`,
        'remove the cause; the managers try again by themselves',
      ),
    ]
  return [
    (mirror.hasBeenComplete ? problem : warning)(
      `${start}: its mirror on ${node} is catching up`,
      `keep ${nameOfNodeId(view, nodeId)} running until 'tsswarm volume status ${name}' shows it in sync`,
    ),
  ]
}

/** Finds what would keep a complete mirror from taking over, or would delay it. */
const checkTakeover: Check = (view, volume, wallMs) => {
  const { name, nodeId, mirror, users } = volume
  if (!hasCompleteMirror(volume) || users.length === 0 || isClosed(volume)) return []
  if (!isNodeUp(view, nodeId) || !isNodeUp(view, mirror?.nodeId ?? '')) return []
  const plan = planFailover(view, volume, { now: view.timeMs, wallMs })
  const advice = keepsQuorumWithout(view, nodeId)
    ? (adviseOnIdleMirror(view, volume) ??
      "give each volume of its tasks a mirror, and let the mirror's node take tasks")
    : `have at least three managers up, or move the volume to a worker with 'tsswarm volume move ${name} NODE'`
  if (typeof plan === 'string')
    return [
      problem(`volume ${name} has a mirror, but would not fail over, because ${plan}`, advice),
    ]
  return listUserServices(view, [volume])
    .filter(({ spec }) => spec?.task?.disconnect?.stopAfterMs)
    .map(({ spec }) =>
      warning(
        `service ${spec?.annotations?.name} has a fence, which delays the failover to its mirror, and stops it while the managers are away`,
        spec?.volumes.some(({ settings }) => settings?.maxLossMs)
          ? 'a mirror needs none: in the Compose file, replace standbys, interval and max_loss with "mirrors: 1", and deploy it'
          : `a mirror needs none: run 'tsswarm service update --disconnect-stop-after 0 ${spec?.annotations?.name}'`,
      ),
    )
}

const checkBackups: Check = (_view, volume, wallMs) => {
  const { name, backups, operation } = volume
  const { succeededWallMs = 0, error = '' } = backups ?? {}
  const last =
    succeededWallMs === 0
      ? 'no backup has succeeded yet'
      : `the last good backup is ${formatAge(wallMs - succeededWallMs)} old`
  const again = `run 'tsswarm volume backup ${name}'`
  if (hasFailedBackup(volume, wallMs))
    return [
      problem(
        `the last backup of volume ${name} failed: ${error}`,
        `${last}: remove the cause, and ${again}`,
      ),
    ]
  if (!isBackupOverdue(volume, wallMs)) return []
  const late = formatAge(wallMs - (findDueWallMs(volume) ?? wallMs))
  const next =
    operation === undefined
      ? again
      : `the volume is still ${UNDER_WAY[operation.kind]}; if that hangs, run 'tsswarm volume cancel ${name}'`
  return [problem(`the backup of volume ${name} is ${late} overdue`, `${last}: ${next}`)]
}

/** Without settings for backups, nobody has to repeat a failed one, so it counts only for a day. */
export function hasFailedBackup(volume: SwarmVolume, wallMs: number): boolean {
  const { backups, settings } = volume
  if (backups === undefined || backups.error === '' || isPassingFailure(volume)) return false
  return settings?.backup !== undefined || wallMs < backups.failedWallMs + DAY_MS
}

const checkSpace: Check = (view, volume) => {
  const { name, usage, standbys } = volume
  const { usedBytes = 0, capacityBytes = 0, usedInodes = 0, capacityInodes = 0 } = usage ?? {}
  const ofBytes = capacityBytes === 0 ? 0 : usedBytes / capacityBytes
  const ratio = Math.max(ofBytes, capacityInodes === 0 ? 0 : usedInodes / capacityInodes)
  const amount =
    ratio > ofBytes
      ? `its files take ${usedInodes} of ${capacityInodes} inodes`
      : `${formatBytes(usedBytes)} of ${formatBytes(capacityBytes)}`
  const isStuck = isDueToGrow(volume) && findGrownBytes(view, volume) === undefined
  if (ratio <= FULL_RATIO && !isStuck) return []
  const nodes = [volume, ...standbys].map(({ nodeId }) => nameOfNodeId(view, nodeId)).join(' and ')
  return [
    (ratio > CRITICAL_RATIO ? problem : warning)(
      `volume ${name} is ${Math.floor(100 * ratio)}% full: ${amount}`,
      isStuck
        ? `it cannot grow: free up disk space on ${nodes}`
        : `give it more room with 'tsswarm volume update ${name} --size SIZE'`,
    ),
  ]
}

const checkDiverged: Check = (view, volume) => {
  const { name, copies } = volume
  const kept = copies.filter(
    ({ reason, untilMs, undoUntilMs, removedUntilMs, isNewer }) =>
      reason === 'diverged' && (untilMs ?? undoUntilMs ?? removedUntilMs) === undefined && !isNewer,
  )
  return [
    ...kept.map((copy) => {
      const node = nameOfNodeId(view, copy.nodeId)
      if (volume.nodeId === '' && volume.otherServiceIds.length === 0)
        return warning(
          `volume ${name} has no home, and copy ${copy.epoch} on ${node} may be its only data`,
          `use it with ${formatAdoption(view, volume, copy)}`,
        )
      return warning(
        `${node} keeps an old copy (${copy.epoch}) of volume ${name}, which may hold writes that the current copy lacks`,
        `switch to it with ${formatAdoption(view, volume, copy)}, or delete it with 'tsswarm volume discard ${name} ${referToNode(view, copy.nodeId)} --copy ${copy.epoch}'`,
      )
    }),
    ...listStrangers(view, volume)
      .map(nameOfNode)
      .map((node) =>
        warning(
          `${describeHome(view, volume)}, but ${node} has an old copy with the same name that no task uses`,
          `switch to it with 'tsswarm volume adopt ${name} ${node}', or delete it with 'tsswarm volume rm ${name}' on ${node}`,
        ),
      ),
  ]
}

/** Returns the nodes with a volume of this name that the managers have not made. */
function listStrangers(view: View, volume: SwarmVolume): readonly Node[] {
  const { name, nodeId, operation, copies, untidyNodeIds, otherServiceIds, settings } = volume
  if (nodeId === '' || settings?.perNode || otherServiceIds.length > 0) return []
  const known = [nodeId, operation?.nodeId, ...untidyNodeIds, ...copies.map((each) => each.nodeId)]
  return [...view.nodes.list()].filter(
    (node) => !known.includes(node.id) && findNodeVolume(node, name)?.hasOptions === false,
  )
}

const checkOtherServices: Check = (view, volume) => {
  const { nodeId, users, otherServiceIds } = volume
  if (nodeId === '' || users.length === 0 || otherServiceIds.length === 0) return []
  return [
    warning(
      `${describeHome(view, volume)}, but ${describeServices(view, otherServiceIds)} cannot be bound to that node, and will see other data under this name elsewhere`,
      `give the services constraints that allow one node, use two names, or run 'tsswarm volume update ${volume.name} --per-node' if each node should have its own copy`,
    ),
  ]
}

const checkWriters: Check = (view, volume) => {
  const found = findSharedWriters(view, volume)
  return found ? [(found.kind === 'writing' ? problem : warning)(found.cause, found.fix)] : []
}

function describeServices(view: View, ids: readonly string[]): string {
  const found = [...new Set(ids)].flatMap(
    (id) => view.services.get(id)?.spec?.annotations?.name ?? [],
  )
  if (found.length === 0) return 'a service'
  return `${found.length === 1 ? 'service' : 'services'} ${found.join(', ')}`
}

/** Returns whether a message is about a volume, and has this name as one of its words. */
function names(message: string | undefined, name: string): boolean {
  const words = message?.split(/[^\w.-]+/) ?? []
  return words.includes('volume') && words.includes(name)
}

function formatAge(ms: number): string {
  return formatMilliseconds(Math.max(0, Math.floor(ms / SECOND_MS)) * SECOND_MS)
}

function stoppage(message: string, advice: string): VolumeProblem {
  return { ...problem(message, advice), stopsTasks: true }
}

function warning(message: string, advice: string): VolumeProblem {
  return { ...problem(message, advice), severity: 'warning' }
}
