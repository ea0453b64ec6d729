/**
 * Tests copying files to and from a container whose processes try to redirect the copy to the
 * host's files. The copy must not read or write any file outside the container's root.
 */
import {
  existsSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { gzipSync } from 'node:zlib'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { SwarmError } from '../../lib/errors.ts'
import { type TarEntry, writeTar } from '../../lib/io/tar.ts'
import { openInRoot } from './open-in-root.ts'
import { pack } from './pack.ts'
import { usingPlainArchive } from './plain-archive.ts'
import { unpack } from './unpack.ts'

let top: string
let root: string
/** A host folder outside the container's root. */
let outside: string

beforeEach(() => {
  top = mkdtempSync(join(tmpdir(), 'tsswarm-files-'))
  root = join(top, 'root')
  outside = join(top, 'outside')
  for (const path of [root, outside, join(root, 'data')]) mkdirSync(path)
  writeFileSync(join(outside, 'a'), 'SECRET')
  writeFileSync(join(root, 'data/a'), 'inside')
})

afterEach(() => rmSync(top, { recursive: true }))

type Given = Partial<TarEntry> & { readonly name: string; readonly data?: string }

function archive(...entries: readonly Given[]): AsyncGenerator<Uint8Array> {
  const owner = { uid: process.getuid?.() ?? 0, gid: process.getgid?.() ?? 0 }
  return writeTar(async ({ add }) => {
    for (const { data = '', ...given } of entries) {
      const common = { kind: 'file', mode: 0o640, modifiedMs: 1_000, target: '' } as const
      await add({ ...common, ...owner, sizeBytes: data.length, ...given }, [Buffer.from(data)])
    }
  })
}

async function read(path: string, isLastFollowed = false): Promise<string> {
  const found = await openInRoot(root, path, { isLastFollowed })
  const pieces: Uint8Array[] = []
  try {
    for await (const data of pack(found.handle, { ...found, name: 'it' })) pieces.push(data)
  } finally {
    await found.handle.close()
  }
  return Buffer.concat(pieces).toString('latin1')
}

/**
 * Moves a file or folder, and first deletes whatever is at the destination. Retries if a concurrent
 * archive extraction recreates the destination between these two steps.
 */
function move(from: string, to: string): void {
  for (;;) {
    rmSync(to, { recursive: true, force: true })
    try {
      renameSync(from, to)
      return
    } catch (error) {
      if (!existsSync(to)) throw error
    }
  }
}

/**
 * Swaps a folder with a symbolic link that points outside the root, back and forth as fast as
 * possible, until `isOver` returns true.
 */
async function swap(name: string, isOver: () => boolean): Promise<void> {
  const [path, away] = [join(root, name), join(root, `${name}.away`)]
  const link = join(root, `${name}.link`)
  symlinkSync(outside, link)
  while (!isOver()) {
    move(path, away)
    move(link, path)
    await new Promise((resolve) => setImmediate(resolve))
    move(path, link)
    move(away, path)
    await new Promise((resolve) => setImmediate(resolve))
  }
}

test('an unpacked file has its path, mode and time, and is packed unchanged', async () => {
  await unpack(
    root,
    '/data',
    archive(
      { name: 'new/deep/b', data: 'bytes' },
      { name: 'link', kind: 'link', target: 'new/deep/b' },
      { name: 'same', kind: 'same', target: 'new/deep/b' },
      { name: 'folder', kind: 'folder', mode: 0o700 },
      { name: 'a', data: 'over' },
    ),
  )

  expect(readFileSync(join(root, 'data/same'), 'utf8')).toBe('bytes')
  expect(readlinkSync(join(root, 'data/link'))).toBe('new/deep/b')
  expect(readFileSync(join(root, 'data/a'), 'utf8')).toBe('over')
  expect(lstatSync(join(root, 'data/folder')).mode & 0o777).toBe(0o700)
  expect(lstatSync(join(root, 'data/a'))).toMatchObject({ mtimeMs: 1_000 })
  const packed = await read('/data')
  expect(
    ['it/a', 'it/new/deep/b', 'it/link', 'it/folder/'].every((at) => packed.includes(at)),
  ).toBe(true)
})

test('new folders and links get their times, and a folder that exists keeps its own', async () => {
  const folders = ['data', 'data/new'].map((name) => ({
    name,
    kind: 'folder' as const,
    mode: 0o700,
  }))
  await unpack(root, '/', archive(...folders, { name: 'data/new/l', kind: 'link', target: 'x' }))

  const isOld = (path: string): boolean => lstatSync(join(root, path)).mtimeMs === 1_000
  expect(['data', 'data/new', 'data/new/l'].map(isOld)).toEqual([false, true, true])
})

test('links are resolved as the container sees them', async () => {
  symlinkSync('../../outside', join(root, 'relative'))
  symlinkSync(outside, join(root, 'absolute'))
  symlinkSync('/data', join(root, 'within'))

  await expect(read('/relative/a')).rejects.toMatchObject({ code: 'not-found' })
  await expect(read('/absolute/a')).rejects.toMatchObject({ code: 'not-found' })
  expect(await read('/../../within/a')).toContain('inside')
  await unpack(root, '/within', archive({ name: 'b', data: 'x' }))
  await unpack(root, '/', archive({ name: `absolute/b`, data: 'x' })).catch(() => undefined)

  expect(readFileSync(join(root, 'data/b'), 'utf8')).toBe('x')
  expect(readdirSync(outside)).toEqual(['a'])
})

test('swapping a folder for a symlink cannot escape the root', async () => {
  let isOver = false
  const swapping = swap('data', () => isOver)
  const seen: string[] = []
  const outcomes = { done: 0, refused: 0 }
  try {
    for (let round = 0; round < 60; round++) {
      const name = `data/file${round}`
      const works = [
        unpack(root, '/', archive({ name, data: 'x' })),
        unpack(root, '/data', archive({ name: 'deep/b', data: 'x' })),
        read('/data/a').then((text) => seen.push(text)),
        read('/').then((text) => seen.push(text)),
      ]
      for (const { status } of await Promise.allSettled(works))
        outcomes[status === 'fulfilled' ? 'done' : 'refused'] += 1
    }
  } finally {
    isOver = true
    await swapping
  }

  expect(readdirSync(outside)).toEqual(['a'])
  expect(readFileSync(join(outside, 'a'), 'utf8')).toBe('SECRET')
  expect(seen.some((text) => text.includes('SECRET'))).toBe(false)
  expect(outcomes.done).toBeGreaterThan(0)
})

test.each<[string, Given, string]>([
  ['a path that leads out', { name: '../b' }, 'a path outside the destination: ../b'],
  [
    'a name of a file that leads out',
    { name: 'b', kind: 'same', target: '../../a' },
    'outside the destination',
  ],
  ['a device', { name: 'b', kind: 'other' }, 'b: devices and pipes are not copied'],
  ['a file over a folder', { name: 'data' }, 'cannot overwrite directory "data"'],
  ['a folder over a file', { name: 'data/a', kind: 'folder' }, 'cannot overwrite non-directory'],
])('%s is refused', async (_what, entry, message) => {
  const unpacked = unpack(root, '/', archive(entry))

  await expect(unpacked).rejects.toThrow(message)
  await expect(unpacked).rejects.toBeInstanceOf(SwarmError)
})

test('files and folders can replace each other, without following links', async () => {
  mkdirSync(join(root, 'data/deep'))
  symlinkSync(outside, join(root, 'data/deep/out'))
  writeFileSync(join(root, 'file'), '')
  const entries = archive({ name: 'data', data: 'now a file' }, { name: 'file', kind: 'folder' })

  await unpack(root, '/', entries, { replacesKinds: true })

  expect(readFileSync(join(root, 'data'), 'utf8')).toBe('now a file')
  expect(lstatSync(join(root, 'file')).isDirectory()).toBe(true)
  expect(readdirSync(outside)).toEqual(['a'])
})

test('an archive is decompressed, unless its first file name just resembles a magic number', async () => {
  const host = { run: () => Promise.reject(new Error('no program is needed')) }
  const write = (bytes: Buffer): Promise<void> =>
    usingPlainArchive(Readable.from([bytes]), { host, folder: outside }, (plain) =>
      unpack(root, '/', plain),
    )
  const packed = gzipSync(await buffer(archive({ name: 'b', data: 'packed' })))

  await write(packed)
  await write(await buffer(archive({ name: 'BZh9' })))
  await write(Buffer.alloc(0))

  await expect(write(packed.subarray(0, 30))).rejects.toMatchObject({ code: 'invalid-argument' })
  expect(readdirSync(root).toSorted()).toEqual(['BZh9', 'b', 'data'])
  expect(readdirSync(outside)).toEqual(['a'])
})

test('a gzip archive is unpacked as a stream, without temporary files', async () => {
  const host = { run: () => Promise.reject(new Error('no program is needed')) }
  const packed = gzipSync(await buffer(archive({ name: 'b', data: 'packed' })))

  await usingPlainArchive(Readable.from([packed]), { host, folder: outside }, async (plain) => {
    expect(readdirSync(outside)).toEqual(['a'])
    await unpack(root, '/', plain)
  })

  expect(readFileSync(join(root, 'b'), 'utf8')).toBe('packed')
})

test('a truncated archive is refused', async () => {
  async function* half(): AsyncGenerator<Uint8Array> {
    for await (const piece of archive({ name: 'b', data: 'some' })) {
      yield piece
      return
    }
  }

  await expect(unpack(root, '/', half())).rejects.toThrow(
    'this is not a tar archive, or is damaged',
  )
  await expect(unpack(root, '/data/a', half())).rejects.toThrow('is not a directory')
  await expect(unpack(root, '/none', half())).rejects.toMatchObject({ code: 'not-found' })
})

test.each([
  ['/data/a\0', 'zero byte'],
  ['/a'.repeat(3_000), 'too long'],
])('an impossible path is refused (%#)', async (path, reason) => {
  await expect(read(path)).rejects.toMatchObject({
    code: 'invalid-argument',
    message: expect.stringContaining(reason),
  })
})

test.each<readonly [Given, string]>([
  [{ name: 'gone/file' }, '/data/gone is a symbolic link that leads to no folder'],
  [{ name: 'gone/deep/file' }, '/data/gone is a symbolic link that leads to no folder'],
  [{ name: 'b', kind: 'same', target: 'none' }, 'a hard link to a file that does not exist: none'],
])('the entry %j is refused with its real cause', async (entry, reason) => {
  symlinkSync('/nowhere', join(root, 'data/gone'))

  await expect(unpack(root, '/data', archive(entry))).rejects.toMatchObject({
    code: 'invalid-argument',
    message: expect.stringContaining(reason),
  })
})

test('a long list of folders is not kept until the end, and all of them get their times', async () => {
  const folders = Array.from({ length: 300 }, (_, at) => `top/${'./'.repeat(1_900)}${at}`)
  const entries = ['top', ...folders].flatMap((name): readonly Given[] => [
    { name, kind: 'folder', mode: 0o755 },
    { name: `${name}/file` },
  ])
  const getTime = (name = ''): number => lstatSync(join(root, 'data', name)).mtimeMs

  await expect(unpack(root, '/data', archive(...entries, { name: '../out' }))).rejects.toThrow()
  expect(getTime(folders[0])).toBe(1_000)

  rmSync(join(root, 'data/top'), { recursive: true })
  await unpack(root, '/data', archive(...entries, { name: 'top/last' }))
  expect(new Set(['top', ...folders].map(getTime))).toEqual(new Set([1_000]))
})
