/**
 * Simulates a loss of quorum that is resolved with `--force-new-cluster` (fault M10 in
 * docs/contributing/faults.md). One survivor continues alone as a new Raft group
 * (docs/disasters.md).
 *
 * The simulated operator later restarts the other managers one at a time, so that they never form a
 * quorum of the old group. Each of them is then handled in one of these ways:
 * - Its log is rebuilt.
 * - It is demoted to a worker, and sometimes promoted again.
 * - If it knows no member of the new group, it is removed and joins as a new node.
 */
import { findVoters } from '../core.ts'
import { forceNewCluster } from '../force.ts'
import { isWhole, setRole, takeInAnew } from '../operator.ts'
import type { SimNode } from '../sim-node.ts'
import { hasHeardOf } from '../stranger.ts'
import type { World } from '../world.ts'
import type { Fault, FaultContext } from './fault.ts'

/**
 * The minimum time after a loss of quorum before the simulated operator gives up on the lost
 * managers.
 */
const DECIDE_MS = 3_000
const DECIDE_SPREAD_MS = 10_000
/**
 * The maximum time for which the simulator makes a manager lag behind the leader. That manager will
 * be the only survivor of the quorum loss.
 */
const LAG_MAX_MS = 3_000
const LOOK_MS = 500
const RETURN_SPREAD_MS = 20_000
/**
 * After `--force-new-cluster`, an old manager might know no member of the new Raft group. If that
 * lasts this long, the simulated operator replaces the manager.
 */
const STRANGER_MS = 10_000

export const quorumFaults: readonly Fault[] = [
  { name: 'quorum lost for good', classes: [], weight: 0.3, act: loseQuorum },
]

function loseQuorum({ world, random }: FaultContext): boolean {
  const voters = findVoters(world) ?? []
  if (!isWhole(world)) return false
  const leader = world.findLeader()
  const followers = voters.filter((node) => node !== leader)
  const survivor = followers[random.integer(followers.length)]
  if (survivor === undefined) return false
  const isLagging = random.integer(2) === 0
  const lagMs = isLagging ? random.integer(LAG_MAX_MS) : 0
  if (isLagging) starve(world, survivor, lagMs + DECIDE_MS)
  // Choose the managers to lose permanently. From now on, the simulator does not restart them after
  // a crash.
  const enough = voters.length - Math.floor(voters.length / 2)
  const others = voters.filter((node) => node !== survivor)
  const count = enough + random.integer(others.length - enough + 1)
  const gone: SimNode[] = []
  while (gone.length < count) gone.push(...others.splice(random.integer(others.length), 1))
  for (const node of gone) world.lost.add(node.id)
  const decideMs = DECIDE_MS + random.integer(DECIDE_SPREAD_MS)
  world.schedule.after(lagMs, () => {
    // Cancel the fault if the Raft membership has changed in the meantime. Killing the chosen
    // managers might then not destroy the quorum.
    if (!isSame(voters, findVoters(world) ?? [])) {
      for (const node of gone) {
        world.lost.delete(node.id)
        world.restartLater(node)
      }
      return
    }
    for (const node of gone)
      node.crash((['none', 'some', 'all'] as const)[random.integer(3)] ?? 'all')
    world.trace(`${gone.map(({ id }) => id).join(', ')} are gone`)
    world.schedule.after(decideMs, () => {
      survivor.disk.dieAfter(1 + random.integer(60))
      forceNewCluster(world, survivor)
      world.reached('M10')
      bringBack(world, gone)
      watchOverRest(world, survivor.epoch - 1, gone)
    })
  })
  return true
}

function isSame(before: readonly SimNode[], now: readonly SimNode[]): boolean {
  return before.length === now.length && before.every((node) => now.includes(node))
}

/** Temporarily withholds log entries from the node while it stays in contact with its leader. */
function starve(world: World, node: SimNode, ms: number): void {
  const { raftId } = node
  const drops: World['drops'] = ({ to, type }) =>
    to === raftId && (type === 'append' || type === 'snapshot')
  world.drops = drops
  world.schedule.after(ms, () => {
    if (world.drops === drops) world.drops = () => false
  })
}

/**
 * Restarts the managers in `gone`, whose failure led to `--force-new-cluster`. They must not form a
 * quorum of the old Raft group. So they restart one at a time. Each must learn that its group was
 * replaced before the next one restarts.
 */
