/**
 * Turns the state in a backup into that of a swarm whose only manager is a new host
 * (docs/backups.md). The result looks like the swarm after a power cut: all other nodes
 * are down, and the usual control loops do the rest. `../volumes/restores.ts` brings volumes back.
 */

import { SECOND_MS } from '../../lib/clock.ts'
import { emptyNodeStatus, emptyTaskStatus, type Node, type Task } from '../../proto/gen/objects.ts'
import type { KeptCopy, SwarmVolume, VolumeSearch } from '../../proto/gen/volumes.ts'
import { compareTaskState, isTerminal, isWanted } from '../../proto/task-state.ts'
import { newError } from '../../rules/reasons/codes.ts'
import { NEWEST_SNAPSHOT } from '../../rules/volume-settings.ts'
import { getCluster } from '../ca/ca.ts'
import { ABSENCES } from '../model/absence.ts'
import {
  getBackupSchedule,
  hasScheduledVolume,
  toRestoredSchedule,
} from '../model/backup-schedule.ts'
import { getVolumeCode } from '../model/backups/code.ts'
import { toRestoredBranch } from '../model/following/branches.ts'
import { withPause } from '../model/following/state.ts'
import { listFollowed } from '../model/following/tag-status.ts'
import { isPending, type Subject } from '../model/history/verification.ts'
import { revoke } from '../model/keys/revocation.ts'
import { toRestoredDestination } from '../model/notify/destinations.ts'
import { withRestoredMark } from '../model/notify/swarm-name.ts'
import { giveUpFloating } from '../model/routes/floating.ts'
import { listScheduledJobs, toRestoredJob } from '../model/schedules/runs.ts'
import { getState, isJobTask, withStatus } from '../model/task.ts'
import { isDiscarded, isRemoved, newDivergedCopy } from '../model/volumes/copies.ts'
import type { Change } from '../store/change.ts'
import { slotKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import type { OldNodes } from './old-nodes.ts'
import { pauseTokens } from './paused-access.ts'

/** A node that runs finds its manager again within this time. */
const RETURN_MS = 15 * SECOND_MS

type Restore = {
  readonly host: Node
  readonly old: OldNodes
  readonly wallMs: number
  readonly search: VolumeSearch
}

/** `host` is the new manager. It has the id of `old.self`, if there is such a node. */
export function listRestoreChanges(
  view: View,
  host: Node,
  old: OldNodes,
  wallMs: number,
): readonly Change[] {
  const search = planSearch(view, host, old)
  return [
    changeCluster(view, host, old, wallMs),
    ...changeNodes(view, host, old),
    ...changeTasks(view, old),
    ...[...view.branches.list()].map(toRestoredBranch),
    ...changeServices(view),
    ...[...view.stacks.list()]
      .filter(isPending)
      .map(
        (stack): Change => ({ kind: 'update', table: 'stacks', object: withoutRollback(stack) }),
      ),
    ...pauseTokens(view, wallMs),
    ...giveUpFloating(view),
    ...listScheduledJobs(view).map(
      (job): Change => ({ kind: 'update', table: 'services', object: toRestoredJob(job, wallMs) }),
    ),
    ...[...view.destinations.list()].map(toRestoredDestination),
    ...[...view.volumes.list()].map((volume) =>
      changeVolume(
        { ...volume, restoredCode: getVolumeCode(view, volume) },
        { host, old, wallMs, search },
      ),
    ),
  ]
}

/** If the host has the address of an old manager, nodes that the user forgot to name return too. */
function planSearch(view: View, host: Node, { survivorIds, replaced }: OldNodes): VolumeSearch {
  const nodes = [...view.nodes.list()]
  const isFindable = nodes.some(
    ({ member, status }) => member && status?.addr === host.status?.addr,
  )
  const mayReturn = nodes.some((node) => !survivorIds.has(node.id) && node !== replaced)
  return {
    untilMs: isFindable && mayReturn ? view.timeMs + RETURN_MS : 0,
    branchEpoch: 0,
  }
}

function changeCluster(view: View, host: Node, { replaced }: OldNodes, wallMs: number): Change {
  const stored = getCluster(view)
  const object = {
    ...(replaced === undefined ? stored : revoke(stored, replaced, wallMs)),
    epoch: getUnusedEpoch(stored.epoch, wallMs),
    spec: stored.spec && withRestoredMark(stored.spec, host),
    backupSchedule: toRestoredSchedule(getBackupSchedule(view), hasScheduledVolume(view)),
  }
  return { kind: 'update', table: 'clusters', object }
}

/**
 * The old swarm, or an earlier restore of the same backup, may have given out further epochs, and
 * nodes remember them. The time in seconds is higher than all of those.
 */
function getUnusedEpoch(last: number, wallMs: number): number {
  return Math.max(last + 1, Math.floor(wallMs / SECOND_MS))
}

/**
 * A restored swarm may be a drill, which must run the images of the backup. Its routes have not
 * failed yet.
 */
function changeServices(view: View): readonly Change[] {
  const paused = listFollowed(view)
    .filter(({ following }) => following.pause === 'none')
    .map(({ service, following }) => ({ ...service, following: withPause(following, 'restore') }))
  const failing = [...view.services.list()].filter((each) => each.routeFailure || isPending(each))
  const changed = new Map([...failing, ...paused].map((service) => [service.id, service]))
  return [...changed.values()].map((service) => ({
    kind: 'update',
    table: 'services',
    object: withoutRollback({ ...service, routeFailure: undefined }),
  }))
}

/** A failure after a restore says nothing about a change that the backup caught during its watch. */
function withoutRollback<T extends Subject>(subject: T): T {
  const { verification } = subject
  if (verification?.state !== 'open') return subject
  const obstacle = 'the swarm was restored meanwhile'
  return { ...subject, verification: { ...verification, obstacle, isAtomic: false, troubles: [] } }
}

/** An old manager keeps its role. If it returns, it is shut out, and keeps its newer log. */
function changeNodes(
  view: View,
  host: Node,
  { self, replaced, survivorIds }: OldNodes,
): readonly Change[] {
  const others = [...view.nodes.list()].filter((node) => node !== self)
  const before = self ?? replaced
  const annotations = before?.spec?.annotations ?? host.spec?.annotations
  const own = {
    ...host,
    spec: host.spec && { ...host.spec, annotations },
    ingressAddress: self?.ingressAddress,
    attachedAddresses: self?.attachedAddresses ?? [],
    certificateExpiresMs: Math.max(host.certificateExpiresMs, self?.certificateExpiresMs ?? 0),
  }
  return [
    { kind: self === undefined ? 'create' : 'update', table: 'nodes', object: own },
    ...others.map((node): Change => {
      if (node === replaced) return { kind: 'remove', table: 'nodes', id: node.id }
      const status = {
        ...emptyNodeStatus,
        ...node.status,
        state: 'down',
        ...(survivorIds.has(node.id) ? ABSENCES.awaited : ABSENCES.restored),
      } as const
      const stateSinceMs = node.status?.state === 'down' ? node.stateSinceMs : view.timeMs
      const support = node.description?.volumeSupport
      const object = {
        ...node,
        status,
        stateSinceMs,
        returnUntilMs: 0,
        member: undefined,
        lastContact: undefined,
        isAbsencePlanned: false,
        // The list is as old as the backup.
        description: node.description && {
          ...node.description,
          volumeSupport: support && { ...support, copies: [] },
        },
      }
      return { kind: 'update', table: 'nodes', object }
    }),
  ]
}

/** The tasks of lost nodes have ended with their hosts, so nothing waits for them or their fences. */
function changeTasks(view: View, { survivorIds }: OldNodes): readonly Change[] {
  const lost = [...view.tasks.list()].filter(
    (task) =>
      !survivorIds.has(task.nodeId) &&
      compareTaskState(getState(task), 'assigned') >= 0 &&
      !isTerminal(getState(task)),
  )
  // A service that is never restarted would stay down, so its slots begin anew.
  const removed = new Set(
    lost
      .filter(isNeverRestarted)
      .flatMap((task) => [...view.tasks.by('slot', slotKey(task) ?? '')]),
  )
  const end = (task: Task): Change => {
    const error = `its node was lost, and ${ABSENCES.restored.message}`
    const status = {
      ...emptyTaskStatus,
      ...task.status,
      state: 'failed',
      ...newError(error),
      unseen: true,
    } as const
    return { kind: 'update', table: 'tasks', object: withStatus(task, status, view.timeMs) }
  }
  return [
    ...lost.filter((task) => !removed.has(task)).map(end),
    ...[...removed].map(({ id }): Change => ({ kind: 'remove', table: 'tasks', id })),
  ]
}

function isNeverRestarted(task: Task): boolean {
  return task.spec?.restart?.condition === 'none' && isWanted(task.desiredState) && !isJobTask(task)
}

/**
 * The nodes may have gone on for days after the backup. So no order from before is carried out, and
 * only the files of a removed volume expire. The volume keeps its lost home, whose data is then kept
 * if it returns after all.
 */
function changeVolume(volume: SwarmVolume, { host, old, wallMs, search }: Restore): Change {
  if (volume.isForgotten) return { kind: 'remove', table: 'volumes', id: volume.id }
  const isGone = isRemoved(volume) && volume.users.length === 0
  const { survivorIds } = old
  const { nodeId, epoch, lastEpoch, settings, backups, mirror } = volume
  // The snapshot that a standby had then has long been replaced.
  const standbys = volume.standbys
    .filter((standby) => survivorIds.has(standby.nodeId) && standby.snapshot !== '')
    .map((standby) => ({ ...standby, snapshot: NEWEST_SNAPSHOT, momentId: '' }))
  const hasSource = standbys.length > 0 || settings?.backup?.destination !== undefined
  const isRestoreDue = hasSource && !isGone && !survivorIds.has(nodeId) && !settings?.perNode
  const copies = volume.copies
    .filter(({ reason }) => reason !== 'unfinished')
    // The copies that went with a removed volume are found again if a survivor still has them.
    .filter((copy) => !isGone || !isDiscarded(copy))
    .map(
      (copy): KeptCopy => ({
        ...copy,
        untilMs: undefined,
        undoUntilMs: undefined,
        isDiscarded: false,
      }),
    )
  const branchEpoch = getUnusedEpoch(lastEpoch, volume.meta?.updatedMs ?? 0)
  // A user who repeats a restore on a host gives up the data of the first attempt.
  const isRepeated = !survivorIds.has(host.id)
  const givenUp = (host.description?.volumeSupport?.copies ?? [])
    .filter((copy) => isRepeated && copy.volumeId === volume.id && copy.kind !== 'standby')
    .filter((copy) => copy.epoch >= branchEpoch)
    .map((copy) => newDivergedCopy(host.id, copy.epoch, wallMs))
  const unusedEpoch = settings?.perNode && lastEpoch === 0 ? 0 : getUnusedEpoch(lastEpoch, wallMs)
  const object: SwarmVolume = {
    ...volume,
    lastEpoch: unusedEpoch,
    lostEpochsAfter: isGone ? lastEpoch : epoch,
    lostEpochsUntil: unusedEpoch,
    search: settings?.perNode ? undefined : { ...search, branchEpoch },
    seenCopies: [],
    isRestoreDue,
    // Without a home, it may have got its first data after the backup of the swarm.
    needsRestore: !isGone && (volume.needsRestore || (isRestoreDue && nodeId === '')),
    claim: volume.claim && { ...volume.claim, isFirstUse: false },
    standbys,
    copies: [...copies, ...givenUp],
    untidyNodeIds: givenUp.length > 0 ? [host.id] : [],
    // If any other mirror returns, its data must be found and kept before it can catch up.
    mirror:
      mirror && standbys.some((each) => each.nodeId === mirror.nodeId)
        ? { ...mirror, link: undefined, unfitSinceMs: undefined }
        : undefined,
    operation: undefined,
    // A checkpoint that was begun then would get the present data, and the time of the backup.
    checkpoints: volume.checkpoints && {
      ...volume.checkpoints,
      wish: undefined,
      round: undefined,
      jobs: [],
    },
    outcomes: [],
    jobs: [],
    failures: [],
    hindrance: '',
    // Retention may have removed the backups that were known and checked.
    backups: backups && {
      ...backups,
      scheduledWallMs: 0,
      owedWallMs: 0,
      failedWallMs: 0,
      error: '',
      count: 0,
      oldestWallMs: 0,
      checkedWallMs: 0,
    },
  }
  return { kind: 'update', table: 'volumes', object }
}
