/**
 * Tests image naming on a node: how loaded images are named, and what happens when a name moves to
 * a newer image. An in-memory store stands in for containerd.
 */

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, describe, expect, test, vi } from 'vitest'
import { SwarmError } from '../../lib/errors.ts'
import { silentLog } from '../../lib/log.ts'
import { emptyImage } from '../../proto/gen/containerd/images.ts'
import { emptyDescriptor } from '../../proto/gen/containerd/types.ts'
import type { ContainerdClient } from '../containerd/client.ts'
import { AIRGAP_LABEL, BUILT_LABEL, STEP_LABEL } from '../containerd/labels.ts'
import type { FindBuiltName } from '../runtime/image-sharing.ts'
import { UNNAMED } from '../runtime/node-image.ts'
import { HeldImages } from './held-images.ts'
import { ContainerdImageStore, type ImageStoreOptions } from './image-store.ts'
import { type ImageRequest, Images, type ImagesOptions } from './images.ts'
import { Pruner } from './pruner.ts'
import type { Registry } from './registry/registry.ts'

const { signal } = new AbortController()
const HOUR_MS = 3_600_000
const OLD = `sha256:${'0a'.repeat(32)}`
const NEW = `sha256:${'0b'.repeat(32)}`
const PLATFORM = { os: 'linux', architecture: 'amd64', variant: '' }

type ImageRecord = {
  readonly name: string
  readonly labels: ReadonlyMap<string, string>
  readonly target: { readonly digest: string; readonly mediaType: string; readonly size: number }
}

const ends: (() => void)[] = []

afterEach(() => {
  for (const end of ends.splice(0)) end()
})

function record(name: string, digest: string, ...labels: readonly string[]): ImageRecord {
  const target = { digest, mediaType: 'application/vnd.oci.image.manifest.v1+json', size: 1 }
  return { name, labels: new Map(labels.map((label) => [label, 'x'])), target }
}

/**
 * Creates the image service under test, with a fake containerd that holds the images in `records`.
 * `freeRatioMin` is the fraction of the disk that must stay free. No disk can satisfy a value above
 * 1, so such a value forces pruning.
 */
function newImages(records: readonly ImageRecord[], freeRatioMin = 0) {
  const known = new Map(records.map((each) => [each.name, each]))
  const client = {
    images: {
      get: async ({ name }: ImageRecord) => {
        if (!known.has(name)) throw new SwarmError('not-found', name)
        return { image: known.get(name) }
      },
      list: async ({ filters }: { readonly filters: readonly string[] }) => ({
        images: [...known.values()].filter(({ target }) =>
          filters.every((filter) => filter.includes(target.digest)),
        ),
      }),
      create: async ({ image }: { readonly image: ImageRecord }) => {
        if (known.has(image.name)) throw new SwarmError('already-exists', image.name)
        known.set(image.name, image)
      },
      update: async ({ image }: { readonly image: ImageRecord }) => known.set(image.name, image),
      delete: async ({ name }: ImageRecord) => known.delete(name),
    },
    leases: { create: vi.fn(async () => ({})), delete: vi.fn(async () => ({})) },
    content: { info: async () => ({ info: { size: 1 } }), update: vi.fn() },
    containers: { listStream: async function* () {} },
  } as unknown as ContainerdClient
  const stateDirectory = mkdtempSync(join(tmpdir(), 'tsswarm-images-'))
  const pruner = new Pruner(client, {
    retention: {
      lookMs: HOUR_MS,
      settledMs: HOUR_MS,
      unusedMsMax: 168 * HOUR_MS,
      freeRatioMin,
      freeRatioWanted: freeRatioMin,
    },
    stateDirectory,
    log: silentLog,
  })
  ends.push(() => {
    pruner.close()
    rmSync(stateDirectory, { recursive: true })
  })
  const unpacker = { has: async () => false, unpack: vi.fn() }
  const options = {
    pruner,
    unpacker,
    platform: PLATFORM,
    log: silentLog,
  } as unknown as ImagesOptions
  const ask = vi.fn(() => Promise.reject(new SwarmError('not-found', 'the registry lacks it')))
  const registry = { fetchManifest: ask, listTags: ask } as unknown as Registry
  const images = new Images(client, registry, options)
  const store = new ContainerdImageStore(client, images, { registry } as ImageStoreOptions)
  return { images, store, ask, pruner, known, unpacker }
}

