/**
 * Knows the images that were built or loaded in the swarm: which nodes have one, which build a tag
 * means, and whether a registry is asked about it. It reads the descriptions of all nodes, also of
 * those that are down. `copies.ts` decides where such images are copied to.
 */
import {
  DOCKER_HUB,
  findReference,
  formatReference,
  type ImageReference,
} from '../../../lib/docker/image-reference.ts'
import { isOfficialImage } from '../../../lib/docker/official-images.ts'
import type { LoadedImage, Node } from '../../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import type { View } from '../../store/view.ts'
import { nameOfNode } from '../node.ts'
import { isBuilder } from './builders.ts'

export type HeldImage = { readonly node: Node; readonly image: LoadedImage }

const NAMED_NODES_MAX = 4

export class ImageHolders {
  readonly #view: View
  readonly #byDigest: ReadonlyMap<string, readonly HeldImage[]>
  readonly #byName: ReadonlyMap<string, readonly HeldImage[]>
  #deployed: ReadonlyMap<string, readonly ImageReference[]> | undefined

  constructor(view: View) {
    const all = [...view.nodes.list()].flatMap((node) => {
      const { loadedImages = [], imageCopies = [] } = node.description ?? {}
      return [...loadedImages, ...imageCopies].map((image) => ({ node, image }))
    })
    this.#view = view
    this.#byDigest = Map.groupBy(all, ({ image }) => image.digest)
    this.#byName = Map.groupBy(all, ({ image }) => image.name)
  }

  get isEmpty(): boolean {
    return this.#byDigest.size === 0
  }

