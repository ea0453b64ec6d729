/**
 * Tests malicious images: layers that try to read or write outside their root, decompression bombs,
 * and falsified metadata. Nothing outside the image's own files may change, and a rejected image
 * must leave nothing behind.
 */
import { hash } from 'node:crypto'
import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { gzipSync } from 'node:zlib'
import { afterAll, beforeAll, expect, test } from 'vitest'
import {
  type BuiltImage,
  buildImage,
  busyboxLayer,
  formatTar,
  type ImageFile,
  imageFile,
  imageLink,
} from '../../deploy/quickstart/image.ts'
import { type ImageHost, newImage, openImageHost } from './image-host.ts'

type Json = Record<string, unknown>

let host: ImageHost
/** A host directory that no image may access. */
let outside: string

beforeAll(async () => {
  host = await openImageHost()
  outside = join(host.folder, 'outside')
  mkdirSync(outside)
  writeFileSync(join(outside, 'secret'), 'of the host')
  writeFileSync(join(outside, 'passwd'), 'intruder:x:0:0::/:/bin/sh\n')
})

afterAll(async () => {
  expect(readdirSync(outside).sort()).toEqual(['passwd', 'secret'])
  expect(readFileSync(join(outside, 'secret'), 'utf8')).toBe('of the host')
  await host.close()
})

const climb = (path: string): string => `${'../'.repeat(20)}${path.slice(1)}`

function build(layer: readonly ImageFile[], config: Json): BuiltImage {
  return buildImage({ name: 'hostile:1', layers: [busyboxLayer(), layer], config })
}

/** Starts a registry that returns this image for every name. */
async function serve({ blobs, manifest }: BuiltImage): Promise<string> {
  const address = await host.serve((request, response) => {
    const name = request.url?.split('/').at(-1) ?? ''
    const bytes = name.startsWith('sha256:') ? blobs.get(name) : manifest.bytes
    const from = Number(/^bytes=(\d+)-$/.exec(request.headers.range ?? '')?.[1] ?? 0)
    if (bytes === undefined) response.writeHead(404).end()
    else if (from > 0 && from >= bytes.length) response.writeHead(416).end()
    else response.end(bytes.subarray(from))
  })
  return `${address}/hostile:1`
}

/**
 * Returns a copy of the image with a tampered config or manifest. The digests are recomputed, so
 * that only the tampered values are wrong.
 */
function retell(
  image: BuiltImage,
  change: { config?: Json; manifest?: (json: Json) => Json },
): BuiltImage {
  const toBlob = (json: Json): BuiltImage['config'] => {
    const bytes = Buffer.from(JSON.stringify(json))
    return { bytes, digest: `sha256:${hash('sha256', bytes)}` }
  }
  const parse = (bytes: Uint8Array): Json => JSON.parse(new TextDecoder().decode(bytes))
  const config = toBlob({ ...parse(image.config.bytes), ...change.config })
  const described = { digest: config.digest, size: config.bytes.length }
  const told = { ...parse(image.manifest.bytes), config: described }
  const manifest = toBlob(change.manifest?.(told) ?? told)
  const blobs = new Map([...image.blobs, [config.digest, config.bytes]])
  return { ...image, config, manifest, blobs }
}

const layersOf = (manifest: Json): Json[] => manifest['layers'] as Json[]
const diffIdsOf = (image: BuiltImage): Json => ({
  rootfs: {
    type: 'layers',
    diff_ids: image.layers.map((layer) => `sha256:${hash('sha256', layer)}`),
  },
})

/** Checks that no layers or partly unpacked files of the image remain in containerd. */
async function expectNothingLeft(image: BuiltImage): Promise<void> {
  expect(await host.ctr('snapshots', 'list')).not.toContain('unpack-')
  expect(await host.ctr('content', 'active')).not.toContain('blob-')
  const kept = await host.ctr('content', 'list')
  // Blobs that are shared with the valid image `good:1`, such as the base layer, may remain in
  // containerd. All other blobs of the hostile image must be gone.
  const { blobs: good } = newImage('good:1', '')
  for (const name of image.blobs.keys()) if (!good.has(name)) expect(kept).not.toContain(name)
}

