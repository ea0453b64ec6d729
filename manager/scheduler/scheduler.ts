/**
 * The scheduler is the control loop that assigns nodes to pending tasks (docs/scheduler.md). Each
 * run of the loop handles a limited number of tasks, grouped by spec. Tasks of global services
 * already have a node, so the scheduler only checks that they can run there. If no node fits, the
 * task stays pending and its status gives the reason. The scheduler retries when nodes or their
 * resource usage change.
 *
 * Between runs, the scheduler keeps an index of all nodes and tasks. A new leader builds this index
 * in several steps. The scheduler records its own changes in the index at once, so it is not
 * notified of them (`Loop.knowsOwn`).
 */
import { isWanted } from '../../proto/task-state.ts'
import { listVolumeMounts } from '../../rules/volume-mounts.ts'
import type { Outcome, Round } from '../store/round.ts'
import { isolate } from '../store/runner.ts'
import { ClusterIndex } from './cluster-index.ts'
import { type GroupStatus, newWork, placeGroup } from './pick-nodes.ts'
import { Pools } from './pool.ts'
import { AHEAD, ReadAhead } from './read-ahead.ts'
import type { Group } from './service-state.ts'

/** Limits for one run of the scheduler. They ensure that a run takes only a few milliseconds. */
export type Limits = {
  /**
   * The work budget of one run. Placing a task costs 1, and so does examining a group of pending
   * tasks with the same spec.
   */
  readonly work: number
  /**
   * The maximum number of objects that a new leader's scheduler loads from the store in one run.
   */
  readonly loads: number
}

const LIMITS: Limits = { work: 500, loads: 4_000 }

/**
 * The data that the scheduler keeps between its runs: the index of all nodes and tasks, and the
 * lists of suitable nodes (pools), which are computed from the index.
 */
type State = { readonly index: ClusterIndex; readonly pools: Pools }

export class Scheduler {
  readonly #limits: Limits
  #state: State | undefined
  /**
   * The queue of tasks that need a node, in groups of identical tasks. Groups before the index
   * `#queueNext` have already been processed.
   */
  #queue: Group[] = []
  #queueNext = 0
  /** Groups of identical tasks that fit on no node. They are retried when nodes change. */
  #waiting: Group[] = []
  /** The same for tasks that mount volumes. They are also retried when volumes or services change. */
  #mounting: Group[] = []
  /**
   * The value of the node change counter (`Nodes.version`) when the unschedulable tasks were last
   * tried. A different value means that a node has changed, so the tasks are tried again.
   */
  #seenVersion = -1
  readonly #ahead: ReadAhead = new ReadAhead()

  constructor(limits: Limits = LIMITS) {
    this.#limits = limits
  }

  reconcile(round: Round): Outcome {
    const { index, pools } = this.#observe(round)
    pools.begin(round)
    if (!index.load(this.#limits.loads)) return { changes: [], nextMs: round.now }
    for (const group of index.takeFresh()) this.#queue.push(group)
    const work = newWork(round, index, pools, this.#limits.work)
    while (work.left > 0) {
      const group = this.#nextGroup(index)
      if (group === undefined) break
      isolate('services', group.service.id, () => this.#keep(group, placeGroup(group, work), index))
    }
    const nextMs = this.#isDone(index) ? undefined : round.now
    return { changes: work.changes, nextMs }
  }

  #observe({ view, changed }: Round): State {
    if (this.#state !== undefined && !changed.all) {
      this.#state.index.observe(view, changed)
      const { volumes, clusters, services, tasks, networks } = changed.ids
      // More nodes fit a network whose MTU was lowered.
      if (networks.size > 0) this.#seenVersion = -1
      // A task without a node can have the next turn to write to a volume.
      const givesUpTurn = (id: string): boolean => {
        const task = view.tasks.get(id)
        return (
          task === undefined || (!isWanted(task.desiredState) && listVolumeMounts(task).length > 0)
        )
      }
      if (this.#mounting.length > 0 && [...tasks].some(givesUpTurn)) this.#retryMounting()
      if (volumes.size + clusters.size + services.size > 0) this.#retryMounting()
      return this.#state
    }
    const index = new ClusterIndex(view)
    this.#state = { index, pools: new Pools(index.nodes) }
    this.#queue = []
    this.#queueNext = 0
    this.#waiting = []
    this.#mounting = []
    this.#seenVersion = -1
    return this.#state
  }

  #retryMounting(): void {
    for (const group of this.#mounting) this.#enqueue(group)
    this.#mounting = []
  }

  #enqueue(group: Group): void {
    if (group.isQueued) return
    group.isQueued = true
    this.#queue.push(group)
  }

  /**
   * Returns the next group of identical tasks to place. If the queue is empty and a node has
   * changed, first queues the groups that did not fit on any node, to try them again.
   */
  #nextGroup({ nodes }: ClusterIndex): Group | undefined {
    if (this.#queueNext === this.#queue.length) {
      this.#queue = []
      this.#queueNext = 0
      if (this.#seenVersion !== nodes.version) {
        this.#seenVersion = nodes.version
        for (const group of this.#waiting) this.#enqueue(group)
        this.#waiting = []
        this.#retryMounting()
      }
    }
    if (this.#queueNext % AHEAD === 0) this.#readAhead()
    const group = this.#queue[this.#queueNext]
    if (group === undefined) return undefined
    this.#queueNext += 1
    group.isQueued = false
    return group
  }

  /**
   * Reads a few fields of the tasks that will be placed next. This loads those tasks into the CPU
   * cache, which makes placing them faster.
   */
  #readAhead(): void {
    const end = Math.min(this.#queueNext + AHEAD, this.#queue.length)
    for (let at = this.#queueNext; at < end; at++) {
      const first = this.#queue[at]?.free[0]
      if (first !== undefined) this.#ahead.touch(first.task)
    }
  }

  #keep(group: Group, rest: GroupStatus, index: ClusterIndex): void {
    if (rest === 'untried') this.#enqueue(group)
    else if (rest !== 'waiting') index.drop(group)
    else if (isMounting(group)) this.#mounting.push(group)
    else this.#waiting.push(group)
  }

  #isDone({ nodes }: ClusterIndex): boolean {
    if (this.#queueNext < this.#queue.length) return false
    return this.#waiting.length + this.#mounting.length === 0 || this.#seenVersion === nodes.version
  }
}

function isMounting({ free, fixed }: Group): boolean {
  const first = free[0] ?? fixed[0]
  return first !== undefined && listVolumeMounts(first.task).length > 0
}
