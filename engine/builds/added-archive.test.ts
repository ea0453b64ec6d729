/** Tests the search for an archive that is made to keep the node busy. */
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { gzipSync, zstdCompressSync } from 'node:zlib'
import { expect, onTestFinished, test } from 'vitest'
import { writeTar } from '../../lib/io/tar.ts'
import { host } from '../../test/builder.ts'
import { findArchive } from './added-archive.ts'
import type { HostPrograms } from './context.ts'

const withoutZstd: HostPrograms = {
  run: async (command) => {
    writeFileSync(command[command.indexOf('tar') - 1] ?? '', '')
    return { exitCode: 0, stdout: 'failed\n', stderr: 'tar (child): zstd: Cannot exec' }
  },
}

test.each([
  ['entries', 'a', 501],
  ['names', 'folder/'.repeat(500), 20],
])('refuses an archive with too many %s', async (_, name, thousands) => {
  const folder = mkdtempSync(join(tmpdir(), 'added-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const path = join(folder, 'many.tgz')
  const entry = { name, mode: 0, uid: 0, gid: 0, modifiedMs: 0, sizeBytes: 0, target: '' }
  const one = await buffer(writeTar(({ add }) => add({ ...entry, kind: 'folder' }, [])))
  const thousand = gzipSync(Buffer.concat(Array(1_000).fill(one.subarray(0, -1_024))))
  writeFileSync(path, Buffer.concat(Array(thousands).fill(thousand)))

  await expect(findArchive({ path, name: 'many.tgz' }, host, folder)).rejects.toThrow(
    'the archive many.tgz has more than 500000 files, or their paths have more than 64 MiB',
  )
})

test('decompresses a file only once, even if the result is compressed again', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'added-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const path = join(folder, 'nested')
  writeFileSync(path, zstdCompressSync(zstdCompressSync(zstdCompressSync('text'))))

  expect(await findArchive({ path, name: 'nested' }, withoutZstd, folder)).toBeUndefined()
  expect(readdirSync(folder).filter((name) => name.endsWith('.tar'))).toHaveLength(1)
})
