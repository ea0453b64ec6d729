/**
 * Selects the tags of the builds whose preview has ended (docs/previews.md). `pruner.ts` asks the
 * managers which of these tags a service or a revision needs, and removes the others. The tags of
 * confined builds end with their stack in the same way.
 */

import type { Image } from '../../proto/gen/containerd/images.ts'
import { isConfinedTag } from '../../rules/builds/confined-images.ts'
import { isPreviewImage } from '../../rules/stack/preview-tags.ts'
import { BUILT_LABEL } from '../containerd/labels.ts'
import { digestOf } from './old-builds.ts'

export function endsWithStack(name: string): boolean {
  return isPreviewImage(name) || isConfinedTag(name)
}

export function isPreviewBuild({ name, labels }: Image): boolean {
  return endsWithStack(name) && labels.has(BUILT_LABEL)
}

export class PreviewBuilds {
  /** The builds that a preview has used. A tag that is built again is another build. */
  #deployed: ReadonlySet<string> = new Set()

  /** A build that no preview has used may still be on its way to one, so it stays for `waitMs`. */
  listEnded(
    tags: readonly Image[],
    needed: ReadonlySet<string>,
    { nowMs, waitMs }: Readonly<Record<'nowMs' | 'waitMs', number>>,
  ): readonly Image[] {
    const deployed = tags.filter((tag) => needed.has(tag.name) || this.#deployed.has(keyOf(tag)))
    this.#deployed = new Set(deployed.map(keyOf))
    const isOld = ({ updatedAt }: Image): boolean =>
      nowMs - (updatedAt?.seconds ?? 0) * 1_000 >= waitMs
    return tags.filter((tag) => !needed.has(tag.name) && (deployed.includes(tag) || isOld(tag)))
  }
}

export function keyOf(tag: Image): string {
  return `${tag.name} ${digestOf(tag)} ${tag.updatedAt?.seconds}.${tag.updatedAt?.nanos}`
}
