/**
 * Faults that make the members' Raft logs end in unusual ways. Random faults rarely achieve this.
 * For example, some entries exist on only one member. Others exist on all members, but no member
 * knows that they are committed. These faults test four Raft rules:
 * - An append must match the preceding entry.
 * - If two queued disk writes cover the same log index, the later write wins.
 * - A new leader starts by appending an entry from its own term.
 * - A candidate must have applied all committed membership changes.
 */
import type { Message } from '../../../manager/raft/message.ts'
import { emptyAnnotations, emptyConfigSpec } from '../../../proto/gen/specs.ts'
import { setRole } from '../operator.ts'
import type { SimNode } from '../sim-node.ts'
import { Client } from '../workload/client.ts'
import { withLabel } from '../workload/specs.ts'
import { cut } from './conjunctions.ts'
import type { Fault, FaultContext } from './fault.ts'
import { crash } from './process.ts'

/** The number of writes that each fault in this file sends to the leader to lengthen its log. */
const WRITES = 4
const WRITE_EVERY_MS = 60
const WRITE_BYTES = 500
/**
 * How long the simulator waits for a leader's new entries to reach all connected members, in
 * milliseconds.
 */
const WRITTEN_MS = 500
/** How long the leader stays down before it restarts. */
const AWAY_MS = 200
/**
 * How long a member stays partitioned or has a slow disk. This is long enough for two elections.
 */
const TAIL_MS = 8_000
/**
 * The simulator keeps a member partitioned until the other members elect a new leader. This is the
 * time limit for that wait.
 */
const PARTED_MS = 5_000
const LOOK_MS = 20
/**
 * How long the simulator partitions a restarted manager from the other managers and stalls its main
 * thread.
 */
const STALL_MS = 2_800
/** How long to wait before promoting a demoted manager again. */
const DEMOTED_MS = 8_000
const CHANGE_MAX_MS = 6_000

export const tailFaults: readonly Fault[] = [
  { name: 'log tail on one slow disk', classes: ['D8', 'N1'], weight: 1, act: leaveTail },
  {
    name: 'leader dies before it commits',
    classes: ['N2', 'P1'],
    weight: 1,
    act: dieUncommitted,
  },
  {
    name: 'restart behind a membership change',
    classes: ['P4'],
    weight: 1,
    act: returnBehindChange,
  },
]

/**
 * Makes a new leader overwrite entries that exist on only one follower. That follower's disk hangs,
 * so the entries are not yet written. There are two cases:
 * - The new leader's log is shorter, so the follower sees no conflict at first. The old entries and
 *   their replacements later reach the disk together.
 * - The new leader's log conflicts with the old entries. The follower rejects the append request,
 *   but cannot reply until the disk catches up.
 */
function leaveTail(context: FaultContext): boolean {
  const { world, later } = context
  const found = findGroup(context)
  if (found === undefined) return false
  const { leader, one: keeper, others } = found
  const untilMs = world.schedule.nowMs + TAIL_MS
  leader.diskHungUntilMs = untilMs
  keeper.diskHungUntilMs = untilMs
  const mendLeader = cut(world, leader, others)
  writeAt(context, leader)
  later(WRITTEN_MS, () => {
    // Crash the leader. It loses its new entries, because its disk never stored them. Restart the
    // leader soon, because the other members might need its vote to elect a successor.
    leader.crash('all')
    leader.diskHungUntilMs = 0
    const mendKeeper = cut(world, keeper, [leader, ...others])
    later(AWAY_MS, () => {
      mendLeader()
      if (!leader.isUp) world.restart(leader)
      whenLed(context, [leader, ...others], mendKeeper)
    })
  })
  return true
}

/**
 * Calls `done` once one of `nodes` is the leader, or after a timeout of a few seconds. Half of the
 * time, it first makes that leader hand over, and calls `done` only when a second leader is
 * elected.
 */
function whenLed(
  { world, random, later }: FaultContext,
  nodes: readonly SimNode[],
  done: () => void,
): void {
  const isFirstHeard = random.integer(2) === 0
  const endMs = world.schedule.nowMs + PARTED_MS
  let first: SimNode | undefined
  const look = (): void => {
    const now = nodes.find((node) => node.consensus?.status().role === 'leader')
    const isHeard = now !== undefined && now !== first && (isFirstHeard || first !== undefined)
    if (isHeard || world.schedule.nowMs > endMs) {
      done()
      return
    }
    if (first === undefined && now !== undefined) now.consensus?.step({ kind: 'transfer' })
    first ??= now
    later(LOOK_MS, look)
  }
  look()
}

