/**
 * Tests the agent's state file. Loading must return the last saved state, and other users must not
 * be able to read the file.
 */
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { silentLog } from '../../lib/log.ts'
import { newStateFile } from './state-file.ts'
import { newStateSeal } from './state-seal.ts'

const folder = mkdtempSync(join(tmpdir(), 'tsswarm-state-file-'))
afterAll(() => rmSync(folder, { recursive: true }))
const seal = newStateSeal(new Uint8Array(32).fill(7))
const text = (of: string): Uint8Array => new TextEncoder().encode(of)

test('there is no state at first, and later the last saved one', () => {
  const path = join(folder, 'agent', 'state')

  expect(newStateFile(path, seal, silentLog).load()).toBeUndefined()
  newStateFile(path, seal, silentLog).save(text('first'))
  newStateFile(path, seal, silentLog).save(text('PASSWORD=letmein'))

  expect(new Uint8Array(newStateFile(path, seal, silentLog).load() ?? [])).toEqual(
    text('PASSWORD=letmein'),
  )
  expect(readFileSync(path).includes('letmein')).toBe(false)
  expect(statSync(path).mode & 0o777).toBe(0o600)
  expect(statSync(join(folder, 'agent')).mode & 0o777).toBe(0o700)
})

test('a damaged file is set aside, and there is no state', () => {
  const path = join(folder, 'damaged')
  newStateFile(path, seal, silentLog).save(text('state'))
  const bytes = readFileSync(path)
  bytes[20] = (bytes[20] ?? 0) ^ 1
  writeFileSync(path, bytes)

  expect(newStateFile(path, seal, silentLog).load()).toBeUndefined()
  expect(existsSync(path)).toBe(false)
  expect(readFileSync(`${path}.damaged`).equals(bytes)).toBe(true)
})
