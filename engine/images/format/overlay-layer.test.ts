/** Tests how a tar archive of an overlayfs upper directory is converted into an image layer. */
import { expect, test } from 'vitest'
import { readTar } from '../../../lib/io/tar.ts'
import { toLayer } from './overlay-layer.ts'

const BLOCK = 512

/** Returns a tar entry with the header fields that `tar --format=pax` writes. */
function entry(name: string, type: string, data = ''): Buffer {
  const header = Buffer.alloc(BLOCK)
  header.write(name, 0)
  header.write('0000755\u00000000000\u00000000000\u0000', 100, 'latin1')
  header.write(data.length.toString(8).padStart(11, '0'), 124)
  header.write('00000000000', 136)
  header.write(' '.repeat(8), 148)
  header.write(type, 156)
  header.write('ustar\u000000', 257, 'latin1')
  header.write('0000000\u00000000000', 329, 'latin1')
  const sum = header.reduce((total, byte) => total + byte, 0)
  header.write(`${sum.toString(8).padStart(6, '0')}\u0000 `, 148, 'latin1')
  const body = Buffer.alloc(Math.ceil(data.length / BLOCK) * BLOCK)
  body.write(data)
  return Buffer.concat([header, body])
}

test('removed files and replaced folders are marked as in OCI layers', async () => {
  const long = `${'x'.repeat(60)}/${'y'.repeat(60)}`
  const archive = Buffer.concat([
    entry('./', '5'),
    entry('a/gone', '3'),
    entry('pax', 'x', '41 SCHILY.xattr.trusted.overlay.opaque=y\n'),
    entry('new/', '5'),
    entry('new/file', '0', 'hello'),
    entry('pax', 'x', `${long.length + 10} path=${long}\n`),
    entry('short', '3'),
    Buffer.alloc(2 * BLOCK),
  ])
  // Split the archive into chunks of 700 bytes, so that many tar entries cross a chunk boundary.
  const chunks = Array.from({ length: Math.ceil(archive.length / 700) }, (_, at) =>
    archive.subarray(at * 700, (at + 1) * 700),
  )
  const found: string[] = []
  for await (const { entry: each, data } of readTar(
    toLayer(
      (async function* () {
        yield* chunks
      })(),
    ),
  )) {
    const pieces: Uint8Array[] = []
    for await (const piece of data) pieces.push(piece)
    found.push(`${each.kind} ${each.name} ${Buffer.concat(pieces).toString()}`.trim())
  }

  expect(found).toEqual([
    'file a/.wh.gone',
    'folder new',
    'file new/.wh..wh..opq',
    'file new/file hello',
    `file ${long.replace('/y', '/.wh.y')}`,
  ])
})
