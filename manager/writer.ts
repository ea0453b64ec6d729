/**
 * Writer is the leader's write queue. It runs request handlers and control loops one at a time, and
 * each sees all earlier changes, even uncommitted ones. Waiting requests are batched into one Raft
 * proposal, and callers get their replies when it commits. Error replies wait too, because an error
 * may be caused by another request's uncommitted change.
 *
 * The writer also stamps each log entry with the cluster time. If this manager loses leadership,
 * the next leader might still commit its proposals. So callers get an "outcome unknown" error.
 */
import { assert } from '../lib/assert.ts'
import { SwarmError } from '../lib/errors.ts'
import type { Log } from '../lib/log.ts'
import type { Random } from '../lib/random.ts'
import {
  emptyCaller,
  emptyWriteReply,
  type WriteReply,
  type WriteRequest,
} from '../proto/gen/control.ts'
import { type DigestCheck, encodeStoreEntry } from '../proto/gen/store.ts'
import type { ControlLoops, LoopRun, RunOptions } from './control-loops.ts'
import type { Origin } from './forwarded-writes.ts'
import { type Change, changedId } from './store/change.ts'
import {
  CHANGES_BYTES_MAX,
  ENTRY_BYTES_MAX,
  ENTRY_CHANGES_MAX,
  groupChanges,
  newEntry,
  sizeOf,
  splitChanges,
} from './store/entry.ts'
import type { Handled, HandlerContext, ManagerReach } from './store/handler.ts'
import type { Store } from './store/store.ts'
import type { View } from './store/view.ts'
import type { Working } from './store/working-view.ts'

/**
 * The maximum number of uncommitted proposals. At this limit, new requests wait and are batched
 * into a larger proposal.
 */
const IN_FLIGHT_MAX = 4
const BATCH_REQUESTS_MAX = 512
/**
 * The leader batches requests into one Raft proposal until this many objects have changed. The
 * limit keeps log entries small, because managers apply each entry in one step. Applying an entry
 * of this size takes a few milliseconds.
 */
const BATCH_OBJECTS_MAX = 250
/** The maximum number of waiting requests. Further requests are refused immediately. */
const QUEUE_MAX = 20_000
/**
 * While a control loop has a pending timer, the leader periodically appends the cluster time to the
 * Raft log. The interval is a quarter of the timer's remaining time, within the limits below.
 *
 * A new leader resumes the cluster clock from the last time in the Raft log. Without these entries,
 * repeated leader changes could keep resetting the clock, and the timer would never expire.
 */
const TIME_ENTRY_MAX_MS = 5_000
const TIME_ENTRY_MIN_MS = 1_000
const TIME_ENTRY_SHARE = 1 / 4

export type WriterEffect =
  | {
      readonly kind: 'propose'
      readonly id: number
      readonly term: number
      readonly data: Uint8Array
    }
  | { readonly kind: 'read-index'; readonly id: number }
  | {
      readonly kind: 'answer'
      readonly origin: Origin
      readonly outcome: WriteReply | SwarmError
    }

export type WriterConfig = {
  readonly store: Store
  readonly loops: ControlLoops
  readonly random: Random
  readonly log: Log
  readonly handle: (view: View, request: WriteRequest, context: HandlerContext) => Handled
  /** Returns whether later requests go first, because this one's caller has just had a slow one. */
  readonly mustWait?: (request: WriteRequest) => boolean
}

export type WriterRun = {
  readonly monotonicMs: number
  readonly wallMs: number
  readonly managers: readonly ManagerReach[]
  readonly isOver: () => boolean
}

type Answer = { readonly origin: Origin; readonly outcome: Omit<WriteReply, 'index'> | SwarmError }
export type Waiting = { readonly origin: Origin; readonly request: WriteRequest }
/**
 * The replies for write requests that changed nothing. Most of these replies are errors. The leader
 * sends them only after both of these events:
 * - A quorum confirms that this manager is still the leader.
 * - All earlier proposals commit. An error such as "name in use" could otherwise be based on a
 *   change that never commits.
 */
type Confirming = {
  readonly answers: readonly Answer[]
  /**
   * The id of the last uncommitted proposal that the replies might depend on, or 0 if there is
   * none. The replies are sent after it commits.
   */
  readonly after: number
  /**
   * The log index that Raft returns once a quorum confirms that this manager is still the leader
   * (ReadIndex). Undefined until then.
   */
  readonly index: number | undefined
}
/** An uncommitted proposal, and the replies to send when it commits. */
type InFlight = { readonly proposal: number; readonly answers: readonly Answer[] }

