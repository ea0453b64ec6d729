/**
 * Tests that concurrent calls share one run of the same work, and that the run is cancelled once
 * all callers have aborted.
 */
import { expect, test } from 'vitest'
import { SingleFlight } from './single-flight.ts'

const never = new AbortController().signal

test('SingleFlight runs the same work once, and other keys in parallel', async () => {
  const flights = new SingleFlight<string>()
  const gate = Promise.withResolvers<void>()
  const started: string[] = []
  const start = (name: string) => async (): Promise<string> => {
    started.push(name)
    await gate.promise
    return name
  }

  const results = [flights.join('a', never, start('one')), flights.join('a', never, start('two'))]
  results.push(flights.join('b', never, start('three')))
  gate.resolve()

  expect(await Promise.all(results)).toEqual(['one', 'one', 'three'])
  expect(started).toEqual(['one', 'three'])
  expect(await flights.join('a', never, start('again'))).toBe('again')
})

test('SingleFlight cancels work only when the last caller has left', async () => {
  const flights = new SingleFlight<string>()
  const [first, second] = [new AbortController(), new AbortController()]
  const seen = Promise.withResolvers<AbortSignal>()
  const work = Promise.withResolvers<string>()
  const start = (signal: AbortSignal): Promise<string> => {
    seen.resolve(signal)
    return work.promise
  }
  const results = [flights.join('a', first.signal, start), flights.join('a', second.signal, start)]
  const settled = Promise.allSettled(results)
  const signal = await seen.promise

  first.abort()
  await expect(results[0]).rejects.toThrow('no longer wanted')
  expect(signal.aborted).toBe(false)

  second.abort()
  await settled
  expect(signal.aborted).toBe(true)
})

test('SingleFlight starts again after cancelled work has ended', async () => {
  const flights = new SingleFlight<string>()
  const leaving = new AbortController()
  const old = Promise.withResolvers<string>()
  const left = flights.join('a', leaving.signal, () => old.promise)
  left.catch(() => undefined)
  await Promise.resolve()
  leaving.abort()
  await expect(left).rejects.toThrow('no longer wanted')
  let begun = false

  const next = flights.join('a', never, async () => {
    begun = true
    return 'new'
  })
  await Promise.resolve()
  expect(begun).toBe(false)
  old.resolve('old')

  expect(await next).toBe('new')
})

test('SingleFlight passes an error to all callers', async () => {
  const flights = new SingleFlight<string>()
  const fail = async (): Promise<string> => {
    throw new Error('broken')
  }

  const results = await Promise.allSettled([
    flights.join('a', never, fail),
    flights.join('a', never, fail),
  ])

  expect(results.map((result) => result.status)).toEqual(['rejected', 'rejected'])
})
