/**
 * Measures the disk space that volumes with a file system of their own reserve, so that `shares.ts` can
 * divide it. A request comes before the choice of nodes, so the disks of all nodes count together.
 */
import { MIB } from '../../../lib/amount.ts'
import type { VolumeSettings } from '../../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { getFirstBytes } from '../../../rules/data/growth.ts'
import { listVolumeMounts } from '../../../rules/volume-mounts.ts'
import { getSizeBytes, wantsFileSystem } from '../../../rules/volume-settings.ts'
import type { Change } from '../../store/change.ts'
import type { View } from '../../store/view.ts'
import { isProduction } from '../production.ts'
import { countSlots } from '../volumes/counts.ts'
import { findDeclaration, findVolume, mounterOf } from '../volumes/homes.ts'
import { getAskedBytes } from '../volumes/size.ts'
import type { Limit, Use } from './address-shares.ts'

/** Returns no limit while no node has reported its room. */
export function listDiskLimits(view: View, changes: readonly Change[]): readonly Limit[] {
  const { table } = changes.find((each) => ['services', 'volumes'].includes(each.table)) ?? {}
  const rooms = [...view.nodes.list()].flatMap(
    ({ description }) => description?.volumeSupport?.roomBytes ?? [],
  )
  if (table === undefined || rooms.length === 0) return []
  const bytes = [...rooms, ...[...view.volumes.list()].map(getHeldBytes)]
  const max = Math.floor(bytes.reduce((sum, each) => sum + each, 0) / MIB)
  return [{ what: 'MiB reserved for volumes', max, table, list: listReserved }]
}

/** Returns what the volume's copies have taken from the nodes' room already. */
function getHeldBytes({ hasBlockFile, hasSnapshots, usage, standbys }: SwarmVolume): number {
  return hasBlockFile || hasSnapshots ? (usage?.capacityBytes ?? 0) * (1 + standbys.length) : 0
}

function listReserved(view: View): readonly Use[] {
  const measure = (volume: SwarmVolume): number =>
    Math.max(getHeldBytes(volume), getWantedBytes(view, volume.settings, getAskedBytes(volume)))
  const stored = [...view.volumes.list()].map((each) => [each.labels, measure(each)] as const)
  // The managers store a volume only after the request that declares it.
  const coming = new Map<string, readonly [Use['labels'], number]>()
  for (const service of view.services.list()) {
    const { spec } = service
    if (!spec?.volumes.length) continue
    for (const mount of listVolumeMounts(mounterOf(service, 1))) {
      const bytes =
        mount.isMovable && getWantedBytes(view, findDeclaration(service, mount)?.settings)
      if (!bytes) continue
      const slots = mount.isPerSlot ? countSlots(spec) : 1
      let rest = bytes * slots
      for (let slot = 1; slot <= slots; slot++) {
        const mounts = listVolumeMounts(mounterOf(service, slot))
        const volume = findVolume(
          view,
          mounts.find((each) => each.source === mount.source)?.name ?? '',
        )
        if (volume === undefined) break
        rest -= Math.min(bytes, measure(volume))
      }
      if (rest > (coming.get(mount.name)?.[1] ?? 0))
        coming.set(mount.name, [spec.annotations?.labels, rest])
    }
  }
  return [...stored, ...coming.values()].map(([labels, bytes]) => ({
    labels,
    amount: Math.ceil(bytes / MIB),
  }))
}

/** The production settings give a volume a second copy, and a smaller first size. */
function getWantedBytes(view: View, settings: VolumeSettings | undefined, askedBytes = 0): number {
  if (!settings || !(settings.sizeBytes || wantsFileSystem(settings))) return 0
  const isOn = isProduction(view)
  const bytes =
    askedBytes || settings.sizeBytes || (isOn ? getFirstBytes(0) : getSizeBytes(settings))
  const others = Math.max(settings.mirrors + settings.standbys, Number(isOn))
  return bytes * Math.min(1 + others, view.nodes.size)
}
