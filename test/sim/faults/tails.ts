/**
 * Faults that leave unusual tails in the members' logs, which random faults rarely produce. For
 * example, some entries exist on only one member. Others exist on all members, but no member knows
 * that they are committed. These faults test four Raft rules:
 * - An append must match the preceding entry.
 * - A log write supersedes an earlier one that is still waiting for the disk.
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

/** How many uncommitted entries these faults make a leader propose. */
const WRITES = 4
const WRITE_EVERY_MS = 60
const WRITE_BYTES = 500
/** How long it takes for a leader's new entries to reach the logs of all reachable members. */
const WRITTEN_MS = 500
/** How long the leader stays down before it restarts. */
const AWAY_MS = 200
/**
 * How long a member stays partitioned or has a slow disk. This is long enough for two elections.
 */
const TAIL_MS = 8_000
/** The maximum time that a member stays partitioned while the fault waits for a new leader. */
const PARTED_MS = 5_000
const LOOK_MS = 20
/**
 * How long a restarted member stays partitioned and has its main thread stalled. The stall is short
 * enough that the member can still be elected.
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
 * Leaves log entries on only one follower, which has a slow disk, and makes a new leader overwrite
 * them. This covers two cases:
 * - At first, the new leader has no entries at those indexes, so there is no conflict yet. The
 *   follower later writes the old entries and their replacements to disk together.
 * - The new leader has different entries at those indexes. The follower then rejects the leader's
 *   first append, but cannot send the rejection until its disk catches up.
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
    // The leader crashes and loses its new entries, because its disk never stored them. It restarts
    // soon, because the other members might need its vote.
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
 * Calls `done` when one of the nodes becomes the leader, or after a timeout of a few seconds. Half
 * of the time, this function makes that leader transfer its leadership, and waits for the next
 * leader instead.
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
 * Removes member A from the Raft group, then restarts member B, which knows that the removal is
 * committed. B cannot reach the other members, and its main thread is slow. So B's election timer
 * may expire before B has applied the removal.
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
      // Write more entries, because the follower learns that the membership change is committed
      // only when the leader sends it another entry.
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
