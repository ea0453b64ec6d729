/**
 * Tests decompression of archives in each supported format. The xz and bzip2 cases use the host's
 * binaries.
 */
import { execFileSync, spawn } from 'node:child_process'
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { gzipSync, zstdCompressSync } from 'node:zlib'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import type { Host } from '../runtime/host.ts'
import { decompress } from './compression.ts'

/** Make the archive larger than a pipe buffer, so that decompression takes more than one step. */
const ARCHIVE = Buffer.from('archive '.repeat(100_000))
let folder: string

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'tsswarm-compression-'))
})

afterEach(() => {
  rmSync(folder, { recursive: true })
})

const run: Host['run'] = async ([name = '', ...args]) => {
  const child = spawn(name, args, { stdio: ['ignore', 'pipe', 'pipe'] })
  const ended = new Promise<number>((resolve) => {
    child.on('close', (code, signal) => resolve(code ?? (signal === null ? 1 : 128)))
  })
  const [stdout, stderr] = await Promise.all([text(child.stdout), text(child.stderr)])
  return { exitCode: await ended, stdout, stderr }
}

/** Returns the unpacked file, or undefined if the archive was not compressed. */
async function unpack(
  packed: Uint8Array,
  { signal = new AbortController().signal, ...host }: Partial<Host> & { signal?: AbortSignal } = {},
): Promise<Buffer | undefined> {
  const path = join(folder, 'packed')
  writeFileSync(path, packed)
  const isPacked = await decompress(path, join(folder, 'plain'), { host: { run, ...host }, signal })
  return isPacked ? readFileSync(join(folder, 'plain')) : undefined
}

test.each([
  ['gzip', gzipSync(ARCHIVE)],
  ['zstd', zstdCompressSync(ARCHIVE)],
  ['xz', execFileSync('xz', ['-c'], { input: ARCHIVE })],
  ['bzip2', execFileSync('bzip2', ['-c'], { input: ARCHIVE })],
])('%s is unpacked', async (_name, packed) => {
  expect(ARCHIVE.equals((await unpack(packed)) ?? Buffer.alloc(0))).toBe(true)
  expect(readdirSync(folder).sort()).toEqual(['packed', 'plain'])
})

test('an uncompressed archive is left as it is', async () => {
  expect(await unpack(Buffer.from('index.json'))).toBeUndefined()
  expect(await unpack(Buffer.from(''))).toBeUndefined()
})

test('a damaged archive is refused with the decompressor’s error message', async () => {
  const damaged = execFileSync('xz', ['-c'], { input: ARCHIVE }).subarray(0, 60)

  await expect(unpack(damaged)).rejects.toThrow(/^the archive cannot be unpacked: xz: /)
})

test('the error for a missing program names its package', async () => {
  const withoutPrograms: Host['run'] = (argv) =>
    run(argv.map((word) => word.replaceAll('bzip2', 'no-such-program')))

  await expect(
    unpack(execFileSync('bzip2', ['-c'], { input: ARCHIVE }), { run: withoutPrograms }),
  ).rejects.toThrow(
    'compressed with bzip2, which this node does not have: install the package bzip2',
  )
})

test('an aborted import stops the decompressor', async () => {
  const packed = execFileSync('xz', ['-c'], { input: ARCHIVE })

  // An aborted call must not return until its decompression program has exited.
  await expect(unpack(packed, { signal: AbortSignal.abort() })).rejects.toThrow('aborted')
  expect(readdirSync(folder).filter((name) => name.startsWith('plain.'))).toEqual([])
})

test('a decompressor that starts after the abort ends too', async () => {
  const packed = execFileSync('xz', ['-c'], { input: ARCHIVE })
  const isPipeOpen = () => execFileSync('ls', ['-l', `/proc/${process.pid}/fd`]).includes(folder)
  const startLate: Host['run'] = async (argv) => {
    if (argv[0] === 'sh') await vi.waitUntil(() => !isPipeOpen(), { timeout: 60_000 })
    return run(argv)
  }

  await expect(unpack(packed, { signal: AbortSignal.abort(), run: startLate })).rejects.toThrow(
    'aborted',
  )
})

test('xz is stopped when its output exceeds the limit', async () => {
  const path = join(folder, 'packed')
  writeFileSync(path, execFileSync('xz', ['-c'], { input: ARCHIVE }))
  const options = { host: { run }, signal: new AbortController().signal, bytesMax: 1_000 }

  await expect(decompress(path, join(folder, 'plain'), options)).rejects.toMatchObject({
    code: 'resource-exhausted',
  })
})

test.each([
  ['gzip', gzipSync(ARCHIVE).fill(0xff, 10)],
  ['cut gzip', gzipSync(ARCHIVE).subarray(0, 60)],
  ['zstd', zstdCompressSync(ARCHIVE).fill(0xff, 4)],
])('damaged %s data is refused', async (_name, damaged) => {
  await expect(unpack(damaged)).rejects.toMatchObject({ code: 'invalid-argument' })
})
