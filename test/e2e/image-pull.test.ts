/**
 * Tests pulling large images: layers download in parallel, a download resumes after a registry
 * crash, and progress is reported. This file also tests which images a node retains.
 */
import { hash, randomBytes } from 'node:crypto'
import { afterAll, beforeAll, expect, test } from 'vitest'
import {
  type BuiltImage,
  buildImage,
  busyboxLayer,
  imageFile,
  pushImage,
} from '../../deploy/quickstart/image.ts'
import type { ContainerdRuntime } from '../../engine/containers/containerd.ts'
import type { ImagePeer } from '../../engine/runtime/image-sharing.ts'
import type { PullProgress } from '../../engine/runtime/runtime.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { type ImageHost, type ImageRegistry, newImage, openImageHost } from './image-host.ts'

const forever: AbortSignal = new AbortController().signal

let host: ImageHost
let registry: ImageRegistry

beforeAll(async () => {
  host = await openImageHost()
  registry = await host.startRegistry('pulls')
})

afterAll(() => host.close())

/**
 * Returns a busybox image with one extra layer for each byte array in `noise`. Callers pass random
 * bytes, so that the layers cannot be compressed.
 */
function newLargeImage(name: string, noise: readonly Uint8Array[], Cmd: string[]): BuiltImage {
  const layers = noise.map((bytes, at) => [imageFile(`noise-${at}`, bytes)])
  return buildImage({ name, layers: [busyboxLayer(), ...layers], config: { Cmd } })
}

/**
 * Returns the blob whose digest is in the request's URL. For other URLs, it returns the image's
 * manifest.
 */
function bytesFor(image: BuiltImage, url = ''): Uint8Array {
  return image.blobs.get(url.split('/').at(-1) ?? '') ?? image.manifest.bytes
}

/** Returns the digest of the image's last layer. */
function lastLayer(image: BuiltImage): string {
  return [...image.blobs.keys()].at(-1) ?? ''
}

test('three layers are downloaded in parallel', async () => {
  const noise = Array.from({ length: 3 }, () => randomBytes(9))
  const image = newLargeImage('parallel:1', noise, ['echo', 'whole'])
  const layers = [...image.blobs.keys()].slice(-noise.length)
  const held: (() => void)[] = []
  const address = await host.serve((request, response) => {
    const name = request.url?.split('/').at(-1) ?? ''
    const answer = (): unknown => response.end(bytesFor(image, request.url))
    if (!layers.includes(name)) answer()
    else if (held.push(answer) === layers.length) for (const each of held) each()
  })

  expect(await host.runOnce(`${address}/parallel:1`)).toBe('whole')
})

test('a pull continues after a restart of its registry at 60 %', async () => {
  const noise = Array.from({ length: 3 }, () => randomBytes(6e6))
  const image = newLargeImage('killed:1', noise, ['sh', '-c', 'cat /noise-* | sha256sum'])
  await pushImage(`http://${registry.address}`, image)
  const sizeBytes = [...image.blobs.values()].reduce((sum, blob) => sum + blob.length, 0)
  let sentBytes = 0
  let restarted: Promise<void> | undefined
  const counted = await host.startCounter(registry.address, (bytes) => {
    sentBytes = bytes
    if (bytes < sizeBytes * 0.6 || restarted !== undefined) return
    registry.kill()
    restarted = registry.restart()
  })

  const said = await host.runOnce(`${counted}/killed:1`)

  expect(restarted).toBeDefined()
  expect(said).toBe(`${hash('sha256', Buffer.concat(noise))}  -`)
  // Check that the download resumed after the registry crashed, instead of starting over. Resuming
  // repeats only the data that was in transit. The crash came at 60%, so starting over would
  // transfer 1.6 times the image's size.
  expect(sentBytes / sizeBytes).toBeLessThan(1.35)
})

