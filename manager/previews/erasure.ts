/**
 * Orders the deletion of the volumes of a preview that has ended. Each becomes a forgotten volume,
 * which stays in the store until all of its nodes have done their `tidy` jobs. A node that is down
 * therefore deletes its files when it returns.
 */

import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { newId } from '../../lib/id.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { emptySwarmVolume, type SwarmVolume } from '../../proto/gen/volumes.ts'
import { listVolumeMounts } from '../../rules/volume-mounts.ts'
import {
  isProtectedByUser,
  listMountedNames,
  type PreviewSettings,
} from '../model/stack-settings/previews.ts'
import { putSettings } from '../model/stack-settings/settings.ts'
import { isDiscarded } from '../model/volumes/copies.ts'
import { withUntidy } from '../model/volumes/home-change.ts'
import {
  findNodeVolume,
  findVolume,
  isNodeLost,
  isNodeUp,
  mayHaveVolume,
} from '../model/volumes/homes.ts'
import { CHANGES_PER_ROUND } from '../orchestrator/reconciler.ts'
import type { Change } from '../store/change.ts'
import type { Round } from '../store/round.ts'
import type { View } from '../store/view.ts'
import { forgetVolume } from '../volumes/discards.ts'

/** `tasks` are on nodes that are down, whose lists of volumes can be behind. */
export function eraseVolumes(
  round: Round,
  settings: PreviewSettings,
  tasks: readonly Task[],
): readonly Change[] {
  const { view, random } = round
  const { preview } = settings
  const labels = new Map([[STACK_LABEL, settings.stack]])
  const mounted = listMountedNames(view)
  const due = preview.volumes
    .filter((name) => findVolume(view, name)?.operation === undefined)
    .slice(0, CHANGES_PER_ROUND)
  const changes = due.flatMap((name): readonly Change[] => {
    const stored = findVolume(view, name)
    if (mounted.has(name) || (stored !== undefined && hasOtherData(stored))) return []
    const volume = stored ?? { ...emptySwarmVolume, id: newId(random), name, labels }
    const forgotten = { ...forgetVolume(round, volume, true), previewId: preview.id }
    const object = withUntidy(forgotten, listHolders(view, volume, tasks))
    return [{ kind: stored ? 'update' : 'create', table: 'volumes', object }]
  })
  const volumes = preview.volumes.filter((name) => !due.includes(name))
  return [
    ...changes,
    ...putSettings(view, { ...settings, preview: { ...preview, volumes } }, random),
  ]
}

/** A diverged copy can be left from an earlier volume of this name. */
function hasOtherData(volume: SwarmVolume): boolean {
  return (
    isProtectedByUser(volume) ||
    volume.copies.some((copy) => copy.reason === 'diverged' && !isDiscarded(copy))
  )
}

/** A node's list can be behind, so each node that is not down is asked for a volume without a home. */
function listHolders(
  view: View,
  { name, nodeId }: SwarmVolume,
  tasks: readonly Task[],
): readonly string[] {
  const listed = [...view.nodes.list()].filter((node) => {
    if (nodeId === '' && !isNodeLost(view, node.id)) return true
    return isNodeUp(view, node.id) ? mayHaveVolume(node, name) : findNodeVolume(node, name)
  })
  const users = tasks.filter((task) => listVolumeMounts(task).some((mount) => mount.name === name))
  return [nodeId, ...listed.map(({ id }) => id), ...users.map((task) => task.nodeId)].filter(
    (id) => view.nodes.get(id) !== undefined,
  )
}
