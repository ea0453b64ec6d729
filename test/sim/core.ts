/**
 * Chooses which nodes recover when a run's fault phase ends. These nodes are called the core. All
 * other nodes stay broken.
 *
 * The core is a random quorum of managers plus some workers, and it must be able to make progress
 * alone. Its managers must therefore have undamaged logs, and no membership change may be pending.
 */
import type { SeededRandom } from '../../lib/random.ts'
import type { SimNode } from './sim-node.ts'
import type { World } from './world.ts'

/**
 * Randomly chooses the nodes that will recover when fault injection ends, and returns their ids.
 * They must include a quorum of managers with undamaged logs. Returns undefined if no such quorum
 * exists, or if a membership change is pending.
 */
export function chooseCore(world: World, random: SeededRandom): ReadonlySet<string> | undefined {
  const voters = findVoters(world)
  if (voters === undefined) return undefined
  const able = voters.filter((node) => node.hasLog && !world.atlas.isDamaged(node))
  const quorum = Math.floor(voters.length / 2) + 1
  if (able.length < quorum) return undefined
  const core = new Set<string>()
  while (core.size < quorum) {
    const node = able[random.integer(able.length)]
    if (node !== undefined) core.add(node.id)
  }
  for (const node of world.nodes.values())
    if (!voters.includes(node) && random.integer(3) > 0) core.add(node.id)
  return core
}

/**
 * Returns the voting managers. Returns undefined while the membership is unsettled: there is no
 * leader, a membership change is in progress, or a node's role differs from its spec.
 */
export function findVoters(world: World): readonly SimNode[] | undefined {
  const leader = world.findLeader()
  const consensus = leader?.consensus
  if (consensus === undefined || !consensus.isMembershipSettled) return undefined
  const { voters, votersOutgoing, learners } = consensus.confState
  if (votersOutgoing.length > 0 || learners.length > 0) return undefined
  const nodes = voters.flatMap((raftId) => world.findByRaftId(raftId) ?? [])
  if (nodes.length !== voters.length) return undefined
  for (const { id, spec } of world.checkers.reference.view().nodes.list()) {
    const node = world.nodes.get(id)
    if (node === undefined || (spec?.role === 'manager') !== nodes.includes(node)) return undefined
  }
  return nodes
}
