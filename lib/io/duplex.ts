/** Joins the two directions of a connection into one stream. */
import { Duplex, type Readable, type Writable } from 'node:stream'
import type { ReadableWritablePair } from 'node:stream/web'

/** An error without a listener would end the process. Whoever reads or writes still gets it. */
export function joinStreams(readable: Readable, writable: Writable): Duplex {
  // Node.js accepts a pair of its own streams too, but its types name only web streams.
  const pair = { readable, writable } as unknown as ReadableWritablePair
  return Duplex.from(pair).on('error', () => undefined)
}