test('without image exchange, a loaded image cannot be resolved to a digest', async () => {
  const { images } = newImages([record('docker.io/library/shop:7', OLD, AIRGAP_LABEL)])

  await expect(images.resolveOwn('shop:7')).rejects.toMatchObject({
    code: 'already-exists',
    message: expect.stringContaining('shop:7'),
  })
})

test('a loaded tag is idle if no task has used it for a month, and no service names it', async () => {
  const loaded = ['idle:1', 'used:1', 'named:1'].map((name) => record(name, OLD, AIRGAP_LABEL))
  const { pruner } = newImages([...loaded, record('pulled:1', NEW)])
  pruner.askBeforeCleanUp(async () => ['named:1'])
  await pruner.markUsed('used:1', 'web')
  const listAfter = async (days: number): Promise<readonly string[]> => [
    ...(await pruner.listIdleTags(Date.now() + days * 24 * HOUR_MS)).keys(),
  ]

  expect(await listAfter(29)).toEqual(['idle:1'])
  expect(await listAfter(31)).toEqual(['idle:1', 'used:1'])
})

test('tasks that start together share one check of their image, unless its tag has moved', async () => {
  const name = 'docker.io/library/shop:7'
  const { images, pruner, known } = newImages([record(name, OLD, AIRGAP_LABEL)])
  const { promise, reject } = Promise.withResolvers<never>()
  const find = vi.spyOn(images.content, 'find').mockReturnValue(promise)
  const request = { image: 'shop:7', registryAuth: '', serviceId: 'web' }
  const ensure = (): Promise<void> =>
    expect(images.ensure(request, new AbortController().signal)).rejects.toThrow('is down')
  await pruner.markUsed(name, 'web')

  const early = [ensure(), ensure(), ensure()]
  await vi.waitFor(() => expect(find).toHaveBeenCalled())
  known.set(name, record(name, NEW, AIRGAP_LABEL))
  const late = ensure()
  await vi.waitFor(() => expect(find).toHaveBeenCalledTimes(2))
  reject(new Error('containerd is down'))
  await Promise.all([...early, late])

  expect(find.mock.calls.map(([digest]) => digest)).toEqual([OLD, NEW])
})

test("only a digest runs another stack's build, and the node reports that stack", async () => {
  const name = 'docker.io/library/shop:7'
  const records = [
    record(name, OLD, AIRGAP_LABEL, BUILT_LABEL),
    record(`docker.io/library/shop@${OLD}`, OLD),
  ]
  const { images, known } = newImages(records)
  const blob = { mediaType: 'application/vnd.oci.image.config.v1+json', digest: NEW, size: 1 }
  const Labels = { 'tsswarm.build.stack': 'shop', 'tsswarm.built-for': 'blog' }
  const config = { ...PLATFORM, config: { Labels }, rootfs: { type: 'layers', diff_ids: [] } }
  vi.spyOn(images.content, 'find').mockImplementation(async (digest) =>
    Buffer.from(
      JSON.stringify(digest === OLD ? { schemaVersion: 2, config: blob, layers: [] } : config),
    ),
  )
  const run = (image: string, stack: string | undefined) =>
    images.ensure({ image, registryAuth: '', serviceId: 'web', stack }, signal)

  for (const stack of ['blog', 'shop-pr-1', ''])
    await expect(run('shop:7', stack)).rejects.toThrow('was built for another stack')
  await Promise.all([run('shop:7', 'shop'), run('shop:7', undefined), run(`shop@${OLD}`, 'blog')])
  const held = await new HeldImages(images).list([
    { ...emptyImage, ...records[0], target: { ...emptyDescriptor, ...records[0]?.target } },
  ])
  expect(held.loadedImages).toMatchObject([{ origin: { stack: 'shop' } }])

  known.set(name, record(name, OLD, AIRGAP_LABEL))
  await run('shop:7', 'blog')
})

