/** Says which nodes may decide what a tag means (docs/images.md#builders). */
import type { Node } from '../../../proto/gen/objects.ts'
import { nameOfNode } from '../node.ts'

/** Only an administrator may change this label of a node. */
export const BUILDER_LABEL = 'tsswarm.builder'

export function findBuilderMark(node: Pick<Node, 'spec'> | undefined): string | undefined {
  return node?.spec?.annotations?.labels.get(BUILDER_LABEL)
}

export function isBuilder(node: Node): boolean {
  return (
    node.member !== undefined || node.spec?.role === 'manager' || findBuilderMark(node) === 'true'
  )
}

export function adviseOnBuilder(node: Node): string {
  return `build it on a manager, remove it from ${nameOfNode(node)}, or let an administrator run 'tsswarm node update --label-add ${BUILDER_LABEL}=true ${nameOfNode(node)}'`
}

/** Warns if a demotion takes the say about their tags from a node's builds. */
export function warnOfDemotion(node: Node, spec: Node['spec']): readonly string[] {
  const isDemoted = node.spec?.role === 'manager' && spec?.role === 'worker'
  const hasBuilds = node.description?.loadedImages.some(
    ({ origin }) => origin?.built && !origin.pushed,
  )
  if (!isDemoted || !hasBuilds || findBuilderMark({ spec }) !== undefined) return []
  const name = nameOfNode(node)
  return [
    `${name} is no builder any more, so a tag that it has built may mean an older image: to prevent that, run 'tsswarm node update --label-add ${BUILDER_LABEL}=true ${name}'`,
  ]
}
