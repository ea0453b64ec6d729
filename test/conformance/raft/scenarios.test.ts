/**
 * Checks that every test listed in the table of scenarios.md exists. If you rename or remove such a
 * test, update its row.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'

const ROOT = join(import.meta.dirname, '../../..')

function read(path: string): string {
  return readFileSync(join(ROOT, path), 'utf8')
}

test('every scenario in scenarios.md names a test of its file', () => {
  const table = read('test/conformance/raft/scenarios.md')
  const rows = [...table.matchAll(/^\| .+ \| `(.+\.test\.ts)` \| (.+) \|$/gm)]

  const missing = rows.filter(
    ([, file = '', name = '']) => !read(`manager/raft/${file}`).includes(name),
  )

  expect(rows.length).toBeGreaterThan(100)
  expect(missing.map(([row]) => row)).toEqual([])
})
