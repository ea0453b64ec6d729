/** Tests which volumes of a node the end of a preview may delete. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { PREVIEW_LABEL, SEALED_LABEL } from '../../lib/docker/labels.ts'
import {
  findRecord,
  isOfPreview,
  newBlankRecord,
  removeSeal,
  toUsedRecord,
  type VolumeRecord,
  writeRecord,
} from './volume-record.ts'

const labelsOf = (id: string) => new Map(id === '' ? [] : [[PREVIEW_LABEL, id]])
const made = (id: string): VolumeRecord => ({
  labels: labelsOf(id),
  options: new Map(),
  createdMs: 1,
})

test.each<[string, VolumeRecord, boolean, readonly string[], boolean]>([
  ['that it has created', made('a'), true, ['a'], true],
  ['that was claimed for it', newBlankRecord(), false, ['a', 'a'], true],
  ['that was claimed and never used', newBlankRecord(), false, [], true],
  ['that existed before', made(''), false, ['a'], false],
  ['of an earlier preview', made('b'), true, ['a'], false],
  ['that a container has used in between', made('a'), true, ['', 'a'], false],
  ['that was restored', newBlankRecord(), true, [], false],
  ['that was restored and then mounted', newBlankRecord(), true, ['a'], false],
  [
    "of Docker's Engine",
    { ...made('a'), engineOptions: new Map([['o', 'bind']]) },
    true,
    [],
    false,
  ],
])('a preview and a volume %s', async (_case, first, hasFiles, mounts, isDeleted) => {
  const folder = mkdtempSync(join(tmpdir(), 'preview-label-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  mkdirSync(join(folder, '_data'))
  if (hasFiles) writeFileSync(join(folder, '_data', 'rows'), '1')

  let record = first
  for (const id of mounts) record = await toUsedRecord(folder, record, made(id))
  await writeRecord(folder, record)

  expect(await isOfPreview(folder, 'a')).toBe(isDeleted)
})

test('only the cleaning job mounts a sealed copy, and only a copy with its seal is erased for it', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'preview-label-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const sealed = (id: string) => ({
    ...made('a'),
    labels: new Map([...labelsOf('a'), [SEALED_LABEL, id]]),
  })
  const mount = async (wanted: VolumeRecord) =>
    toUsedRecord(folder, (await findRecord(folder)) ?? made(''), wanted)
  await writeRecord(folder, sealed('s'))
  await removeSeal(folder, 'other')

  for (const other of [made(''), made('a'), sealed('other')])
    await expect(mount(other)).rejects.toThrow(/has not been cleaned/)
  expect([await mount(sealed('s')), await isOfPreview(folder, 's')]).toEqual([sealed('s'), true])
  await removeSeal(folder, 's')
  expect([await mount(made('a')), await isOfPreview(folder, 's')]).toEqual([made('a'), false])
})
