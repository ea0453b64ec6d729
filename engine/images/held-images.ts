/**
 * Lists this node's images that were built or loaded in the swarm, for the node's description. From
 * these lists the managers know the newest build of a tag, and how many copies an image has.
 */
import { isFullName } from '../../lib/docker/image-reference.ts'
import type { Image } from '../../proto/gen/containerd/images.ts'
import type { LoadedImage } from '../../proto/gen/objects.ts'
import type { Platform } from '../../proto/gen/types.ts'
import { isConfinedTag } from '../../rules/builds/confined-images.ts'
import { IMAGE_COPIES_MAX, LOADED_IMAGES_MAX } from '../../rules/node-reports.ts'
import {
  AIRGAP_LABEL,
  BUILT_LABEL,
  isOwnImage,
  PUSHED_LABEL,
  UNPUBLISHED_LABEL,
} from '../containerd/labels.ts'
import { DOCUMENT_BYTES_MAX } from '../files/document.ts'
import type { HeldImageLists } from '../runtime/image-sharing.ts'
import { parseImageDetails } from './format/details.ts'
import { type Descriptor, MANIFEST_TYPES } from './format/manifest.ts'
import { listVariants, type VariantStore } from './stored-variants.ts'

type Stored = Pick<Image, 'name' | 'labels'> & Descriptor & { readonly changedMs: number }
type Facts = {
  readonly volumes: readonly string[]
  readonly platforms: readonly Platform[]
  readonly createdMs: number
  readonly stack: string | undefined
}

/** Every build leaves an image that has lost its tag. Only the last few may still await a copy. */
const REPLACED_MAX = 16

export class HeldImages {
  readonly #store: VariantStore
  /** Caches the reads of recent lists. A new load can add variants, so the key includes the time. */
  #facts: ReadonlyMap<string, Facts> = new Map()

  constructor(store: VariantStore) {
    this.#store = store
  }

  /** `records` are all of containerd's image records. Each list has its newest image first. */
  async list(records: readonly Image[]): Promise<HeldImageLists> {
    const all = records.flatMap(toStored).sort((a, b) => b.changedMs - a.changedMs)
    const tags = all.filter(({ labels }) => labels.has(AIRGAP_LABEL))
    const tagged = selectTags(tags)
    const copies = listCopies(all, tagged, listDisplaced(tags))
    const facts = new Map<string, Facts>()
    for (const each of [...tagged, ...copies]) {
      // A damaged image must not keep the node from describing itself.
      const read = this.#facts.get(keyOf(each)) ?? (await this.#read(each).catch(() => undefined))
      if (read !== undefined) facts.set(keyOf(each), read)
    }
    this.#facts = facts
    const describe = (stored: Stored, name: string): LoadedImage => {
      const { digest, mediaType, sizeBytes, labels, changedMs } = stored
      const {
        volumes = [],
        platforms = [],
        createdMs = 0,
        stack = '',
      } = facts.get(keyOf(stored)) ?? {}
      const taggedMs = name === '' ? Math.max(0, Math.floor(createdMs)) : changedMs
      const origin = {
        taggedMs,
        built: labels.has(BUILT_LABEL),
        pushed: labels.has(PUSHED_LABEL),
        platforms,
        // An archive may come from another swarm, whose stacks mean nothing here.
        stack: labels.has(BUILT_LABEL) ? stack : '',
      }
      return { name, digest, mediaType, sizeBytes, volumes, origin }
    }
    return {
      loadedImages: tagged.map((each) => describe(each, each.name)),
      imageCopies: copies.map((each) => describe(each, '')),
    }
  }

  async #read(stored: Stored): Promise<Facts | undefined> {
    const variants = await listVariants(this.#store, stored.name, stored)
    const bytes =
      variants[0] && (await this.#store.content.find(variants[0].id, DOCUMENT_BYTES_MAX))
    if (bytes === undefined) return undefined
    const { volumes, createdMs, stack } = parseImageDetails(bytes, `the config of ${stored.name}`)
    const platforms = variants.map(({ platform: { os, architecture } }) => ({ os, architecture }))
    return { volumes, createdMs, platforms, stack }
  }
}

/** Keeps the newest tags. Those of confined builds can displace others from only half of the list. */
function selectTags(tags: readonly Stored[]): readonly Stored[] {
  const confined = tags.filter(({ name }) => isConfinedTag(name))
  const room = Math.max(LOADED_IMAGES_MAX / 2, LOADED_IMAGES_MAX - (tags.length - confined.length))
  const excess = new Set(confined.slice(room))
  return tags.filter((each) => !excess.has(each)).slice(0, LOADED_IMAGES_MAX)
}

/** Returns the tags that confined builds can displace. Their images must still get a second copy. */
function listDisplaced(tags: readonly Stored[]): readonly Stored[] {
  const others = tags.filter(({ name }) => !isConfinedTag(name)).slice(0, LOADED_IMAGES_MAX)
  return [...others, ...tags.filter(({ name }) => isConfinedTag(name))]
}

/** Returns one entry for each image without a listed tag, with the labels of all its records. */
function listCopies(
  all: readonly Stored[],
  tagged: readonly Stored[],
  displaced: readonly Stored[],
): readonly Stored[] {
  const listed = new Set(tagged.map(({ digest }) => digest))
  const untagged = all.filter(
    ({ labels, digest }) => labels.has(UNPUBLISHED_LABEL) && !listed.has(digest),
  )
  const chosen = [
    ...untagged.filter((each) => !isOwnImage(each)),
    ...untagged.filter(isOwnImage).slice(0, REPLACED_MAX),
    ...displaced.filter(({ digest }) => !listed.has(digest)),
  ]
  const byDigest = Map.groupBy(all, ({ digest }) => digest)
  return [...new Map(chosen.map((each) => [each.digest, each])).values()]
    .slice(0, IMAGE_COPIES_MAX)
    .map((each) => ({
      ...each,
      labels: new Map(byDigest.get(each.digest)?.flatMap(({ labels }) => [...labels])),
    }))
}

function toStored(record: Image): readonly Stored[] {
  const { name, labels, target } = record
  if (target === undefined || !isFullName(name) || !MANIFEST_TYPES.includes(target.mediaType))
    return []
  const { digest, mediaType, size: sizeBytes } = target
  return [{ name, labels, digest, mediaType, sizeBytes, changedMs: changedMsOf(record) }]
}

/** Returns when an image's record was last written, in wall-clock milliseconds. */
export function changedMsOf({ updatedAt }: Image): number {
  return (updatedAt?.seconds ?? 0) * 1_000 + Math.floor((updatedAt?.nanos ?? 0) / 1e6)
}

function keyOf({ digest, changedMs }: Stored): string {
  return `${digest} ${changedMs}`
}
