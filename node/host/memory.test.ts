/** Tests that the limit of a host's cgroup counts as its memory. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir, totalmem } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { readHostMemoryBytes } from './memory.ts'

test.each([
  ['memory.max', '1000000', 1_000_000],
  ['memory.max', 'max', totalmem()],
  ['memory/memory.limit_in_bytes', '2000000', 2_000_000],
  ['memory/memory.limit_in_bytes', '9223372036854771712', totalmem()],
])('the file %s with %s gives the host its size', (file, text, bytes) => {
  const root = mkdtempSync(join(tmpdir(), 'tsswarm-cgroup-'))
  onTestFinished(() => rmSync(root, { recursive: true }))
  mkdirSync(join(root, 'memory'))
  writeFileSync(join(root, file), `${text}\n`)

  expect(readHostMemoryBytes(root)).toBe(bytes)
})
