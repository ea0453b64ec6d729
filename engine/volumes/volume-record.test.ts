/** Tests that a volume is still listed if its metadata file is damaged. */
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { findRecord, findRecordDamage, findShownRecord, writeRecord } from './volume-record.ts'

test('a volume with a damaged record is listed, but cannot be used', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'tsswarm-volume-'))
  const record = { labels: new Map([['a', 'b']]), options: new Map(), createdMs: 5 }
  await writeRecord(folder, record)
  expect(await findShownRecord(folder)).toEqual(record)

  expect(await findRecordDamage('db', folder)).toBeUndefined()

  const path = join(folder, 'volume.json')
  const damages = [
    () => writeFile(path, ''),
    () => writeFile(path, '{}'),
    () => rm(path).then(() => mkdir(path)),
  ]
  for (const damage of damages) {
    await damage()
    expect(await findShownRecord(folder)).toEqual({ ...record, labels: new Map(), createdMs: 0 })
    await expect(findRecord(folder)).rejects.toThrow('volume.json cannot be read')
    expect(await findRecordDamage('db', folder)).toMatchObject({ name: 'volume db' })
  }
  await rm(folder, { recursive: true })
})
