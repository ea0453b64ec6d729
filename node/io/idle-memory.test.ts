/**
 * Tests that a thread collects its garbage only when it is idle, its heap is small, and there is
 * enough to gain.
 */
import { expect, test } from 'vitest'
import { MIB } from '../../lib/amount.ts'
import { type Collection, IdleMemory, type MemoryReading } from './idle-memory.ts'

/** The sizes are in MiB. `cpuMs` is the CPU time of the 50 s since the previous check. */
type Check = Readonly<Record<'cpuMs' | 'held' | 'used' | 'buffers', number>>

/** Returns the collections that the checks start. Each leaves the sizes that `left` gives. */
function listCollections(checks: readonly Check[], left: Partial<Check>): readonly Collection[] {
  const collections: Collection[] = []
  const memory = new IdleMemory((collection) => collections.push(collection))
  let [atMs, cpuMs] = [7_000, 1_000]
  for (const check of checks) {
    const before = collections.length
    atMs += 50_000
    cpuMs += check.cpuMs
    memory.check((): MemoryReading => {
      const { held, used, buffers } = collections.length > before ? { ...check, ...left } : check
      const [heldBytes, usedBytes, bufferBytes] = [held * MIB, used * MIB, buffers * MIB]
      return { atMs, cpuMs, heldBytes, usedBytes, bufferBytes }
    })
  }
  return collections
}

const roomy: Check = { cpuMs: 1_000, held: 60, used: 30, buffers: 0 }
const small: Check = { cpuMs: 1_000, held: 12, used: 8, buffers: 2 }
const repeat = (count: number, check: Check): readonly Check[] => new Array(count).fill(check)

test.each([
  ['the thread is idle for two checks', repeat(3, roomy), 1],
  ['the thread is idle for one check', repeat(2, roomy), 0],
  ['the thread is busy in between', [roomy, roomy, { ...roomy, cpuMs: 5_000 }, roomy], 0],
  ['little of the heap is unused', repeat(3, { ...roomy, held: 37 }), 0],
  ['the heap is that of a leader after an hour', repeat(3, { ...roomy, held: 99, used: 80 }), 1],
  ['the heap is large', repeat(3, { ...roomy, held: 130, used: 97 }), 0],
  ['the heap grows again within five minutes', repeat(8, roomy), 1],
  ['the heap has grown again after five minutes', repeat(9, roomy), 2],
])('thorough collections: %s', (_what, checks, count) => {
  expect(listCollections(checks, { held: 30 })).toEqual(new Array(count).fill('thorough'))
})

test('memory that cannot be returned does not cause repeated attempts', () => {
  const often = repeat(12, roomy)

  expect(listCollections(often, { held: 55 })).toHaveLength(1)
  expect(listCollections([...often, { ...roomy, held: 70 }], { held: 55 })).toHaveLength(2)
})

test.each([
  ['little has been added', repeat(9, { ...small, used: 9 }), 0],
  ['objects have piled up', repeat(2, { ...small, used: 10 }), 1],
  ['buffers have piled up', repeat(2, { ...small, buffers: 4 }), 1],
  ['they pile up again within a minute', repeat(3, { ...small, buffers: 4 }), 1],
  ['they have piled up again after a minute', repeat(4, { ...small, buffers: 4 }), 2],
])('ordinary collections: %s', (_what, checks, count) => {
  expect(listCollections([small, ...checks], small)).toEqual(new Array(count).fill('ordinary'))
})

test('objects that are still in use do not cause repeated collections', () => {
  expect(listCollections([small, ...repeat(9, { ...small, used: 10 })], {})).toEqual(['ordinary'])
})
