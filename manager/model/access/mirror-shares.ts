/** Divides a node's ports for mirrors between the scopes of tokens. `volumes/mirrors.ts` asks before it adds one. */
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { listMirrorRange } from '../../../rules/data/mirror.ts'
import type { View } from '../../store/view.ts'
import { isInScope } from './access.ts'
import { listOwners } from './ownership.ts'

/**
 * Returns how many more mirrors the volume's scope may get on the node: a scope has half of what the
 * others leave. The narrowest scope counts, so that it cannot use up the share of a wider one.
 */
export function countMirrorsLeft(view: View, { labels }: SwarmVolume, nodeId: string): number {
  const owners = listOwners(view).filter((token) => isInScope(token, labels))
  if (owners.length === 0) return Number.POSITIVE_INFINITY
  const all = [...view.volumes.list()].filter(({ mirror }) => mirror?.nodeId === nodeId)
  const own = Math.min(
    ...owners.map((token) => all.filter((each) => isInScope(token, each.labels)).length),
  )
  return Math.ceil((listMirrorRange().length - (all.length - own)) / 2) - own
}
