/**
 * Membership faults (class M in docs/contributing/faults.md): managers join and leave at the
 * worst moments, including while a new manager is receiving a snapshot.
 *
 * Some of these faults destroy a manager's Raft log. They do so only while all other managers are
 * up and have undamaged logs.
 */
import { localCaller } from '../../../manager/manager.ts'
import { bringIn, isServing, isWhole, setRole, takeOut } from '../operator.ts'
import type { SimNode } from '../sim-node.ts'
import type { World } from '../world.ts'
import type { Fault, FaultContext } from './fault.ts'
import { crash } from './process.ts'

const LOST_LOG_EVERY_MS = 30_000
/** How long the leader needs to notice that a member is down. */
const NOTICED_MS = 2_000

export const membershipFaults: readonly Fault[] = [
  { name: 'lost log', classes: ['M4'], weight: 1, act: loseLog },
  { name: 'role change', classes: [], weight: 1, act: changeRole },
  { name: 'membership change in a partition', classes: ['M1'], weight: 1, act: changeInPartition },
  { name: 'demotion of the leader', classes: ['M2'], weight: 1, act: demoteLeader },
  { name: 'quick role changes', classes: ['M3'], weight: 0.5, act: changeQuickly },
  { name: 'node joins', classes: [], weight: 0.5, act: join },
  { name: 'node leaves', classes: [], weight: 0.5, act: leave },
  { name: 'node lost for good', classes: [], weight: 0.5, act: lose },
  { name: 'leader dies in a joint change', classes: [], weight: 0.5, act: killInJointChange },
  { name: 'death while installing a snapshot', classes: [], weight: 0.5, act: dieInstalling },
  {
    name: 'member demoted during its snapshot',
    classes: [],
    weight: 0.5,
    act: removeUnderSnapshot,
  },
]

const lostLogMs = new WeakMap<World, number>()

/**
 * Deletes one manager's Raft log, but only if all other managers are up and have undamaged logs.
 */
function loseLog(context: FaultContext, node: SimNode): boolean {
  const { world } = context
  const { nowMs } = world.schedule
  if (!isServing(node, world.wallMs()) || !isWhole(world)) return false
  if (nowMs - (lostLogMs.get(world) ?? 0) < LOST_LOG_EVERY_MS) return false
  lostLogMs.set(world, nowMs)
  whenMissed(context, node, () => {
    node.disk.heal()
    node.removeLog()
    world.restartLater(node)
  })
  return true
}

/**
 * Crashes the node, waits until the leader notices, and then calls `act` if all other members are
 * healthy. Without the wait, the leader might still count the crashed node toward the quorum, and
 * wrongly consider it safe to demote another member.
 */
function whenMissed({ world, later }: FaultContext, node: SimNode, act: () => void): void {
  node.crash('none')
  later(NOTICED_MS, () => {
    if (node.isUp || world.nodes.get(node.id) !== node) return
    if (isWhole(world, node)) act()
    else world.restartLater(node)
  })
}

/**
 * Promotes the node if it is a worker, and demotes it if it is a manager. The request is sent only
 * once, and is refused if the node changed in the meantime.
 */
function changeRole({ world }: FaultContext, node: SimNode): boolean {
  const stored = world.checkers.reference.view().nodes.get(node.id)
  const manager = world.anyManager()
  if (stored?.spec === undefined || manager === undefined) return false
  const role = stored.spec.role === 'manager' ? 'worker' : 'manager'
  const version = stored.meta?.version ?? 0
  manager.write(
    {
      caller: localCaller,
      body: {
        kind: 'nodeUpdate',
        nodeUpdate: { id: node.id, version, spec: { ...stored.spec, role } },
      },
    },
    false,
    () => undefined,
  )
  return true
}

/** Adds, removes or replaces a manager while another manager is partitioned. */
function changeInPartition(context: FaultContext, node: SimNode): boolean {
  const { world, random } = context
  if (world.listManagers().length < 3) return false
  const kind = random.integer(3)
  if (kind === 2 && isServing(node, world.wallMs()) && isWhole(world)) {
    whenMissed(context, node, () => {
      cutOneOff(context)
      takeOut(world, node)
      bringIn(world, 'manager')
    })
    return true
  }
  cutOneOff(context)
  return kind === 0 ? bringIn(world, 'manager') !== undefined : changeRole(context, node)
}