export class Writer {
  #config: WriterConfig
  #term: number
  #working: Working
  #waiting: Waiting[] = []
  #inFlight: InFlight[] = []
  /**
   * The replies to writes that changed nothing, by the id of a leadership check (ReadIndex). Such a
   * write commits no log entry, so only this check proves that the leader's state was current.
   */
  #confirming = new Map<number, Confirming>()
  /** The sequence number of the last committed proposal, or 0 if there is none. */
  #committedProposal = 0
  #sequence = 0
  #effects: WriterEffect[] = []

  /**
   * The readings of the cluster clock and the local monotonic clock at the moment this manager
   * became leader, in milliseconds.
   */
  #baseTimeMs: number
  #baseMonotonicMs: number
  /** The cluster time of the last proposed entry, in milliseconds. */
  #lastTimeMs: number
  /**
   * The leader sends hashes of its state to the other managers. This is the log index of the state
   * whose hash was sent last.
   */
  #digestIndex = 0

  /**
   * Creates the write queue for a new leader. The store must already have applied the first log
   * entry of the leader's term.
   */
  constructor(config: WriterConfig, term: number, monotonicMs: number) {
    this.#config = config
    this.#term = term
    this.#working = config.store.working()
    this.#baseTimeMs = config.store.view().timeMs
    this.#lastTimeMs = this.#baseTimeMs
    this.#baseMonotonicMs = monotonicMs
  }

