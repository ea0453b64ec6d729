/**
 * Tests that the outbox returns each effect once and in order. An effect is an action that a state
 * machine requests, such as sending a message.
 */
import { expect, test } from 'vitest'
import { AssertionError } from './assert.ts'
import { Outbox } from './outbox.ts'

test('ready() returns each effect once, and more only after advance()', () => {
  const outbox = new Outbox<string>()
  outbox.push('a')
  outbox.push('b')

  const first = outbox.ready()
  outbox.push('c')

  expect(first).toEqual(['a', 'b'])
  expect(outbox.ready()).toBeUndefined()
  outbox.advance(first ?? [])
  expect(outbox.ready()).toEqual(['c'])
})

test('advance() refuses a batch that ready() did not return', () => {
  const outbox = new Outbox<string>()

  expect(() => outbox.advance([])).toThrow(AssertionError)
})