/** Cuts a manager off from all nodes for a while. */
function cutOneOff({ world, random, later }: FaultContext): void {
  const managers = world.listManagers()
  const cut = managers[random.integer(Math.max(1, managers.length))]
  if (cut === undefined) return
  for (const other of world.nodes.values()) {
    if (other === cut) continue
    world.network.cut(cut.id, other.id)
    world.network.cut(other.id, cut.id)
  }
  world.refreshPeers()
  later(3_000 + random.integer(15_000), () => {
    world.network.heal()
    world.refreshPeers()
  })
}

/**
 * Demotes the leader and promotes it again later, so that the cluster does not run out of managers.
 */
function demoteLeader({ world, random }: FaultContext): boolean {
  const leader = world.findLeader()
  if (leader === undefined || world.listManagers().length < 2) return false
  const untilMs = world.schedule.nowMs + 5_000
  setRole(world, leader.id, { role: 'worker', isWanted: () => world.schedule.nowMs < untilMs })
  world.schedule.after(6_000 + random.integer(15_000), () =>
    setRole(world, leader.id, { role: 'manager' }),
  )
  return true
}

function changeQuickly(context: FaultContext, node: SimNode): boolean {
  const { random, later } = context
  let afterMs = 0
  for (let turns = 3 + random.integer(4); turns > 0; turns--) {
    later(afterMs, () => changeRole(context, node))
    afterMs += 100 + random.integer(2_500)
  }
  return true
}

function join({ world, random }: FaultContext): boolean {
  return bringIn(world, random.integer(2) === 0 ? 'manager' : 'worker') !== undefined
}

/**
 * Makes the node leave the cluster. The node stops its tasks, reports that they stopped, and is
 * then removed.
 */
function leave({ world }: FaultContext, node: SimNode): boolean {
  const isKnown = world.checkers.reference.view().nodes.get(node.id) !== undefined
  const isSafe = node.role === 'worker' && node.raftId === 0 && world.nodes.size > 3
  if (!node.isUp || !isKnown || !isSafe) return false
  return node.leave(() => takeOut(world, node))
}

/** Destroys the host permanently. The simulated operator then removes its node from the cluster. */
function lose(context: FaultContext, node: SimNode): boolean {
  const { world } = context
  const isKnown = world.checkers.reference.view().nodes.get(node.id) !== undefined
  const isWorker = node.role === 'worker' && node.raftId === 0 && world.nodes.size > 3
  const isSpare = isServing(node, world.wallMs()) && world.listManagers().length > 3
  if (!isKnown || !isWhole(world) || !(isWorker || isSpare)) return false
  whenMissed(context, node, () => takeOut(world, node))
  return true
}

function pickServing({ world, random }: FaultContext): SimNode | undefined {
  const serving = world.listManagers().filter((node) => isServing(node, world.wallMs()))
  return serving[random.integer(Math.max(1, serving.length))]
}

/**
 * Kills the leader during a membership change, while both the old and the new configuration apply
 * (joint consensus).
 */
function killInJointChange(context: FaultContext, drawn: SimNode): boolean {
  const { world } = context
  if (!loseLog(context, pickServing(context) ?? drawn)) return false
  world.onJoint = (leader) => {
    if (!crash(context, leader)) return
    world.reached('M5')
  }
  return true
}

function dieInstalling(context: FaultContext, drawn: SimNode): boolean {
  const { world, random } = context
  const node = pickServing(context) ?? drawn
  if (!loseLog(context, node)) return false
  world.snapshots.dieInstalling(node, 1 + random.integer(8))
  return true
}

/** Demotes a new manager while the leader is sending it a snapshot. */
function removeUnderSnapshot({ world }: FaultContext): boolean {
  const joiner = bringIn(world, 'manager')
  if (joiner === undefined) return false
  world.snapshots.onNext((to) => {
    if (to === joiner) setRole(world, joiner.id, { role: 'worker' })
  })
  return true
}
