/** Tests the in-process message stream: message order, buffer limits, and closing. */
import { expect, test } from 'vitest'
import { newStreamPair } from './stream-pair.ts'

test('messages arrive in order, followed by the end', async () => {
  const { near, far } = newStreamPair<string, number>()
  const received: number[] = []

  const reading = (async () => {
    for await (const value of far) received.push(value)
  })()
  for (let value = 0; value < 100; value++) await near.send(value)
  near.end()
  await reading

  expect(received).toEqual(Array.from({ length: 100 }, (_, value) => value))
  await expect(near.send(1)).rejects.toThrow('the call has ended')
})

test('a sender waits for a slow reader', async () => {
  const { near, far } = newStreamPair<string, number>()
  let sent = 0
  while (near.trySend(sent)) sent += 1

  let isSent = false
  const sending = near.send(sent).then(() => {
    isSent = true
  })
  await new Promise((resolve) => setImmediate(resolve))

  expect([sent, isSent]).toEqual([16, false])
  const messages = far[Symbol.asyncIterator]()
  for (let count = 0; count < 2; count++) await messages.next()
  await sending
})

test('waiting senders and readers are released when the call ends', async () => {
  const { near, far } = newStreamPair<string, number>()
  const reading = near[Symbol.asyncIterator]().next()

  far.cancel()

  expect(await reading).toMatchObject({ done: true })
  expect(near.signal.aborted).toBe(true)
  await expect(near.send(1)).rejects.toThrow('the call has ended')
})
