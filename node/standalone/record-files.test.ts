/** Tests that one damaged container or network file does not affect the other files. */
import { mkdirSync, mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { silentLog } from '../../lib/log.ts'
import { emptyStandaloneContainer } from '../../proto/gen/standalone.ts'
import { listDamagedFiles } from '../agent/damaged-files.ts'
import { newContainerFiles } from './record-files.ts'

const state = mkdtempSync(join(tmpdir(), 'tsswarm-records-'))
afterAll(() => rmSync(state, { recursive: true }))

test('a damaged file is reported, and the other containers are loaded', () => {
  const errors: unknown[] = []
  const log = { ...silentLog, error: (fields: object) => void errors.push(fields) }
  const files = newContainerFiles(state, log)
  const ids = ['a', 'b', 'c', 'd', 'e'].map((letter) => letter.repeat(64))
  for (const id of ids) files.save({ ...emptyStandaloneContainer, id, name: 'web' })
  const [whole = '', empty = '', half = '', folder = '', other = ''] = ids
  truncateSync(files.pathOf(empty))
  truncateSync(files.pathOf(half), 40)
  rmSync(files.pathOf(folder))
  mkdirSync(files.pathOf(folder))
  writeFileSync(files.pathOf(other), 'nonsense')

  const { records, damaged } = files.load()
  expect(records.map(({ id }) => id)).toEqual([whole])
  expect([...damaged]).toEqual([empty, half, folder, other])
  expect(errors).toHaveLength(4)
  expect(listDamagedFiles(state)).toEqual([...damaged].map(files.pathOf))
})
