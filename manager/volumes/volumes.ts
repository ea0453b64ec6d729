/**
 * The control loop for volumes that have a home (docs/contributing/volumes.md). It checks one volume
 * at a time, and makes the first change that one of its steps asks for (`steps.ts`). That change brings
 * the volume back to the loop, so each step sees a settled result of the steps before it.
 */

import { isEqual } from '../../lib/equal.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { countMirrorsLeft } from '../model/access/mirror-shares.ts'
import { takesTurn } from '../model/backups/queue.ts'
import { findVolume } from '../model/volumes/homes.ts'
import { lacksMirror } from '../model/volumes/protection.ts'
import { type KeyOutcome, NOTHING, newReconciler } from '../orchestrator/reconciler.ts'
import { earlier } from '../orchestrator/timers.ts'
import type { Reconcile, Round } from '../store/round.ts'
import { CopyIndex, type ListedCopy } from './copy-index.ts'
import { findUnknownVolume } from './found-copies.ts'
import { MountIndex } from './mount-index.ts'
import { waitsForTasks } from './operations.ts'
import { listSteps } from './steps.ts'
import { storeVolume } from './transitions.ts'
import { reconcileUsers } from './users.ts'

/** Marks the key of a forgotten volume, whose name another volume may have taken. */
const FORGOTTEN = '/'

/** A forecast passes the services that it is about. The volumes of the others are then left alone. */
export function newVolumeReconciler(serviceIds?: ReadonlySet<string>): Reconcile {
  const index = new MountIndex()
  const copies = new CopyIndex()
  /** The last round that began a move, a stop, a backup or a scope's mirror. Two would not know of each other. */
  let disruptedIn: Round | undefined
  return newReconciler({
    listTouched: (round) => {
      const keys = listTouched(round, index, copies)
      if (serviceIds === undefined) return keys
      const isUsed = (name: string): boolean =>
        index.listUses(round.view, name).some(({ service }) => serviceIds.has(service.id)) ||
        findVolume(round.view, name)?.users.some(({ serviceId }) => serviceIds.has(serviceId)) ===
          true
      // A volume that is not stored yet can still decide where another service's tasks go.
      return [...keys].filter((name) => !findVolume(round.view, name) || isUsed(name))
    },
    reconcileKey: (round, key) => {
      if (key.startsWith(FORGOTTEN)) return reconcileForgotten(round, key.slice(FORGOTTEN.length))
      const volume = findVolume(round.view, key)
      // A volume would lose its users, and with them the fences that it waits for.
      if (volume?.users.some(({ serviceId }) => !index.knows(serviceId))) return NOTHING
      const change = reconcileUsers(round, key, index.listUses(round.view, key))
      if (change !== undefined) return { changes: [change] }
      const listed = copies.list(key)
      if (volume === undefined) {
        const object = findUnknownVolume(round, key, listed)
        return object ? { changes: [storeVolume(round.view, object)] } : NOTHING
      }
      const outcome = takeStep(round, volume, listed)
      if (!isDisruptive(volume, outcome) && !usesShare(round.view, volume, outcome)) return outcome
      if (disruptedIn === round) return { changes: [], nextMs: round.now }
      disruptedIn = round
      return outcome
    },
    subjectOf: (id) => ({ table: 'volumes', id }),
    keysPerRound: 100,
  })
}

function listTouched(round: Round, index: MountIndex, copies: CopyIndex): Iterable<string> {
  const { view, changed } = round
  const isAll = changed.all || changed.ids.clusters.size > 0
  const keys = new Set(
    [index, copies].flatMap((each) => [...each.update(view, { ...changed, all: isAll })]),
  )
  const touch = (volume: SwarmVolume | undefined): void => {
    if (volume === undefined) return
    keys.add(volume.name)
    if (volume.isForgotten) keys.add(FORGOTTEN + volume.id)
  }
  const { nodes } = changed.ids
  if (isAll || nodes.size > 0) {
    // A name that asks for a home lacks its object if some node has it with driver options.
    for (const name of index.listOwnedNames()) if (!findVolume(view, name)) keys.add(name)
    for (const volume of view.volumes.list()) if (isAll || dependsOn(volume, nodes)) touch(volume)
  }
  for (const id of changed.ids.volumes) touch(view.volumes.get(id))
  // An operation can wait for any task, also for one whose service is gone.
  if (changed.ids.tasks.size > 0)
    for (const phase of ['preparing', 'stopping'])
      for (const volume of view.volumes.by('phase', phase)) if (waitsForTasks(volume)) touch(volume)
  return keys
}

/** A settled volume with one user depends only on the nodes that hold something of it. */
function dependsOn(volume: SwarmVolume, nodeIds: ReadonlySet<string>): boolean {
  const { nodeId, hindrance, operation, users, otherServiceIds, standbys, copies } = volume
  const isSettled = nodeId !== '' && hindrance === '' && operation === undefined
  return (
    !isSettled ||
    volume.search !== undefined ||
    lacksMirror(volume) ||
    users.length + otherServiceIds.length > 1 ||
    [volume, ...standbys, ...copies].some((each) => nodeIds.has(each.nodeId)) ||
    volume.untidyNodeIds.some((id) => nodeIds.has(id))
  )
}

function takeStep(round: Round, volume: SwarmVolume, listed: readonly ListedCopy[]): KeyOutcome {
  const { view } = round
  let nextMs: number | undefined
  let hindrance = ''
  for (const step of listSteps(view, volume)) {
    const result = step(round, volume, listed)
    const changed = (result.volumes ?? []).filter(
      (each) => !isEqual(each, view.volumes.get(each.id)),
    )
    if (changed.length > 0) return { changes: changed.map((each) => storeVolume(view, each)) }
    nextMs = earlier(nextMs, result.nextMs)
    hindrance ||= result.hindrance ?? ''
  }
  const changes =
    hindrance === volume.hindrance ? [] : [storeVolume(view, { ...volume, hindrance })]
  return { changes, nextMs }
}

function isDisruptive(volume: SwarmVolume, { changes }: KeyOutcome): boolean {
  const before = volume.operation
  return changes.some((change) => {
    if (change.kind !== 'update' || change.table !== 'volumes') return false
    if (change.object.id === volume.id && takesTurn(volume, change.object)) return true
    const after = change.object.operation
    if (!after) return false
    if (before === undefined) return after.kind === 'move'
    return before.phase === 'preparing' && after.phase === 'stopping'
  })
}

function usesShare(view: Round['view'], volume: SwarmVolume, { changes }: KeyOutcome): boolean {
  return changes.some((change) => {
    if (change.kind !== 'update' || change.table !== 'volumes') return false
    const { id, mirror } = change.object
    if (id !== volume.id || !mirror || mirror.nodeId === volume.mirror?.nodeId) return false
    // A switch of sides chooses no node.
    return (
      mirror.nodeId !== volume.nodeId &&
      Number.isFinite(countMirrorsLeft(view, volume, mirror.nodeId))
    )
  })
}

function reconcileForgotten(round: Round, id: string): KeyOutcome {
  const volume = round.view.volumes.get(id)
  if (volume === undefined) return NOTHING
  const { copies, untidyNodeIds, checkpoints } = volume
  if (copies.length + untidyNodeIds.length + (checkpoints?.points.length ?? 0) === 0)
    return { changes: [{ kind: 'remove', table: 'volumes', id }] }
  return takeStep(round, volume, [])
}
