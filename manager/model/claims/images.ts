/**
 * Derives the owners of built and packed images, for the table of claims (`table.ts`). Nodes report
 * the stack that an image names. They list only their newest images, and older releases named no
 * stack, so the records of builds in services and revisions count too.
 *
 * A tag can come to mean another image after the check. A node therefore runs another stack's build
 * only by its digest (`engine/images/images.ts`).
 */
import {
  findReference,
  formatReference,
  type ImageReference,
} from '../../../lib/docker/image-reference.ts'
import { FILES_LABEL, STACK_LABEL } from '../../../lib/docker/labels.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { isConfinedImage } from '../../../rules/builds/confined-images.ts'
import { BUILD_LABEL } from '../../../rules/stack/mapping.ts'
import { listStoredSpecs } from '../../store/claim-keys.ts'
import { newDerived } from '../../store/derived.ts'
import type { View } from '../../store/view.ts'
import { type Owner, ownerOf } from './owner.ts'

export type ImageClaim = { readonly stack: string; readonly owner: Owner }
/** The key is a digest, or a full name with a tag. */
type Entry = ImageClaim & { readonly key: string }

const INDEXES = [
  newDerived(['nodes'], (view) => toIndex(listHeld(view))),
  newDerived(['services'], (view) =>
    toIndex(
      [...view.services.list()].flatMap((service) =>
        [service.spec, ...listStoredSpecs(service)].flatMap(listRecorded),
      ),
    ),
  ),
  newDerived(['stacks'], (view) =>
    toIndex([...view.stacks.list()].flatMap(({ services }) => services.flatMap(listRecorded))),
  ),
]

/** A digest decides what runs, whatever name stands before it. */
export function listImageClaims(view: View, reference: ImageReference): readonly ImageClaim[] {
  const key = reference.digest ?? formatReference(reference)
  return INDEXES.flatMap((index) => index(view).get(key) ?? [])
}

function toIndex(entries: readonly Entry[]): ReadonlyMap<string, readonly ImageClaim[]> {
  return Map.groupBy(entries, ({ key }) => key)
}

function listHeld(view: View): readonly Entry[] {
  return [...view.nodes.list()]
    .flatMap(({ description }) => [
      ...(description?.loadedImages ?? []),
      ...(description?.imageCopies ?? []),
    ])
    .flatMap(({ name, digest, origin }) => {
      const stack = origin?.stack ?? ''
      if (stack === '') return []
      const owner = [new Map([[STACK_LABEL, stack]])]
      return [name, digest].map((key) => ({ key, stack, owner }))
    })
}

/** A token can record any digest as a confined build (`access/build-labels.ts`), so those prove nothing. */
function listRecorded(spec: ServiceSpec | undefined): readonly Entry[] {
  const labels = spec?.annotations?.labels
  const stack = labels?.get(STACK_LABEL)
  return [BUILD_LABEL, FILES_LABEL].flatMap((label) => {
    const image = labels?.get(label)?.split(' ')[1]
    const reference = image && !isConfinedImage(image) ? findReference(image) : undefined
    if (stack === undefined || reference?.digest === undefined) return []
    const keys = [reference.digest, formatReference({ ...reference, digest: undefined })]
    return keys.map((key) => ({ key, stack, owner: ownerOf(spec) }))
  })
}
