/** Names the data that a stack has in the swarm, and that its Compose files do not show. */
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { hasSafeguards } from '../../manager/model/production.ts'
import { findPreview, listServiceMounts } from '../../manager/model/stack-settings/previews.ts'
import { listStackServices } from '../../manager/model/stacks.ts'
import { listAbandoned } from '../../manager/model/volumes/swaps.ts'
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
  // With the safeguards, the user confirms this instead.
  const left = hasSafeguards(before) ? [] : listAbandoned({ before, after }, stack)
  const names = left.slice(0, NAMES_MAX)
  const warning = `stack ${stack} starts with a new volume, and no longer mounts its data in ${names.join(', ')}: if a name or a path has changed, write the former one`
  return { Notes, Warnings: left.length > 0 ? [warning] : [] }
}