test('a layer whose resumed download is corrupt is refused and removed', async () => {
  const image = newLargeImage('changed:1', [randomBytes(2e6)], ['true'])
  const layer = lastLayer(image)
  const ranges: number[] = []
  const address = await host.serve((request, response) => {
    const bytes = bytesFor(image, request.url)
    if (request.url?.endsWith(layer) !== true) {
      response.end(bytes)
      return
    }
    const from = Number(/^bytes=(\d+)-$/.exec(request.headers.range ?? '')?.[1] ?? 0)
    ranges.push(from)
    const rest = Buffer.from(bytes.subarray(from))
    if (from === 0) {
      response.writeHead(200, { 'content-length': rest.length })
      response.write(rest.subarray(0, rest.length * 0.6), () => response.destroy())
      return
    }
    rest[rest.length - 1] = (rest.at(-1) ?? 0) ^ 1
    const range = `bytes ${from}-${bytes.length - 1}/${bytes.length}`
    response.writeHead(206, { 'content-range': range, 'content-length': rest.length }).end(rest)
  })

  const pulled = host.runOnce(`${address}/changed:1`)

  await expect(pulled).rejects.toThrow(`${layer} does not match its digest`)
  expect(Math.max(...ranges)).toBeGreaterThan(0)
  expect(await host.ctr('content', 'active')).not.toContain(layer)
  expect(await host.ctr('content', 'list')).not.toContain(layer)
})

test('tasks get the progress of their pull', async () => {
  const image = newLargeImage('slow:1', [randomBytes(4e6)], ['true'])
  const heard = Promise.withResolvers<PullProgress>()
  const address = await host.serve((request, response) => {
    const bytes = bytesFor(image, request.url)
    if (request.url?.endsWith(lastLayer(image)) !== true) {
      response.end(bytes)
      return
    }
    // Send the first part of the layer now. Hold back the rest until the runtime has reported its
    // download progress.
    response.write(bytes.subarray(0, 3.2e6))
    void heard.promise.then(() => response.end(bytes.subarray(3.2e6)))
  })

  await host.withRuntime({}, async (runtime) => {
    const task = host.newTask(`${address}/slow:1`)
    await runtime.prepare(task, forever, (progress) => {
      if (progress.bytes > 1.5e6) heard.resolve(progress)
    })
    await runtime.remove(task.id)
  })

  const { bytes, totalBytes } = await heard.promise
  expect(totalBytes).toBeGreaterThan(bytesFor(image, lastLayer(image)).length)
  expect(bytes).toBeLessThan(totalBytes)
})

function taskOf(serviceId: string, image: string): Task {
  return { ...host.newTask(`${registry.address}/${image}`), serviceId }
}

/**
 * Simulates a series of service updates, by preparing one task for each of `images` in turn. Each
 * task's container is removed before the next task is prepared. Returns the last task.
 */
async function update(serviceId: string, ...images: readonly string[]): Promise<Task> {
  return host.withRuntime({}, async (runtime) => {
    let last: Task | undefined
    for (const image of images) {
      await pushImage(`http://${registry.address}`, newImage(image, image))
      if (last !== undefined) await runtime.remove(last.id)
      last = taskOf(serviceId, image)
      await runtime.prepare(last, forever)
    }
    if (last === undefined) throw new Error('no images')
    return last
  })
}

test('a service’s last two images are kept, and unused ones are removed later', async () => {
  const web = await update('web', 'web:1', 'web:2', 'web:3')
  const gone = await update('gone', 'gone:1')
  const imageRetention = { lookMs: 50, unusedMsMax: 0, settledMs: 0 }

  await host.withRuntime({ imageRetention }, async (runtime) => {
    await runtime.remove(gone.id)
    await expect
      .poll(() => host.ctr('images', 'list', '-q'), { timeout: 60_000 })
      .not.toMatch(/web:1|gone:1/)
  })
  const kept = await host.ctr('images', 'list', '-q')
  const content = await host.ctr('content', 'list')
  await host.withRuntime({}, (runtime) => runtime.remove(web.id))

  expect(kept).toMatch(/web:2\n.*web:3/)
  expect(content).toContain(lastLayer(newImage('web:2', 'web:2')))
  expect(content).not.toContain(lastLayer(newImage('web:1', 'web:1')))
})

