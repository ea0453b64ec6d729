/** Tests when a write that is waiting for a leader is retried, and when it is refused. */
import { expect, test } from 'vitest'
import { SwarmError } from '../lib/errors.ts'
import { emptyWriteReply, type WriteRequest } from '../proto/gen/control.ts'
import { ForwardedWrites, type Origin } from './forwarded-writes.ts'

const REQUEST: WriteRequest = {
  caller: undefined,
  body: { kind: 'serviceRemove', serviceRemove: { id: 'web' } },
}
const origin = (id: number): Origin => ({ from: 'shell', id })

function newWrites(...ids: readonly number[]): ForwardedWrites {
  const writes = new ForwardedWrites()
  for (const id of ids) writes.add(origin(id), REQUEST, 0)
  return writes
}

test('a write that the leader did not evaluate is repeated, with its old deadline', () => {
  const writes = newWrites(1)
  const [first] = writes.takeDue(0)
  if (first === undefined) throw new Error('one write waits')
  const untouched = new SwarmError('unavailable', 'not the leader', { retriable: true })

  const over = writes.finish(writes.forward(first), untouched, 1_000)

  expect(over).toBeUndefined()
  expect(writes.takeDue(1_050)).toEqual([])
  expect(writes.takeDue(1_100)).toMatchObject([{ origin: origin(1), deadlineMs: 20_000 }])
})

test.each([
  ['a reply', emptyWriteReply],
  ['a refusal', new SwarmError('not-found', 'no such service')],
  ['an unknown outcome', new SwarmError('unavailable', 'outcome unknown')],
])('%s of the leader ends the write', (_, outcome) => {
  const writes = newWrites(1)
  const [first] = writes.takeDue(0)
  if (first === undefined) throw new Error('one write waits')
  const id = writes.forward(first)

  expect(writes.finish(id, outcome, 0)?.origin).toEqual(origin(1))
  expect(writes.finish(id, outcome, 0)).toBeUndefined()
  expect(writes.isEmpty).toBe(true)
})

test('a write that no leader accepted is refused after 20 s', () => {
  const writes = newWrites(1, 2)

  expect(writes.takeExpired(19_999)).toEqual([])
  expect(writes.takeExpired(20_000)).toHaveLength(2)
  expect(writes.isEmpty).toBe(true)
})
