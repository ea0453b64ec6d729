/** Tests reading, indexing and unpacking tar archives with generated headers. */
import { lstatSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import * as fc from 'fast-check'
import { afterAll, expect, test } from 'vitest'
import { unpack } from '../../engine/files/unpack.ts'
import { indexTar } from '../../engine/images/format/tar.ts'
import {
  byteChanges,
  changeBytes,
  chunkSizes,
  cutChunks,
  formatRecipe,
  readOrRefuse,
  runOf,
} from '../../test/odd-input.ts'
import { SwarmError } from '../errors.ts'
import { readTar } from './tar.ts'

const BLOCK = 512
const top = mkdtempSync(join(tmpdir(), 'tsswarm-tar-'))
/** A folder beside the target, which no archive may change. */
const outside = join(top, 'outside')
mkdirSync(outside)
writeFileSync(join(outside, 'a'), 'a')
afterAll(() => rmSync(top, { recursive: true }))

const path = fc.constantFrom(
  'a',
  'b',
  'a/a',
  'a/b/c',
  'b/a',
  '.',
  '',
  '../outside',
  '../outside/a',
  'a/../../outside/b',
  outside,
  `${outside}/a`,
)
const oddValue = fc.oneof(
  path,
  fc.constantFrom('-1', '1e99', '9999999999999', '1.5', 'a\0b'),
  runOf(['a', '9', '/', '../']).map((run) => formatRecipe([run], 100_000)),
)
const paxRecord = fc
  .tuple(fc.constantFrom('path', 'linkpath', 'size', 'uid', 'gid', 'mtime', '__proto__'), oddValue)
  .map(([key, value]) => {
    const record = ` ${key}=${value}\n`
    return `${record.length + String(record.length + String(record.length).length).length}${record}`
  })
const oddRecords = runOf(['0', '1 ', '6 a=b\n', ' ']).map((run) => formatRecipe([run], 100_000))
const content = fc.oneof(
  {
    weight: 3,
    arbitrary: fc.tuple(fc.constantFrom('0', '1', '2', '2', '5', '6'), fc.constant('')),
  },
  fc.tuple(fc.constantFrom('0', '7', 'L', 'K'), oddValue),
  fc.tuple(fc.constantFrom('x', 'g'), fc.oneof(paxRecord, paxRecord, oddRecords)),
)
const entry = fc.record({
  name: path,
  target: path,
  content,
  changes: fc.option(byteChanges, { freq: 2 }),
})
const archive = fc
  .tuple(fc.array(entry, { maxLength: 6 }), fc.constantFrom(0, 0, 0, 1, 1_024, 1_100))
  .map(([entries, cutBytes]) => {
    const blocks = entries.map(({ name, target, content: [type, data], changes }) => {
      const plain = Buffer.alloc(BLOCK)
      const fields = {
        0: name,
        100: '0000755',
        124: data.length.toString(8),
        156: type,
        157: target,
        257: 'ustar\u000000',
      }
      for (const [at, value] of Object.entries(fields)) plain.write(value, Number(at))
      // The checksum is computed after the changes, so that the parser reads the changed fields.
      const header = changeBytes(plain, changes ?? []).fill(' ', 148, 156)
      header.write(
        `${header
          .reduce((sum, byte) => sum + byte, 0)
          .toString(8)
          .padStart(6, '0')}\0`,
        148,
      )
      return Buffer.concat([header, Buffer.from(data), Buffer.alloc(-data.length & (BLOCK - 1))])
    })
    const bytes = Buffer.concat([...blocks, Buffer.alloc(2 * BLOCK)])
    return bytes.subarray(0, Math.max(0, bytes.length - cutBytes))
  })

async function list(chunks: readonly Buffer[], readsData: boolean): Promise<unknown> {
  const result = await readOrRefuse(async () => {
    const found: unknown[] = []
    for await (const { entry, data } of readTar(chunks))
      found.push(entry, readsData && (await text(data)))
    return found
  })
  return result instanceof SwarmError ? result.code : result
}

test('any archive reads the same in any chunks, or is refused', async () => {
  await fc.assert(
    fc.property(archive, chunkSizes, fc.boolean(), async (bytes, sizes, readsData) => {
      expect(await list(cutChunks(bytes, sizes), readsData)).toEqual(await list([bytes], readsData))
    }),
    { numRuns: 60 },
  )
})

test('the index of any archive points into the archive', async () => {
  await fc.assert(
    fc.property(archive, async (bytes) => {
      writeFileSync(join(top, 'archive'), bytes)
      await using file = await open(join(top, 'archive'))
      const index = await readOrRefuse(() => indexTar(file, 'archive'))
      for (const { offset, sizeBytes } of index instanceof SwarmError ? [] : index.values())
        expect(offset + sizeBytes).toBeLessThanOrEqual(bytes.length)
    }),
  )
})

test('no archive changes anything outside its target', async () => {
  const describeOutside = () => [
    readdirSync(top),
    readdirSync(outside),
    [outside, join(outside, 'a')].map((each) => lstatSync(each, { bigint: true }).ctimeNs),
  ]

  await fc.assert(
    fc.property(archive, fc.boolean(), async (bytes, replacesKinds) => {
      const root = mkdtempSync(join(top, 'root-'))
      const before = describeOutside()
      await readOrRefuse(() => unpack(root, '/', Readable.from([bytes]), { replacesKinds }))
      expect(describeOutside()).toEqual(before)
      rmSync(root, { recursive: true })
    }),
    { numRuns: 150 },
  )
})
