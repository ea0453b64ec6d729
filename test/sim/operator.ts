/**
 * Simulates a cluster operator who promotes and demotes nodes, adds hosts and removes lost ones.
 * Like a person, it retries each request until it is committed. `life.ts` simulates how the node
 * then changes its role.
 */
import { SwarmError } from '../../lib/errors.ts'
import { localCaller } from '../../manager/manager.ts'
import type { WriteRequest } from '../../proto/gen/control.ts'
import type { NodeRole } from '../../proto/gen/types.ts'
import { type Call, creationOf } from './checkers/history.ts'
import { findVoters } from './core.ts'
import type { SimNode } from './sim-node.ts'
import { labelOf } from './workload/specs.ts'
import type { World } from './world.ts'

/** The maximum number of hosts. More would slow down a run without finding more bugs. */
const NODES_MAX = 9
const LOOK_MS = 500

/**
 * Whether the cluster is healthy enough to lose the log of one manager. This requires that:
 * - No log is damaged.
 * - No role change is in progress, and no host is leaving.
 * - Every manager except `missed` is up and follows the leader.
 */
export function isWhole(world: World, missed?: SimNode): boolean {
  const leader = world.findLeader()
  const voters = findVoters(world) ?? []
  // After a loss of quorum, do not risk any log until the lost managers are back. The surviving
  // manager may hold the only copy of the newest state.
  if (voters.length < 3 || world.lost.size > 0) return false
  return voters.every(
    (node) =>
      !world.atlas.isDamaged(node) &&
      (node === missed ||
        (isServing(node, world.wallMs()) && node.manager?.status().leaderId === leader?.raftId)),
  )
}

/**
 * Whether this manager can serve joining nodes: its group has at least three members, and its
 * certificate is valid.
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
    // If only some nodes were healed after the faults (`world.core`), add the new host to that set,
    // because it is healthy too.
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
 * Removes a permanently lost host from the cluster: it demotes the node if it is a manager, and
 * then removes it. The removal is recorded in the clients' history.
 */
export function takeOut(world: World, node: SimNode): void {
  const { id } = node
  world.trace(`${id} is lost for good`)
  node.crash('none')
  node.runtime.powerCut()
  world.nodes.delete(id)
  world.retired.add(id)
  const { history } = world
  // The operator may send the removal request several times, but the request history must record
  // only one removal.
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
 * Follows the instructions for "A node finds no manager" in docs/disasters.md: the node is removed,
 * leaves, and joins as a new node.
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
  world.anyManager()?.write({ caller: localCaller, body }, false, (outcome) => {
    if (!(outcome instanceof SwarmError)) done()
  })
}
