/** Tests that a sealed file opens to the same bytes, and that each kind of fault gets its own error. */
import { randomBytes } from 'node:crypto'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { expect, test } from 'vitest'
import { parseJsonObject } from '../../lib/json/json.ts'
import {
  CHUNK_BYTES,
  encodeHeader,
  getSealedBytes,
  HEADER_BYTES,
  seal,
  unseal,
} from './envelope.ts'

const PASSWORD = Buffer.from('correct horse')
const CHEAP = { N: 2, r: 1, p: 1 }
const FULL_CHUNK = CHUNK_BYTES - 20

function sealAll(plain: Buffer): Promise<Buffer> {
  return buffer(seal(Readable.from([plain]), PASSWORD, CHEAP))
}

function open(file: Buffer, password = PASSWORD): Promise<Buffer> {
  return buffer(unseal(Readable.from([file.subarray(0, 7), file.subarray(7)]), password))
}

const plain = randomBytes(2 * CHUNK_BYTES)
const file = await sealAll(plain)

function withFields(changed: object): Buffer {
  const fields = parseJsonObject(file.subarray(15, HEADER_BYTES - 32), 'the header')
  return Buffer.concat([encodeHeader({ ...fields, ...changed }), file.subarray(HEADER_BYTES)])
}

test.each([0, 1, FULL_CHUNK - 1, FULL_CHUNK, FULL_CHUNK + 1, 2 * FULL_CHUNK])(
  'a file with %i bytes has the announced size, and opens to the same bytes',
  async (length) => {
    const sealed = await sealAll(plain.subarray(0, length))

    expect(sealed.length).toBe(getSealedBytes(length))
    expect((await open(sealed)).equals(plain.subarray(0, length))).toBe(true)
  },
)

test('a file shows nothing of its contents, and no two files share a key', async () => {
  const other = await sealAll(plain)

  expect(file.includes(plain.subarray(0, 16))).toBe(false)
  expect(other.includes(file.subarray(HEADER_BYTES, HEADER_BYTES + 16))).toBe(false)
})

test('a wrong password is named', async () => {
  await expect(open(file, Buffer.from('correct horsE'))).rejects.toThrow(
    'password of the backup is wrong',
  )
})

test.each([0, 9, 100, HEADER_BYTES, HEADER_BYTES + CHUNK_BYTES, file.length - 1])(
  'a file that ends after %i bytes is truncated',
  async (length) => {
    await expect(open(file.subarray(0, length))).rejects.toThrow(
      `truncated: it ends after ${length} bytes`,
    )
  },
)

test('a changed byte is damage, wherever it is', async () => {
  const places = [
    ...Array(HEADER_BYTES + 8).keys(),
    HEADER_BYTES + CHUNK_BYTES - 1,
    file.length - 99,
    file.length - 1,
  ]
  for (const place of places) {
    const changed = Buffer.from(file)
    changed.writeUInt8(changed.readUInt8(place) ^ 2, place)
    await expect(open(changed), `byte ${place}`).rejects.toThrow('the backup is damaged')
  }
})

test('chunks cannot be swapped, left out or added', async () => {
  const header = file.subarray(0, HEADER_BYTES)
  const chunk = (number: number): Buffer =>
    file.subarray(HEADER_BYTES + number * CHUNK_BYTES).subarray(0, CHUNK_BYTES)

  for (const order of [
    [1, 0, 2],
    [0, 2],
    [0, 1, 2, 2],
  ])
    await expect(open(Buffer.concat([header, ...order.map(chunk)]))).rejects.toThrow('is damaged')
})

test.each([
  [{ format: 2, version: '9.1.0' }, 'made by tsswarm 9.1.0, which is newer'],
  [{ scrypt: { N: 2 ** 30, r: 8, p: 1, salt: '00' } }, 'invalid values'],
  [{ scrypt: { N: 3, r: 8, p: 1, salt: '00' } }, 'invalid values'],
  [{ version: '0.0.0' }, 'it was changed between bytes 512'],
])('a header with a correct checksum and %j is refused', async (fields, message) => {
  await expect(open(withFields(fields))).rejects.toThrow(message)
})

test('another kind of file is named as such', async () => {
  await expect(open(Buffer.from('services: {}\n'))).rejects.toThrow('not a tsswarm backup')
})

test('an appendix follows the contents, and must have the size that the header names', async () => {
  const start = await buffer(seal(Readable.from([Buffer.from('sealed ')]), PASSWORD, CHEAP, 5))
  const openWith = (appendix: string): Promise<Buffer> =>
    open(Buffer.concat([start, Buffer.from(appendix)]))

  expect(String(await openWith('plain'))).toBe('sealed plain')
  await expect(openWith('plai')).rejects.toThrow('truncated')
  await expect(openWith('plains')).rejects.toThrow('other data follows its end')
  await expect(open(withFields({ appendixBytes: 1 }))).rejects.toThrow('damaged')
})