export function bringBack(world: World, gone: readonly SimNode[]): void {
  const [next, ...rest] = gone
  if (next === undefined) return
  const look = (): void => {
    if ([...world.nodes.values()].some((node) => mayReturn(world, node))) {
      world.schedule.after(LOOK_MS, look)
      return
    }
    world.lost.delete(next.id)
    world.restart(next)
    watchOver(world, next)
    bringBack(world, rest)
  }
  world.schedule.after(world.random.integer(RETURN_SPREAD_MS), look)
}

/**
 * Whether the node can still act as a manager of its old Raft group. It can until it learns that
 * `--force-new-cluster` replaced the group. Nodes that the simulator has taken out of the run
 * (stopped or partitioned) do not count.
 */
function mayReturn(world: World, node: SimNode): boolean {
  if (world.lost.has(node.id) || world.core?.has(node.id) === false) return false
  return isOld(world, node) && (node.shutOutBy === 0 || node.consensus !== undefined)
}

function isOld(world: World, { raftId, epoch }: SimNode): boolean {
  return raftId !== 0 && epoch < world.checkers.epoch
}

/**
 * After `--force-new-cluster`, brings the old Raft group's members back into the cluster. This
 * includes former members that were cut off and missed their removal. The members in `gone` are
 * skipped, because they are still down.
 */
export function watchOverRest(world: World, epoch: number, gone: readonly SimNode[]): void {
  for (const node of world.nodes.values())
    if (node.epoch === epoch && !gone.includes(node)) watchOver(world, node)
}

/**
 * Waits until the node learns that `--force-new-cluster` has replaced the old Raft group. Then
 * randomly does one of two things: adds the node to the new group, or demotes it to a worker.
 */
function watchOver(world: World, node: SimNode, strangeMs = 0): void {
  if (world.nodes.get(node.id) !== node || !isOld(world, node)) return
  if (strangeMs >= STRANGER_MS) {
    world.trace(`${node.id} knows no member of the new group and joins again`)
    takeInAnew(world, node, 'manager')
    return
  }
  if (node.shutOutBy === 0 || node.consensus !== undefined) {
    const nextMs = isStranger(world, node) ? strangeMs + LOOK_MS : 0
    world.schedule.after(LOOK_MS, () => watchOver(world, node, nextMs))
    return
  }
  const isRebuilt = world.random.integer(2) === 0
  world.schedule.after(world.random.integer(RETURN_SPREAD_MS), () => {
    if (world.nodes.get(node.id) !== node || node.shutOutBy === 0) return
    if (isRebuilt) rebuild(world, node)
    else demote(world, node)
  })
}

/**
 * Whether this running manager has no way to find the new Raft group after `--force-new-cluster`.
 * This is the case if neither the manager nor the agent on its host knows the address of a member.
 */
function isStranger(world: World, node: SimNode): boolean {
  const { manager, shutOutBy } = node
  if (manager === undefined || shutOutBy > 0) return false
  const addrs = manager.status().members.map(({ raftAddr }) => raftAddr)
  return [...world.nodes.values()]
    .filter(({ raftId, epoch }) => raftId !== 0 && epoch === world.checkers.epoch)
    .every((present) => !addrs.includes(present.raftAddr) && !hasHeardOf(node, present))
}

/**
 * Demotes the manager to a worker, so that it deletes its Raft log. Half of the time, it is
 * promoted again afterward.
 */
function demote(world: World, node: SimNode): void {
  const isPromoted = world.random.integer(2) === 0
  let asked = 0
  const look = (): void => {
    const asking = ++asked
    if (world.nodes.get(node.id) !== node) return
    if (isOld(world, node)) {
      world.schedule.after(LOOK_MS, look)
      // The node deletes its obsolete log only when it notices its demotion. A concurrent promotion
      // can prevent that, so repeat until the log is gone.
      setRole(world, node.id, { role: 'worker', isWanted: () => asking === asked })
    } else if (isPromoted) setRole(world, node.id, { role: 'manager' })
  }
  look()
}

/**
 * Restarts the node with `--rebuild`. The node discards its Raft log and joins the group that
 * `--force-new-cluster` created, as a new member.
 */
function rebuild(world: World, node: SimNode): void {
  world.trace(`${node.id} is rebuilt for the new group`)
  node.crash('all')
  node.disk.heal()
  node.removeLog()
  node.raftId = 0
  node.shutOutBy = 0
  world.restart(node)
}
