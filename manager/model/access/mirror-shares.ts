/** Divides a node's ports for mirrors between the scopes of tokens. `volumes/mirrors.ts` asks before it adds one. */
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { listMirrorRange } from '../../../rules/data/mirror.ts'
import type { View } from '../../store/view.ts'
import { isInScope } from './access.ts'
import { listOwners } from './ownership.ts'

/**
 * Returns how many more mirrors the volume's scope may get on the node: a scope has half of what the
 * others leave. The narrowest scope counts, so that it cannot use up the share of a wider one. Its
 * homes count too, because a failover turns a home into a mirror.
 */
export function countMirrorsLeft(view: View, volume: SwarmVolume, nodeId: string): number {
  const owners = listOwners(view).filter((token) => isInScope(token, volume.labels))
  if (owners.length === 0) return Number.POSITIVE_INFINITY
  const mirrored = [...view.volumes.list()].filter(({ id, mirror }) => mirror && id !== volume.id)
  const countLeft = (id: string): number => {
    const sides = mirrored.filter((each) => [each.nodeId, each.mirror?.nodeId].includes(id))
    const lefts = owners.map((token) => {
      const own = sides.filter(({ labels }) => isInScope(token, labels))
      const others = sides.filter((each) => each.nodeId !== id && !own.includes(each))
      return Math.ceil((listMirrorRange().length - others.length) / 2) - own.length
    })
    return Math.max(...lefts)
  }
  // The home of a volume that has a mirror is counted already, and a lost mirror must be replaced.
  return Math.min(countLeft(nodeId), ...(volume.mirror ? [] : [countLeft(volume.nodeId)]))
}