test('a digest that no registry has is unpacked from the stored image of another name', async () => {
  const { images, unpacker } = newImages([record('docker.io/library/shop:7', OLD, AIRGAP_LABEL)])
  const blob = (type: string) => ({
    mediaType: `application/vnd.oci.image.${type}`,
    digest: NEW,
    size: 1,
  })
  const manifest = {
    schemaVersion: 2,
    config: blob('config.v1+json'),
    layers: [blob('layer.v1.tar')],
  }
  const config = { ...PLATFORM, rootfs: { type: 'layers', diff_ids: [NEW] } }
  vi.spyOn(images.content, 'find').mockImplementation(async (digest) =>
    Buffer.from(JSON.stringify(digest === OLD ? manifest : config)),
  )
  const request = { image: `shop@${OLD}`, registryAuth: '', serviceId: 'web' }

  expect(await images.ensure(request, new AbortController().signal)).toMatchObject({ chainId: NEW })
  expect(unpacker.unpack).toHaveBeenCalledOnce()
})

test('an imported image that gets its first name is kept like a loaded one', async () => {
  const { images, known } = newImages([record(`${UNNAMED}@${OLD}`, OLD)])

  await images.tag(`${UNNAMED}@${OLD}`, 'shop:7')

  expect(known.get('docker.io/library/shop:7')?.labels.has(AIRGAP_LABEL)).toBe(true)
})

test('a user can prune a built image, but not a loaded one', async () => {
  const loaded = record('docker.io/library/db:1', NEW, AIRGAP_LABEL)
  const { images, pruner, known } = newImages([record(`${UNNAMED}@${OLD}`, OLD), loaded])

  await images.tag(`${UNNAMED}@${OLD}`, 'shop:7')
  known.delete(`${UNNAMED}@${OLD}`)
  await images.tag('docker.io/library/shop:7', 'shop:8')
  await images.tag(loaded.name, 'db:2')

  expect([...(await pruner.listKept())]).toEqual([loaded.name, 'docker.io/library/db:2'])
})

test('the newest build is never removed automatically, even if the disk is full', async () => {
  const built = record('docker.io/library/shop:7', OLD, AIRGAP_LABEL, BUILT_LABEL)
  const { pruner, known } = newImages([built], 2)

  await pruner.markUnused(built.name)
  await pruner.prune()

  expect(known.has(built.name)).toBe(true)
})

