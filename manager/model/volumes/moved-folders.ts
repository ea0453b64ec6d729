/**
 * Keeps a stack on the volume into which `volume import` has moved a folder of a host. The Compose
 * file and the earlier revisions still name the folder, whose data is old by now.
 */
import { FOLDER_LABEL, STACK_LABEL } from '../../../lib/docker/labels.ts'
import { findSubpath } from '../../../lib/linux-paths.ts'
import { emptyMount, type Mount, type ServiceSpec } from '../../../proto/gen/specs.ts'
import type { ImportedFiles, SwarmVolume } from '../../../proto/gen/volumes.ts'
import type { View } from '../../store/view.ts'
import { isDead } from '../task.ts'

/** Returns what was imported into the volume. A removed volume remembers that only for its adoption. */
export function findImported(volume: SwarmVolume): ImportedFiles | undefined {
  const { imported, nodeId, operation, isForgotten } = volume
  const hasFiles = nodeId !== '' || operation?.claim?.mode === 'existing'
  return hasFiles && !isForgotten ? imported : undefined
}

export function withMovedFolders(
  view: View,
  stack: string,
  specs: readonly ServiceSpec[],
): readonly ServiceSpec[] {
  const moved = [...view.volumes.list()].filter(
    (volume) => findImported(volume)?.replacesFolder && volume.labels.get(STACK_LABEL) === stack,
  )
  if (moved.length === 0) return specs
  const replace = (service: string, mount: Mount): Mount => {
    const { type, source, target, readOnly } = mount
    for (const { name, imported } of type === 'bind' ? moved : []) {
      const folder = imported?.folder ?? ''
      const volumeSubpath = findSubpath(source, folder)
      if (volumeSubpath === undefined || imported?.otherServices.includes(service)) continue
      const volumeLabels = new Map([
        [STACK_LABEL, stack],
        [FOLDER_LABEL, folder],
      ])
      const options = { volumeNoCopy: true, volumeSubpath, volumeLabels }
      return { ...emptyMount, type: 'volume', source: name, target, readOnly, ...options }
    }
    return mount
  }
  return specs.map((spec) => {
    const { task, mode } = spec
    // Each node has its own folder for a global service.
    if (task?.container === undefined || mode?.kind === 'global') return spec
    const mounts = task.container.mounts.map((each) => replace(spec.annotations?.name ?? '', each))
    const container = { ...task.container, mounts }
    return { ...spec, task: { ...task, container } }
  })
}

/**
 * Lists the services that bind-mount this path, but whose tasks are all on other nodes. The path
 * holds different data on those nodes, so these services must keep their bind mounts.
 */
export function listOtherServices(view: View, folder: string, nodeId: string): readonly string[] {
  return [...view.services.list()].flatMap(({ id, spec }) => {
    const isUser = spec?.task?.container?.mounts.some(
      ({ type, source }) => type === 'bind' && findSubpath(source, folder) !== undefined,
    )
    const placed = isUser ? [...view.tasks.by('service', id)].filter((task) => task.nodeId) : []
    const live = placed.filter((task) => !isDead(task))
    const nodeIds = (live.length > 0 ? live : placed).map((task) => task.nodeId)
    return nodeIds.length > 0 && !nodeIds.includes(nodeId) ? (spec?.annotations?.name ?? []) : []
  })
}
