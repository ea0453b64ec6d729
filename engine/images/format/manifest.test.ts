/**
 * Tests the parsers for image manifests, indexes and configs, and the selection of an image by
 * platform.
 */
import { expect, test } from 'vitest'
import {
  findManifest,
  type IndexEntry,
  listChainIds,
  MEDIA_TYPES,
  matchesDigest,
  mediaTypeOf,
  mixesTypes,
  newManifest,
  parseImageConfig,
  parseIndex,
  parseManifest,
} from './manifest.ts'

const digest = (letter: string): string => `sha256:${letter.repeat(64)}`
const bytes = (value: unknown): Uint8Array => new TextEncoder().encode(JSON.stringify(value))

function entry(architecture: string, variant = '', os = 'linux'): IndexEntry {
  const platform = architecture === '' ? undefined : { os, architecture, variant }
  const found = { mediaType: '', digest: digest('a'), sizeBytes: 1 }
  return { ...found, platform, annotations: new Map() }
}

const amd64 = { os: 'linux', architecture: 'amd64', variant: '' }
const arm64 = { os: 'linux', architecture: 'arm64', variant: 'v8' }

test.each([
  [amd64, [entry('arm64'), entry('amd64')], 1],
  [amd64, [entry('amd64', '', 'windows'), entry('amd64')], 1],
  [amd64, [entry('386'), entry('arm64')], 0],
  [amd64, [entry('amd64', 'v2'), entry('arm64')], undefined],
  [{ ...amd64, variant: 'v3' }, [entry('amd64', 'v4'), entry('amd64', 'v2')], 1],
  [arm64, [entry('arm', 'v7'), entry('arm64', 'v8.0')], 1],
  [arm64, [entry('arm', 'v7'), entry('arm64', 'v8')], 1],
  [arm64, [entry('arm', 'v6'), entry('arm', 'v7')], 1],
  [arm64, [entry('amd64'), entry('arm64')], 1],
  [amd64, [entry('unknown', '', 'unknown'), entry('amd64')], 1],
  [amd64, [entry('')], 0],
  [amd64, [entry(''), entry('')], undefined],
])('findManifest on %j', (host, entries, expected) => {
  const wanted = expected === undefined ? undefined : entries[expected]

  expect(findManifest(entries, host)).toBe(wanted)
})

test('a new manifest on a base from Docker has only OCI media types', () => {
  const blob = (mediaType: string) => ({ mediaType, digest: digest('a'), sizeBytes: 1 })
  const mixed = {
    config: blob('application/vnd.docker.container.image.v1+json'),
    layers: ['.gzip', '', '.zstd'].map((end) => blob(`${MEDIA_TYPES.dockerLayer}${end}`)),
  }

  const written = parseManifest(newManifest(mixed).bytes, 'it')

  expect(written).toEqual({
    config: blob(MEDIA_TYPES.ociConfig),
    layers: ['+gzip', '', '+zstd'].map((end) => blob(`${MEDIA_TYPES.ociLayer}${end}`)),
  })
  expect(mixesTypes(MEDIA_TYPES.ociManifest, mixed)).toBe(true)
  expect(mixesTypes(MEDIA_TYPES.ociManifest, written)).toBe(false)
  expect(mixesTypes(MEDIA_TYPES.dockerManifest, mixed)).toBe(false)
})

test('listChainIds includes all lower layers in each ID', () => {
  // The expected ID of the second layer was computed with: printf 'sha256:aa… sha256:bb…' |
  // sha256sum
  const [first, second] = listChainIds([digest('a'), digest('b')])

  expect(first).toBe(digest('a'))
  expect(second).toMatch(/^sha256:[0-9a-f]{64}$/)
  expect(
    matchesDigest(new TextEncoder().encode(`${digest('a')} ${digest('b')}`), second ?? ''),
  ).toBe(true)
})

test('parseImageConfig reads the settings for containers, which are all optional', () => {
  const config = {
    architecture: 'amd64',
    os: 'linux',
    config: {
      Env: ['A=1'],
      Entrypoint: ['/e'],
      Cmd: null,
      User: 'web',
      WorkingDir: '/srv',
      Volumes: { '/b': {}, '/a': {} },
      StopSignal: 'SIGINT',
      Shell: ['/bin/ash', '-c'],
      Healthcheck: { Test: ['CMD', '/check'], Interval: 1_500_000_000, Retries: 2 },
    },
    rootfs: { diff_ids: [digest('a')] },
  }

  expect(parseImageConfig(bytes(config), 'it')).toMatchObject({
    env: ['A=1'],
    entrypoint: ['/e'],
    command: [],
    user: 'web',
    directory: '/srv',
    volumes: ['/a', '/b'],
    stopSignal: 'SIGINT',
    diffIds: [digest('a')],
    shell: ['/bin/ash', '-c'],
    healthcheck: { test: ['CMD', '/check'], intervalMs: 1_500, timeoutMs: 0, retries: 2 },
  })
  expect(parseImageConfig(bytes({}), 'it').healthcheck).toBeUndefined()
  expect(parseImageConfig(bytes({}), 'it')).toMatchObject({ env: [], diffIds: [] })
})

test('the error for an invalid document names it', () => {
  expect(() => parseManifest(new TextEncoder().encode('<html>'), 'the manifest')).toThrow(
    'the manifest is not a JSON object',
  )
  expect(() => parseManifest(bytes([]), 'the manifest')).toThrow('is not a JSON object')
  expect(() => parseManifest(bytes({ config: { digest: 'x' } }), 'the manifest')).toThrow(
    'the manifest has a descriptor without a valid digest and size',
  )
  expect(() => parseIndex(bytes({ manifests: [{ digest: '../../x' }] }), 'it')).toThrow(
    'without a valid digest',
  )
  expect(() => parseImageConfig(bytes({ rootfs: { diff_ids: ['x'] } }), 'it')).toThrow(
    'it has a layer without a valid digest',
  )
})

test('mediaTypeOf returns the declared media type', () => {
  expect(mediaTypeOf(bytes({ mediaType: 'x/y' }), 'it')).toBe('x/y')
  expect(mediaTypeOf(bytes({ manifests: [] }), 'it')).toContain('index')
  expect(mediaTypeOf(bytes({ layers: [] }), 'it')).toContain('image.manifest')
})

test('a manifest with too many layers is refused', () => {
  const layer = { digest: digest('a'), size: 1 }
  const manifest = (count: number): Uint8Array =>
    bytes({ config: layer, layers: Array(count).fill(layer) })

  expect(parseManifest(manifest(500), 'it').layers).toHaveLength(500)
  expect(() => parseManifest(manifest(501), 'it')).toThrow('it has more than 500 layers')
})
