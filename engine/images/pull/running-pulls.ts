/**
 * Tracks the image pulls that are in progress. containerd lists an image only after its pull has
 * finished. This tracking lets users see the progress of a pull. It also lets other nodes that need
 * the same image wait for this node's download, instead of using the registry.
 */
import type { LayerProgress } from '../../runtime/node-image.ts'
import type { Manifest } from '../format/manifest.ts'
import type { FetchedManifest } from '../registry/registry.ts'

export class RunningPull {
  /**
   * Whether the image is being pulled with registry credentials. If so, this node shares the
   * image's blobs only with nodes that also have credentials for the image.
   */
  readonly isPrivate: boolean
  /**
   * A list of the manifests received so far. For a multi-platform image, the index comes first,
   * followed by the manifest for the chosen platform.
   */
  readonly documents: FetchedManifest[] = []
  /** The digests of the image's config and layers. Undefined until the manifest arrives. */
  parts: ReadonlySet<string> | undefined
  /**
   * A function that returns the progress of each layer of the image. Undefined until the image's
   * layers are known.
   */
  findProgress: (() => readonly LayerProgress[]) | undefined

  constructor(isPrivate: boolean) {
    this.isPrivate = isPrivate
  }

  expect({ config, layers }: Manifest): void {
    this.parts = new Set([config, ...layers].map(({ digest }) => digest))
  }

  /**
   * Returns a number that grows whenever the pull makes progress. Other nodes use it to notice that
   * a pull is stuck.
   */
  measure(): number {
    const layers = this.findProgress?.() ?? []
    const known = this.documents.length + (this.parts === undefined ? 0 : 1)
    return layers.reduce((sum, { bytes, isUnpacked }) => sum + bytes + (isUnpacked ? 1 : 0), known)
  }
}

export class RunningPulls {
  readonly #pulls = new Map<string, Set<RunningPull>>()

  async run<T>(
    name: string,
    isPrivate: boolean,
    work: (pull: RunningPull) => Promise<T>,
  ): Promise<T> {
    const pull = new RunningPull(isPrivate)
    const same = this.#pulls.get(name) ?? new Set()
    this.#pulls.set(name, same.add(pull))
    try {
      return await work(pull)
    } finally {
      same.delete(pull)
      if (same.size === 0) this.#pulls.delete(name)
    }
  }

  list(name: string, digest: string | undefined): readonly RunningPull[] {
    if (digest === undefined) return [...(this.#pulls.get(name) ?? [])]
    return [...this.#pulls]
      .flatMap(([key, pulls]) => [...pulls].map((pull) => ({ key, pull })))
      .filter(({ key, pull }) => key === name || pull.documents[0]?.digest === digest)
      .map(({ pull }) => pull)
  }
}
