/**
 * Performs random operations on the table and on a Map, and compares the results. Some of the IDs
 * have colliding hashes.
 */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { IdTable } from './id-table.ts'

type Value = { readonly id: string; readonly at: number }

test.each([
  ['random ids', fc.string({ minLength: 0, maxLength: 12 })],
  // Only the end of an id is hashed, so all of these ids have the same hash.
  ['ids that end alike', fc.integer({ min: 0, max: 200 }).map((n) => `${n}-same-end`)],
  ['few ids', fc.integer({ min: 0, max: 60 }).map(String)],
])('IdTable does what a Map would do: %s', async (_, anyId) => {
  const operation = fc.tuple(fc.constantFrom('set', 'set', 'delete'), anyId)

  await fc.assert(fc.property(fc.array(operation, { maxLength: 400 }), run))

  function run(operations: readonly (readonly [string, string])[]): void {
    const table = new IdTable<Value>(({ id }) => id)
    const model = new Map<string, Value>()
    operations.forEach(([name, id], at) => {
      if (name === 'set') {
        table.set({ id, at })
        model.set(id, { id, at })
      } else {
        table.delete(id)
        model.delete(id)
      }
      expect(table.size).toBe(model.size)
      expect(table.get(id)).toEqual(model.get(id))
    })
    for (const [, id] of operations) expect(table.get(id)).toEqual(model.get(id))
  }
})

test('IdTable grows and shrinks with its contents', () => {
  const table = new IdTable<string>((id) => id)
  const ids = Array.from({ length: 10_000 }, (_, i) => `id ${i}`)

  for (const id of ids) table.set(id)
  const found = ids.filter((id) => table.get(id) === id)
  for (const id of ids.slice(1)) table.delete(id)

  expect(found).toHaveLength(10_000)
  expect([table.size, table.get('id 0'), table.get('id 1')]).toEqual([1, 'id 0', undefined])
})
