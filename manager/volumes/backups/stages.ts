/**
 * Takes the backups of a set through their stages (docs/contributing/backup-sets.md):
 *
 *     gathering ──▶ holding ──▶ comparing ──▶ compared ──▶ queued ──▶ sending ──▶ sent ──▶ complete
 *
 * Each volume has an operation of its own, so one that fails leaves the others their backups. Only a
 * request gathers, and waits at its end. A request without a set goes from `gathering` to `queued`.
 */
import { SECOND_MS } from '../../../lib/clock.ts'
import {
  type BackupStage,
  emptyBackupFacts,
  emptyBackupPart,
  emptyStackMarks,
  type StackMarks,
} from '../../../proto/gen/backups.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { CHANGING } from '../../../rules/data/backup-sets.ts'
import { getSetKey } from '../../../rules/data/checkpoints.ts'
import { getDataCode } from '../../model/backups/code.ts'
import { findBackupTurnMs } from '../../model/backups/queue.ts'
import { getStage, isStandIn } from '../../model/backups/sets.ts'
import { findPointById } from '../../model/checkpoints/points.ts'
import { listSet, stateOf, wantsCheckpoints } from '../../model/checkpoints/sets.ts'
import type { View } from '../../store/view.ts'
import type { Member } from '../kinds/kind.ts'
import { gatherSet } from '../schedule.ts'
import type { Moment, Step, StepResult } from '../step.ts'

/** A round that has not fixed its instant by then is not waited for. */
const HOLD_MS = 60 * SECOND_MS

export const advanceBackup: Step = (round, stored) => {
  const { view, now } = round
  const { operation } = stored
  if (operation?.backupPart === undefined || operation.error !== '') return {}
  const volume = { ...stored, operation }
  const { stage } = operation.backupPart
  // `doctor` reports a hindrance, and the waits of a schedule are routine.
  const wait = (reason = '', nextMs = now + SECOND_MS): StepResult => ({
    hindrance: operation.cause === 'request' ? reason : '',
    nextMs,
  })
  switch (stage) {
    case 'gathering': {
      const set = gatherSet(round, volume, operation.startedWallMs)
      return set ?? { volumes: [withStage(volume, 'queued', now)] }
    }
    case 'holding': {
      const members = listMembers(view, volume).filter(isIn('holding'))
      if (now < operation.phaseMs + HOLD_MS && members.some((each) => awaitsHold(view, each)))
        return wait()
      return { volumes: members.map((each) => withStage(each, 'comparing', now)) }
    }
    case 'comparing':
      return operation.isStepDone ? { volumes: [withStage(volume, 'compared', now)] } : {}
    case 'compared': {
      const members = listMembers(view, volume)
      if (members.some(isIn('holding', 'comparing'))) return wait()
      return { volumes: queue(round, volume, members) }
    }
    case 'queued': {
      const nextMs = isStandIn(volume) ? undefined : findBackupTurnMs(view, volume, round)
      if (nextMs !== undefined) return wait('it waits for its turn', nextMs)
      return { volumes: [withStage(volume, 'sending', now)] }
    }
    case 'sending': {
      const waits = operation.isStepDone && operation.cause === 'request' && marksOf(volume).setId
      return waits ? { volumes: [withStage(volume, 'sent', now)] } : {}
    }
    case 'sent': {
      const members = listMembers(view, volume)
      const late = members.find((each) => !isIn('sent', 'complete')(each))
      if (late !== undefined) return wait(`it waits for the backup of volume ${late.name}`)
      return { volumes: [complete(view, volume)] }
    }
    case 'complete':
      return {}
    default:
      return stage satisfies never
  }
}

function marksOf({ operation }: SwarmVolume): StackMarks {
  return operation?.backupPart?.marks ?? emptyStackMarks
}

/** Returns the volumes of the set whose operations go on. */
function listMembers(view: View, volume: Member): readonly Member[] {
  return listSet(view, getSetKey(volume)).filter(
    (each): each is Member => marksOf(each).setId === marksOf(volume).setId,
  )
}

function isIn(...stages: readonly BackupStage[]): (member: Member) => boolean {
  return ({ operation }) => stages.includes(getStage(operation))
}

function withStage(member: Member, stage: BackupStage, now: number): Member {
  const backupPart = { ...emptyBackupPart, ...member.operation.backupPart, stage }
  return {
    ...member,
    operation: { ...member.operation, backupPart, isStepDone: false, phaseMs: now },
  }
}

/** Only the end of `save` shows whether the writes were held for long enough, but the snapshot can be read before. */
function awaitsHold(view: View, member: Member): boolean {
  const { round, wish, nextMs } = stateOf(member)
  if (round !== undefined) return ['prepare', 'hold', 'save'].includes(round.step)
  // No round begins until a backup has taken the place of the checkpoint that has failed.
  if (wish?.failure) return false
  return wantsCheckpoints(view, member) && nextMs > 0 && nextMs <= member.operation.phaseMs
}

/** Gives all volumes the same marks, with what their nodes have found. */
function queue(
  { view, now }: Moment,
  volume: Member,
  members: readonly Member[],
): readonly Member[] {
  // A large write takes several log entries, and a new leader may have only the first one.
  const ahead = members.find((each) => !isIn('compared')(each))
  const marks = ahead ? marksOf(ahead) : settleMarks(view, marksOf(volume), members)
  return members.filter(isIn('compared')).map((member) => {
    const { operation } = withStage(member, 'queued', now)
    const backupPart = { ...emptyBackupPart, stage: 'queued', marks } as const
    return { ...member, operation: { ...operation, backupPart, snapshot: '', facts: undefined } }
  })
}

function settleMarks(view: View, begun: StackMarks, members: readonly Member[]): StackMarks {
  const unchanged = new Map(members.map(({ id, operation }) => [id, operation.snapshot]))
  const isWhole = members.length === begun.members.size
  const lastIds = new Set(members.map(({ backups }) => backups?.stack?.setId ?? ''))
  // A set that stores nothing leaves no trace, so the one before it must be complete.
  if (!(isWhole && lastIds.size === 1 && !lastIds.has('')) && unchanged.values().every(Boolean))
    unchanged.delete(members[0]?.id ?? '')
  const pointId = members[0]?.operation.facts?.stack?.pointId ?? ''
  const sharesPoint = (member: Member): boolean =>
    member.operation.facts?.stack?.pointId === pointId &&
    (!member.hasBlockFile || findPointById(member, pointId)?.isApart === false)
  const isSameCode = members.every((member) => getDataCode(view, member) === begun.code)
  return {
    ...begun,
    ...(!isSameCode && { code: CHANGING, revision: 0 }),
    pointId: isWhole && members.every(sharesPoint) ? pointId : '',
    members: new Map([...begun.members.keys()].map((id) => [id, unchanged.get(id) ?? ''])),
  }
}

function complete(view: View, member: Member): Member {
  const { operation } = withStage(member, 'complete', member.operation.phaseMs)
  const { setId, members } = marksOf(member)
  const hasPart = ({ operation, backups }: SwarmVolume): boolean =>
    [operation?.facts, backups].some((each) => each?.stack?.setId === setId)
  const missingNames = [...members.keys()]
    .flatMap((id) => view.volumes.get(id) ?? [])
    .flatMap((each) => (hasPart(each) ? [] : each.name))
  const facts = { ...emptyBackupFacts, ...operation.facts, missingNames }
  return { ...member, operation: { ...operation, facts, isStepDone: true } }
}
