/**
 * A manager's Runner runs its control loops and jobs, which are called parts, with one policy for
 * errors (docs/contributing/control-loops.md#faults). A part does its work on each object inside
 * `isolate`. If that work throws or stalls, the object is set aside: the part skips it until it is
 * changed or its pause is over. If no object is to blame, the whole part pauses.
 *
 * Nothing of this is stored. A new leader meets the same fault, and sets the object aside too.
 */
import { DAY_MS, MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { isEqual } from '../../lib/equal.ts'
import { messageOf } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { Fault } from '../../proto/gen/container-streams.ts'
import type { TableName, View } from './view.ts'

/** A stored object. A volume goes by its name. A `check` is one of the searches for problems. */
export type Subject = { readonly table: TableName | 'checks'; readonly id: string }

export interface Stopwatch {
  monotonicMs(): number
  cpuMs(): number
  /** Runs `work`, but breaks it off after this time. Returns whether it has ended by itself. */
  runFor(limitMs: number, work: () => void): boolean
}

/** After 3 s, a stalled leader would hand its leadership over. */
export const STALL_MS = 2_500
/** A part that is slow on all objects together gets more time. After 30 s the daemon would end. */
const LIMIT_MAX_MS = 20 * SECOND_MS
/** After a start or an election, every run gets a time limit for this long. */
export const AFTER_START_MS: number = 20 * SECOND_MS
const PAUSE_MS = 5 * SECOND_MS
const PAUSE_MAX_MS = { error: 5 * MINUTE_MS, stall: DAY_MS } as const
const FORGET_MS = 5 * MINUTE_MS
/**
 * A time limit starts a thread. So a run gets one only soon after a change, and only so many runs do.
 * If another run stalls, the daemon ends, and the next leader limits all runs for a while.
 */
const LIMITED = {
  afterChangeMs: 3 * SECOND_MS,
  perMs: 0.05,
  atOnce: 200,
  /** A run without a time limit uses this share of one from the budget, so a flood gets no limits. */
  unlimited: 0.1,
}
const REASON_LENGTH_MAX = 200

type Entry = {
  readonly subject: Subject | undefined
  readonly reason: string
  /** The user's part of the object at the time of the fault. */
  readonly settings: unknown
  readonly kind: keyof typeof PAUSE_MAX_MS
  /** The parts in which it has happened. */
  readonly parts: ReadonlySet<string>
  /** The parts that have skipped the object, and must catch up on it. */
  readonly behind: Set<string>
  readonly pauseMs: number
  readonly untilMs: number
  isOver: boolean
}

type Isolate = <T>(subject: Subject, work: () => T) => T | undefined

/** Parts are synchronous, so only one runs at a time. */
let current: Isolate | undefined

/**
 * Does a part's work on one object. Returns undefined if the object is set aside. Without a runner, as
 * in the simulator, an error reaches the caller.
 */
export function isolate<T>(table: Subject['table'], id: string, work: () => T): T | undefined {
  return current === undefined ? work() : current({ table, id }, work)
}

export class Runner {
  readonly #watch: Stopwatch
  readonly #log: Log
  readonly #view: () => View
  readonly #entries = new Map<string, Entry>()
  readonly #broken = new Set<string>()
  readonly #behind = new Set<string>()
  readonly #limitsMs = new Map<string, number>()
  #part: string | undefined
  #subject: Subject | undefined
  #subjectMs = 0
  #isInside = false
  #startedMs: number
  #changedMs = 0
  #budget = { runs: LIMITED.atOnce, atMs: 0 }

  constructor(watch: Stopwatch, log: Log, view: () => View) {
    this.#watch = watch
    this.#log = log
    this.#view = view
    this.#startedMs = watch.monotonicMs()
  }

  /** Call this when the manager has got a new state or a new role. */
  noteStart(): void {
    this.#startedMs = this.#watch.monotonicMs()
  }

  /** Call this for changes to the state, also before they are committed. */
  noteChange(): void {
    this.#changedMs = this.#watch.monotonicMs()
  }

  /** Ends the pauses that are over. */
  review(): void {
    for (const [key, entry] of this.#entries) {
      const { subject, settings, untilMs, behind } = entry
      const nowMs = this.#watch.monotonicMs()
      const isChanged = subject && !isEqual(findSettings(this.#view(), subject), settings)
      if (!isChanged && nowMs < untilMs) continue
      if (isChanged && entry.kind === 'stall') this.noteStart()
      if (isChanged || nowMs > untilMs + FORGET_MS) this.#entries.delete(key)
      entry.isOver = true
      for (const part of behind) this.#behind.add(part)
      behind.clear()
    }
  }

  /** Runs one step of a part. Returns undefined if it has failed, or if the part pauses. */
  run<T>(part: string, work: () => T): T | undefined {
    if (this.isPaused(part)) return undefined
    return this.limit(part, () => {
      this.#part = part
      current = (subject, step) => this.#isolate(part, subject, step)
      try {
        return work()
      } catch (error) {
        this.fail(part, error)
        return undefined
      } finally {
        this.#leave()
      }
    })
  }

  /** Gives several calls of `run` one time limit. Returns undefined if they were broken off. */
  limit<T>(name: string, work: () => T): T | undefined {
    if (this.#isInside) return work()
    const limitMs = this.#limitsMs.get(name) ?? STALL_MS
    let result: T | undefined
    this.#isInside = true
    try {
      if (!this.#limitsMs.delete(name) && !this.#needsLimit()) return work()
      const cpuMs = this.#watch.cpuMs()
      const hasEnded = this.#watch.runFor(limitMs, () => {
        result = work()
      })
      if (!hasEnded) this.#noteStall(name, limitMs, this.#watch.cpuMs() - cpuMs)
      return hasEnded ? result : undefined
    } finally {
      this.#isInside = false
      // Code that is broken off skips its `finally` blocks.
      this.#leave()
    }
  }

  /** Gives the part's next run a time limit, whatever that costs. */
  limitNext(part: string): void {
    this.#limitsMs.set(part, this.#limitsMs.get(part) ?? STALL_MS)
  }

  /** Runs a request that shares code with the parts, without the objects that are set aside. */
  spare<T>(work: () => T): T {
    current = (subject, step) => (this.#findPause(keyOf(subject)) ? undefined : step())
    try {
      return work()
    } finally {
      current = undefined
    }
  }

  /** Takes an error after which a part must start anew. An object is blamed only once. */
  fail(part: string, error: unknown, subject?: Subject): void {
    const isNew = subject && !this.#findPause(keyOf(subject))?.parts.has(part)
    this.#broken.add(part)
    this.#add(part, isNew ? subject : undefined, 'error', error)
  }

  isPaused(part: string): boolean {
    return this.#findPause(part) !== undefined
  }

  /** Returns true once after a step of the part was lost, so that its memory may be wrong. */
  takeBroken(part: string): boolean {
    return this.#broken.delete(part)
  }

  /** Returns true once after the pause of an object that the part has skipped. */
  takeBehind(part: string): boolean {
    return this.#behind.delete(part)
  }

  listFaults(): readonly Fault[] {
    return [...this.#entries.values()]
      .filter(({ isOver }) => !isOver)
      .map(({ subject, parts, reason }) => ({
        table: subject?.table ?? '',
        id: subject?.id ?? '',
        parts: [...parts].join(', '),
        reason,
      }))
  }

  #isolate<T>(part: string, subject: Subject, work: () => T): T | undefined {
    const pause = this.#entries.size === 0 ? undefined : this.#findPause(keyOf(subject))
    // An object that has stalled two parts would probably stall the others too.
    if (pause?.parts.has(part) || (pause?.kind === 'stall' && pause.parts.size > 1)) {
      pause.behind.add(part)
      return undefined
    }
    const [outer, outerMs] = [this.#subject, this.#subjectMs]
    this.#subject = subject
    this.#subjectMs = this.#watch.monotonicMs()
    try {
      return work()
    } catch (error) {
      this.#add(part, subject, 'error', error)
      return undefined
    } finally {
      this.#subject = outer
      this.#subjectMs = outerMs
    }
  }

  #leave(): void {
    current = undefined
    this.#part = undefined
    this.#subject = undefined
  }

  #needsLimit(): boolean {
    const nowMs = this.#watch.monotonicMs()
    if (nowMs < this.#startedMs + AFTER_START_MS) return true
    if ([...this.#entries.values()].some(({ kind }) => kind === 'stall')) return true
    const isIdle = nowMs > this.#changedMs + LIMITED.afterChangeMs
    if (isIdle) return false
    const { runs, atMs } = this.#budget
    const left = Math.min(LIMITED.atOnce, runs + (nowMs - atMs) * LIMITED.perMs)
    this.#budget = {
      runs: left >= 1 ? left - 1 : Math.max(0, left - LIMITED.unlimited),
      atMs: nowMs,
    }
    return left >= 1
  }

  #noteStall(name: string, limitMs: number, cpuMs: number): void {
    const part = this.#part ?? name
    const reason = `it took longer than ${limitMs / SECOND_MS} s`
    // A process that was suspended has done nothing wrong.
    const hasWorked = cpuMs > STALL_MS / 10
    const isOfObject = this.#watch.monotonicMs() - this.#subjectMs > limitMs / 2
    this.#broken.add(part)
    if (hasWorked && this.#subject && isOfObject) this.#add(part, this.#subject, 'stall', reason)
    else if (hasWorked && limitMs === LIMIT_MAX_MS) this.#add(part, undefined, 'stall', reason)
    else this.#limitsMs.set(name, hasWorked ? LIMIT_MAX_MS : limitMs)
  }

  #add(part: string, subject: Subject | undefined, cause: Entry['kind'], error: unknown): void {
    const key = subject === undefined ? part : keyOf(subject)
    const last = this.#entries.get(key)
    const kind = last?.kind === 'stall' ? 'stall' : cause
    const firstMs = kind === 'stall' ? MINUTE_MS : PAUSE_MS
    const pauseMs = Math.min(
      PAUSE_MAX_MS[kind],
      Math.max(firstMs, (last?.pauseMs ?? 0) * (last?.isOver ? 4 : 1)),
    )
    const parts = new Set(last?.parts).add(part)
    this.#entries.set(key, {
      subject,
      reason: messageOf(error).slice(0, REASON_LENGTH_MAX).toWellFormed(),
      settings: subject && findSettings(this.#view(), subject),
      kind,
      parts,
      behind: new Set([...parts, ...(last?.behind ?? [])]),
      pauseMs,
      untilMs: this.#watch.monotonicMs() + pauseMs,
      isOver: false,
    })
    const message = subject
      ? 'an object was set aside because of a bug'
      : 'a part of the manager pauses because of a bug'
    this.#log.error({ part, ...subject, error, pauseMs }, message)
  }

  #findPause(key: string): Entry | undefined {
    const entry = this.#entries.get(key)
    return entry?.isOver === false ? entry : undefined
  }
}

function keyOf({ table, id }: Subject): string {
  return `${table}/${id}`
}

function findSettings(view: View, { table, id }: Subject): unknown {
  if (table === 'checks') return undefined
  if (table === 'volumes')
    return [...view.volumes.by('name', id)].map(({ settings, operation, users }) => [
      settings,
      operation?.id,
      users.map(({ serviceId }) => view.services.get(serviceId)?.specVersion),
    ])
  const object = view[table].get(id)
  return object && ('spec' in object ? object.spec : 'settings' in object && object.settings)
}
