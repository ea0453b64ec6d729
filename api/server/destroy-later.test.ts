/** Tests that a refused connection ends in time, and that nothing holds it afterwards. */
import { once } from 'node:events'
import { PassThrough } from 'node:stream'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { destroyLater } from './destroy-later.ts'

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] }))
afterEach(() => void vi.useRealTimers())

test('a connection that stays open is destroyed', () => {
  const connection = new PassThrough()
  destroyLater(connection, 1_000)

  vi.advanceTimersByTime(999)
  expect(connection.destroyed).toBe(false)
  vi.advanceTimersByTime(1)
  expect(connection.destroyed).toBe(true)
})

test('no timer holds a closed connection', async () => {
  const connection = new PassThrough()
  destroyLater(connection, 1_000)

  await once(connection.destroy(), 'close')
  destroyLater(connection, 1_000)

  expect(vi.getTimerCount()).toBe(0)
})
