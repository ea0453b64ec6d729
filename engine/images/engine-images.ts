/**
 * Imports missing images from a Docker Engine on the same host, before any registry is tried. If a
 * tag in the Engine later points to a new image, the node imports the new image the next time the
 * tag is needed. An import never replaces an image that came from another source.
 */
import {
  formatReference,
  type ImageReference,
  parseReference,
} from '../../lib/docker/image-reference.ts'
import { SingleFlight } from '../../lib/io/single-flight.ts'
import type { Log } from '../../lib/log.ts'
import { type ContainerdClient, inNamespace } from '../containerd/client.ts'
import type { DockerEngine } from '../containerd/docker-engine.ts'
import { AIRGAP_LABEL, ENGINE_LABEL } from '../containerd/labels.ts'
import type { ContainerdImageStore } from './image-store.ts'

export type EngineImagesOptions = {
  readonly client: ContainerdClient
  readonly engine: DockerEngine
  readonly store: Pick<ContainerdImageStore, 'load'>
  readonly log: Log
}

export class EngineImages {
  readonly #options: EngineImagesOptions
  readonly #imports = new SingleFlight<boolean>()

  constructor(options: EngineImagesOptions) {
    this.#options = options
  }

  /**
   * Imports a missing or outdated image from the local Docker Engine, and returns whether it did.
   * Errors are logged, not thrown, because another node or a registry may have the image.
   */
  async importIfNeeded(name: string, signal: AbortSignal): Promise<boolean> {
    try {
      return await this.#imports.join(name, signal, (shared) => this.#import(name, shared))
    } catch (error) {
      if (signal.aborted) throw error
      this.#options.log.warn(
        { image: name, error: String(error) },
        'could not import the image from Docker',
      )
      return false
    }
  }

  async #import(name: string, signal: AbortSignal): Promise<boolean> {
    const { client, engine, store, log } = this.#options
    const reference = parseReference(name)
    const { digest } = reference
    const filters = [`name=="${name}"`, ...(digest ? [`target.digest=="${digest}"`] : [])]
    const [known] = (await client.images.list({ filters }, inNamespace())).images
    const knownId = known?.labels.get(ENGINE_LABEL)
    if (known !== undefined && (knownId === undefined || digest !== undefined)) return false
    const id = await engine.findImageId(nameInEngine(reference))
    if (id === undefined || id === knownId) return false
    const labels = new Map([[ENGINE_LABEL, id]])
    // An image requested by tag might be a local build that exists only in the Docker Engine. So
    // treat the image like one from `docker load`: it is never pruned, and other nodes can fetch it
    // from this node.
    if (digest === undefined) labels.set(AIRGAP_LABEL, name)
    await store.load(await engine.saveImage(id, signal), signal, { name, labels })
    log.info({ image: name, id }, 'imported the image from Docker')
    return true
  }
}

/**
 * Returns the name to use when looking up an image in the Docker Engine. The Engine takes a tag or
 * a digest, so the tag is dropped if the reference has both.
 */
function nameInEngine(reference: ImageReference): string {
  const { registry, repository, digest } = reference
  return digest === undefined ? formatReference(reference) : `${registry}/${repository}@${digest}`
}
