/**
 * Provides a healthy, fault-free test cluster of three managers and one worker, and functions that
 * wait for the cluster to reach a given state.
 */
import { defaultClusterSpec } from '../../manager/ca/ca.ts'
import type { SimNode } from './sim-node.ts'
import { type Origin, World } from './world.ts'

const CALM = { loss: 0, duplication: 0, delayMeanMs: 0.5, spike: 0 }

/** Returns a cluster of three managers (m1 to m3) and one worker (w1), all ready. */
export function calmCluster(seed: number, origin?: Origin): World {
  const world = new World(seed)
  world.origin = origin ?? world.origin
  world.network.rates = CALM
  world.init('m1', defaultClusterSpec.nodeCertExpiryMs)
  world.run(2_000)
  for (const id of ['m2', 'm3']) world.join(id, 'manager')
  world.join('w1', 'worker')
  const peers = (): void => {
    world.refreshPeers()
    world.schedule.after(50, peers)
  }
  peers()
  world.isHealed = true
  for (const node of world.nodes.values()) node.runtime.heal()
  until(world, () => isFormed(world))
  return world
}

/**
 * Whether the cluster is fully formed: all four nodes are ready, and each of the three managers
 * knows that all three are voters. A manager that still sees only two voters could not tolerate a
 * failure.
 */
export function isFormed(world: World): boolean {
  const view = world.findLeader()?.manager?.view()
  const ready = [...(view?.nodes.list() ?? [])].filter((node) => node.status?.state === 'ready')
  const areVoters = world.listManagers().every(({ manager }) => {
    const members = manager?.status().members ?? []
    return members.length === 3 && members.every((member) => member.isVoter)
  })
  return ready.length === 4 && areVoters && world.listManagers().length === 3
}

/**
 * Runs the simulation until `isDone` returns true. Returns the elapsed simulated time in
 * milliseconds. Throws on timeout or if the run fails.
 */
export function until(world: World, isDone: () => boolean, limitMs = 60_000): number {
  const beganMs = world.schedule.nowMs
  while (!isDone()) {
    if (world.violations.length > 0) throw new Error(world.violations.join('\n'))
    if (world.schedule.nowMs - beganMs > limitMs)
      throw new Error('timed out while waiting for a state of the cluster')
    // Advance by only one simulated event before calling `isDone` again. A larger step could miss a
    // short-lived state, such as one that lasts only while a message passes between two threads.
    world.schedule.step(beganMs + limitMs + 1)
  }
  return world.schedule.nowMs - beganMs
}

export function leaderOf(world: World): SimNode {
  const leader = world.findLeader()
  if (leader === undefined) throw new Error('no leader')
  return leader
}
