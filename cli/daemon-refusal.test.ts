/** Tests that the command prefers the fields of a refusal, and still understands Docker. */
import { expect, test } from 'vitest'
import { parseRefusal } from './daemon-refusal.ts'

test.each([
  [{ message: 'other words', reason: 'stale-version' }, { reason: 'stale-version' }],
  [{ message: 'No such image: x', reason: 'no-manager' }, { reason: 'no-manager' }],
  [{ message: 'update out of sequence' }, { reason: 'stale-version' }],
  [
    { message: 'service a: b', serviceIndex: 1, fault: 'c' },
    { serviceIndex: 1, fault: 'c' },
  ],
  [{ message: 'other words' }, {}],
])('the refusal %j has the fields %j', (sent, fields) => {
  expect(parseRefusal(JSON.stringify(sent))).toEqual({ message: sent.message, ...fields })
})

test('a refusal in plain text has a reason too', () => {
  const message = 'this port takes TLS connections only'

  expect(parseRefusal(`${message}\n`)).toEqual({ message, reason: 'tls-only' })
})
