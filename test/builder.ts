/**
 * A fake image builder for tests. It keeps images in memory, and its commands succeed without doing
 * anything.
 */
import { execFile } from 'node:child_process'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { newStepContainer } from '../api/shape/standalone/standalone-step.ts'
import type { ConfinedLimits } from '../engine/builds/confined-builds.ts'
import type { HostPrograms } from '../engine/builds/context.ts'
import type { BuildKitInputs, BuildRequest } from '../engine/builds/local-builds.ts'
import { NodeBuilds } from '../engine/builds/node-builds.ts'
import { STEP_LABEL } from '../engine/containerd/labels.ts'
import { newestSteps } from '../engine/images/build-images.ts'
import type {
  BuildImage,
  BuildStep,
  ImageBuild,
  ImageBuilding,
} from '../engine/runtime/image-building.ts'
import type { NodeStandalone } from '../engine/standalone/standalone-containers.ts'
import type { ImagePlatform } from '../lib/docker/platform.ts'
import { KeyedLock } from '../lib/io/keyed-lock.ts'
import type { JsonObject } from '../lib/json/json.ts'
import { TestImages } from './images.ts'
import { newTestStandalone, TestStandaloneRuntime } from './standalone-runtime.ts'
import { TestVolumes } from './volumes.ts'

const BASE = { id: idOf('base'), name: 'docker.io/library/base:latest' }
const PLATFORM = { os: 'linux', architecture: 'amd64', variant: '' }
const CHECK = { Test: ['CMD', 'a'], Interval: 5e9 }

/** An implementation of `HostPrograms` that really runs each command on the test machine. */
export const host: HostPrograms = {
  run: ([program = '', ...args]) =>
    new Promise((resolve) => {
      execFile(program, args, (error, stdout, stderr) =>
        resolve({ exitCode: error === null ? 0 : Number(error.code) || 2, stdout, stderr }),
      )
    }),
}

function idOf(text: string): string {
  return `sha256:${hash('sha256', text)}`
}

/**
 * A fake image store for builds, which records the result of each build step in memory without
 * creating any files.
 */
export class TestBuilding implements ImageBuilding, ImageBuild {
  platform: ImagePlatform = PLATFORM
  /** If set, steps such as COPY really change the files in this folder. */
  changedRoot: string | undefined
  readonly steps: (BuildStep & BuildImage)[] = []
  /** The IDs of images that were removed during a build. */
  readonly removed: Set<string> = new Set()

  /** The image ID for each tag that a build has created. */
  readonly names: Map<string, string> = new Map()
  /** The directory that all fake images share as their file system. */
  readonly #folder: string

  constructor(folder: string) {
    this.#folder = folder
  }

  open(): ImageBuild {
    return this
  }

  async listSteps(): Promise<ReadonlyMap<string, BuildImage>> {
    // Return the intermediate images in reverse order, so that tests cannot depend on getting them
    // in creation order. The real image store makes no such guarantee.
    const images = this.steps.map(({ name, key, id }, at) => ({
      name,
      labels: new Map([[STEP_LABEL, `${key} ${id} ${at}`]]),
    }))
    return newestSteps(images.toReversed())
  }

  async find(name: string): Promise<BuildImage | undefined> {
    const id = this.names.get(name)
    return id ? { id, name } : [BASE, ...this.steps].find((image) => image.name === name)
  }

  async keep({ id }: BuildImage): Promise<boolean> {
    return !this.removed.has(id)
  }

  async isShared({ id }: BuildImage): Promise<boolean> {
    return id === BASE.id
  }

  async read({ id }: BuildImage): Promise<JsonObject> {
    const config = this.steps.find((step) => step.id === id)?.config ?? { Healthcheck: CHECK }
    const rootfs = { type: 'layers', diff_ids: [] }
    return { architecture: 'amd64', os: 'linux', rootfs, config }
  }

  async tag({ id }: BuildImage, name: string): Promise<void> {
    this.names.set(name, id)
  }

  async add(step: BuildStep): Promise<BuildImage> {
    if (step.files.kind === 'change' && this.changedRoot !== undefined)
      await step.files.change(this.changedRoot)
    const id = idOf(String(this.steps.length))
    const image = { id, name: `unnamed.invalid/image@${id}` }
    this.steps.push({ ...step, ...image })
    return image
  }

  async withImageRoot<T>(
    _image: BuildImage | undefined,
    use: (root: string) => Promise<T>,
  ): Promise<T> {
    return use(this.#folder)
  }

  async close(): Promise<void> {}
}

export type TestBuilder = {
  readonly builds: NodeBuilds
  readonly building: TestBuilding
  readonly standalone: NodeStandalone
  readonly images: TestImages
  readonly volumes: TestVolumes
}

/** Opens an image builder for tests. `onRun` is called while a RUN instruction is executing. */
export async function openTestBuilder(
  folder: string,
  onRun: (containerId: string) => unknown = () => undefined,
  confinedLimits?: ConfinedLimits,
): Promise<TestBuilder> {
  const runtime = new TestStandaloneRuntime()
  const standalone = newTestStandalone(runtime)
  await standalone.open()
  const parts = {
    building: new TestBuilding(folder),
    standalone,
    images: new TestImages(),
    volumes: new TestVolumes(),
  }
  const builds = new NodeBuilds({
    ...parts,
    host,
    confinedLimits,
    locks: new KeyedLock(),
    newStepContainer,
    directory: join(folder, 'loading'),
    secretDirectory: join(folder, 'secrets'),
    inspection: {
      attach: async (id) => ({
        copyOutput: async () => {
          await onRun(id)
          runtime.end(id, 0)
        },
        close: async () => undefined,
      }),
    },
  })
  return { ...parts, builds }
}

/** Returns a request for the classic builder, with these options. */
export function newBuildRequest(options: Partial<BuildRequest>): BuildRequest {
  return {
    context: undefined,
    dockerfile: 'Dockerfile',
    names: [],
    args: new Map(),
    labels: new Map(),
    target: '',
    platform: '',
    usesCache: true,
    pulls: false,
    removal: 'after-success',
    hostConfig: {},
    findAuth: async () => '',
    buildKit: undefined,
    cacheSources: [],
    ...options,
  }
}

/** Returns the inputs of a build that follows BuildKit's rules and has these secrets. */
export function newBuildKitInputs(secrets: Readonly<Record<string, string>> = {}): BuildKitInputs {
  return {
    dockerfileFolder: undefined,
    contexts: new Map(),
    mayOfferSsh: false,
    findSecret: async (id) => (secrets[id] === undefined ? undefined : Buffer.from(secrets[id])),
  }
}

/** Starts a web server for one test, and returns its URL. */
export async function serve(answer: RequestListener): Promise<string> {
  const server = createServer(answer).listen(0, '127.0.0.1')
  onTestFinished(() => server.close().closeAllConnections())
  await once(server, 'listening')
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}
