/**
 * Tests the order in which a node tries managers when it requests a certificate or Raft membership.
 */
import { expect, test } from 'vitest'
import { listManagersToAsk } from './managers-to-ask.ts'

test.each<[string, Parameters<typeof listManagersToAsk>[0], readonly string[]]>([
  [
    "the session's manager first, itself last, each once",
    { agent: ['d', 'a'], members: ['a', 'own', 'b'], stored: ['b', 'c'] },
    ['d', 'a', 'b', 'c', 'own'],
  ],
  ['those on disk where there is nothing else', { agent: [], members: [], stored: ['c'] }, ['c']],
  ['itself only if it is one', { agent: ['a'], members: [], stored: [] }, ['a']],
])('%s', (_, known, addrs) => {
  expect(listManagersToAsk(known, 'own')).toEqual(addrs)
})
