/**
 * Tests how several logs are merged by time. The merge must never hold more than one item per log
 * in memory.
 */
import { expect, test } from 'vitest'
import { mergeByTime, type Timed } from './log-merge.ts'

type Item = Timed & { readonly name: string }

class Source implements AsyncIterable<Item> {
  readonly #items: readonly Item[]
  taken = 0
  isClosed = false

  /**
   * Each test item has its timestamp in its name: `a5` is at 5 ms, and `b5.1` is one nanosecond
   * later.
   */
  constructor(...names: readonly string[]) {
    this.#items = names.map((name) => {
      const [ms = '', ns = '0'] = name.slice(1).split('.')
      return { name, timestampMs: Number(ms), timestampNs: Number(ns) }
    })
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Item> {
    try {
      for (const item of this.#items) {
        this.taken += 1
        yield item
      }
    } finally {
      this.isClosed = true
    }
  }
}

async function merge(sources: readonly Source[]): Promise<string> {
  const names: string[] = []
  for await (const { name } of mergeByTime(sources, (item) => item)) names.push(name)
  return names.join(' ')
}

test.each([
  [[], ''],
  [[[]], ''],
  [[['a1', 'a5'], [], ['b2', 'b9'], ['c3', 'c4']], 'a1 b2 c3 c4 a5 b9'],
  [[['a5'], ['b5', 'b5.1'], ['c4']], 'c4 a5 b5 b5.1'],
])('mergeByTime(%j)', async (sources, merged) => {
  expect(await merge(sources.map((names) => new Source(...names)))).toBe(merged)
})

test('mergeByTime() reads only one item ahead from each source, and closes all sources', async () => {
  const early = new Source('a1', 'a2', 'a3')
  const late = new Source('b7', 'b8', 'b9')

  for await (const { name } of mergeByTime([early, late], (item) => item)) if (name === 'a2') break

  expect([early.taken, late.taken]).toEqual([2, 1])
  expect([early.isClosed, late.isClosed]).toEqual([true, true])
})

test('mergeByTime() merges at most 64 sources at once, and does not count empty ones', async () => {
  const sources = Array.from({ length: 65 }, (_, at) => new Source(`s${100 - at}`, 's500'))
  const empty = Array.from({ length: 100 }, () => new Source())

  expect(await merge([...empty, ...sources])).toMatch(/^s37 s38 .* s100 s500 s36( s500){64}$/)
})

test('mergeByTime() sorts any number of sources that follow one another', async () => {
  const times = Array.from({ length: 500 }, (_, at) => 2 * at)
  const sources = times.map((ms) =>
    Object.assign(new Source(`s${ms}`, `s${ms + 3}`), { beganMs: ms }),
  )

  const merged = (await merge(sources.toReversed())).split(' ').map((name) => Number(name.slice(1)))

  expect(merged).toEqual(times.flatMap((ms) => [ms, ms + 3]).sort((a, b) => a - b))
})
