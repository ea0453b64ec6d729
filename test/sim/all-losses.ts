/** The simulated clients accept each loss, so that the checkers see what the managers do after one. */
import { listUnkeptLosses } from '../../manager/model/mounts/unkept-data.ts'
import type { World } from './world.ts'

export function listAllLosses(world: World): readonly string[] {
  const view = world.checkers.reference.view()
  const onNodes = [...view.nodes.list()].flatMap(
    ({ description }) => description?.volumeSupport?.volumes ?? [],
  )
  const names = [...view.volumes.list(), ...onNodes].map(({ name }) => name)
  const folders = [...view.nodes.list()].flatMap(({ folderUses }) =>
    folderUses.flatMap(({ paths }) => paths),
  )
  const removals = [...view.services.list()].map(
    ({ id }) => ({ kind: 'remove', table: 'services', id }) as const,
  )
  const unkept = listUnkeptLosses(view, removals).map(({ volume }) => volume)
  return [...new Set([...names, ...folders, ...unkept])]
}
