/**
 * A Pool caches the result of checking all nodes against one set of requirements. It records which
 * nodes are suitable, how they rank, and why the others are unsuitable. All services with the same
 * requirements share a pool.
 *
 * A pool is kept between scheduler runs and refreshed on its next use. While a service's tasks are
 * being placed, `ranking.ts` temporarily takes some nodes out of the pool's ranking.
 */
import { emptyNetwork, type Node, type Task } from '../../proto/gen/objects.ts'
import { findUnmetDemand, listNetworkDemands, type NetworkDemand } from '../model/demands.ts'
import type { Round } from '../store/round.ts'
import type { View } from '../store/view.ts'
import {
  findReason,
  newRequirement,
  REASONS,
  type Reason,
  type Requirement,
  requirementKey,
} from './filters.ts'
import type { NodeInfo } from './node-info.ts'
import type { Nodes } from './nodes.ts'
import { Tournament } from './tournament.ts'

export class Pool {
  readonly requirement: Requirement
  readonly generation: number
  /** When the scheduler last used this pool of suitable nodes, as cluster time in milliseconds. */
  askedMs = 0
  /** The id of the last task for which the scheduler used this pool. */
  taskId = ''
  readonly #nodes: Nodes
  readonly #infos: readonly NodeInfo[]
  /** A priority queue of the nodes that meet the task requirements, with the best node first. */
  readonly #queue: Tournament
  /**
   * Why each node is unsuitable, indexed by the node's position in the list of all nodes. 0 means
   * that the node is suitable. Any other value n stands for `REASONS[n - 1]`.
   */
  readonly #reasons: Uint8Array
  /**
   * For each node, the cached result of the checks that depend only on the node itself, such as
   * constraints. 0 means that the checks passed, and n stands for `REASONS[n - 1]`. A result is
   * valid until the node is updated in the store.
   */
  readonly #fixed: Uint8Array
  readonly #checkedNodes: (Node | undefined)[]
  /**
   * How many nodes fail the task requirements for each reason. Element n counts the reason
   * `REASONS[n - 1]`. Element 0 counts the nodes that pass.
   */
  readonly #counts: Int32Array
  /**
   * The value of the change counter `Nodes.version` at the last refresh of this list of suitable
   * nodes. Any later changes to nodes have not been processed yet.
   */
  #version: number

  constructor(nodes: Nodes, requirement: Requirement) {
    this.#infos = nodes.list()
    this.requirement = requirement
    this.generation = nodes.generation
    this.#nodes = nodes
    this.#queue = new Tournament(this.#infos.length)
    this.#reasons = new Uint8Array(this.#infos.length)
    this.#fixed = new Uint8Array(this.#infos.length)
    this.#checkedNodes = new Array(this.#infos.length)
    this.#counts = new Int32Array(REASONS.length + 1)
    this.#counts[0] = this.#infos.length
    this.#version = nodes.version
    this.#refreshAll()
  }

  get fitCount(): number {
    return this.#counts[0] ?? 0
  }