test('paths and links of a layer stay within its root', async () => {
  const image = build(
    [
      imageFile(climb(join(outside, 'climbed')), 'climbed '),
      imageLink('relative', climb(outside)),
      imageFile('relative/written', 'relative '),
      imageLink('absolute', outside),
      imageFile('absolute/through', 'absolute '),
      imageLink('first', 'second'),
      imageLink('second', '/absolute'),
      imageFile('first/chained', 'chained '),
      imageLink('secret', join(outside, 'secret')),
      imageFile('secret', 'overwritten '),
      imageFile('twice', 'first'),
      imageFile('twice', 'last '),
      imageFile('bin/raised', '#!/bin/sh\n', 0o4755),
    ],
    {
      Cmd: [
        'sh',
        '-c',
        `cd ${outside}; cat climbed written through chained /secret /twice; stat -c %a /bin/raised`,
      ],
    },
  )

  expect(await host.runOnce(await serve(image))).toBe(
    'climbed relative absolute chained overwritten last 4755',
  )
})

test.each([
  ['a hard link to a file of the host', [hardLink('stolen', '/etc/hostname')]],
  ['a hard link that climbs', [hardLink('stolen', climb('/etc/hostname'))]],
  ['a whiteout of its own folder', [imageFile('etc/.wh.', '')]],
  ['a whiteout of the folder above', [imageFile('etc/.wh...', '')]],
  ['a whiteout above the root', [imageFile('.wh...', '')]],
])('%s is refused', async (_, layer) => {
  const image = build(layer, { Cmd: ['true'] })

  await expect(host.runOnce(await serve(image))).rejects.toThrow('cannot be unpacked')

  await expectNothingLeft(image)
})

test('a device in a layer cannot be opened by containers or by other users of the host', async () => {
  const image = build([{ ...imageFile('memory', '1:1', 0o666), kind: 'device' }], {
    Cmd: ['sh', '-c', 'test -c /memory && head -c 1 /memory 2>&1'],
  })

  expect(await host.runOnce(await serve(image))).toContain('Operation not permitted')

  const { stateDirectory } = host.world.paths
  expect((statSync(stateDirectory).mode & 0o077).toString(8)).toBe('0')
})

test('users are looked up within the image, even if its /etc/passwd is a link', async () => {
  const told = { User: 'intruder', Cmd: ['id'] }
  const link = [imageLink('etc/passwd', join(outside, 'passwd'))]
  const device: readonly ImageFile[] = [{ ...imageFile('etc/passwd', '1:5'), kind: 'device' }]

  for (const layer of [link, device])
    await expect(host.runOnce(await serve(build(layer, told)))).rejects.toThrow('intruder')
})

test('an image gets only its own layers', async () => {
  const theirs = newImage('theirs:1', 'of somebody else')
  expect(await host.runOnce(await serve(theirs))).toBe('of somebody else')
  const thief = retell(newImage('thief:1', 'nothing'), {
    config: { author: 'thief', ...diffIdsOf(theirs) },
  })

  await expect(host.runOnce(await serve(thief))).rejects.toThrow('does not match its config')

  await expectNothingLeft(thief)
})

/** Returns a function that falsifies the last layer's size in an image manifest. */
const sized = (change: (size: number) => number) => (manifest: Json) => {
  const layers = layersOf(manifest)
  const last = layers.at(-1)
  return { ...manifest, layers: layers.with(-1, { ...last, size: change(Number(last?.['size'])) }) }
}

test.each([
  ['a layer shorter than it says', { manifest: sized((size) => size + 1) }, 'is shorter than'],
  ['a layer longer than it says', { manifest: sized((size) => size - 1) }, 'sent more than'],
  ['a layer beyond all limits', { manifest: sized(() => 2 ** 50) }, 'is larger than'],
  [
    'more layers than there can be',
    { manifest: (json: Json) => ({ ...json, layers: Array(501).fill(layersOf(json)[0]) }) },
    'has more than 500 layers',
  ],
  ['a config of other layers', { config: { rootfs: { diff_ids: [] } } }, 'does not list'],
  ['a config of 5 MB', { config: { history: 'x'.repeat(5 << 20) } }, 'larger than 4 MiB'],
  [
    'a manifest of 5 MB',
    { manifest: (json: Json) => ({ ...json, x: 'x'.repeat(5 << 20) }) },
    '4 MiB',
  ],
])('%s is refused', async (what, change, reason) => {
  const image = retell(newImage('liar:1', what), change)

  await expect(host.runOnce(await serve(image))).rejects.toThrow(reason)

  await expectNothingLeft(image)
})

