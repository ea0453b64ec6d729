/**
 * Tests the order of TLS handshakes, and which connections are closed when too many are waiting.
 */
import { expect, test } from 'vitest'
import { type Arrival, HandshakeQueue } from './handshake-queue.ts'

const TURN_MS = 250

/** Adds `count` connections from one address. Each client has already sent its first message. */
function greet(
  arrivals: HandshakeQueue<string>,
  from: string,
  { count, isNamed, nowMs }: { readonly count: number; readonly isNamed: boolean; nowMs: number },
): Arrival<string>[] {
  return Array.from({ length: count }, (_, index) => {
    const { arrival } = arrivals.add(`${from} ${index}`, from, nowMs)
    arrivals.receiveHello(arrival, isNamed, nowMs)
    return arrival
  })
}

function takeTurns(arrivals: HandshakeQueue<string>, nowMs: number): string[] {
  const taken: string[] = []
  for (let next = arrivals.next(nowMs); next !== undefined; next = arrivals.next(nowMs))
    taken.push(next.arrival.connection)
  return taken
}

test('the address with the most silent connections loses its oldest one', () => {
  const arrivals = new HandshakeQueue<string>(TURN_MS)
  arrivals.add('member', 'a', 0)

  const evicted = Array.from({ length: 1_100 }, (_, index) =>
    arrivals.add(`idle ${index}`, 'b', 1),
  ).flatMap((added) => added.evicted.map(({ connection }) => connection))

  expect(evicted).toHaveLength(77)
  expect(evicted.slice(0, 2)).toEqual(['idle 0', 'idle 1'])
})

test('handshake slots are reserved for connections that name a manager', () => {
  const arrivals = new HandshakeQueue<string>(TURN_MS)
  greet(arrivals, 'b', { count: 300, isNamed: false, nowMs: 0 })
  const strangers = takeTurns(arrivals, 0)

  greet(arrivals, 'b', { count: 1, isNamed: true, nowMs: 1 })

  expect(strangers).toHaveLength(64)
  expect(takeTurns(arrivals, 1)).toEqual(['b 0'])
})

test('handshake slots go to the address that has the fewest', () => {
  const arrivals = new HandshakeQueue<string>(TURN_MS)
  greet(arrivals, 'b', { count: 300, isNamed: true, nowMs: 0 })
  greet(arrivals, 'a', { count: 1, isNamed: true, nowMs: 0 })
  greet(arrivals, 'b', { count: 300, isNamed: true, nowMs: 0 })

  expect(takeTurns(arrivals, 0).indexOf('a 0')).toBeLessThan(2)
})

test('a slow handshake lets another one begin, and is closed after its timeout', () => {
  const arrivals = new HandshakeQueue<string>(TURN_MS)
  greet(arrivals, 'b', { count: 200, isNamed: true, nowMs: 0 })
  const first = takeTurns(arrivals, 0)

  const early = arrivals.expire(TURN_MS - 1)
  const none = takeTurns(arrivals, TURN_MS - 1)
  arrivals.expire(TURN_MS)
  const second = takeTurns(arrivals, TURN_MS)
  const over = arrivals.expire(5_000).map(({ connection }) => connection)

  expect([first.length, early.length, none.length, second.length]).toEqual([128, 0, 0, 72])
  expect(over.toSorted()).toEqual(first.toSorted())
})

test('a silent connection is closed after five seconds', () => {
  const arrivals = new HandshakeQueue<string>(TURN_MS)
  arrivals.add('idle', 'b', 0)

  expect(arrivals.expire(4_999)).toEqual([])
  expect(arrivals.expire(5_000).map(({ connection }) => connection)).toEqual(['idle'])
  expect(arrivals.isEmpty).toBe(true)
})