  /** Returns the nodes that have the reference's digest, or its tag if it has no digest. */
  listNodes(reference: ImageReference): readonly Node[] {
    return [...new Set(this.#list(reference).map(({ node }) => node))]
  }

  /**
   * Returns the image that a reference means among the nodes' images. A builder's tag wins, and
   * then the one that was set last.
   */
  find(reference: ImageReference): HeldImage | undefined {
    const all = this.#list(reference)
    if (reference.digest !== undefined) return all[0]
    const trusted = all.filter((each) => isBuilder(each.node))
    const held = trusted.length > 0 ? trusted : all
    return [...held, ...this.#listOrphans(reference)].sort(newestFirst)[0]
  }

  /**
   * Returns the image that a reference means whatever its registry has. Builders are trusted with
   * every name. Another node decides only about a name that no registry has.
   */
  findPreferred(reference: ImageReference): HeldImage | undefined {
    const found = this.find(reference)
    if (found?.image.origin === undefined) return undefined
    if (reference.digest !== undefined) return this.isPrivate(reference) ? found : undefined
    if (found.image.name !== '' && found.image.origin.pushed) return undefined
    const isOfBuilder = (held: HeldImage): boolean =>
      isBuilder(held.node) && held.image.origin?.pushed === false
    if (this.#list(reference).some(isOfBuilder)) return found
    const isFree = isPlainName(reference) && !isOfficialImage(reference.repository)
    return isFree && found.image.origin.built ? found : undefined
  }

  /**
   * Returns the build of a node that is no builder, if it has a name such as `acme/web`. Docker Hub
   * may have that name, but must not learn it. So the tag means neither image.
   */
  findContested(reference: ImageReference): HeldImage | undefined {
    if (reference.registry !== DOCKER_HUB || isPlainName(reference) || reference.digest)
      return undefined
    const found = this.find(reference)
    return found !== undefined && this.isStray(found) ? found : undefined
  }

  /** Returns the newest image with this tag, if it does not count because of the node that built it. */
  findIgnored(reference: ImageReference): HeldImage | undefined {
    const [newest] = this.#list(reference).toSorted(newestFirst)
    const isIgnored =
      newest && this.isStray(newest) && this.pin(reference).digest !== newest.image.digest
    return isIgnored ? newest : undefined
  }

  /** Returns the nodes that would send a build which does not count, if they were asked for the tag. */
  listStrayNodes(reference: ImageReference): readonly Node[] {
    const { digest } = this.pin(reference)
    return this.#list(reference)
      .filter((held) => this.isStray(held) && held.image.digest !== digest)
      .map(({ node }) => node)
  }

  /** Whether a node that is no builder has built the image, and has not pushed it. */
  isStray(held: HeldImage): boolean {
    const { name, origin } = held.image
    return name !== '' && origin?.built === true && !origin.pushed && !isBuilder(held.node)
  }

  /** Adds the digest to a tag that means one of the nodes' images. */
  pin(reference: ImageReference): ImageReference {
    return { ...reference, digest: reference.digest ?? this.findPreferred(reference)?.image.digest }
  }

  /** Whether the name points to Docker Hub, although the image was built here and is not there. */
  isPrivate(reference: ImageReference): boolean {
    const pinned = this.pin(reference)
    if (pinned.registry !== DOCKER_HUB) return false
    if (pinned.digest === undefined) return this.findContested(reference) !== undefined
    const origins = this.#list(pinned).flatMap(({ image }) => image.origin ?? [])
    const mayBeThere = !isPlainName(pinned) && origins.some(({ pushed }) => pushed)
    return origins.some(({ built }) => built) && !mayBeThere
  }

  /** Returns the tags that nodes have for the reference's repository. */
  listTags(reference: ImageReference): readonly ImageReference[] {
    const start = `${reference.registry}/${reference.repository}:`
    return [...this.#byName.keys()]
      .filter((name) => name.startsWith(start))
      .flatMap((name) => findReference(name) ?? [])
  }

  #list(reference: ImageReference): readonly HeldImage[] {
    const { digest } = reference
    return (
      (digest === undefined
        ? this.#byName.get(formatReference(reference))
        : this.#byDigest.get(digest)) ?? []
    )
  }

  /**
   * Returns the builds that services run under a tag that no node has for them. The tag leaves the
   * swarm with the node that built the image, and must not fall back to an older build then.
   */
  #listOrphans(reference: ImageReference): readonly HeldImage[] {
    if (!isPlainName(reference) || !this.#byName.has('')) return []
    return this.#listDeployed(reference)
      .map((each) => this.#list(each))
      .filter((held) => held.every(({ image }) => image.name === ''))
      .flatMap((held) => held.filter(({ image }) => image.origin?.built === true))
  }

  /** Returns the digests to which services have pinned a tag. */
  #listDeployed(reference: ImageReference): readonly ImageReference[] {
    this.#deployed ??= Map.groupBy(
      listReferences([...this.#view.services.list()].map(({ spec }) => spec)).filter(
        ({ tag, digest }) => tag && digest,
      ),
      (each) => formatReference({ ...each, digest: undefined }),
    )
    return this.#deployed.get(formatReference(reference)) ?? []
  }
}

/** Returns the images of the specs, each once. An invalid name is left out. */
export function listReferences(
  specs: readonly (ServiceSpec | undefined)[],
): readonly ImageReference[] {
  const images = new Set(specs.map((spec) => spec?.task?.container?.image ?? ''))
  return [...images].flatMap((image) => findReference(image) ?? [])
}

/** Whether the name has neither a registry nor a user, such as `shop:7`. No user can push it. */
function isPlainName({ registry, repository }: ImageReference): boolean {
  return registry === DOCKER_HUB && repository.startsWith('library/')
}

/** Whether other nodes can fetch images from the node now. */
export function canServe({ status, description }: Node): boolean {
  return status?.state === 'ready' && status.addr !== '' && (description?.imagePort ?? 0) > 0
}

/** Says where an image is, for example `only on h3, and h3 is down`. */
export function describeHolders(nodes: readonly Node[]): string {
  const named = nodes.slice(0, NAMED_NODES_MAX)
  const names = named.map(nameOfNode)
  const last = nodes.length > named.length ? `${nodes.length - named.length} more` : names.pop()
  const down = named.filter(({ status }) => status?.state === 'down')
  return [
    `only on ${names.length > 0 ? `${names.join(', ')} and ` : ''}${last}`,
    ...down.map((node) => `${nameOfNode(node)} is down`),
  ].join(', and ')
}

function newestFirst({ image: a }: HeldImage, { image: b }: HeldImage): number {
  return (b.origin?.taggedMs ?? 0) - (a.origin?.taggedMs ?? 0) || (a.digest < b.digest ? -1 : 1)
}
