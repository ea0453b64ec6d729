/** Tests that the audit log survives restarts and stays within its size and age limits. */
import { appendFileSync, mkdtempSync, readdirSync, rmSync, statSync, utimesSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text as readText } from 'node:stream/consumers'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { silentLog } from '../../lib/log.ts'
import { AuditFiles } from './audit-files.ts'

const HOUR_MS = 3_600_000
const SETTINGS = { sizeMaxBytes: 100_000, ageMaxMs: HOUR_MS, driver: undefined }
let directory = ''

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'tsswarm-audit-'))
})
afterEach(() => rmSync(directory, { recursive: true }))

/**
 * Opens the audit log and appends one entry for each name in `objects`. Returns the object names of
 * all entries in the log.
 */
async function run(objects: readonly string[], timeMs = Date.now()): Promise<readonly string[]> {
  const audit = new AuditFiles(directory, SETTINGS, silentLog)
  for (const name of objects)
    audit.append({
      Time: new Date(timeMs).toISOString(),
      Node: 'a',
      User: 'ada',
      Role: 'admin',
      TokenID: '',
      From: 'socket',
      Action: 'POST',
      Object: name,
      Result: 'ok',
      Status: 200,
    })
  const query = { sinceMs: 0, tail: -1, follow: false, signal: new AbortController().signal }
  const text = await readText(audit.read(query))
  await audit.close()
  return [...text.matchAll(/"Object":"(\w+)"/g)].map(([, name = '']) => name)
}

function listFiles(): readonly string[] {
  const folder = join(directory, 'audit')
  return readdirSync(folder).map((name) => join(folder, name))
}

test('entries survive a crash in the middle of a write', async () => {
  await run(['a'])
  appendFileSync(listFiles()[0] ?? '', Buffer.from([200, 0, 0, 0, 4]))

  expect(await run(['b'])).toEqual(['a', 'b'])
})

test('the oldest entries are deleted when the log reaches its size', async () => {
  const objects = Array.from({ length: 2_000 }, (_, at) => `o${at}`)

  const kept = await run(objects)

  const bytes = listFiles().reduce((sum, path) => sum + statSync(path).size, 0)
  expect(bytes).toBeLessThanOrEqual(SETTINGS.sizeMaxBytes)
  expect(bytes).toBeGreaterThan(SETTINGS.sizeMaxBytes * 0.75)
  expect(kept).toEqual(objects.slice(-kept.length))
})

test('entries older than the maximum age are hidden, and their files are deleted', async () => {
  const oldMs = Date.now() - 2 * HOUR_MS
  expect(await run(['old'], oldMs)).toEqual([])
  const [old = ''] = listFiles()
  utimesSync(old, oldMs / 1_000, oldMs / 1_000)

  expect(await run(['new'])).toEqual(['new'])
  expect(listFiles()).not.toContain(old)
})