  refresh(): void {
    const version = this.#nodes.version
    if (version === this.#version) return
    if (this.#nodes.hasLogSince(this.#version))
      for (const ordinal of this.#nodes.touchedSince(this.#version)) this.enqueue(ordinal)
    else this.#refreshAll()
    this.#version = version
  }

  /**
   * Marks this cache as up to date without any checks. The caller must already have rechecked each
   * node that changed since the last `refresh`.
   */
  skipChanges(): void {
    this.#version = this.#nodes.version
  }

  /**
   * Returns the best suitable node, or undefined if there is none. Nodes that `ranking.ts` has
   * temporarily set aside are skipped.
   */
  first(): NodeInfo | undefined {
    const ordinal = this.#queue.first()
    return ordinal < 0 ? undefined : this.#infos[ordinal]
  }

  isFit(info: NodeInfo): boolean {
    return this.#reasons[info.ordinal] === 0
  }

  /** Returns why the node was unsuitable at the last check, or undefined if it was suitable. */
  reasonOf(info: NodeInfo): Reason | undefined {
    return REASONS[(this.#reasons[info.ordinal] ?? 0) - 1]
  }

  countReasons(): Map<Reason, number> {
    return new Map(REASONS.map((reason, at) => [reason, this.#counts[at + 1] ?? 0]))
  }

  /**
   * Rechecks whether a node is suitable, and updates its place in the priority queue of suitable
   * nodes. `ordinal` is the node's position in the list of all nodes.
   */
  enqueue(ordinal: number): void {
    const info = this.#infos[ordinal]
    if (info === undefined) return
    this.check(info)
    this.#queue.set(ordinal, this.isFit(info) ? this.keyOf(info) : Number.POSITIVE_INFINITY)
  }

  /**
   * Rechecks whether the node meets the task requirements in `this.requirement`, and records the
   * result. Does not update the priority queue of nodes.
   */
  check(info: NodeInfo): void {
    const { ordinal } = info
    const reason = findReason(this.requirement, info, this.#fixedReason(info))
    const code = reason === undefined ? 0 : REASONS.indexOf(reason) + 1
    const before = this.#reasons[ordinal] ?? 0
    if (code === before) return
    this.#reasons[ordinal] = code
    this.#counts[before] = (this.#counts[before] ?? 0) - 1
    this.#counts[code] = (this.#counts[code] ?? 0) + 1
  }

  /**
   * Temporarily takes nodes out of the priority queue of suitable nodes, so that `first` skips
   * them. `enqueue` or `enqueueAll` puts them back.
   */
  dequeueAll(infos: readonly NodeInfo[]): void {
    this.#change(infos, () => Number.POSITIVE_INFINITY)
  }

  enqueueAll(infos: readonly NodeInfo[]): void {
    this.#change(infos, (info) => {
      this.check(info)
      return this.isFit(info) ? this.keyOf(info) : Number.POSITIVE_INFINITY
    })
  }

  /**
   * Returns the node's sort key, where lower is better. The `spread` strategy prefers the node with
   * the fewest tasks. `binpack` prefers the node with the smallest share of free resources, and on
   * a tie the one with more tasks.
   */
  keyOf(info: NodeInfo): number {
    return this.requirement.strategy === 'spread' ? info.taskCount : packKeyOf(info)
  }

  #refreshAll(): void {
    this.enqueueAll(this.#infos)
  }

  /**
   * Updates the sort keys of these nodes in the priority queue. If many nodes have changed, the
   * queue is rebuilt instead, which is faster.
   */
  #change(infos: readonly NodeInfo[], keyOf: (info: NodeInfo) => number): void {
    if (infos.length === 0) return
    if (infos.length * REPOSITION_COST < this.#infos.length) {
      for (const info of infos) this.#queue.set(info.ordinal, keyOf(info))
      return
    }
    for (const info of infos) this.#queue.put(info.ordinal, keyOf(info))
    this.#queue.restore()
  }

  #fixedReason(info: NodeInfo): Reason | undefined {
    const { constraints, networks, platforms, volumePlugins } = this.requirement
    const count = constraints.length + networks.length + platforms.length + volumePlugins.length
    if (count === 0) return undefined
    const { ordinal } = info
    if (this.#checkedNodes[ordinal] !== info.node) {
      const reason = findUnmetDemand(this.requirement, info.node)
      this.#checkedNodes[ordinal] = info.node
      this.#fixed[ordinal] = reason === undefined ? 0 : REASONS.indexOf(reason) + 1
    }
    return REASONS[(this.#fixed[ordinal] ?? 0) - 1]
  }
}

/**
 * The cost of moving one item in the priority queue, where a full rebuild costs 1 per item. Used to
 * choose the cheaper method.
 */
const REPOSITION_COST = 8
/**
 * Constants for the sort key of the `binpack` strategy. The key combines a node's resource usage
 * and its task count. Usage ranges from 0 to `FULL_SHARE` (100%), and the task count is capped at
 * `TASKS_MAX`.
 */
const FULL_SHARE = 1_000_000
const TASKS_MAX = 2 ** 20 - 1

/**
 * Returns a node's sort key for the `binpack` strategy, where lower is better. The fullest node
 * comes first, measured as the average of its reserved CPU and memory fractions. On a tie, the node
 * with more tasks wins.
 */
function packKeyOf({ node, nanoCpus, memoryBytes, taskCount }: NodeInfo): number {
  const total = node.description?.resources
  const used =
    shareOf(nanoCpus, total?.nanoCpus ?? 0) + shareOf(memoryBytes, total?.memoryBytes ?? 0)
  const free = FULL_SHARE - Math.floor(used / 2)
  return free * (TASKS_MAX + 1) + TASKS_MAX - Math.min(taskCount, TASKS_MAX)
}

function shareOf(used: number, total: number): number {
  return total <= 0 ? 0 : Math.min(FULL_SHARE, Math.floor((used / total) * FULL_SHARE))
}

/**
 * An LRU cache of pools. A pool lists the nodes that meet one set of task requirements. The cache's
 * total memory use is limited. A pool is removed with the last task for which it was used.
 */
export class Pools {
  readonly #nodes: Nodes
  /** The nodes that meet each set of task requirements, least recently used set first. */
  readonly #pools: Map<string, Pool> = new Map()
  /** Each pool, by the id of the last task for which it was used. */
  readonly #byTask: Map<string, Pool> = new Map()
  /** The cluster time of the current scheduler run, in milliseconds. */
  #nowMs = 0
  /** The most recently used entry of this cache. The next task often needs the same entry. */
  #last: Pool | undefined
  /**
   * The most recently seen task spec and its cache key. The key is expensive to build, and the next
   * task often has the same spec. Not used if a task has networks or published ports, because these
   * also affect the key.
   */
  #bareKey: { readonly spec: Task['spec']; readonly key: string } | undefined

  constructor(nodes: Nodes) {
    this.#nodes = nodes
  }

  get size(): number {
    return this.#pools.size
  }

  /**
   * Must be called at the start of each scheduler run. Evicts the pools (lists of suitable nodes)
   * whose last task was removed, and those that have not been used for a minute.
   */
  begin({ view, changed, now }: Pick<Round, 'view' | 'changed' | 'now'>): void {
    this.#nowMs = now
    const { tasks } = changed.ids
    for (const id of tasks.size < this.#byTask.size ? tasks : this.#byTask.keys()) {
      const pool = this.#byTask.get(id)
      if (pool !== undefined && view.tasks.get(id) === undefined) this.#evict(pool)
    }
    for (const pool of this.#pools.values()) {
      if (now - pool.askedMs < UNUSED_MS) return
      this.#evict(pool)
    }
  }

  /** Returns the up-to-date pool of nodes that meet the task's requirements. */
  get(task: Task, { networks }: Pick<View, 'networks'>): Pool {
    const demands =
      task.networks.length === 0
        ? NO_DEMANDS
        : listNetworkDemands(
            task.networks.map((each) => networks.get(each.networkId) ?? emptyNetwork),
          )
    const key = this.#keyOf(task, demands)
    const known = this.#last?.requirement.key === key ? this.#last : this.#pools.get(key)
    // A cached entry refers to nodes by their index in the sorted node list, so a new sort
    // invalidates the entry. The list is sorted lazily. Force the sort now, before checking the
    // entry.
    this.#nodes.list()
    if (known !== undefined && known.generation === this.#nodes.generation) {
      known.refresh()
      this.#keep(known, task.id)
      return known
    }
    if (known !== undefined) this.#evict(known)
    const pool = new Pool(this.#nodes, newRequirement(task, demands, key))
    this.#keep(pool, task.id)
    return pool
  }

  /**
   * Returns a cache key that identifies what the task requires of a node. Keys are expensive to
   * build, so a task with the same spec as the previous task reuses that task's key if possible.
   */
  #keyOf(task: Task, demands: readonly NetworkDemand[]): string {
    const isBare = task.networks.length === 0 && (task.endpoint?.ports.length ?? 0) === 0
    if (isBare && this.#bareKey !== undefined && this.#bareKey.spec === task.spec)
      return this.#bareKey.key
    const key = requirementKey(task, demands)
    if (isBare) this.#bareKey = { spec: task.spec, key }
    return key
  }

  /** Records that the pool was used for this task, and makes it the most recently used pool. */
  #keep(pool: Pool, taskId: string): void {
    // A task's requirements change if one of its networks does.
    const outdated = this.#byTask.get(taskId)
    if (outdated !== undefined && outdated !== pool) this.#evict(outdated)
    this.#byTask.delete(pool.taskId)
    this.#byTask.set(taskId, pool)
    pool.taskId = taskId
    pool.askedMs = this.#nowMs
    if (pool === this.#last) return
    this.#last = pool
    this.#pools.delete(pool.requirement.key)
    this.#pools.set(pool.requirement.key, pool)
    this.#limitMemory()
  }

  #evict(pool: Pool): void {
    this.#pools.delete(pool.requirement.key)
    this.#byTask.delete(pool.taskId)
    if (pool === this.#last) this.#last = undefined
  }

  #limitMemory(): void {
    const bytesEach = BYTES_PER_POOL + BYTES_PER_NODE * this.#nodes.size
    const countMax = Math.max(1, Math.floor(BYTES_MAX / bytesEach))
    for (const pool of this.#pools.values()) {
      if (this.#pools.size <= countMax) return
      this.#evict(pool)
    }
  }
}

const BYTES_MAX = 128 * 2 ** 20
const BYTES_PER_NODE = 48
/**
 * The estimated memory overhead of one pool, in bytes, on top of `BYTES_PER_NODE` for each node. A
 * pool is a cached list of the nodes that meet one set of requirements.
 */
const BYTES_PER_POOL = 4_096
const UNUSED_MS = 60_000
const NO_DEMANDS: readonly NetworkDemand[] = []
