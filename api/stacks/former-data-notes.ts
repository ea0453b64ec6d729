/** Names the data that a stack has in the swarm, and that its Compose files do not show. */
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { findPreview, listServiceMounts } from '../../manager/model/stack-settings/previews.ts'
import { listStackServices } from '../../manager/model/stacks.ts'
import type { View } from '../../manager/store/view.ts'
import type { DataNotes } from './data-notes.ts'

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
  return { Notes, Warnings: [] }
}
