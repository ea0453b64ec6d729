/**
 * Places a group of pending tasks that have the same spec. In order of slot number, each task gets
 * the best node and any generic resources (such as GPUs) that it reserves.
 *
 * A task of a global service already has a node, and stays pending until it fits there.
 * `scheduler.ts` chooses the next group and limits the work per run.
 */

import type { Task } from '../../proto/gen/objects.ts'
import type { CodedError } from '../../rules/reasons/codes.ts'
import { claimGeneric } from '../model/generic-resources.ts'
import { findService } from '../model/named-service.ts'
import { type NodeAssignment, withAssignment, withManagerState } from '../model/task.ts'
import type { Change } from '../store/change.ts'
import type { Round } from '../store/round.ts'
import { Candidates, type PlacementContext } from './candidates.ts'
import type { ClusterIndex } from './cluster-index.ts'
import { explain } from './filters.ts'
import { isCounted, type NodeInfo } from './node-info.ts'
import type { Pools } from './pool.ts'
import { PoolRanking, type Ranking } from './ranking.ts'
import type { Group, TrackedTask } from './service-state.ts'
import { BranchRanking } from './spread-tree.ts'
import { VolumeHomes } from './volume-homes.ts'

const ASSIGNED = 'scheduler assigned task to node'
const CONFIRMED = 'scheduler confirmed task can run on preassigned node'
const PENDING = 'pending task scheduling'
/**
 * Each scheduler run has a work budget. Checking this many nodes uses as much of the budget as
 * placing one task.
 */
const NODES_PER_WORK = 64

/**
 * The work that remains for a group of tasks:
 * - `untried`: some tasks have not been tried yet.
 * - `waiting`: all were tried, but some fit on no node.
 * - `none`: no task needs a node.
 */
export type GroupStatus = 'untried' | 'waiting' | 'none'

/** One run of the scheduler, with its input and the resulting changes. */
export type Work = {
  readonly round: Round
  readonly index: ClusterIndex
  readonly pools: Pools
  readonly around: PlacementContext
  readonly homes: VolumeHomes
  readonly changes: Change[]
  /**
   * The remaining work budget of this scheduler run. Placing a task costs one unit, and so does
   * checking `NODES_PER_WORK` nodes.
   */
  left: number
}

/**
 * Creates the state for one scheduler run. The parameter `left` is the run's work budget. Placing a
 * task costs one unit of it.
 */
export function newWork(round: Round, index: ClusterIndex, pools: Pools, left: number): Work {
  const around: PlacementContext = {
    nodes: index.nodes,
    now: round.now,
    findTasks: (name) => index.nodesOf(findService(round.view, name)?.id),
    isAnyShunning: () => index.hasAntiAffinities,
    findShunning: (name) => index.nodesToAvoid(name),
  }
  const changes: Change[] = []
  const homes = new VolumeHomes(round, index.nodes, changes)
  return { round, index, pools, around, homes, changes, left }
}

/**
 * Assigns nodes to as many tasks in the group as possible, and adds the changes to `work.changes`.
 * A group holds one service's pending tasks with the same spec. Returns whether any of them still
 * need a node.
 */
export function placeGroup(group: Group, work: Work): GroupStatus {
  work.left -= 1
  sortFree(group)
  const task = findFirst(group)
  if (task === undefined) return 'none'
  const fixed = group.fixed.length === 0 ? 'none' : confirmFixed(group, task, work)
  const free = group.free.length === 0 ? 'none' : placeFree(group, task, work)
  if (fixed === 'untried' || free === 'untried') return 'untried'
  return fixed === 'waiting' || free === 'waiting' ? 'waiting' : 'none'
}

/**
 * Checks tasks whose node is predetermined, such as those of global services. If the node can run a
 * task, the task is assigned. Otherwise it stays pending, and its status gives the reason.
 */
function confirmFixed(group: Group, first: Task, work: Work): GroupStatus {
  const pool = work.pools.get(first, work.round.view)
  const candidates = new Candidates(group, first, pool, work.around)
  for (; group.fixedNext < group.fixed.length; group.fixedNext++) {
    if (work.left <= 0) return 'untried'
    const known = group.fixed[group.fixedNext]
    if (known?.isWaiting) confirm(known, candidates, work)
  }
  group.fixed = group.fixed.filter(({ isWaiting }) => isWaiting)
  group.fixedNext = 0
  return group.fixed.length === 0 ? 'none' : 'waiting'
}

function confirm(known: TrackedTask, candidates: Candidates, work: Work): void {
  work.left -= 1
  const { pool } = candidates
  const info = work.index.nodes.get(known.task.nodeId)
  const reason = info && (pool.reasonOf(info) ?? candidates.reasonOf(info))
  if (info === undefined || reason !== undefined) {
    refuse(known, explain(new Map(reason === undefined ? [] : [[reason, 1]])), work)
    return
  }
  const refusal = work.homes.concerns(known.task)
    ? work.homes.findRefusal(known.task, info)
    : undefined
  if (refusal !== undefined) {
    refuse(known, refusal, work)
    return
  }
  assign(known, { info, candidates, message: CONFIRMED }, work)
  pool.enqueue(info.ordinal)
}

/**
 * Chooses nodes for unassigned tasks, one at a time. Each task gets the best node at that moment.
 */
