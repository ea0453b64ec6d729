/** Tests that one damaged container or network file does not affect the other files. */
import { mkdirSync, mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { silentLog } from '../../lib/log.ts'
import { listDamagedFiles } from '../../node/agent/damaged-files.ts'
import { emptyNetwork } from '../../proto/gen/objects.ts'
import { emptyStandaloneContainer, emptyStandaloneOptions } from '../../proto/gen/standalone.ts'
import { task } from '../../test/build.ts'
import { newContainerFiles, newNetworkFiles } from './record-files.ts'

const state = mkdtempSync(join(tmpdir(), 'tsswarm-records-'))
afterAll(() => rmSync(state, { recursive: true }))

test('a damaged file is reported, and the other containers are loaded', () => {
  const errors: unknown[] = []
  const log = { ...silentLog, error: (fields: object) => void errors.push(fields) }
  const files = newContainerFiles(state, log)
  const ids = ['a', 'b', 'c', 'd', 'e', 'f'].map((letter) => letter.repeat(64))
  const parts = { task: task(), options: emptyStandaloneOptions, config: '{}', hostConfig: '{}' }
  for (const id of ids) files.save({ ...emptyStandaloneContainer, ...parts, id, name: 'web' })
  const [whole = '', empty = '', half = '', folder = '', other = '', cut = ''] = ids
  files.save({ ...emptyStandaloneContainer, id: cut, name: 'web' })
  truncateSync(files.pathOf(empty))
  truncateSync(files.pathOf(half), 40)
  rmSync(files.pathOf(folder))
  mkdirSync(files.pathOf(folder))
  writeFileSync(files.pathOf(other), 'nonsense')

  const { records, damaged } = files.load()
  expect(records.map(({ id }) => id)).toEqual([whole])
  expect([...damaged]).toEqual([empty, half, folder, other, cut])
  expect(errors).toHaveLength(5)
  expect(listDamagedFiles(state)).toEqual([...damaged].map(files.pathOf))
})

test('a network whose file ends after a field counts as damaged', () => {
  const files = newNetworkFiles(join(state, 'other'), silentLog)
  const id = 'a'.repeat(64)
  files.save({ ...emptyNetwork, id })

  expect(files.load()).toEqual({ records: [], damaged: new Set([id]) })
})
