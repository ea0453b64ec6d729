/**
 * What `../operations.ts` must know about a kind of operation, and the results that several kinds
 * share. Each other file in this folder describes one kind.
 */
import type {
  KeptCopy,
  Standby,
  SwarmVolume,
  VolumeJobKind,
  VolumeOperation,
  VolumeOutcome,
} from '../../../proto/gen/volumes.ts'
import { newDivergedCopy } from '../../model/volumes/copies.ts'
import { type NextHome, withNextHome, withUntidy } from '../../model/volumes/home-change.ts'
import { findUndoUntilMs, withReplacedData } from '../replaced-copies.ts'
import type { Moment } from '../step.ts'

export type Member = SwarmVolume & { readonly operation: VolumeOperation }

/** `succeed` and `fail` get the volume without its operation, and with the outcome. */
export type Kind = {
  /** What the new copy holds. An operation that replaces the data waits for no disruption budget. */
  readonly makes: 'same-data' | 'other-data' | 'no-copy'
  /** Returns the job of the phase `preparing` or `finishing`, if it has one. */
  readonly findJob: (operation: VolumeOperation) => VolumeJobKind | undefined
  readonly succeed: (moment: Moment, ended: SwarmVolume, operation: VolumeOperation) => SwarmVolume
  readonly fail: (
    moment: Moment,
    ended: SwarmVolume,
    operation: VolumeOperation,
    error: string,
  ) => SwarmVolume
  /** Returns the parts of the outcome that only this kind has. */
  readonly describe?: (moment: Moment, member: Member, error: string) => Partial<VolumeOutcome>
}

type Form = Pick<NextHome, 'hasSnapshots' | 'hasBlockFile' | 'baseSnapshot'>

/** Returns the form of a copy that a job has made from files. */
export function getWantedForm({ wantsSnapshots, wantsBlockFile }: VolumeOperation): Form {
  return { hasSnapshots: wantsSnapshots, hasBlockFile: wantsBlockFile, baseSnapshot: '' }
}

/** Makes the operation's copy the current one, and keeps all copies of the former data. */
export function withOtherData(
  moment: Moment,
  volume: SwarmVolume,
  { id, nodeId, epoch, claim, spareEpochs }: VolumeOperation,
  form: Form,
  promoted?: Standby,
): SwarmVolume {
  const undoUntilMs = findUndoUntilMs(moment, volume, id)
  const replaced = withReplacedData(moment, volume, { promoted, spareEpochs, undoUntilMs })
  const { standbys } = replaced
  const isSameFiles = nodeId === volume.nodeId && claim?.mode === 'existing' && !claim.fromEpoch
  const former = isSameFiles ? undefined : 'diverged'
  // Only an adoption brings back the files that were imported into a removed volume.
  const imported = volume.nodeId !== '' || claim?.mode === 'existing' ? volume.imported : undefined
  return withNextHome(
    { ...replaced, imported },
    { ...form, nodeId, epoch, claim, standbys, former, undoUntilMs },
    moment,
  )
}

/** Discards what the jobs of a failed operation may have left on its node. */
export function withoutRemains(
  moment: Moment,
  volume: SwarmVolume,
  operation: VolumeOperation,
): SwarmVolume {
  return withRemains(moment, volume, operation, true)
}

/** Records what the jobs of a failed operation may have left. It expires unless it is discarded. */
export function withRemains(
  { now, wallMs }: Moment,
  volume: SwarmVolume,
  { nodeId, epoch }: VolumeOperation,
  isDiscarded: boolean,
): SwarmVolume {
  const left: KeptCopy = {
    ...newDivergedCopy(nodeId, epoch, wallMs),
    reason: 'unfinished',
    untilMs: now,
    isDiscarded,
  }
  return withUntidy({ ...volume, copies: [...volume.copies, left] }, [nodeId, volume.nodeId])
}
