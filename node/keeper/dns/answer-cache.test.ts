/**
 * Tests which responses from external name servers are cached, how long they stay, and the cache's
 * size limit.
 */
import { decode, encode } from 'dns-packet'
import { expect, test } from 'vitest'
import { AnswerCache } from './answer-cache.ts'

const query = Buffer.from([0x12, 0x34])

const answer = (ttl: number, sizeBytes = 10): Buffer =>
  encode({
    type: 'response',
    id: 1,
    questions: [{ name: 'a.b', type: 'TXT' }],
    answers: [
      {
        type: 'TXT',
        name: 'a.b',
        ttl,
        data: Array(Math.ceil(sizeBytes / 100)).fill('x'.repeat(99)),
      },
      { type: 'A', name: 'a.b', ttl: ttl + 5, data: '192.0.2.1' },
    ],
  })

test('a cached answer has the id of the query and the remaining TTL', () => {
  const cache = new AnswerCache()
  cache.put('a', answer(30), 1_000)

  const found = cache.find('a', query, 11_500)

  const packet = decode(found ?? Buffer.alloc(0))
  expect(packet.id).toBe(0x1234)
  expect(packet.answers?.map((each) => 'ttl' in each && each.ttl)).toEqual([20, 25])
  expect(cache.find('a', query, 12_000)?.readUInt16BE(0)).toBe(0x1234)
})

test('an answer expires with its TTL, after an hour at the latest', () => {
  const cache = new AnswerCache()
  cache.put('short', answer(30), 0)
  cache.put('long', answer(1_000_000), 0)

  expect(cache.find('short', query, 29_999)).toBeDefined()
  expect(cache.find('short', query, 30_000)).toBeUndefined()
  expect(cache.find('long', query, 3_599_999)).toBeDefined()
  expect(cache.find('long', query, 3_600_000)).toBeUndefined()
})

test('the least recently used answer is dropped first', () => {
  const cache = new AnswerCache()
  const large = answer(30, 50_000)
  cache.put('used', large, 0)

  for (let i = 0; i < 30; i++) {
    cache.put(`other${i}`, large, 0)
    expect(cache.find('used', query, 0)).toBeDefined()
  }

  expect(cache.find('other0', query, 0)).toBeUndefined()
  expect(cache.find('other29', query, 0)).toBeDefined()
})
