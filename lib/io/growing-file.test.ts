/** Tests that the reader of a growing file gets every byte, and ends only after the writer. */
import { appendFile, mkdtemp, open, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { expect, onTestFinished, test } from 'vitest'
import { readGrowingFile } from './growing-file.ts'

test.each(['resolve', 'reject'] as const)('the writer ends with %s', async (end) => {
  const folder = await mkdtemp(join(tmpdir(), 'tsswarm-growing-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const path = join(folder, 'file')
  await using file = await open(path, 'wx+')
  const writing = Promise.withResolvers<void>()
  const chunks = readGrowingFile(file, writing.promise)

  const first = chunks.next()
  await appendFile(path, 'early')
  expect(String((await first).value)).toBe('early')
  const rest = buffer(chunks)
  await appendFile(path, Buffer.alloc(1_200_000, 'late'))
  writing[end]()

  expect((await rest).equals(Buffer.alloc(1_200_000, 'late'))).toBe(true)
})
