/** Tests which messages of a blob are compressed, and that the receiver gets the blob's bytes. */
import { randomBytes } from 'node:crypto'
import { Readable } from 'node:stream'
import { zstdCompressSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { emptyImagePart, type ImagePart } from '../../proto/gen/images.ts'
import { compressParts, decompressPart } from './compressed-parts.ts'

const TEXT = Buffer.from('a line of a program\n'.repeat(500))
const NOISE = randomBytes(10_000)

test.each([
  { name: 'text', chunks: [TEXT, TEXT], compressed: 2 },
  { name: 'noise', chunks: [NOISE, NOISE], compressed: 0 },
  {
    name: 'text after noise',
    chunks: [NOISE, ...Array(17).fill(TEXT)],
    compressed: 2,
  },
])('$name has $compressed compressed messages', async ({ chunks, compressed }) => {
  const parts: ImagePart[] = []
  for await (const part of compressParts(Readable.from(chunks))) parts.push(part)

  expect(parts.filter(({ zstd }) => zstd)).toHaveLength(compressed)
  const received = Buffer.concat(await Promise.all(parts.map(decompressPart)))
  expect(received.equals(Buffer.concat(chunks))).toBe(true)
})

test.each([
  { name: 'is no zstd', data: NOISE },
  { name: 'expands beyond the size of a message', data: zstdCompressSync(Buffer.alloc(5_000_000)) },
])('a message that $name is damaged', async ({ data }) => {
  await expect(decompressPart({ ...emptyImagePart, data, zstd: true })).rejects.toMatchObject({
    code: 'data-loss',
  })
})