test('unused images are removed before a pull if the disk is too full', async () => {
  const old = await update('old', 'old:1')
  const used = await update('used', 'used:1')
  await pushImage(`http://${registry.address}`, newImage('next:1', 'next'))
  const imageRetention = { settledMs: 0, freeRatioMin: 2, freeRatioWanted: 2 }

  await host.withRuntime({ imageRetention }, async (runtime) => {
    await runtime.remove(old.id)
    const next = taskOf('next', 'next:1')
    await runtime.prepare(next, forever)
    const images = await host.ctr('images', 'list', '-q')
    for (const task of [next, used]) await runtime.remove(task.id)

    expect(images).toMatch(/next:1/)
    expect(images).toMatch(/used:1/)
    expect(images).not.toMatch(/old:1/)
  })
})

test('clean-ups spare a copy of a built image while a service may name it', async () => {
  /** Fetches an image from another node, and returns its name. Each pull finds the disk too full. */
  const copy = async (
    runtime: ContainerdRuntime,
    name: string,
    isBuilt: boolean,
  ): Promise<string> => {
    const image = newImage(name, name)
    const pinned = `${registry.address}/${name}@${image.manifest.digest}`
    const task = host.newTask(pinned)
    runtime.sharing.connect({ find: async () => ({ peers: [newPeer(image, isBuilt)] }) })
    await runtime.prepare(task, forever)
    await runtime.remove(task.id)
    return pinned
  }
  const list = async (): Promise<readonly string[]> =>
    (await host.ctr('images', 'list', '-q')).match(/\w+(?=@)/g)?.sort() ?? []
  const imageRetention = { settledMs: 0, freeRatioMin: 2, freeRatioWanted: 2 }

  const named = await host.withRuntime({ imageRetention }, async (runtime) => {
    runtime.sharing.askBeforeCleanUp(() =>
      Promise.reject(new SwarmError('unavailable', 'no manager')),
    )
    const first = await copy(runtime, 'named', true)
    await copy(runtime, 'pulled', false)
    await copy(runtime, 'unnamed', true)
    return first
  })
  expect(await list()).toEqual(['named', 'unnamed'])

  await host.withRuntime({ imageRetention }, async (runtime) => {
    runtime.sharing.askBeforeCleanUp(async () => [named])
    await copy(runtime, 'last', false)
    const pruning = runtime.images.remove(named, { force: true, isCleanUp: true })
    await expect(pruning).rejects.toThrow('a service may need')
    expect(await list()).toEqual(['last', 'named'])
    await runtime.images.remove(named, { force: true })
  })
  expect(await list()).toEqual(['last'])
})

test('a build on a full disk removes the superseded versions that no service needs', async () => {
  const imageRetention = { settledMs: 0, freeRatioMin: 2, freeRatioWanted: 2 }

  await host.withRuntime({ imageRetention }, async (runtime) => {
    runtime.sharing.askBeforeCleanUp(async () => ['docker.io/library/shop:1'])
    for (const key of ['1', '2', 'debug', '3', '4']) {
      const build = runtime.building.open(forever)
      const step = { parent: undefined, key, config: {}, author: '', createdBy: key }
      await build.tag(await build.add({ ...step, files: { kind: 'none' } }), `shop:${key}`)
      await build.close()
    }
  })

  const names = await host.ctr('images', 'list', '-q')
  expect(names.match(/(?<=shop:)\w+/g)).toEqual(['1', '3', '4', 'debug'])
  expect(names.match(/@sha256/g)).toHaveLength(4)
})

/** Returns another node that has the image. */
function newPeer(image: BuiltImage, isUnpublished: boolean): ImagePeer {
  return {
    nodeId: 'other',
    read: async ({ digest }) => ({
      digest,
      mediaType: '',
      isUnpublished,
      chunks: (async function* () {
        yield bytesFor(image, digest)
      })(),
    }),
  }
}
