/** Finds the external volumes of a service that exist nowhere. A deployment is refused for them. */
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { listVolumeMounts } from '../../../rules/volume-mounts.ts'
import { nameKey } from '../../store/schema.ts'
import type { View } from '../../store/view.ts'
import { findDeclaration, findVolume, mayHaveVolume, mounterOf } from './homes.ts'

/** Returns the names of the external volumes of these services that no node has. */
export function listMissingVolumes(view: View, specs: readonly ServiceSpec[]): readonly string[] {
  return [...new Set(specs.flatMap((spec) => listMissing(view, spec)))].sort()
}

function listMissing(view: View, spec: ServiceSpec): readonly string[] {
  if (!spec.volumes.some(({ external }) => external)) return []
  const nodes = [...view.nodes.list()]
  // A caller who may not read nodes sees none.
  if (nodes.length === 0) return []
  const [known] = view.services.by('name', nameKey(spec.annotations?.name ?? ''))
  const service = { id: known?.id ?? 'service', spec }
  const exists = (name: string): boolean => {
    const { nodeId = '', operation } = findVolume(view, name) ?? {}
    return nodeId !== '' || operation !== undefined || nodes.some((n) => mayHaveVolume(n, name))
  }
  // Later slots of a name per slot wait for their volumes, like those that scaling adds.
  return listVolumeMounts(mounterOf(service, 1))
    .filter(
      (mount) =>
        mount.isMovable && findDeclaration(service, mount)?.external && !exists(mount.name),
    )
    .map(({ name }) => name)
}
