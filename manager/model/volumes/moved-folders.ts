/**
 * Keeps a stack on the volume into which `volume import` has moved a folder of a host. The Compose
 * file and the earlier revisions still name the folder, whose data is old by now.
 */
import { FOLDER_LABEL, STACK_LABEL } from '../../../lib/docker/labels.ts'
import { findSubpath } from '../../../lib/linux-paths.ts'
import { emptyMount, type Mount, type ServiceSpec } from '../../../proto/gen/specs.ts'
import type { View } from '../../store/view.ts'

export function withMovedFolders(
  view: View,
  stack: string,
  specs: readonly ServiceSpec[],
): readonly ServiceSpec[] {
  const moved = [...view.volumes.list()].filter(
    ({ imported, labels, isForgotten }) =>
      imported?.replacesFolder && !isForgotten && labels.get(STACK_LABEL) === stack,
  )
  if (moved.length === 0) return specs
  const replace = (mount: Mount): Mount => {
    const { type, source, target, readOnly } = mount
    for (const { name, imported } of type === 'bind' ? moved : []) {
      const folder = imported?.folder ?? ''
      const volumeSubpath = findSubpath(source, folder)
      if (volumeSubpath === undefined) continue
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
    const container = { ...task.container, mounts: task.container.mounts.map(replace) }
    return { ...spec, task: { ...task, container } }
  })
}