function placeFree(group: Group, first: Task, work: Work): GroupStatus {
  const pool = work.pools.get(first, work.round.view)
  const candidates = new Candidates(group, first, pool, work.around, countLeaving(group, work))
  if (work.homes.concerns(first)) return placeAtHomes(group, candidates, work)
  if (pool.fitCount === 0) return refuseAll(group, candidates, work)
  const ranking = newRanking(candidates, first, work)
  try {
    for (let at = 0; ; at++) {
      const known = group.free[at]
      if (known === undefined || (at > 0 && (work.left <= 0 || candidates.isOpening))) {
        dropTried(group, at)
        return known === undefined ? 'none' : 'untried'
      }
      if (!known.isWaiting) continue
      const info = ranking.next()
      if (info === undefined) {
        dropTried(group, at)
        return refuseAll(group, candidates, work)
      }
      work.left -= 1
      assign(known, { info, candidates, message: ASSIGNED }, work)
      ranking.placed(info)
    }
  } finally {
    ranking.close()
  }
}

/** Places tasks one by one, because each slot may have volumes of its own. */
function placeAtHomes(group: Group, candidates: Candidates, work: Work): GroupStatus {
  let status: GroupStatus = 'none'
  for (const known of group.free) {
    if (!known.isWaiting) continue
    const { length } = work.changes
    const choice = work.homes.choose(known.task, candidates)
    if ('error' in choice) {
      refuse(known, choice, work)
      status = 'waiting'
    } else {
      assign(known, { info: choice, candidates, message: ASSIGNED }, work)
      candidates.pool.enqueue(choice.ordinal)
    }
    // Tasks that wait as before cost nothing, or they would keep later ones from their turn.
    if (work.changes.length === length) continue
    work.left -= 1 + Math.ceil(work.index.nodes.size / NODES_PER_WORK)
    if (work.left <= 0 || (candidates.isOpening && !('error' in choice))) {
      status = 'untried'
      break
    }
  }
  group.free = group.free.filter(({ isWaiting }) => isWaiting)
  group.sortedCount = group.free.length
  return status
}

/** Returns, for each node, the number of active tasks that this group of new tasks will replace. */
function countLeaving({ free }: Group, { round, index }: Work): ReadonlyMap<NodeInfo, number> {
  const counts = new Map<NodeInfo, number>()
  if (free.find(({ isWaiting }) => isWaiting)?.task.replaces === '') return counts
  for (const { task, isWaiting } of free) {
    const before = isWaiting ? round.view.tasks.get(task.replaces) : undefined
    const info = before && index.nodes.get(before.nodeId)
    if (before === undefined || info === undefined) continue
    if (isCounted(before)) counts.set(info, (counts.get(info) ?? 0) + 1)
  }
  return counts
}

/**
 * Removes the first `count` tasks from `group.free`, the list of tasks waiting for a node. Call it
 * once those tasks have been placed or no longer need a node.
 */
function dropTried(group: Group, count: number): void {
  group.free = count === group.free.length ? NONE : group.free.slice(count)
  group.sortedCount = group.free.length
}

function newRanking(candidates: Candidates, { spec }: Task, work: Work): Ranking {
  const labels = (spec?.placement?.preferences ?? []).map(({ label }) => label)
  if (labels.length === 0 && candidates.affine === undefined) return new PoolRanking(candidates)
  const nodes = work.index.nodes.list()
  work.left -= Math.min(work.left, Math.ceil(nodes.length / NODES_PER_WORK))
  return new BranchRanking(candidates, labels, nodes)
}

type Assignment = {
  readonly info: NodeInfo
  readonly candidates: Candidates
  readonly message: string
}

function assign(known: TrackedTask, { info, candidates, message }: Assignment, work: Work): void {
  const { generic } = candidates.pool.requirement
  const total = info.node.description?.resources?.generic ?? []
  const assignment: NodeAssignment = {
    nodeId: info.node.id,
    generic: generic.length === 0 ? NONE : claimGeneric(generic, total, info.claims),
  }
  const { now, wallMs } = work.round
  const assigned = withAssignment(known.task, assignment, { now, wallMs, message })
  work.changes.push({ kind: 'update', table: 'tasks', object: assigned })
  work.index.place(known, assignment.generic, { info, service: candidates.service })
}

/**
 * Marks the group's remaining tasks as unschedulable, by writing the reason into each task's
 * status.
 */
function refuseAll(group: Group, candidates: Candidates, work: Work): GroupStatus {
  const refusal = candidates.explain()
  for (const known of group.free) {
    if (!known.isWaiting || known.task.status?.error === refusal.error) continue
    refuse(known, refusal, work)
    work.left -= 1
    if (work.left <= 0) return 'untried'
  }
  return 'waiting'
}

function refuse(known: TrackedTask, refusal: CodedError, { round, changes }: Work): void {
  if (known.task.status?.error === refusal.error) return
  const { now, wallMs } = round
  const said = { now, wallMs, message: PENDING, ...refusal }
  const refused = withManagerState(known.task, 'pending', said)
  known.task = refused
  changes.push({ kind: 'update', table: 'tasks', object: refused })
}

/**
 * Sorts `group.free`, the list of tasks waiting for a node, by slot, and drops tasks that are no
 * longer waiting. Does nothing if no tasks were added since the last call.
 */
function sortFree(group: Group): void {
  if (group.sortedCount === group.free.length) return
  if (group.free.length > 1)
    group.free = group.free
      .filter(({ isWaiting }) => isWaiting)
      .sort(({ task: a }, { task: b }) => a.slot - b.slot || (a.id < b.id ? -1 : 1))
  group.sortedCount = group.free.length
}

const NONE: never[] = []

function findFirst({ free, fixed }: Group): Task | undefined {
  const [first] = free
  if (first?.isWaiting) return first.task
  const waits = ({ isWaiting }: TrackedTask): boolean => isWaiting
  return (free.find(waits) ?? fixed.find(waits))?.task
}
