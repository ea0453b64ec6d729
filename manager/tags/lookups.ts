/**
 * Lookups remembers what the leader has asked registries, and decides when to ask again. Services
 * with the same image and the same credentials share one question. A question that fails is
 * repeated with a growing pause, and a registry that limits requests is left alone for a while.
 */
import { HOUR_MS, MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'

export type Answers = {
  /** The digest of a tag, from a HEAD request. */
  readonly digest: string
  readonly tags: readonly string[]
}

export type Question<K extends keyof Answers = keyof Answers> = {
  readonly kind: K
  readonly registry: string
  readonly image: string
  readonly registryAuth: string
}

export type Ask = Question & { readonly id: number }

/** `retryAfterMs` is set if the registry limits requests. It is 0 if the registry names no time. */
export type Reply = Partial<Answers> & {
  readonly failure?: { readonly message: string; readonly retryAfterMs?: number | undefined }
}

/** A single failure is not lasting, because registries have short outages. */
export type Failure = { readonly message: string; readonly isLasting: boolean }

export type Reading<T> =
  | { readonly kind: 'unknown' }
  | ({ readonly kind: 'failed' } & Failure)
  | { readonly kind: 'known'; readonly value: T }

/** `sinceRound` is the first round whose questions are recent enough for the reader. */
export type Need = { readonly sinceRound: number; readonly intervalMs: number }

type Asked = { readonly round: number; readonly atMs: number }

type Entry = {
  readonly question: Question
  usedRound: number
  pending: (Asked & { readonly id: number }) | undefined
  last: (Asked & { readonly reply: Reply }) | undefined
  failures: number
}

const RETRY_MS = 10 * SECOND_MS
const RETRY_MAX_MS = 5 * MINUTE_MS
const HOLD_MAX_MS = 6 * HOUR_MS
const LASTING_FAILURES = 3
/** The number of open requests to one registry. */
const PENDING_MAX = 4

export class Lookups {
  readonly #entries = new Map<string, Entry>()
  readonly #pending = new Map<number, Entry>()
  readonly #holds = new Map<string, Failure & { readonly untilMs: number }>()
  #asks: Ask[] = []
  #lastId = 0
  #round = 0
  #nowMs = 0

  /** Begins a round of reads, and returns its number. `nowMs` is a monotonic time. */
  begin(nowMs: number): number {
    this.#nowMs = nowMs
    for (const [key, { untilMs }] of this.#holds) if (untilMs <= nowMs) this.#holds.delete(key)
    return ++this.#round
  }

  /** Returns the last answer if it is recent enough, and asks again if it is time. */
  read<K extends keyof Answers>(question: Question<K>, need: Need): Reading<Answers[K]> {
    const entry = this.#use(question)
    const { last, failures } = entry
    const isRecent = last !== undefined && last.round >= need.sinceRound
    if (!isRecent || this.#nowMs >= last.atMs + getPauseMs(failures, need.intervalMs)) {
      const hold = this.#holds.get(holdKeyOf(question))
      if (hold !== undefined) return { kind: 'failed', ...hold }
      this.#ask(entry)
    }
    if (!isRecent) return { kind: 'unknown' }
    const answers: Partial<Answers> = last.reply
    const value: Answers[K] | undefined = answers[question.kind]
    if (value !== undefined) return { kind: 'known', value }
    const message = last.reply.failure?.message ?? ''
    const isHeld = this.#holds.get(holdKeyOf(question))?.isLasting === true
    return { kind: 'failed', message, isLasting: isHeld || failures >= LASTING_FAILURES }
  }

  /** Ends the round, forgets what nobody has read in it, and returns the questions to send. */
  end(): readonly Ask[] {
    for (const [key, { usedRound, pending }] of this.#entries)
      if (usedRound < this.#round && pending === undefined) this.#entries.delete(key)
    const asks = this.#asks
    this.#asks = []
    return asks
  }

  answered(id: number, reply: Reply, nowMs: number): void {
    const entry = this.#pending.get(id)
    if (entry?.pending === undefined) return
    this.#pending.delete(id)
    const { failure } = reply
    const { round, atMs } = entry.pending
    entry.last = { round, atMs: failure === undefined ? atMs : nowMs, reply }
    entry.pending = undefined
    entry.failures = failure === undefined ? 0 : entry.failures + 1
    if (failure?.retryAfterMs === undefined) return
    const pauseMs = Math.max(failure.retryAfterMs, getPauseMs(entry.failures, RETRY_MS))
    this.#holds.set(holdKeyOf(entry.question), {
      message: failure.message,
      isLasting: pauseMs >= MINUTE_MS || entry.failures >= LASTING_FAILURES,
      untilMs: nowMs + Math.min(pauseMs, HOLD_MAX_MS),
    })
  }

  #use(question: Question): Entry {
    const key = `${question.kind} ${question.image} ${question.registryAuth}`
    const entry = this.#entries.getOrInsertComputed(key, () => ({
      question,
      usedRound: 0,
      pending: undefined,
      last: undefined,
      failures: 0,
    }))
    entry.usedRound = this.#round
    return entry
  }

  #ask(entry: Entry): void {
    if (entry.pending !== undefined) return
    const { question } = entry
    const open = [...this.#pending.values()].filter(
      (other) => other.question.registry === question.registry,
    )
    if (open.length >= PENDING_MAX) return
    const id = ++this.#lastId
    entry.pending = { id, round: this.#round, atMs: this.#nowMs }
    this.#pending.set(id, entry)
    this.#asks.push({ ...question, id })
  }
}

/** Returns the time between two attempts, after this many failures in a row. */
export function getPauseMs(failures: number, intervalMs: number): number {
  if (failures === 0) return intervalMs
  const pauseMs = Math.min(intervalMs, RETRY_MS) * 2 ** Math.min(failures - 1, 30)
  return Math.min(pauseMs, Math.max(intervalMs, RETRY_MAX_MS))
}

/** Registries count requests for each account. */
function holdKeyOf({ registry, registryAuth }: Question): string {
  return `${registry} ${registryAuth}`
}
