/** Tests that a volume is still listed if its metadata file is damaged. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { findRecord, findShownRecord, writeRecord } from './volume-record.ts'

test('a volume with a damaged record is listed, but cannot be used', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'tsswarm-volume-'))
  const record = { labels: new Map([['a', 'b']]), options: new Map(), createdMs: 5 }
  await writeRecord(folder, record)
  expect(await findShownRecord(folder)).toEqual(record)

  await writeFile(join(folder, 'volume.json'), '')
  expect(await findShownRecord(folder)).toEqual({ ...record, labels: new Map(), createdMs: 0 })
  await expect(findRecord(folder)).rejects.toThrow('volume.json is not a JSON object')
  await rm(folder, { recursive: true })
})