  /**
   * Adds a request to the write queue. `origin` identifies the sender, which gets exactly one
   * answer.
   */
  submit(origin: Origin, request: WriteRequest): void {
    if (this.#waiting.length >= QUEUE_MAX) {
      this.#refuse(
        origin,
        new SwarmError('resource-exhausted', 'too many writes are waiting, try again later', {
          retriable: true,
        }),
      )
      return
    }
    this.#waiting.push({ origin, request })
  }

  clusterMs(monotonicMs: number): number {
    const elapsed = Math.max(0, Math.floor(monotonicMs - this.#baseMonotonicMs))
    return Math.max(this.#lastTimeMs, this.#baseTimeMs + elapsed)
  }

  /** Returns the state that the leader uses for its decisions, including uncommitted changes. */
  view(): View {
    return this.#working.view
  }

  isDue(monotonicMs: number, wallMs: number): boolean {
    if (this.#inFlight.length >= IN_FLIGHT_MAX) return false
    const now = this.clusterMs(monotonicMs)
    return (
      this.#waiting.length > 0 || this.#config.loops.isDue(now, wallMs) || this.#isTimeEntryDue(now)
    )
  }

  /**
   * Evaluates waiting requests, runs the control loops that have work, and proposes the resulting
   * changes. Stops early when `isOver` reports that this main loop iteration has used up its time
   * budget. The next call picks up the remaining work.
   */
  run(options: WriterRun): void {
    if (!this.isDue(options.monotonicMs, options.wallMs)) return
    // If the caller's time budget is used up and a Raft proposal is in flight, start no new one.
    // This method runs again when that proposal commits, and can then batch more changes.
    if (this.#inFlight.length > 0 && options.isOver()) return
    const now = this.clusterMs(options.monotonicMs)
    const answers = this.#evaluate(now, options)
    while (!this.#isFull() && !options.isOver()) if (!this.#runLoop(now, options.wallMs)) break
    // Run the allocator and the scheduler before proposing the changes to Raft. This way, one
    // change in the log creates a task with its addresses and its node, instead of three changes.
    if (this.#working.openCount > 0)
      for (const run of this.#config.loops.complete(this.#runOptions(now, options.wallMs)))
        this.#take(run)
    const changes = this.#working.takeChanges()
    if (changes.length > 0 || this.#isTimeEntryDue(now))
      this.#propose(changes, answers, now, options.wallMs)
    else if (answers.length > 0) this.#confirm(answers)
  }

  /**
   * Replies to the callers waiting on the oldest in-flight proposal. Called once its log entry, at
   * `index`, has been committed and applied.
   */
  committed(index: number): void {
    const entry = this.#inFlight.shift()
    assert(entry !== undefined, 'an entry was committed that this leader did not propose', {
      index,
    })
    for (const answer of entry.answers) this.#answer(answer, index)
    this.#committedProposal = entry.proposal
    this.#answerConfirmed()
  }

  /**
   * Handles the result of a ReadIndex request, which checks that this manager is still the leader.
   * If the check failed, `index` is undefined, and the write requests that waited for the check
   * fail. They are safe to retry, because they changed nothing.
   */
  readDone(id: number, index: number | undefined): void {
    const confirming = this.#confirming.get(id)
    if (confirming === undefined) return
    if (index !== undefined) {
      this.#confirming.set(id, { ...confirming, index })
      this.#answerConfirmed()
      return
    }
    this.#confirming.delete(id)
    const error = new SwarmError(
      'unavailable',
      'this manager could not confirm that it still leads, nothing was changed: try again',
      { retriable: true },
    )
    for (const { origin } of confirming.answers) this.#refuse(origin, error)
  }

  /**
   * Shuts down the write queue when the manager loses leadership. Requests whose handlers have
   * already run fail with an unknown outcome. This method returns the remaining requests, so that
   * its caller can send them to the next leader.
   */
  stop(): readonly Waiting[] {
    const unknown = new SwarmError(
      'unavailable',
      'the leader changed while the request was on its way, outcome unknown: check the result before you try again',
    )
    for (const { answers } of [...this.#inFlight, ...this.#confirming.values()])
      for (const { origin } of answers) this.#refuse(origin, unknown)
    const waiting = this.#waiting
    this.#inFlight = []
    this.#confirming = new Map()
    this.#waiting = []
    this.#working.drop()
    return waiting
  }

  takeEffects(): readonly WriterEffect[] {
    const effects = this.#effects
    this.#effects = []
    return effects
  }

  /**
   * Runs the handlers of waiting requests in order. Stops when the next Raft proposal is full, or
   * when this main loop iteration runs out of time. Each call handles at least one request, to
   * prevent starvation.
   */
  #evaluate(now: number, options: WriterRun): readonly Answer[] {
    const answers: Answer[] = []
    const passed: Waiting[] = []
    for (const waiting of this.#waiting) {
      if (this.#config.mustWait?.(waiting.request)) {
        passed.push(waiting)
        continue
      }
      answers.push(this.#evaluateOne(waiting, now, options))
      if (answers.length >= BATCH_REQUESTS_MAX || this.#isFull()) break
      if (options.isOver()) break
    }
    this.#waiting.splice(0, answers.length + passed.length, ...passed)
    return answers
  }

  #evaluateOne({ origin, request }: Waiting, now: number, options: WriterRun): Answer {
    const savepoint = this.#working.savepoint()
    try {
      const { changes, reply } = this.#config.handle(this.#working.view, request, {
        now,
        wallMs: options.wallMs,
        random: this.#config.random,
        caller: request.caller ?? emptyCaller,
        managers: options.managers,
      })
      this.#working.apply(changes)
      this.#config.loops.noteChanges(changes)
      return { origin, outcome: { ...emptyWriteReply, ...reply } }
    } catch (error) {
      this.#working.rollback(savepoint)
      return { origin, outcome: this.#refusalOf(error, request) }
    }
  }

  /**
   * Converts a handler's exception to a refusal. If the exception is a bug, it is logged and only
   * this request fails.
   */
  #refusalOf(error: unknown, request: WriteRequest): SwarmError {
    if (error instanceof SwarmError) return error
    const detail = error instanceof Error ? error.stack : String(error)
    this.#config.log.error({ request: request.body?.kind, detail }, 'request tripped an assertion')
    return new SwarmError('internal', 'the request failed due to a bug, see the manager’s log', {
      cause: error,
    })
  }

  #isFull(): boolean {
    return this.#working.openCount >= BATCH_OBJECTS_MAX
  }

  #runLoop(now: number, wallMs: number): boolean {
    const run = this.#config.loops.runNext(this.#runOptions(now, wallMs))
    if (run !== undefined) this.#take(run)
    return run !== undefined
  }

  #runOptions(now: number, wallMs: number): RunOptions {
    return { view: this.#working.view, now, wallMs, random: this.#config.random }
  }

  #take({ name, outcome }: LoopRun): void {
    const savepoint = this.#working.savepoint()
    const changes: Change[] = []
    for (const change of outcome.changes)
      try {
        if (!this.#fits(change, name)) continue
        this.#working.apply([change])
        changes.push(change)
      } catch (error) {
        this.#working.rollback(savepoint)
        this.#config.loops.fail(name, error, change)
        return
      }
    this.#config.loops.noteChanges(changes, name)
  }

  /**
   * Returns whether a control loop's change fits into a log entry. Requests leave room for such
   * changes (`model/object-size.ts`), but an object from an earlier version may have none. Tasks
   * are not measured, because there are many and their service's size limits theirs.
   */
  #fits(change: Change, loop: string): boolean {
    if (change.table === 'tasks' || sizeOf([change]) <= CHANGES_BYTES_MAX) return true
    const problem = { table: change.table, id: changedId(change), reason: 'it is too large' }
    this.#config.log.error({ loop, ...problem }, 'object skipped by a control loop')
    return false
  }

  #propose(
    changes: readonly Change[],
    answers: readonly Answer[],
    now: number,
    wallMs: number,
  ): void {
    const groups = groupChanges(changes, this.#config.store.view())
    const digest = this.#digestCheck()
    const encode = (part: readonly Change[], check: DigestCheck | undefined): Uint8Array =>
      encodeStoreEntry({ ...newEntry(part, { timeMs: now, wallMs }), digest: check })
    // The changes almost always fit into one log entry. So they are first encoded as a single
    // entry, and are split only if it is too large.
    const whole = groups.flat()
    const isOne = whole.length <= ENTRY_CHANGES_MAX
    const data = isOne ? encode(whole, digest) : undefined
    const entries =
      data !== undefined && data.length <= ENTRY_BYTES_MAX
        ? [data]
        : this.#split(groups).map((part, at) => encode(part, at === 0 ? digest : undefined))
    entries.forEach((entry, at) => {
      const id = ++this.#sequence
      this.#inFlight.push({ proposal: id, answers: at === entries.length - 1 ? answers : [] })
      this.#effects.push({ kind: 'propose', id, term: this.#term, data: entry })
    })
    this.#lastTimeMs = now
  }

  /**
   * Splits the changes across log entries, which have a size limit. Changes to the tasks of one
   * slot (service replica) stay together, unless they are too large for one entry.
   */
  #split(groups: readonly (readonly Change[])[]): readonly (readonly Change[])[] {
    try {
      return splitChanges(groups)
    } catch (error) {
      if (!(error instanceof SwarmError) || error.code !== 'resource-exhausted') throw error
      this.#config.log.warn({ reason: error.message }, 'tasks of a slot split between two entries')
      return splitChanges(groups.flat().map((change) => [change]))
    }
  }

  /**
   * Schedules the replies to a batch of requests that changed nothing, normally because they were
   * all rejected. A rejection can be based on a change that never commits, so the replies wait for
   * all earlier proposals. They also wait until a quorum confirms that this manager still leads.
   */
  #confirm(answers: readonly Answer[]): void {
    const id = ++this.#sequence
    const after = this.#inFlight.at(-1)?.proposal ?? 0
    this.#confirming.set(id, { answers, after, index: undefined })
    this.#effects.push({ kind: 'read-index', id })
  }

  #answerConfirmed(): void {
    for (const [id, { answers, after, index }] of this.#confirming) {
      if (index === undefined || after > this.#committedProposal) continue
      this.#confirming.delete(id)
      for (const answer of answers) this.#answer(answer, index)
    }
  }

  #isTimeEntryDue(now: number): boolean {
    const nextMs = this.#config.loops.nextMs()
    if (nextMs === undefined) return false
    const risked = Math.max(TIME_ENTRY_MIN_MS, (nextMs - this.#lastTimeMs) * TIME_ENTRY_SHARE)
    return now - this.#lastTimeMs >= Math.min(TIME_ENTRY_MAX_MS, risked)
  }

  /**
   * Returns the latest hash of the cluster state. The next log entry carries the hash, so that
   * other managers can compare their state with it. Returns undefined if no hash has been computed,
   * or if an earlier entry already carried this hash.
   */
  #digestCheck(): DigestCheck | undefined {
    const check = this.#config.store.lastDigest()
    if (check === undefined || check.index <= this.#digestIndex) return undefined
    this.#digestIndex = check.index
    return check
  }

  #answer({ origin, outcome }: Answer, index: number): void {
    if (outcome instanceof SwarmError) this.#refuse(origin, outcome)
    else this.#effects.push({ kind: 'answer', origin, outcome: { ...outcome, index } })
  }

  #refuse(origin: Origin, outcome: SwarmError): void {
    this.#effects.push({ kind: 'answer', origin, outcome })
  }
}
