/**
 * Says how much disk each node reserves for the new volumes of a deployment, and whether that fits
 * (docs/production.md). `data-notes.ts` calls it.
 */
import { formatBytes } from '../../lib/amount.ts'
import { findVolume, listMounted, nameOfNodeId } from '../../manager/model/volumes/homes.ts'
import { lacksMirror } from '../../manager/model/volumes/protection.ts'
import { getAskedBytes, getGrowingBytes, getRoomOf } from '../../manager/model/volumes/size.ts'
import type { View } from '../../manager/store/view.ts'
import type { Service } from '../../proto/gen/objects.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { getFirstBytes } from '../../rules/data/growth.ts'
import { getSizeBytes, wantsFileSystem } from '../../rules/volume-settings.ts'

const NAMED_MAX = 10
/** From this number of empty volumes on, their first size is worth a note. */
const ADVISED_MIN = 3

/** `before` has the room that the nodes had without the volumes, and `later` has their nodes. */
export function listDiskNotes(
  before: View,
  later: View,
  services: readonly Service[],
): Readonly<Record<'Notes' | 'Warnings', readonly string[]>> {
  const mounted = new Set(
    services.flatMap((service) => listMounted(later, service).map(({ volume }) => volume)),
  )
  const added = [...mounted].filter(
    ({ name, settings }) => wantsFileSystem(settings) && !isReserved(findVolume(before, name)),
  )
  const copies = added.flatMap((volume) => listCopies(volume))
  const shares = [...Map.groupBy(copies, ({ nodeId }) => nodeId)]
    .map(([nodeId, each]) => ({
      node: nodeId && nameOfNodeId(later, nodeId),
      bytes: each.reduce((sum, { bytes }) => sum + bytes, 0),
      roomBytes: getRoomOf(before.nodes.get(nodeId)),
    }))
    .sort((a, b) => Number(!a.node) - Number(!b.node) || (a.node < b.node ? -1 : 1))
  const short = shares.filter(({ bytes, roomBytes }) => bytes > roomBytes)
  const isKnown = shares.every(({ roomBytes }) => Number.isFinite(roomBytes))
  const places = shares.slice(0, NAMED_MAX).map(({ node, bytes, roomBytes }) => {
    const room = Number.isFinite(roomBytes) ? ` (room for ${formatBytes(roomBytes)})` : ''
    return `${formatBytes(bytes)} on ${node || 'nodes that are not chosen yet'}${room}`
  })
  const more = shares.length > NAMED_MAX ? `, and more on ${shares.length - NAMED_MAX} nodes` : ''
  const subject = added.length === 1 ? `volume ${added[0]?.name}` : `${added.length} volumes`
  const verdict = isKnown && short.length === 0 ? ', which fits' : ''
  const cramped = [...mounted].filter(
    (volume) => !findVolume(before, volume.name)?.nodeId && lacksRoom(before, volume),
  )
  return {
    Notes: added[0]
      ? [`${subject} will reserve ${places.join(', ')}${more}${verdict}`, ...listAdvice(added)]
      : [],
    Warnings: [
      ...short.map(
        ({ node, bytes, roomBytes }) =>
          `the volumes may not fit on ${node}, which must reserve ${formatBytes(bytes)} and has room for ${formatBytes(roomBytes)}: free some space there, or give them a smaller "size" in x-tsswarm`,
      ),
      ...cramped.map(
        (volume) =>
          `volume ${volume.name} gets no mirror, because the nodes lack the room for ${formatBytes(getNeededBytes(volume))}: free some space, or give it a smaller "size" in x-tsswarm`,
      ),
    ],
  }
}

/** Only the user can know that a volume stays small. A database can fill a small one before it grows. */
function listAdvice(added: readonly SwarmVolume[]): readonly string[] {
  const firstBytes = getFirstBytes(0)
  const { length } = added.filter((volume) => getGrowingBytes(volume) === firstBytes)
  if (length < ADVISED_MIN) return []
  return [
    `${length} of them begin with ${formatBytes(firstBytes)} for each copy, however little they hold: give one that will stay small a fixed size, such as "x-tsswarm: { size: 256m }", because a mirrored volume never shrinks`,
  ]
}

function isReserved(volume: SwarmVolume | undefined): boolean {
  return volume !== undefined && volume.nodeId !== '' && wantsFileSystem(volume.settings)
}

/** The id is empty for a copy that has no node yet. */
function listCopies(
  volume: SwarmVolume,
): readonly { readonly nodeId: string; readonly bytes: number }[] {
  const { nodeId, settings, mirror, standbys } = volume
  const bytes = getAskedBytes(volume) || getSizeBytes(settings)
  const others = mirror ? [mirror] : standbys
  const length = (settings?.mirrors ?? 0) + (settings?.standbys ?? 0)
  const nodeIds = [nodeId, ...Array.from({ length }, (_, at) => others[at]?.nodeId ?? '')]
  return nodeIds.map((id) => ({ nodeId: id, bytes }))
}

function getNeededBytes({ stated, production }: SwarmVolume): number {
  return stated?.sizeBytes || (production?.sizeBytes ?? 0)
}

/** Returns whether the production settings have found no two nodes with room for the volume. */
function lacksRoom(view: View, volume: SwarmVolume): boolean {
  const { nodeId, settings } = volume
  if (!lacksMirror(volume) || settings?.standbys) return false
  const nodes = [...view.nodes.list()]
  const roomy = nodes.filter((node) => getRoomOf(node) >= getNeededBytes(volume))
  const isHomeFull = getRoomOf(view.nodes.get(nodeId)) < getNeededBytes(volume)
  return nodes.length > 1 && (roomy.length < 2 || isHomeFull)
}
