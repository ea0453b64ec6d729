/**
 * Lets backups, checks and prunes take turns, so that they spare the memory of a node and the
 * repository that they share. No queue is stored: a volume that must wait asks again a moment later.
 * A stack's way back takes a turn too, but never waits for one.
 */
import { MIB } from '../../../lib/amount.ts'
import { MINUTE_MS, SECOND_MS } from '../../../lib/clock.ts'
import type { BackupRun } from '../../../proto/gen/backup-schedule.ts'
import type { SwarmVolume, VolumeJob } from '../../../proto/gen/volumes.ts'
import type { View } from '../../store/view.ts'
import { getBackupSchedule } from '../backup-schedule.ts'
import type { Stamp } from '../task.ts'
import { isBackupOverdue, isFirstBackupDue } from '../volumes/backups.ts'
import { getStage } from './sets.ts'

const NODE_MAX = 2
/** A node with less memory has one turn. */
const SMALL_BYTES = 1_536 * MIB
const REPOSITORY_MAX = 4
/** A few large backups must not keep all others from a repository, or from a small node. */
const LONG_MS = 10 * MINUTE_MS
/** A volume that asks more often is likely to get the next free turn. */
export const ASK_MS = { urgent: SECOND_MS, routine: 5 * SECOND_MS } as const

/** Work for which a node runs restic. */
export type Turn = {
  readonly nodeId: string
  readonly repository: string | undefined
  readonly sinceMs: number
}

/** Returns when the volume's backup asks again, or undefined if it may begin now. */
export function findBackupTurnMs(view: View, volume: SwarmVolume, at: Stamp): number | undefined {
  // One more turn is only for a backup that is owed.
  if (hasTurn(view, volume, at, volume.backups?.owedWallMs ? 1 : 0)) return undefined
  // A user or a snapshot waits for a backup that has begun.
  const isUrgent =
    volume.operation !== undefined || isFirstBackupDue(volume) || isBackupOverdue(volume, at.wallMs)
  return (
    at.now +
    (isUrgent && !isReserved(view, getRepository(volume), at.now) ? ASK_MS.urgent : ASK_MS.routine)
  )
}

/** Returns the same for the volume's check. A node runs one at a time, so backups keep a turn. */
export function findCheckTurnMs(view: View, volume: SwarmVolume, at: Stamp): number | undefined {
  const isTaken = [...view.volumes.by('home', volume.nodeId)].some(({ jobs }) => jobs.some(isCare))
  return isTaken || !hasTurn(view, volume, at, 0) ? at.now + ASK_MS.routine : undefined
}

/** The swarm's backup has the leader's next turn, and takes an extra one if that does not come soon. */
export function awaitsTurn(view: View, run: BackupRun, wallMs: number): boolean {
  const waitedMs = wallMs - run.startedWallMs
  const wish = { nodeId: run.nodeId, now: view.timeMs, extra: 0 }
  return waitedMs >= 0 && waitedMs < MINUTE_MS && !hasNodeTurn(view, listVolumeTurns(view), wish)
}

/** Returns whether this change takes a turn. Two of one round would not know of each other. */
export function takesTurn(before: SwarmVolume, after: SwarmVolume): boolean {
  const beginsBackup =
    after.operation?.kind === 'backup' &&
    (before.operation === undefined ||
      (getStage(before.operation) === 'queued' && holdsTurn(after)))
  const beginsCare = after.jobs.some(isCare) && !before.jobs.some(isCare)
  return beginsBackup || beginsCare || (hasReserved(after) && !hasReserved(before))
}

/** Returns whether the volume keeps its repository free for a prune. */
export function hasReserved({ backups }: SwarmVolume): boolean {
  return Boolean(backups?.prune?.reservedUntilMs)
}

/** Returns whether any volume keeps the repository free for a prune. */
export function isReserved(view: View, repository: string, now: number): boolean {
  return [...view.volumes.by('pruning', repository)].some(
    ({ backups }) => now < (backups?.prune?.reservedUntilMs ?? 0),
  )
}

export function listTurns(view: View, { now, wallMs }: Stamp): readonly Turn[] {
  const { run } = getBackupSchedule(view)
  const sinceMs = now - (wallMs - (run?.startedWallMs ?? 0))
  const own = run?.nodeId ? [{ nodeId: run.nodeId, repository: run.repository, sinceMs }] : []
  return [...listVolumeTurns(view), ...own]
}

function listVolumeTurns(view: View): readonly Turn[] {
  const backups = ['preparing', 'stopping', 'finishing']
    .flatMap((phase) => [...view.volumes.by('phase', phase)])
    .filter(holdsTurn)
    .map(({ nodeId, operation }) => ({
      nodeId,
      repository: operation?.backup?.destination?.repository,
      sinceMs: operation?.phaseMs ?? 0,
    }))
  const cares = [...view.volumes.by('busy', 'busy')].flatMap(({ jobs, backups }) =>
    jobs.filter(isCare).map(({ nodeId, startedMs }) => ({
      nodeId,
      repository: backups?.repository,
      sinceMs: startedMs,
    })),
  )
  return [...backups, ...cares]
}

/** Returns whether the node may run one more restic. */
export function hasNodeTurn(
  view: View,
  turns: readonly Turn[],
  { nodeId, now, extra }: { readonly nodeId: string; readonly now: number; readonly extra: number },
): boolean {
  const onNode = turns.filter((turn) => turn.nodeId === nodeId)
  const memoryBytes = view.nodes.get(nodeId)?.description?.resources?.memoryBytes || Infinity
  const isTight = memoryBytes < SMALL_BYTES && onNode.some((turn) => isRecent(turn, now))
  return onNode.length < (isTight ? 1 : NODE_MAX) + extra
}

function hasTurn(view: View, volume: SwarmVolume, at: Stamp, extra: number): boolean {
  const { now } = at
  const { nodeId } = volume
  const repository = getRepository(volume)
  if (isReserved(view, repository, now)) return false
  const turns = listTurns(view, at)
  const inRepository = turns.filter((turn) => turn.repository === repository && isRecent(turn, now))
  return (
    inRepository.length < REPOSITORY_MAX + extra && hasNodeTurn(view, turns, { nodeId, now, extra })
  )
}

function getRepository({ settings, operation }: SwarmVolume): string {
  return (operation?.backup ?? settings?.backup)?.destination?.repository ?? ''
}

function isRecent({ sinceMs }: Turn, now: number): boolean {
  return now < sinceMs + LONG_MS
}

/** A backup can wait for days until it may stop the tasks, and runs no program meanwhile. */
function holdsTurn({ operation, jobs, hindrance }: SwarmVolume): boolean {
  if (operation?.kind !== 'backup' || getStage(operation) !== 'sending') return false
  const isWaiting = operation.stopsTasks && operation.phase === 'preparing' && hindrance !== ''
  return !isWaiting || jobs.some(({ isOfOperation }) => isOfOperation)
}

function isCare({ kind }: VolumeJob): boolean {
  return kind === 'check' || kind === 'prune'
}
