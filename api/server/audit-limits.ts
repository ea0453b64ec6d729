/**
 * AuditLimits keeps one caller from pushing other entries out of the audit log (docs/audit-log.md).
 * Entries of requests that change nothing in the cluster are limited per minute, and a summary
 * counts the rest. All other entries are always written. A caller who has caused too many of them
 * has further requests refused, so a flood cannot hide an action.
 */

import { HOUR_MS } from '../../lib/clock.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { AuditEntry } from '../../rules/api/access.ts'
import type { Api } from '../route.ts'

const MINOR_ENTRIES_MAX = 10
const PERIOD_MS = 60_000
/** This is enough for about 30,000 entries at once, and then for 6,000 each hour. */
const BURST_BYTES_MAX = 8_000_000
const HOURLY_BYTES_MAX = 1_600_000

type Period = {
  startMs: number
  count: number
  /** The newest entry that was left out, and how many were left out in total. */
  skipped: { readonly last: AuditEntry; readonly count: number } | undefined
}

export class AuditLimits {
  readonly #api: Pick<Api, 'audit' | 'wallMs'>
  readonly #periods = new Map<string, Period>()
  readonly #spent = new Map<string, { readonly bytes: number; readonly atMs: number }>()
  #timer: NodeJS.Timeout | undefined

  constructor(api: Pick<Api, 'audit' | 'wallMs'>) {
    this.#api = api
  }

  /** Throws SwarmError `resource-exhausted` if the caller may not cause another entry now. */
  checkRoom(callerKey: string): void {
    if (this.#getSpentBytes(callerKey) < BURST_BYTES_MAX) return
    throw new SwarmError(
      'resource-exhausted',
      "this caller has used up its share of this node's audit log: wait a minute, and send fewer changes",
    )
  }

  append(callerKey: string, entry: AuditEntry): void {
    const bytes = this.#getSpentBytes(callerKey) + Buffer.byteLength(JSON.stringify(entry))
    this.#spent.set(callerKey, { bytes, atMs: this.#api.wallMs() })
    this.#api.audit.append(entry)
  }

  /** Writes the entry, unless too many entries with this key were written in this period. */
  appendMinor(key: string, entry: AuditEntry): void {
    const nowMs = this.#api.wallMs()
    const period = this.#periods.getOrInsert(key, { startMs: nowMs, count: 0, skipped: undefined })
    this.#timer ??= setTimeout(() => this.flush(), PERIOD_MS).unref()
    if (Math.abs(nowMs - period.startMs) >= PERIOD_MS)
      Object.assign(period, { startMs: nowMs, count: 0 })
    period.count += 1
    const skipped = period.skipped?.count ?? 0
    const isOver = period.count > MINOR_ENTRIES_MAX
    period.skipped = isOver ? { last: entry, count: skipped + 1 } : undefined
    if (!isOver) this.#api.audit.append(skipped > 0 ? { ...entry, Skipped: skipped } : entry)
  }

  /** Writes the newest entry of each kind that was left out, with the number of the others. */
  flush(): void {
    clearTimeout(this.#timer)
    this.#timer = undefined
    const nowMs = this.#api.wallMs()
    // Readers of the log expect its entries in the order of their times.
    const Time = new Date(nowMs).toISOString()
    for (const [key, period] of this.#periods) {
      const { skipped } = period
      if (skipped !== undefined)
        this.#api.audit.append({ ...skipped.last, Time, Skipped: skipped.count - 1 })
      period.skipped = undefined
      if (nowMs - period.startMs >= PERIOD_MS) this.#periods.delete(key)
    }
  }

  #getSpentBytes(callerKey: string): number {
    const { bytes = 0, atMs = 0 } = this.#spent.get(callerKey) ?? {}
    const hours = Math.max(0, this.#api.wallMs() - atMs) / HOUR_MS
    return Math.max(0, bytes - hours * HOURLY_BYTES_MAX)
  }
}
