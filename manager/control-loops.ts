/**
 * ControlLoops runs the leader's reconcilers in a fixed order. For each one, it tracks which
 * objects changed since its last run and when its next run is due. Each call runs the first
 * reconciler that has work to do. A reconciler sees the changes made by earlier ones, even before
 * they are committed. `writer.ts` commits the results. The tracking data is not replicated, because
 * a new leader starts with a full scan.
 */
import type { Random } from '../lib/random.ts'
import { type Change, changedId } from './store/change.ts'
import type { Changed, Outcome, Reconcile } from './store/round.ts'
import type { Runner, Subject } from './store/runner.ts'
import type { TableName, View } from './store/view.ts'

export type Loop = {
  readonly name: string
  readonly reconcile: Reconcile
  /**
   * If true, the control loop is not notified of changes that it made itself, because it already
   * tracks them. This saves time for loops that make many changes.
   */
  readonly knowsOwn?: boolean
  /**
   * If true, the control loop also runs on the leader's pending changes, just before they are
   * proposed to Raft. This saves writes. For example, the scheduler can assign a node to a new task
   * in the same log entry that creates the task.
   */
  readonly completes?: boolean
  /**
   * The tables that this loop depends on. Changes to other tables do not trigger it. Undefined
   * means all tables.
   */
  readonly tables?: readonly TableName[]
}

/**
 * The ids of the objects that changed since a loop's last run, by table. Loops without `tables` or
 * `knowsOwn` all get the same changes. They share one instance if nothing changed between their
 * runs, which saves the work of adding each id to many sets.
 */
type ChangedIds = Map<TableName, Set<string>>

type LoopState = {
  readonly loop: Loop
  all: boolean
  ids: ChangedIds
  /**
   * The cluster time (the leader's replicated clock) at which the loop's next run is due, in
   * milliseconds. Undefined if the loop only waits for changes to the store.
   */
  nextMs: number | undefined
  /** The loop is due once the wall clock has left this span. */
  wall: { readonly fromMs: number; readonly untilMs: number } | undefined
}

export type LoopRun = { readonly name: string; readonly outcome: Outcome }

export type RunOptions = {
  readonly view: View
  readonly now: number
  readonly wallMs: number
  readonly random: Random
}

const NAME = 'control loops'
const NOTHING: Outcome = { changes: [], nextMs: undefined }

export class ControlLoops {
  #loops: readonly LoopState[]
  readonly #runner: Runner | undefined
  /** The empty `ChangedIds` that is shared by the loops that run before the next change. */
  #fresh: ChangedIds = new Map()