describe('old builds', () => {
  const SHOP = 'docker.io/library/shop'
  const digestAt = (at: number): string => `sha256:${String(at).repeat(64)}`

  /** Builds the tags in their order, and returns those that are left after a clean-up. */
  async function prune(
    tags: string,
    prepare: (parts: ReturnType<typeof newImages>) => unknown = () => undefined,
    freeRatioMin = 2,
  ) {
    const records = tags.split(' ').flatMap((text, at) => {
      const [tag, origin] = text.split('=')
      const labels = origin === 'loaded' ? [AIRGAP_LABEL] : [AIRGAP_LABEL, BUILT_LABEL]
      const time = { seconds: at, nanos: 0 }
      const step = record(`${UNNAMED}@${digestAt(at)}`, digestAt(at), STEP_LABEL)
      const tagged = record(`${SHOP}:${tag}`, digestAt(origin === 'first' ? 0 : at), ...labels)
      return [
        ...(origin === 'committed' || origin === 'first' ? [] : [{ ...step, createdAt: time }]),
        { ...tagged, createdAt: time, updatedAt: time },
      ]
    })
    const parts = newImages(records, freeRatioMin)
    await prepare(parts)
    for (const name of parts.known.keys()) await parts.pruner.markUnused(name)
    await parts.pruner.prune()
    const names = [...parts.known.keys()]
    const left = names.flatMap((name) => (name.includes('@') ? [] : name.slice(SHOP.length + 1)))
    return { left: left.join(' '), steps: names.filter((name) => name.startsWith(UNNAMED)).length }
  }

  test.each([
    ['1 2 3', '3'],
    ['3 v1.2.0', 'v1.2.0'],
    ['main-3f9c2a1 main-7654321 3f9c2a1b', 'main-7654321 3f9c2a1b'],
    ['1-alpine 1-debian 2-alpine', '1-debian 2-alpine'],
    ['prod debug latest py310 py311', 'prod debug latest py310 py311'],
    ['1=loaded 2=committed 3 4', '1 2 4'],
    ['1 2=loaded', '1 2'],
    ['1 2 3 1.0.1=first', '1 3 1.0.1'],
  ])('of the tags %s, a full disk leaves %s', async (tags, left) => {
    expect(await prune(tags)).toMatchObject({ left })
  })

  test('go with their last steps, and the managers hear of it', async () => {
    const told = vi.fn(async () => undefined)

    const result = await prune('1 2 3', ({ images }) =>
      vi.spyOn(images, 'tagsChanged').mockImplementation(told),
    )

    expect(result).toEqual({ left: '3', steps: 1 })
    expect(told).toHaveBeenCalledOnce()
  })

  test('stay for a week while there is room', async () => {
    expect(await prune('1 2', undefined, 0)).toEqual({ left: '1 2', steps: 2 })
  })

  test('stay while a service needs them, or the managers cannot say', async () => {
    const down = new SwarmError('unavailable', 'no manager')

    expect(
      await prune('1 2 3', ({ pruner }) => pruner.askBeforeCleanUp(async () => [`${SHOP}:1`])),
    ).toEqual({ left: '1 3', steps: 2 })
    expect(
      await prune('1 2 3', ({ pruner }) => pruner.askBeforeCleanUp(() => Promise.reject(down))),
    ).toEqual({ left: '1 2 3', steps: 3 })
  })

  test('go after a week, unless a task has used them by digest since', async () => {
    const pinned = record(`${SHOP}@${digestAt(0)}`, digestAt(0))
    const age = async ({ known, pruner }: ReturnType<typeof newImages>): Promise<void> => {
      const clock = vi.spyOn(Date, 'now').mockReturnValue(Date.now() - 169 * HOUR_MS)
      for (const name of known.keys()) await pruner.markUsed(name, undefined)
      clock.mockRestore()
      known.set(pinned.name, pinned)
    }

    expect(await prune('1 2 3', age, 0)).toEqual({ left: '1 3', steps: 2 })
  })
})

test.each([
  ['stays while there is room', 0, true],
  ['is removed at once if the disk is full', 2, false],
])('an image that has lost its tag %s', async (_, freeRatioMin, isKept) => {
  const records = [record('docker.io/library/web:1', OLD), record('docker.io/library/new:1', NEW)]
  const { images, pruner, known } = newImages(records, freeRatioMin)

  await images.tag('docker.io/library/new:1', 'web:1')
  await pruner.prune()

  expect(known.get('docker.io/library/web:1')?.target.digest).toBe(NEW)
  expect(known.has(`docker.io/library/web@${OLD}`)).toBe(isKept)
})

describe.each<
  [string, (parts: ReturnType<typeof newImages>, request: ImageRequest) => Promise<unknown>]
>([
  ['a pull', ({ images }, request) => images.pull(request, signal)],
  ['a lookup of the digest', ({ images }, request) => images.resolve(request)],
  ['a list of the tags', ({ store }, request) => store.listTags(request, signal)],
  ['a task without image exchange', ({ images }, request) => images.ensure(request, signal)],
])('%s', (_, run) => {
  const built: FindBuiltName = async () => ({ whereabouts: 'only on h2' })
  const unknown: FindBuiltName = () => Promise.reject(new SwarmError('unavailable', 'no answer'))

  test.each<[string, string, FindBuiltName, string, number]>([
    ['names the node of a build', 'shop:7', built, 'built in the swarm and is only on h2', 0],
    ['needs the answer of a manager', 'shop:7', unknown, 'no manager says whether', 0],
    ['asks Docker Hub for other names', 'web', async () => ({ whereabouts: '' }), 'lacks it', 1],
    [
      'needs no manager for other registries',
      'registry-1.docker.io/library/web',
      unknown,
      'lacks it',
      1,
    ],
  ])('%s', async (_, image, findBuiltName, message, requests) => {
    const parts = newImages([])
    parts.images.hub.askWith(findBuiltName)

    await expect(run(parts, { image, registryAuth: '', serviceId: 'web' })).rejects.toThrow(message)
    expect(parts.ask).toHaveBeenCalledTimes(requests)
  })
})
