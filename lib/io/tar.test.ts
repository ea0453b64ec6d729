/**
 * Tests that archives round-trip regardless of chunk size, and that invalid archives are refused.
 */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { readTar, type TarEntry, writeTar } from './tar.ts'

const name = fc
  .array(fc.stringMatching(/^[a-zäß .=0-9]{1,60}$/), { minLength: 1, maxLength: 4 })
  .map((parts) => parts.join('/'))
const common = {
  name,
  mode: fc.integer({ min: 0, max: 0o7777 }),
  uid: fc.integer({ min: 0, max: 2 ** 32 - 2 }),
  gid: fc.integer({ min: 0, max: 2 ** 32 - 2 }),
  modifiedMs: fc.integer({ min: 0, max: 4_000_000_000 }).map((seconds) => seconds * 1_000),
}
const file = fc
  .record({ ...common, data: fc.uint8Array({ maxLength: 1_500 }) })
  .map(({ data, ...entry }) => ({
    entry: { ...entry, kind: 'file', sizeBytes: data.length, target: '' } as const,
    data: [...data],
  }))
const other = fc
  .record({ ...common, kind: fc.constantFrom('folder', 'link', 'same'), target: name })
  .map(({ target, ...entry }) => ({
    entry: { ...entry, sizeBytes: 0, target: entry.kind === 'folder' ? '' : target },
    data: [],
  }))

type Given = { readonly entry: TarEntry; readonly data: readonly number[] }

async function write(given: readonly Given[]): Promise<Buffer> {
  const archive = writeTar(async ({ add }) => {
    for (const { entry, data } of given) await add(entry, [Uint8Array.from(data)])
  })
  return Buffer.concat(await all(archive))
}

async function all<T>(items: AsyncIterable<T>): Promise<readonly T[]> {
  const found: T[] = []
  for await (const item of items) found.push(item)
  return found
}

function* cut(bytes: Uint8Array, step: number): Generator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += step) yield bytes.subarray(at, at + step)
}

async function read(bytes: Uint8Array, step: number): Promise<readonly Given[]> {
  const found: Given[] = []
  for await (const { entry, data } of readTar(cut(bytes, step))) {
    const read: number[] = []
    for await (const piece of data) read.push(...piece)
    found.push({ entry, data: read })
  }
  return found
}

test('an archive reads back as it was written, in pieces of any size', async () => {
  const entries = fc.array(fc.oneof(file, other), { maxLength: 5 })
  await fc.assert(
    fc.property(entries, fc.integer({ min: 1, max: 3_000 }), async (given, step) => {
      expect(await read(await write(given), step)).toEqual(given)
    }),
  )
})

const one: Given = {
  entry: {
    name: 'a',
    kind: 'file',
    mode: 0o644,
    uid: 0,
    gid: 0,
    sizeBytes: 700,
    modifiedMs: 0,
    target: '',
  },
  data: Array.from({ length: 700 }, () => 1),
}

test('unread data are skipped', async () => {
  const parts = await all(readTar([await write([one, one])]))

  expect(parts.map(({ entry }) => entry.name)).toEqual(['a', 'a'])
})

test.each([
  ['no archive', () => new Uint8Array(512).fill(7)],
  ['one that ends in a header', (whole: Buffer) => whole.subarray(0, 300)],
  ['one that ends in the data of a file', (whole: Buffer) => whole.subarray(0, 700)],
  ['one without its end', (whole: Buffer) => whole.subarray(0, 1_536)],
])('%s is refused', async (_what, change) => {
  const bytes = change(await write([one]))

  await expect(read(bytes, 100)).rejects.toMatchObject({
    code: 'invalid-argument',
    message: expect.stringContaining('not a tar archive'),
  })
})

test.each([
  ['a path is longer', { name: 'a/'.repeat(3_000) }],
  ['a path contains a NUL', { name: `${'a'.repeat(200)}\0b` }],
  ['a has an invalid owner', { uid: 2 ** 40 }],
])('an entry that no file system can store is refused: %s', async (reason, change) => {
  const bytes = await write([{ ...one, entry: { ...one.entry, ...change } }])

  await expect(read(bytes, 100)).rejects.toThrow(reason)
})

test('errors of the source and the writer pass through unchanged', async () => {
  const error = new Error('away')
  async function* broken(): AsyncGenerator<Uint8Array> {
    yield (await write([one])).subarray(0, 600)
    throw error
  }
  const failing = writeTar(() => Promise.reject(error))

  await expect(all(readTar(broken()))).rejects.toBe(error)
  await expect(all(failing)).rejects.toBe(error)
})