/**
 * Kills the leader after all members have received its new entries, but before it receives their
 * acknowledgements. The next leader commits all of these entries at once.
 */
function dieUncommitted(context: FaultContext): boolean {
  const { world } = context
  const found = findGroup(context)
  if (found === undefined) return false
  const { leader } = found
  const drops = ({ to, type }: Message): boolean =>
    to === leader.raftId && type === 'append-response'
  world.drops = drops
  writeAt(context, leader)
  world.schedule.after(WRITTEN_MS, () => {
    if (world.drops === drops) world.drops = () => false
  })
  context.later(WRITTEN_MS, () => crash(context, leader))
  return true
}

/**
 * Tests that a member does not campaign with an outdated configuration. First, member A's removal
 * is committed. Then member B restarts, so it must apply that removal again. B comes up stalled and
 * partitioned, so its election timer can expire before it has applied the removal.
 */
function returnBehindChange(context: FaultContext): boolean {
  const { world, random, later } = context
  const found = findGroup(context)
  if (found === undefined) return false
  const { leader, one: node, others } = found
  const demoted = others[random.integer(others.length)]
  if (demoted === undefined) return false
  const untilMs = world.schedule.nowMs + CHANGE_MAX_MS
  setRole(world, demoted.id, {
    role: 'worker',
    isWanted: () => world.schedule.nowMs < untilMs,
  })
  world.schedule.after(DEMOTED_MS, () => setRole(world, demoted.id, { role: 'manager' }))
  const before = JSON.stringify(leader.consensus?.confState)
  const look = (): void => {
    if (world.schedule.nowMs > untilMs) return
    if (JSON.stringify(leader.consensus?.confState) === before) later(LOOK_MS, look)
    else {
      // A member writes its commit index to disk only together with new entries. So write more
      // entries, or the follower's restart would erase the commit of the membership change.
      writeAt(context, leader)
      later(WRITTEN_MS, () => restartAlone(context, node))
    }
  }
  look()
  return true
}

function restartAlone({ world, later }: FaultContext, node: SimNode): void {
  if (!node.isUp) return
  node.crash('all')
  later(
    STALL_MS,
    cut(
      world,
      node,
      world.listManagers().filter((other) => other !== node),
    ),
  )
  node.mainStalledUntilMs = world.schedule.nowMs + STALL_MS
  world.restart(node)
}

/**
 * Returns the leader, one of its followers, and the remaining followers. The group must have at
 * least three voters.
 */
function findGroup({
  world,
  random,
}: FaultContext):
  | { readonly leader: SimNode; readonly one: SimNode; readonly others: readonly SimNode[] }
  | undefined {
  const leader = world.findLeader()
  const voters = (leader?.consensus?.confState.voters ?? []).flatMap(
    (raftId) => world.findByRaftId(raftId) ?? [],
  )
  const followers = voters.filter((node) => node !== leader && node.consensus !== undefined)
  const one = followers[random.integer(Math.max(1, followers.length))]
  if (leader === undefined || one === undefined || followers.length < 2) return undefined
  return { leader, one, others: followers.filter((node) => node !== one) }
}

/**
 * Sends several writes to the leader in quick succession, so that it proposes new log entries
 * before the earlier ones are committed.
 */
function writeAt({ world, random, later }: FaultContext, leader: SimNode): void {
  for (let at = 0; at < WRITES; at++)
    later(at * WRITE_EVERY_MS, () => {
      if (leader.manager?.isLeading !== true) return
      const name = `tail-${random.integer(2 ** 32)}`
      const label = world.history.newLabel()
      const annotations = withLabel({ ...emptyAnnotations, name }, label)
      const spec = { ...emptyConfigSpec, annotations, data: new Uint8Array(WRITE_BYTES) }
      const body = { kind: 'configCreate', configCreate: { spec } } as const
      const request = { kind: 'create', label } as const
      new Client(world).write(leader, { kind: 'config', name, request, body, seen: undefined })
    })
}
