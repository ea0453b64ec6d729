/** Names the data that a stack has in the swarm, and that its Compose files do not show. */
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { findPreview, listServiceMounts } from '../../manager/model/stack-settings/previews.ts'
import { listStackServices } from '../../manager/model/stacks.ts'
import { findVolume } from '../../manager/model/volumes/homes.ts'
import type { View } from '../../manager/store/view.ts'
import type { DataNotes } from './data-notes.ts'

const NAMES_MAX = 10

export function describeFormerData(before: View, after: View, stack: string): DataNotes {
  const own = [...before.volumes.list()].filter(
    ({ labels, nodeId, isForgotten }) =>
      labels.get(STACK_LABEL) === stack && nodeId !== '' && !isForgotten,
  )
  if (own.length === 0 || findPreview(after, stack) !== undefined)
    return { Notes: [], Warnings: [] }
  const mounted = new Set(
    listStackServices(after, stack)
      .flatMap(listServiceMounts)
      .map(({ name }) => name),
  )
  const Notes = own.flatMap(({ name, imported }) =>
    imported?.replacesFolder && mounted.has(name)
      ? `the folder ${imported.folder} is kept in volume ${name}`
      : [],
  )
  // After `stack rm`, no service shows which volume a mistyped or renamed one replaces.
  const isBack = listStackServices(before, stack).length === 0
  const gainsVolume = [...mounted].some((name) => {
    const volume = findVolume(before, name)
    return volume?.labels.get(STACK_LABEL) !== stack || volume.nodeId === ''
  })
  const left = own.filter(({ name, users }) => !mounted.has(name) && users.length === 0)
  const names = left.slice(0, NAMES_MAX).map(({ name }) => name)
  const warning = `stack ${stack} starts with a new volume, and no longer mounts its data in ${names.join(', ')}: if a name or a path has changed, write the former one`
  return { Notes, Warnings: isBack && gainsVolume && left.length > 0 ? [warning] : [] }
}
