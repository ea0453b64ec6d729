/**
 * Simulates a cluster operator who promotes and demotes nodes, adds hosts and removes lost ones.
 * Like a person, it retries each request until it is committed. `life.ts` simulates how the node
 * then changes its role.
 */
import { SwarmError } from '../../lib/errors.ts'
import { localCaller } from '../../manager/manager.ts'
import type { WriteRequest } from '../../proto/gen/control.ts'
import type { NodeRole } from '../../proto/gen/types.ts'
import { listAllLosses } from './all-losses.ts'
import { type Call, creationOf } from './checkers/history.ts'
import { findVoters } from './core.ts'
import type { SimNode } from './sim-node.ts'
import { labelOf } from './workload/specs.ts'
import type { World } from './world.ts'

/** The maximum number of hosts. More would slow down a run without finding more bugs. */
const NODES_MAX = 9
const LOOK_MS = 500

/**
 * Whether the cluster would survive the loss of one manager's Raft log. This requires that:
 * - No log is damaged.
 * - No change of Raft membership or node role is in progress.
 * - Every manager is up and follows the leader.
 *
 * `missed`, if given, is the manager whose log would be lost. It is allowed to be down.
 */
export function isWhole(world: World, missed?: SimNode): boolean {
  const leader = world.findLeader()
  const voters = findVoters(world) ?? []
  // After a loss of quorum, no log is expendable until the failed managers are back. The survivor's
  // log might be the only copy of the newest state.
  if (voters.length < 3 || world.lost.size > 0) return false
  return voters.every(
    (node) =>
      !world.atlas.isDamaged(node) &&
      (node === missed ||
        (isServing(node, world.wallMs()) && node.manager?.status().leaderId === leader?.raftId)),
  )
}

/**
 * Whether the node is a running manager of a fault-tolerant group. Its certificate must be valid,
 * and it must know of at least three Raft members.
 */
export function isServing({ manager, claims }: SimNode, wallMs: number): boolean {
  if (manager === undefined || claims === undefined) return false
  return manager.status().members.length >= 3 && claims.notAfterMs > wallMs
}

/** Adds a host. Returns undefined if the cluster is already at its maximum size. */
export function bringIn(world: World, role: NodeRole): SimNode | undefined {
  if (world.nodes.size >= NODES_MAX) return undefined
  for (let number = 1; ; number++) {
    const id = `${role === 'manager' ? 'm' : 'w'}${number}`
    const isKnown = world.checkers.reference.view().nodes.get(id) !== undefined
    if (isKnown || world.nodes.has(id) || world.retired.has(id)) continue
    // If `world.core` is defined, hosts outside that set stay broken when fault injection ends. Add
    // the new host, so that it recovers too.
    if (world.core !== undefined) world.core = new Set([...world.core, id])
    return world.join(id, role)
  }
}

/**
 * Retries a role change until the node has the role, the node is removed, or the `isWanted`
 * callback returns false.
 */
export function setRole(
  world: World,
  id: string,
  options: { readonly role: NodeRole; readonly isWanted?: () => boolean },
): void {
  const node = world.checkers.reference.view().nodes.get(id)
  if (node?.spec === undefined || node.spec.role === options.role) return
  if (options.isWanted?.() === false) return
  const version = node.meta?.version ?? 0
  const spec = { ...node.spec, role: options.role }
  let isDone = false
  ask(world, { kind: 'nodeUpdate', nodeUpdate: { id, version, spec } }, () => {
    isDone = true
  })
  world.schedule.after(LOOK_MS, () => {
    if (!isDone) setRole(world, id, options)
  })
}

/**
 * Simulates the permanent loss of a node. The operator demotes the node if it is a manager, and
 * then removes it from the cluster. The removal is added to the request history that is checked for
 * linearizability.
 */
export function takeOut(world: World, node: SimNode): void {
  const { id } = node
  world.trace(`${id} is lost for good`)
  node.crash('none')
  node.runtime.powerCut()
  world.nodes.delete(id)
  world.retired.add(id)
  const { history } = world
  // Record the node's removal once for the linearizability check, however often the request is
  // retried.
  let removal: Call | undefined
  const removed = (): void => {
    if (removal === undefined || removal.answeredAt !== undefined) return
    history.end(removal, { kind: 'done' })
  }
  const look = (): void => {
    const stored = world.checkers.reference.view().nodes.get(id)
    if (stored?.spec === undefined) {
      removed()
      return
    }
    const version = stored.meta?.version ?? 0
    if (stored.spec.role === 'manager')
      ask(world, {
        kind: 'nodeUpdate',
        nodeUpdate: { id, version, spec: { ...stored.spec, role: 'worker' } },
      })
    else if (stored.member === undefined) {
      const creation = creationOf(labelOf(stored))
      removal ??= history.begin('node', id, { kind: 'remove', creation })
      ask(world, { kind: 'nodeRemove', nodeRemove: { id, force: true } }, removed)
    }
    world.schedule.after(LOOK_MS, look)
  }
  look()
}

/**
 * Replaces the node with a new one, as an operator would after reading "A node finds no manager" in
 * docs/disasters.md. Removes the old node from the cluster, and joins a host with a new node id.
 */
export function takeInAnew(world: World, node: SimNode, role: NodeRole): SimNode | undefined {
  takeOut(world, node)
  return bringIn(world, role)
}

function ask(
  world: World,
  body: NonNullable<WriteRequest['body']>,
  done: () => void = () => undefined,
): void {
  const acceptedLosses = listAllLosses(world)
  world.anyManager()?.write({ caller: localCaller, body, acceptedLosses }, false, (outcome) => {
    if (!(outcome instanceof SwarmError)) done()
  })
}
