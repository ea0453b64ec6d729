/**
 * Combinations of faults that are harmful only together and would rarely coincide by chance. Each
 * combination tests one precaution in the design. Two examples of such precautions are:
 * - A proposal is valid only in its own term.
 * - A lagging manager does not send an agent an outdated task list.
 */
import { SwarmError } from '../../../lib/errors.ts'
import type { Message } from '../../../manager/raft/message.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import { isFenced } from '../checkers/task-facts.ts'
import type { SimNode } from '../sim-node.ts'
import { Client, newCreation } from '../workload/client.ts'
import { drawFencedSpec } from '../workload/disconnect.ts'
import { drawServiceSpec } from '../workload/specs.ts'
import type { World } from '../world.ts'
import type { Fault, FaultContext } from './fault.ts'

/**
 * How long the simulator stalls the leader's main thread. Meanwhile, Raft keeps running on its own
 * thread, and leadership is transferred away and back. The stall is too short to make the leader
 * step down by itself.
 */
const LONG_ROUND_MS = 2_800
/**
 * How long the managers' disks hang. This exceeds the five heartbeat periods after which a silent
 * node is marked as down.
 */
const DISKS_HANG_MS = 13_000
/**
 * How long a leader is cut off: long enough for another leader to be elected, and for the old one
 * to step down.
 */
const DEPOSED_MS = 3_000
const READ_EVERY_MS = 50
/**
 * How long the simulator withholds log entries from a manager. It then forces an agent to connect
 * to that manager.
 */
const LAG_MS = 8_000
/**
 * How long the simulator partitions a host whose task must never overlap with a replacement. This
 * is long enough for the node to be marked as down, the task to stop, and a replacement to start
 * elsewhere.
 */
const FENCED_MS = 80_000
/**
 * The interval at which a partition's network links are cut again, in case another fault has
 * restored them.
 */
const CUT_AGAIN_MS = 500
/**
 * The interval and the number of attempts with which the simulator looks for a running fenced task.
 * Such a task is configured to stop if its agent loses contact with the managers.
 */
const FENCE_LOOK_MS = 10_000
const FENCE_TRIES = 4

export const conjunctionFaults: readonly Fault[] = [
  { name: 'leadership lost and won in one round', classes: ['P4'], weight: 1, act: loseAndWin },
  { name: 'assignment set arrives twice', classes: [], weight: 1, act: repeatSet },
  {
    name: 'lost agent state at a lagging manager',
    classes: ['A4', 'N9'],
    weight: 1,
    act: forgetAtLaggard,
  },
  { name: 'reads at a deposed leader', classes: ['N1'], weight: 1, act: readAtDeposed },
  { name: 'two writes of one name', classes: [], weight: 0.5, act: writeTwice },
  { name: 'fenced node restarts while cut off', classes: [], weight: 1, act: restartCutOff },
  { name: 'delayed registrations', classes: ['A12', 'D8'], weight: 1, act: delayRegistrations },
]

/**
 * Delays a proposal between the leader's main thread and its consensus thread. Meanwhile, the node
 * loses leadership and regains it in a later term.
 */
function loseAndWin({ world, later }: FaultContext): boolean {
  const leader = world.findLeader()
  if (leader === undefined || countVoters(leader) < 3) return false
  leader.stallAtProposalMs = LONG_ROUND_MS
  const handOver = (): void => {
    const now = world.listManagers().find((node) => node.consensus?.status().role === 'leader')
    if (now === undefined || (now === leader && leader.stallAtProposalMs > 0)) return
    now.consensus?.step({ kind: 'transfer' })
  }
  // The leader's main thread will stall at its next proposal. The leadership transfers must happen
  // during that stall, so wait for it to begin.
  const wait = (leftMs: number): void => {
    if (leader.stallAtProposalMs > 0 && leftMs > 0) later(50, () => wait(leftMs - 50))
    else if (leader.stallAtProposalMs > 0) leader.stallAtProposalMs = 0
    else for (const ms of [50, 900, 1_700]) later(ms, () => handOver())
  }
  wait(5_000)
  return true
}

function countVoters(node: SimNode): number {
  return (node.manager?.status().members ?? []).filter((member) => member.isVoter).length
}

/**
 * Delivers the agent's next complete task list a second time after a delay. Newer lists might
 * arrive in between.
 */
function repeatSet({ random }: FaultContext, node: SimNode): boolean {
  if (!node.isUp) return false
  node.repeatSetMs = 500 + random.integer(8_000)
  node.breakSession()
  return true
}

/**
 * Makes an agent lose its saved state and then connect to a lagging manager. That manager is in
 * contact with the leader, but has missed the latest task assignments. The agent must not stop
 * containers because of that manager's outdated state.
 */
