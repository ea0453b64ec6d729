/** Tests that work waits for its turn, but not behind long or cancelled work. */
import { expect, test } from 'vitest'
import { Turns } from './turns.ts'

const { signal } = new AbortController()

test('work begins in order when a turn is free, also after a failure or a cancelled wait', async () => {
  const turns = new Turns(1, 60_000)
  const [first, cancel] = [Promise.withResolvers<void>(), new AbortController()]
  const begun: string[] = []
  const results = Promise.allSettled([
    turns.run(signal, () => first.promise),
    turns.run(cancel.signal, async () => begun.push('cancelled')),
    ...['b', 'c'].map((name) => turns.run(signal, async () => begun.push(name))),
  ])
  cancel.abort()
  await new Promise(setImmediate)
  expect(begun).toEqual([])

  first.reject(new Error('no room'))

  expect((await results).map(({ status }) => status === 'fulfilled')).toEqual([
    false,
    false,
    true,
    true,
  ])
  expect(begun).toEqual(['b', 'c'])
})

test('work that never ends loses its turn', async () => {
  const turns = new Turns(1, 1)
  void turns.run(signal, () => new Promise(() => undefined))

  expect(await turns.run(signal, async () => 'done')).toBe('done')
})
