/** Derives the owners of the names of volumes, for the table of claims (`table.ts`). */
import type { Service } from '../../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { listVolumeMounts } from '../../../rules/volume-mounts.ts'
import { TEMPLATED_KEY, volumeKey } from '../../store/claim-keys.ts'
import type { View } from '../../store/view.ts'
import { findDeclaration, findVolume, mounterOf } from '../volumes/homes.ts'
import { listFormer, type Owner, ownerOf } from './owner.ts'

export type VolumeClaim = {
  /** A `stored` volume has a home or backups. A `former` mount returns in a rollback. */
  readonly kind: 'stored' | 'mounted' | 'former'
  readonly owner: Owner
  /** Whether the owner says that the volume is somebody else's. */
  readonly isExternal: boolean
}

/** Returns the names of a spec's volumes in its first slot, each with whether it is external. */
export function listVolumeNames(spec: ServiceSpec | undefined): ReadonlyMap<string, boolean> {
  const mounts = listVolumeMounts(mounterOf({ id: 'service', spec }, 1))
  return new Map(mounts.map((each) => [each.name, !!findDeclaration({ spec }, each)?.external]))
}

/** Returns a function that lists the claims on the name of a volume, or on a template for names. */
export function newVolumeClaims(view: View): (name: string) => readonly VolumeClaim[] {
  const names = new Map<Service['spec'], ReadonlyMap<string, boolean>>()
  const list = (key: string) => [
    ...[...view.services.by('claim', key)].map(
      ({ spec }) => ({ kind: 'mounted', spec, owner: ownerOf(spec) }) as const,
    ),
    ...listFormer(view, key).map((each) => ({ kind: 'former', ...each }) as const),
  ]
  let templated: ReturnType<typeof list> | undefined
  return (name) => {
    templated ??= list(TEMPLATED_KEY)
    if (volumeKey(name) === TEMPLATED_KEY)
      return templated
        .filter(({ spec }) => spec?.task?.container?.mounts.some(({ source }) => source === name))
        .map(({ kind, owner }) => ({ kind, owner, isExternal: false }))
    const mounted = [...list(volumeKey(name)), ...templated].flatMap(({ kind, spec, owner }) => {
      const own = names.getOrInsertComputed(spec, () => listVolumeNames(spec))
      const isExternal = own.get(name)
      return isExternal === undefined ? [] : [{ kind, owner, isExternal }]
    })
    const stored = findVolume(view, name)
    if (stored === undefined) return mounted
    return [{ kind: 'stored', owner: [stored.labels], isExternal: false }, ...mounted]
  }
}
