/**
 * Tests that a log file can be rotated while another process writes to it, without losing or
 * duplicating a line.
 */
import { spawn } from 'node:child_process'
import { mkdtempSync, openSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { identityOf } from './process-identity.ts'
import { rotateLog } from './rotate-log.ts'

let folder = ''
let path = ''

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'rotate-'))
  path = join(folder, 'a.log')
})

afterEach(() => rmSync(folder, { recursive: true, force: true }))

test('a short file is left alone', () => {
  writeFileSync(path, 'short')

  expect(rotateLog({ path, bytesMax: 5 })).toBe(false)
  expect(readFileSync(path, 'utf8')).toBe('short')
})

test('a long file is emptied, and a second file has its contents', () => {
  writeFileSync(path, 'longer')

  expect(rotateLog({ path, bytesMax: 5 })).toBe(true)
  expect([readFileSync(path, 'utf8'), readFileSync(`${path}.1`, 'utf8')]).toEqual(['', 'longer'])
})

test('a process that writes continuously loses no line', async () => {
  const file = openSync(path, 'a')
  const script = 'i=0; while :; do i=$((i + 1)); echo "$i"; done'
  const child = spawn('/bin/sh', ['-c', script], { stdio: ['ignore', file, 'inherit'] })
  const writer = identityOf(child.pid ?? 0)
  let text = ''

  for (let round = 0; round < 20; round++) {
    await vi.waitFor(() => expect(statSync(path).size).toBeGreaterThan(1_000), { interval: 1 })
    await vi.waitFor(() => expect(rotateLog({ path, bytesMax: 1_000, writer })).toBe(true))
    text += readFileSync(`${path}.1`, 'utf8')
  }
  // `rotateLog` suspends the child process while it empties the log file. New lines in the file
  // prove that `rotateLog` also resumed the child.
  await vi.waitFor(() => expect(statSync(path).size).toBeGreaterThan(0), { interval: 1 })
  child.kill('SIGKILL')

  const numbers = text.trimEnd().split('\n').map(Number)
  expect(numbers).toEqual(numbers.map((_number, at) => at + 1))
})