test('a deeply nested manifest is refused', async () => {
  const image = newImage('deep:1', 'deep')
  const bytes = Buffer.from(
    `{"config":${'['.repeat((2 << 20) - 100)}${']'.repeat((2 << 20) - 100)}}`,
  )

  await expect(
    host.runOnce(await serve({ ...image, manifest: { digest: '', bytes } })),
  ).rejects.toThrow('without a valid digest')
})

/**
 * The most that a process's memory use may grow, in MB. A correct implementation needs far less.
 * Holding the unpacked image in memory would need far more.
 */
const GROWTH_MB_MAX = 128

test('a small layer that unpacks to 10 GB is cancelled at the limit without using much memory', async () => {
  const limits = { unpackedBytesMax: 256 << 20 }
  const bomb = newBomb()
  const reference = await serve(bomb)

  const growth = await host.growthOf(() =>
    expect(host.runOnce(reference, {}, { imageLimits: limits })).rejects.toThrow(
      `is larger than ${256 << 20} bytes when unpacked`,
    ),
  )

  expect(Math.max(growth.daemon, growth.containerd), JSON.stringify(growth)).toBeLessThan(
    GROWTH_MB_MAX,
  )
  await expectNothingLeft(bomb)
})

test('a layer of 500 MB with a wrong digest is refused without using much memory', async () => {
  const piece = Buffer.alloc(1e6)
  const digest = `sha256:${hash('sha256', 'something else')}`
  const image = retell(newImage('large:1', 'large'), {
    manifest: (json) => ({
      ...json,
      layers: [layersOf(json)[0], { ...layersOf(json)[1], digest, size: 500 * piece.length }],
    }),
  })
  const address = await host.serve((request, response) => {
    const name = request.url?.split('/').at(-1) ?? ''
    if (name === digest) Readable.from(Array(500).fill(piece)).pipe(response)
    else response.end(image.blobs.get(name) ?? image.manifest.bytes)
  })

  const growth = await host.growthOf(() =>
    expect(host.runOnce(`${address}/large:1`)).rejects.toThrow(
      `${digest} does not match its digest`,
    ),
  )

  expect(Math.max(growth.daemon, growth.containerd), JSON.stringify(growth)).toBeLessThan(
    GROWTH_MB_MAX,
  )
  // The invalid layer must be gone from containerd. The image's other parts are valid, so they may
  // stay cached for the next pull.
  for (const what of ['active', 'list'])
    expect(await host.ctr('content', what)).not.toContain(digest)
})

test('a layer of 100,000 files is cancelled at the limit', async () => {
  const files = Array.from({ length: 100_000 }, (_, at) => imageFile(`many/${at}`, ''))
  const image = build(files, { Cmd: ['true'] })
  const limits = { unpackedFilesMax: 20_000 }

  await expect(host.runOnce(await serve(image), {}, { imageLimits: limits })).rejects.toThrow(
    'is larger than 20000 files when unpacked',
  )

  await expectNothingLeft(image)
})

function hardLink(path: string, target: string): ImageFile {
  return { ...imageFile(path, target), kind: 'hard link' }
}

/**
 * Returns a decompression bomb: a small image that unpacks to two 5 GB files of zeros. The layer is
 * built by repeating one compressed chunk. This works because concatenated gzip streams are valid
 * gzip.
 */
function newBomb(): BuiltImage {
  const piece = gzipSync(Buffer.alloc(64 << 20))
  const headers = ['one', 'two'].map((name) => {
    const header = Buffer.from(formatTar([imageFile(name, '')]).subarray(0, 512))
    header.write(`${(5 * 2 ** 30).toString(8).padStart(11, '0')}\0`, 124)
    header.write('        ', 148)
    const sum = header.reduce((total, byte) => total + byte, 0)
    header.write(`${sum.toString(8).padStart(6, '0')}\0`, 148)
    return gzipSync(header)
  })
  const packed = Buffer.concat(headers.flatMap((header) => [header, ...Array(80).fill(piece)]))
  const image = newImage('bomb:1', 'bomb')
  const digest = `sha256:${hash('sha256', packed)}`
  const told = retell(image, {
    manifest: (json) => ({
      ...json,
      layers: [layersOf(json)[0], { ...layersOf(json)[1], digest, size: packed.length }],
    }),
  })
  return { ...told, blobs: new Map([...told.blobs, [digest, packed]]) }
}
