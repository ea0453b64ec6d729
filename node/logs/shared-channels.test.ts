/** Tests when log streams share a connection, and when it closes. */
import { expect, test, vi } from 'vitest'
import { SharedChannels } from './shared-channels.ts'

test('a thousand streams need ten connections, which close with their last streams', async () => {
  const close = vi.fn()
  const dial = vi.fn(() => ({ close }))
  const channels = new SharedChannels(dial)
  const { promise, resolve } = Promise.withResolvers<void>()

  const streams = Array.from({ length: 999 }, () => channels.use('a', () => promise))
  await channels.use('a', async () => undefined)

  expect(dial).toHaveBeenCalledTimes(10)
  expect(close).not.toHaveBeenCalled()
  resolve()
  await Promise.all(streams)
  expect(close).toHaveBeenCalledTimes(10)
})

test('another manager, or a stream after a failed one, gets a new connection', async () => {
  const dial = vi.fn((_: string) => ({ close: () => undefined }))
  const channels = new SharedChannels(dial)
  void channels.use('a', () => new Promise(() => undefined))

  await channels.use('b', async () => undefined)
  await expect(channels.use('a', () => Promise.reject(new Error('lost')))).rejects.toThrow('lost')
  await channels.use('a', async () => undefined)

  expect(dial.mock.calls.flat()).toEqual(['a', 'b', 'a'])
})
