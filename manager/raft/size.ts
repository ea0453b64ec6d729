/**
 * Computes entry sizes in bytes for flow control. The sizes match etcd's protobuf encoding, so that
 * limits mean the same as in etcd. The actual sizes on disk and on the wire differ slightly.
 */
import type { ConfChangeV2, Entry } from './message.ts'

/** Returns the encoded size of an entry, including its header. */
export function entrySize(entry: Entry): number {
  const payload = payloadSize(entry)
  const header = 2 + 1 + varintSize(entry.term) + 1 + varintSize(entry.index)
  return payload === 0 ? header : header + 1 + varintSize(payload) + payload
}

export function entriesSize(entries: readonly Entry[]): number {
  let bytes = 0
  for (const entry of entries) bytes += entrySize(entry)
  return bytes
}

/**
 * Returns the size of an entry's payload in bytes. The empty entry that a new leader appends has
 * size 0.
 */
export function payloadSize(entry: Entry): number {
  return entry.confChange === undefined ? entry.data.length : confChangeSize(entry.confChange)
}

export function payloadsSize(entries: readonly Entry[]): number {
  let bytes = 0
  for (const entry of entries) bytes += payloadSize(entry)
  return bytes
}

/**
 * Returns as many entries from the start of the range as fit in `bytesMax`, but at least one unless
 * the range is empty. The range defaults to all entries.
 */
export function limitSize(
  entries: readonly Entry[],
  bytesMax: number,
  { start, end }: { readonly start: number; readonly end: number } = {
    start: 0,
    end: entries.length,
  },
): readonly Entry[] {
  if (bytesMax === Number.POSITIVE_INFINITY) return entries.slice(start, end)
  let bytes = 0
  for (let at = start; at < end; at++) {
    const entry = entries[at]
    if (entry === undefined) break
    bytes += entrySize(entry)
    if (bytes > bytesMax && at > start) return entries.slice(start, at)
  }
  return entries.slice(start, end)
}

function confChangeSize(change: ConfChangeV2): number {
  let bytes = 2
  for (const single of change.changes) bytes += 2 + 2 + 1 + varintSize(single.nodeId)
  const context = change.context.length
  return context === 0 ? bytes : bytes + 1 + varintSize(context) + context
}

function varintSize(value: number): number {
  let bytes = 1
  for (let rest = value; rest >= 0x80; rest = Math.floor(rest / 0x80)) bytes++
  return bytes
}
