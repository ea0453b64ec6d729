/**
 * Lets scheduled backups and checks take turns, so that they spare the memory of a node and the
 * repository that they share. No queue is stored: a volume that must wait asks again a moment later.
 * A backup that a user has asked for takes a turn too, but never waits for one.
 */
import { MINUTE_MS, SECOND_MS } from '../../../lib/clock.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import type { View } from '../../store/view.ts'
import type { Stamp } from '../task.ts'
import { isBackupOverdue, isFirstBackupDue } from '../volumes/backups.ts'

const NODE_MAX = 2
const REPOSITORY_MAX = 4
/** A few large backups must not keep all other nodes from the repository. */
const LONG_MS = 10 * MINUTE_MS
/** A volume that asks more often is likely to get the next free turn. */
const ASK_MS = { urgent: SECOND_MS, routine: 5 * SECOND_MS }

/** Returns when the volume's scheduled backup asks again, or undefined if it may begin now. */
export function findBackupTurnMs(view: View, volume: SwarmVolume, at: Stamp): number | undefined {
  const repository = volume.settings?.backup?.destination?.repository
  const running = ['preparing', 'stopping', 'finishing']
    .flatMap((phase) => [...view.volumes.by('phase', phase)])
    .filter(holdsTurn)
  const onNode = running.filter(({ nodeId }) => nodeId === volume.nodeId)
  const inRepository = running.filter(
    ({ operation }) =>
      operation?.backup?.destination?.repository === repository &&
      at.now < (operation?.phaseMs ?? 0) + LONG_MS,
  )
  // One more turn is only for a backup that is owed.
  const extra = volume.backups?.owedWallMs ? 1 : 0
  if (onNode.length < NODE_MAX + extra && inRepository.length < REPOSITORY_MAX + extra)
    return undefined
  const isUrgent = isFirstBackupDue(volume) || isBackupOverdue(volume, at.wallMs)
  return at.now + (isUrgent ? ASK_MS.urgent : ASK_MS.routine)
}

/** Returns when the volume's check asks again, or undefined if its home runs no other check. */
export function findCheckTurnMs(view: View, volume: SwarmVolume, now: number): number | undefined {
  const isTaken = [...view.volumes.by('home', volume.nodeId)].some(isChecking)
  return isTaken ? now + ASK_MS.routine : undefined
}

/** Returns whether this change takes a turn. Two of one round would not know of each other. */
export function takesTurn(before: SwarmVolume, after: SwarmVolume): boolean {
  const beginsBackup = before.operation === undefined && after.operation?.kind === 'backup'
  const beginsCare = after.jobs.some(
    ({ id, kind, care }) =>
      (kind === 'check' || care === 'for-all') && !before.jobs.some((job) => job.id === id),
  )
  return beginsBackup || beginsCare
}

/** A backup can wait for days until it may stop the tasks, and runs no program meanwhile. */
function holdsTurn({ operation, jobs, hindrance }: SwarmVolume): boolean {
  if (operation?.kind !== 'backup') return false
  const isWaiting = operation.stopsTasks && operation.phase === 'preparing' && hindrance !== ''
  return !isWaiting || jobs.some(({ isOfOperation }) => isOfOperation)
}

function isChecking({ jobs }: SwarmVolume): boolean {
  return jobs.some(({ kind }) => kind === 'check')
}
