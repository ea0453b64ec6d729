/**
 * Measures the disk space that volumes with a file system of their own reserve on each node, so that
 * `shares.ts` can divide it. A request comes before the choice of nodes. So the caller's copy without
 * a node counts for each node that could get it, and another one's for the node with the most room.
 */
import { MIB } from '../../../lib/amount.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import type { VolumeSettings } from '../../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { getFirstBytes } from '../../../rules/data/growth.ts'
import { listVolumeMounts } from '../../../rules/volume-mounts.ts'
import { getSizeBytes, wantsFileSystem } from '../../../rules/volume-settings.ts'
import type { Change } from '../../store/change.ts'
import type { View } from '../../store/view.ts'
import { matchesPlacement } from '../outdated-task.ts'
import { isProduction } from '../production.ts'
import { countSlots, VOLUMES_MAX } from '../volumes/counts.ts'
import {
  findDeclaration,
  findVolume,
  listUserServices,
  mounterOf,
  nameOfNodeId,
} from '../volumes/homes.ts'
import { getAskedBytes } from '../volumes/size.ts'
import { isInScope, type Scope } from './access.ts'
import type { Limit, Use } from './address-shares.ts'

type Size = { readonly bytes: number; readonly copies: number }
type Reservation = Size & {
  readonly labels: Use['labels']
  readonly nodeIds: readonly string[]
  readonly services: readonly Service[]
}

/** Returns no limit for a node that has not reported its room. */
export function listDiskLimits(
  view: View,
  scope: Scope,
  changes: readonly Change[],
): readonly Limit[] {
  const { table } = changes.find((each) => ['services', 'volumes'].includes(each.table)) ?? {}
  if (table === undefined) return []
  const disks = measureDisks(view)
  const known = new Map<View, ReadonlyMap<string, readonly Use[]>>()
  return [...disks].map(([id, bytes]) => ({
    what: `MiB reserved for volumes on node ${nameOfNodeId(view, id)}`,
    max: Math.floor(bytes / MIB),
    table,
    list: (state) =>
      known.getOrInsertComputed(state, () => listUses(state, scope, disks)).get(id) ?? [],
    advice:
      'remove some, add fewer at once (a new volume counts for each node that could get it), constrain the service to larger nodes',
  }))
}

/** Returns each node's room, with what volumes have taken from it already. */
function measureDisks(view: View): ReadonlyMap<string, number> {
  const disks = new Map<string, number>()
  for (const { id, description } of view.nodes.list()) {
    const roomBytes = description?.volumeSupport?.roomBytes
    if (roomBytes !== undefined) disks.set(id, roomBytes)
  }
  for (const volume of view.volumes.list())
    for (const id of listNodeIds(volume)) {
      const bytes = disks.get(id)
      if (bytes !== undefined) disks.set(id, bytes + getHeldBytes(volume))
    }
  return disks
}

function listUses(
  view: View,
  scope: Scope,
  disks: ReadonlyMap<string, number>,
): Map<string, Use[]> {
  const uses = new Map<string, Use[]>()
  const rooms = new Map(disks)
  const reserve = (id: string, { labels, bytes }: Reservation): void => {
    uses.getOrInsertComputed(id, () => []).push({ labels, amount: Math.ceil(bytes / MIB) })
    rooms.set(id, (rooms.get(id) ?? 0) - bytes)
  }
  const reservations = listReservations(view)
  for (const each of reservations) for (const id of each.nodeIds) reserve(id, each)
  const free = new Map(rooms)
  const nodes = [...view.nodes.list()].filter(({ id }) => disks.has(id))
  const allowed = new Map<string, readonly string[]>()
  for (const each of reservations.filter(({ copies, nodeIds }) => copies > nodeIds.length)) {
    const { services, nodeIds, copies } = each
    const ids = allowed.getOrInsertComputed(services.map(({ id }) => id).join(), () =>
      nodes.filter((node) => services.every((one) => matchesPlacement(one, node))).map((n) => n.id),
    )
    // A label may admit a node later.
    const roomiest = (ids.length > 0 ? ids : [...disks.keys()])
      .filter((id) => !nodeIds.includes(id))
      .sort((left, right) => (rooms.get(right) ?? 0) - (rooms.get(left) ?? 0))
    // A volume goes without a further copy that does not fit.
    const isOwn = isInScope(scope, each.labels)
    for (const [at, id] of roomiest.slice(0, isOwn ? undefined : copies - nodeIds.length).entries())
      if (at + nodeIds.length === 0 || each.bytes <= ((isOwn ? free : rooms).get(id) ?? 0))
        reserve(id, each)
  }
  return uses
}

function listReservations(view: View): readonly Reservation[] {
  const byName = new Map<string, Reservation>()
  for (const volume of view.volumes.list()) {
    const { bytes, copies } = getWantedSize(view, volume.settings, getAskedBytes(volume))
    byName.set(volume.isForgotten ? `/${volume.id}` : volume.name, {
      labels: volume.labels,
      bytes: Math.max(bytes, getHeldBytes(volume)),
      copies,
      nodeIds: listNodeIds(volume),
      services: listUserServices(view, [volume]),
    })
  }
  // The managers store a volume only after the request that declares it.
  for (const service of view.services.list())
    for (const [name, size] of listDeclared(view, service)) {
      const known = byName.get(name)
      byName.set(name, {
        labels: findVolume(view, name)?.labels ?? service.spec?.annotations?.labels,
        bytes: Math.max(size.bytes, known?.bytes ?? 0),
        copies: Math.max(size.copies, known?.copies ?? 0),
        nodeIds: known?.nodeIds ?? [],
        services: [service],
      })
    }
  return [...byName.values()].filter(({ bytes }) => bytes > 0)
}

function listDeclared(view: View, service: Service): readonly (readonly [string, Size])[] {
  const { spec } = service
  if (!spec?.volumes.length) return []
  const listMounts = (slot: number) => listVolumeMounts(mounterOf(service, slot))
  return listMounts(1).flatMap((mount) => {
    const size = getWantedSize(view, findDeclaration(service, mount)?.settings)
    if (!mount.isMovable || size.bytes === 0) return []
    const length = mount.isPerSlot ? Math.min(countSlots(spec), VOLUMES_MAX) : 1
    return Array.from({ length }, (_, at) => {
      const { name = '' } = listMounts(at + 1).find(({ source }) => source === mount.source) ?? {}
      return [name, size] as const
    })
  })
}

function listNodeIds({ nodeId, standbys }: SwarmVolume): readonly string[] {
  return [nodeId, ...standbys.map((each) => each.nodeId)].filter((id) => id !== '')
}

function getHeldBytes({ hasBlockFile, hasSnapshots, usage }: SwarmVolume): number {
  return hasBlockFile || hasSnapshots ? (usage?.capacityBytes ?? 0) : 0
}

/** The production settings give a volume a second copy, and a smaller first size. */
function getWantedSize(view: View, settings: VolumeSettings | undefined, askedBytes = 0): Size {
  if (!settings || !(settings.sizeBytes || wantsFileSystem(settings)))
    return { bytes: 0, copies: 0 }
  const isOn = isProduction(view)
  return {
    bytes: askedBytes || settings.sizeBytes || (isOn ? getFirstBytes(0) : getSizeBytes(settings)),
    copies: 1 + Math.max(settings.mirrors + settings.standbys, Number(isOn)),
  }
}
