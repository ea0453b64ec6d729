/**
 * Words the warning about the tagged images that no clean-up removes, because they may be in no
 * registry. `pruner.ts` knows which of them nothing has used for long.
 */
import { formatBytes, MIB } from '../../lib/amount.ts'
import { formatFamiliar, parseReference } from '../../lib/docker/image-reference.ts'
import { formatDays } from '../../rules/data/leftovers.ts'
import type { NodeImage } from '../runtime/node-image.ts'

const BYTES_MIN = 1_024 * MIB
const NAMED_MAX = 20

/** `idle` says for how long each tag has been unused. Layers that other images need do not count. */
export function describeIdleImages(
  images: readonly NodeImage[],
  idle: ReadonlyMap<string, number>,
): string | undefined {
  const listTags = ({ names }: NodeImage): readonly string[] =>
    names.map(({ name }) => name).filter((name) => !name.includes('@'))
  const isIdle = (image: NodeImage): boolean =>
    image.users.length === 0 &&
    listTags(image).length > 0 &&
    listTags(image).every((name) => idle.has(name))
  const unused = images.filter(isIdle)
  const layers = new Map(unused.flatMap((each) => each.layers).map((each) => [each.chainId, each]))
  for (const image of images)
    if (!isIdle(image) && (image.users.length > 0 || listTags(image).length > 0))
      for (const { chainId } of image.layers) layers.delete(chainId)
  const bytes = [...layers.values()].reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
  if (bytes < BYTES_MIN) return undefined
  const tags = unused.flatMap(listTags).sort()
  const idleMs = Math.min(...tags.map((name) => idle.get(name) ?? 0))
  const named = tags.slice(0, NAMED_MAX).map((name) => formatFamiliar(parseReference(name)))
  const which = named.length < tags.length ? `${named.length} of the ${tags.length}` : 'them'
  return `loaded and built images that nothing has used for ${formatDays(idleMs)} take ${formatBytes(bytes)}: if you do not need them, remove ${which} with 'tsswarm image rm ${named.join(' ')}' on this node`
}
