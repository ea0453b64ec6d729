/** Tests the search for an archive on a node whose `tar` has no program for zstd. */
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { zstdCompressSync } from 'node:zlib'
import { expect, onTestFinished, test } from 'vitest'
import { findArchive } from './added-archive.ts'
import type { HostPrograms } from './context.ts'

const withoutZstd: HostPrograms = {
  run: async (command) => {
    const flag = command.find((each) => each.startsWith('--index-file=')) ?? ''
    writeFileSync(flag.slice('--index-file='.length), '')
    return { exitCode: 2, stdout: '', stderr: 'tar (child): zstd: Cannot exec' }
  },
}

test('decompresses a file only once, even if the result is compressed again', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'added-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const path = join(folder, 'nested')
  writeFileSync(path, zstdCompressSync(zstdCompressSync(zstdCompressSync('text'))))

  expect(await findArchive({ path, name: 'nested' }, withoutZstd, folder)).toBeUndefined()
  expect(readdirSync(folder).filter((name) => name.endsWith('.tar'))).toHaveLength(1)
})