  /** Without a runner, the error of a loop reaches the caller. */
  constructor(loops: readonly Loop[], runner?: Runner) {
    this.#runner = runner
    this.#loops = loops.map((loop) => ({
      loop,
      all: true,
      ids: new Map(),
      nextMs: undefined,
      wall: undefined,
    }))
  }

  /**
   * Notifies the control loops of changed objects. `by` names the loop that made the changes, if
   * any. If that loop has the `knowsOwn` flag, it already knows these changes and is not notified.
   */
  noteChanges(changes: readonly Change[], by?: string): void {
    if (changes.length === 0) return
    this.#fresh = new Map()
    this.#runner?.noteChange()
    const noted = new Set<ChangedIds>()
    for (const { loop, all, ids } of this.#loops) {
      if (all || noted.has(ids) || (loop.name === by && loop.knowsOwn === true)) continue
      noted.add(ids)
      for (const change of changes)
        if (loop.tables?.includes(change.table) !== false) noteChange(ids, change)
    }
  }

  /**
   * Makes the named loop do a full scan on its next run. This is needed when data outside the store
   * changes.
   */
  wake(name: string): void {
    for (const state of this.#loops) if (state.loop.name === name) state.all = true
  }

  isDue(now: number, wallMs: number): boolean {
    return this.#loops.some((state) => this.#isDue(state, now, wallMs))
  }

  /**
   * Returns the time of the next scheduled run of any control loop, or undefined if no run is
   * scheduled. The value is in milliseconds of cluster time (the leader's replicated clock).
   */
  nextMs(): number | undefined {
    let next: number | undefined
    for (const state of this.#loops)
      if (state.nextMs !== undefined && (next === undefined || state.nextMs < next))
        next = state.nextMs
    return next
  }

  /**
   * Runs the first control loop in the list that has work to do, and returns its name and outcome.
   * Returns undefined if no loop has work. With a runner, it goes on to the next loop until one has
   * changes, so that they share a time limit.
   *
   * Before the next call, the caller must apply the loop's changes to the leader's uncommitted
   * state (`working-view.ts`) and pass them to `noteChanges`. The changes can then trigger any
   * loop, including one that has already run.
   */
  runNext(options: RunOptions): LoopRun | undefined {
    const findDue = (): LoopState | undefined =>
      this.#loops.find((state) => this.#isDue(state, options.now, options.wallMs))
    const first = findDue()
    if (first === undefined || this.#runner === undefined) return first && this.#run(first, options)
    const run = this.#runner.limit(NAME, () => {
      for (let state = first; ;) {
        const run = this.#run(state, options)
        const next = run.outcome.changes.length === 0 ? findDue() : undefined
        if (next === undefined || next === state) return run
        state = next
      }
    })
    // The time ran out between two loops, so the changes of any one may be lost.
    if (this.#runner.takeBroken(NAME)) for (const state of this.#loops) state.all = true
    return run
  }

  /** Takes the error with which the store has refused a change of the named loop. */
  fail(name: string, error: unknown, change: Change): void {
    if (this.#runner === undefined) throw error
    this.#runner.fail(name, error, subjectOf(change))
  }

  /**
   * Runs each control loop that has the `completes` flag at most once, and yields its result. The
   * caller must apply each result before requesting the next. A loop that needs a scan of the whole
   * store is skipped, because a scan is slow and not urgent.
   */
  *complete(options: RunOptions): Generator<LoopRun, void, undefined> {
    for (const state of this.#loops)
      if (
        state.loop.completes === true &&
        this.#isDue(state, options.now, options.wallMs) &&
        !state.all
      )
        yield this.#run(state, options)
  }

  #isDue(state: LoopState, now: number, wallMs: number): boolean {
    const { name } = state.loop
    if (this.#runner?.isPaused(name)) return false
    if (this.#runner?.takeBroken(name) || this.#runner?.takeBehind(name)) state.all = true
    return hasWork(state, now, wallMs)
  }

  #run(state: LoopState, options: RunOptions): LoopRun {
    const { loop } = state
    const changed = toChanged(state)
    const getsEveryChange = loop.tables === undefined && loop.knowsOwn !== true
    state.all = false
    state.ids = getsEveryChange ? this.#fresh : new Map()
    state.nextMs = undefined
    const reconcile = (): Outcome => loop.reconcile({ ...options, changed })
    const outcome = this.#runner ? (this.#runner.run(loop.name, reconcile) ?? NOTHING) : reconcile()
    state.nextMs = outcome.nextMs
    const untilMs = outcome.nextWallMs
    state.wall = untilMs === undefined ? undefined : { fromMs: options.wallMs, untilMs }
    return { name: loop.name, outcome }
  }
}

function hasWork(state: LoopState, now: number, wallMs: number): boolean {
  const { wall } = state
  if (wall !== undefined && (wallMs < wall.fromMs || wallMs >= wall.untilMs)) return true
  return state.all || state.ids.size > 0 || (state.nextMs !== undefined && state.nextMs <= now)
}

function subjectOf(change: Change): Subject {
  if (change.kind === 'remove') return { table: change.table, id: change.id }
  if (change.table === 'tasks') return { table: 'services', id: change.object.serviceId }
  return {
    table: change.table,
    id: change.table === 'volumes' ? change.object.name : change.object.id,
  }
}

function noteChange(changed: ChangedIds, change: Change): void {
  const ids = changed.get(change.table)
  if (ids === undefined) changed.set(change.table, new Set([changedId(change)]))
  else ids.add(changedId(change))
}

function toChanged({ all, ids }: LoopState): Changed {
  const of = (table: TableName): ReadonlySet<string> => ids.get(table) ?? NO_IDS
  return {
    all,
    ids: {
      clusters: of('clusters'),
      nodes: of('nodes'),
      services: of('services'),
      tasks: of('tasks'),
      secrets: of('secrets'),
      configs: of('configs'),
      networks: of('networks'),
      stacks: of('stacks'),
      volumes: of('volumes'),
    },
  }
}

const NO_IDS: ReadonlySet<string> = new Set()
