/** Tests that a long wait shows in the log. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { silentLog } from '../../lib/log.ts'
import { reportWait } from './waiting.ts'

test('a wait is logged every ten seconds until it ends', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const warn = vi.fn()
  const work = Promise.withResolvers<string>()
  const awaited = { program: 'containerd', socket: '/s' }
  const result = reportWait({ ...silentLog, warn }, awaited, work.promise)

  vi.advanceTimersByTime(25_000)
  work.resolve('answer')
  expect(await result).toBe('answer')
  vi.advanceTimersByTime(25_000)

  expect(warn.mock.calls.map(([fields]) => fields)).toEqual([
    { ...awaited, seconds: 10 },
    { ...awaited, seconds: 20 },
  ])
})
