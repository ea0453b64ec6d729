/** Labels the workers that build for a swarm from before the label for builders. */
import { findReference, formatReference } from '../../lib/docker/image-reference.ts'
import { BUILDER_LABEL, findBuilderMark, isBuilder } from '../../manager/model/images/builders.ts'
import type { Change } from '../../manager/store/change.ts'
import type { View } from '../../manager/store/view.ts'

/** Marks the workers whose builds the swarm runs, so that their next builds count too. */
export function markPresentBuilders(view: View): readonly Change[] {
  const used = new Set(
    [...view.services.list()].map(({ spec }) => {
      const reference = findReference(spec?.task?.container?.image ?? '')
      return reference && (reference.digest ?? formatReference(reference))
    }),
  )
  return [...view.nodes.list()].flatMap((node): readonly Change[] => {
    const { spec, description } = node
    const isUsed = description?.loadedImages.some(
      ({ name, digest, origin }) =>
        origin?.built && !origin.pushed && (used.has(digest) || used.has(name)),
    )
    if (!isUsed || spec === undefined || isBuilder(node) || findBuilderMark(node) !== undefined)
      return []
    const labels = new Map(spec.annotations?.labels).set(BUILDER_LABEL, 'true')
    const annotations = { name: spec.annotations?.name ?? '', labels }
    return [{ kind: 'update', table: 'nodes', object: { ...node, spec: { ...spec, annotations } } }]
  })
}