function forgetAtLaggard({ world, random, later }: FaultContext): boolean {
  const leader = world.findLeader()
  const laggards = world.listManagers().filter((node) => node !== leader)
  const laggard = laggards[random.integer(Math.max(1, laggards.length))]
  // Pick a worker, because crashing a manager could cost the Raft group its quorum.
  const workers = [...world.nodes.values()].filter((node) => node.role === 'worker')
  const worker = workers[random.integer(Math.max(1, workers.length))]
  if (leader === undefined || laggard === undefined || worker?.isUp !== true) return false
  const drops = ({ to, type }: Message): boolean =>
    to === laggard.raftId && (type === 'append' || type === 'snapshot')
  world.drops = drops
  world.schedule.after(2 * LAG_MS, () => {
    if (world.drops === drops) world.drops = () => false
  })
  later(LAG_MS, () => {
    if (!worker.isUp || worker.runtime.listRunning().length === 0) return
    worker.crash('all')
    worker.removeAgentState()
    const others = world.listManagers().filter((node) => node !== laggard && node !== worker)
    const mend = cut(world, worker, others)
    later(LAG_MS, mend)
    world.restartLater(worker)
  })
  return true
}

/**
 * Restarts the daemon on a partitioned host that runs a fenced task. An agent must stop a fenced
 * task when it loses contact with the managers, even if the agent restarts in the meantime. If no
 * host runs a fenced task, this fault first creates a service with one.
 */
function restartCutOff(context: FaultContext): boolean {
  if (restartFencedHost(context)) return true
  const { world, random, later } = context
  const leader = world.findLeader()
  if (leader === undefined) return false
  const name = `fenced-${random.integer(2 ** 32)}`
  const label = world.history.newLabel()
  new Client(world).write(leader, newCreation(drawFencedSpec(name, label, random), label))
  const look = (tries: number): void => {
    if (!restartFencedHost(context) && tries > 1) later(FENCE_LOOK_MS, () => look(tries - 1))
  }
  later(FENCE_LOOK_MS, () => look(FENCE_TRIES))
  return true
}

function restartFencedHost({ world, random, later }: FaultContext): boolean {
  // Skip global services, because their tasks get no replacement on another node.
  const isReplaced = (task: Task): boolean => task.slot > 0 && isFenced(task)
  const hosts = [...world.nodes.values()].filter(
    (node) => node.isUp && node.role === 'worker' && node.runtime.listRunning().some(isReplaced),
  )
  const host = hosts[random.integer(Math.max(1, hosts.length))]
  if (host === undefined) return false
  const others = [...world.nodes.values()].filter((node) => node !== host)
  const untilMs = world.schedule.nowMs + FENCED_MS + random.integer(20_000)
  const cutAgain = (): void => {
    const mend = cut(world, host, others)
    if (world.schedule.nowMs >= untilMs) mend()
    else later(CUT_AGAIN_MS, cutAgain)
  }
  cutAgain()
  host.crash('all')
  world.restartLater(host)
  return true
}

/**
 * Hangs the managers' disks and makes all agents open new sessions. The managers cannot register
 * the nodes until the disks recover, which takes longer than the heartbeat timeout.
 */
function delayRegistrations({ world, random, later }: FaultContext): boolean {
  if (world.findLeader() === undefined) return false
  const untilMs = world.schedule.nowMs + DISKS_HANG_MS + random.integer(4_000)
  for (const node of world.listManagers()) node.diskHungUntilMs = untilMs
  later(200, () => {
    for (const node of world.nodes.values()) node.breakSession()
  })
  return true
}

/**
 * Sends client reads to a deposed leader while the other managers elect a new leader and commit
 * more entries.
 */
function readAtDeposed({ world, later }: FaultContext): boolean {
  const leader = world.findLeader()
  const others = world.listManagers().filter((node) => node !== leader)
  if (leader === undefined || others.length < 2) return false
  later(DEPOSED_MS, cut(world, leader, others))
  for (let ms = 0; ms < DEPOSED_MS; ms += READ_EVERY_MS) later(ms, () => readAt(world, leader))
  return true
}

function readAt(world: World, node: SimNode): void {
  const began = world.checkers.readBegins()
  node.read((outcome) => {
    const view = node.manager?.view()
    if (outcome instanceof SwarmError || view === undefined) return
    world.checkers.readAnswered(node, Math.min(outcome, view.index), began)
  })
}

/**
 * Makes two clients race to create a service with the same name. The loser must get its error only
 * after the winner's service is committed.
 */
function writeTwice({ world, random }: FaultContext): boolean {
  const leader = world.findLeader()
  if (leader === undefined) return false
  const name = `twice-${random.integer(2 ** 32)}`
  const onRefused = ({ code }: SwarmError): void => {
    // A create can fail with `already-exists` only if a service with this name has existed. That
    // service might be gone by the time the error arrives.
    if (code === 'already-exists' && !world.checkers.wasThere(name))
      world.violation(`S10: ${name} was refused for a service that nobody has committed`)
  }
  // Send two create requests with the same service name. Either one can win, because a leader
  // change can make the first one fail.
  for (let copy = 0; copy < 2; copy++) {
    const label = world.history.newLabel()
    const creation = newCreation(drawServiceSpec(name, label, random), label)
    new Client(world).write(leader, { ...creation, onRefused })
  }
  return true
}

/** Cuts all links between the node and `others`. The returned function restores the links. */
export function cut(world: World, node: SimNode, others: readonly SimNode[]): () => void {
  for (const other of others) {
    world.network.cut(node.id, other.id)
    world.network.cut(other.id, node.id)
  }
  world.refreshPeers()
  return () => {
    for (const other of others) {
      world.network.mend(node.id, other.id)
      world.network.mend(other.id, node.id)
    }
    world.refreshPeers()
  }
}
