/**
 * Asserts the life cycle of a volume and the rules for its epochs, whenever the control loop or a
 * request changes it. Each rule is about what the change does, and none about the stored volume alone.
 * So no data of an earlier version or of a restored swarm can break one.
 */
import { assert } from '../../lib/assert.ts'
import { emptySwarmVolume, type OperationPhase, type SwarmVolume } from '../../proto/gen/volumes.ts'
import { getVolumeState, type StateKind } from '../model/volumes/life-cycle.ts'
import type { Change } from '../store/change.ts'
import type { View } from '../store/view.ts'

const HOME_STATES: readonly StateKind[] = ['new', 'home-lost', 'claiming', 'opening', 'ready']
const AFTER_OPERATION: readonly StateKind[] = [...HOME_STATES, 'needs-restore', 'restore-due']
const ASKED: readonly StateKind[] = ['operating', 'forgotten']

/**
 * The other states that one change can lead to. A home is also lost, and returns, without any change
 * to the volume. Only a restore of the swarm begins a search.
 */
const NEXT: Readonly<Record<StateKind, readonly StateKind[]>> = {
  new: [...ASKED, 'claiming', 'home-lost'],
  claiming: [...ASKED, 'opening', 'ready', 'new'],
  opening: [...ASKED, 'ready', 'claiming'],
  ready: [...ASKED, 'claiming'],
  'home-lost': [...ASKED, 'claiming', 'new'],
  'needs-restore': ASKED,
  'restore-due': [...ASKED, ...HOME_STATES],
  operating: AFTER_OPERATION,
  searching: [...AFTER_OPERATION, 'forgotten'],
  forgotten: [],
}
const PHASES: readonly OperationPhase[] = ['preparing', 'stopping', 'finishing']

/** Returns the change that creates or updates the volume. Throws if that change breaks a rule. */
export function storeVolume(view: View, object: SwarmVolume): Change {
  const stored = view.volumes.get(object.id)
  const before = stored ?? emptySwarmVolume
  const from = getVolumeState(view, before).kind
  const to = getVolumeState(view, object).kind
  const facts = { volume: object.name, from, to, epoch: object.epoch, lastEpoch: before.lastEpoch }
  // A volume without a home begins or ends its wait for the files of a task.
  const isBequest =
    before.imported?.taskId !== object.imported?.taskId &&
    [from, to].every((kind) => kind === 'new' || kind === 'needs-restore')
  const isAllowed = from === to || NEXT[from].includes(to) || isRemoval(before, object) || isBequest
  assert(isAllowed, 'a volume keeps to its life cycle', facts)
  assert(keepsOperation(before, object), 'an operation goes forward until it ends', facts)
  assert(givesNewEpochs(before, object), 'no epoch is given out twice', facts)
  assert(changesHomeSafely(before, object), 'a new home has a new copy', facts)
  return { kind: stored === undefined ? 'create' : 'update', table: 'volumes', object }
}

function keepsOperation({ operation: before }: SwarmVolume, after: SwarmVolume): boolean {
  if (before === undefined || after.operation === undefined) return true
  const { id, nodeId, epoch, phase } = after.operation
  const isSame = id === before.id && nodeId === before.nodeId && epoch === before.epoch
  return isSame && PHASES.indexOf(phase) >= PHASES.indexOf(before.phase)
}

function givesNewEpochs(before: SwarmVolume, after: SwarmVolume): boolean {
  const { nodeId, copies, operation, lastEpoch } = after
  // A name that has no copy left begins again.
  if (nodeId === '' && copies.length === 0 && operation === undefined) return true
  const begun = before.operation === undefined && operation?.epoch ? operation : undefined
  const given = begun ? [...begun.spareEpochs, begun.epoch] : []
  return lastEpoch >= before.lastEpoch && given.every((epoch) => isNew(before, after, epoch))
}

function changesHomeSafely(before: SwarmVolume, after: SwarmVolume): boolean {
  const { nodeId, epoch } = after
  const { operation } = before
  if (nodeId === before.nodeId && epoch === before.epoch) return true
  // No task has started on a copy that is still to be claimed.
  if (nodeId === '') return before.claim !== undefined || isRemoval(before, after)
  if (operation === undefined) return isNew(before, after, epoch)
  return operation.phase === 'finishing' && operation.nodeId === nodeId && operation.epoch === epoch
}

/** A removal takes the home away in any state, and keeps its copy. */
function isRemoval({ nodeId, epoch }: SwarmVolume, after: SwarmVolume): boolean {
  const kept = after.copies.find((copy) => copy.nodeId === nodeId && copy.epoch === epoch)
  return after.nodeId === '' && kept?.removedUntilMs !== undefined
}

function isNew(before: SwarmVolume, after: SwarmVolume, epoch: number): boolean {
  return epoch > before.lastEpoch && epoch <= after.lastEpoch
}
