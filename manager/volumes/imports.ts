/**
 * Begins the import of a folder into a volume (docs/folders.md). Like a restore, it makes a new copy
 * on one node, which tasks get only when it is whole. `operations.ts` carries it out.
 */
import { formatBytes } from '../../lib/amount.ts'
import { refusal, SwarmError } from '../../lib/errors.ts'
import { PATH_LENGTH_MAX } from '../../lib/linux-paths.ts'
import { sortByRank } from '../../lib/sort-by-rank.ts'
import type { Node } from '../../proto/gen/objects.ts'
import {
  emptyImportedFiles,
  emptyVolumeUsage,
  type SwarmVolume,
  type VolumeImport,
} from '../../proto/gen/volumes.ts'
import { matchesConstraints, parseConstraint } from '../model/constraint.ts'
import { nameOfNode } from '../model/node.ts'
import { isInDoubt } from '../model/volumes/copies.ts'
import { findNodeVolume, findVolume, listGroup } from '../model/volumes/homes.ts'
import { listOtherServices } from '../model/volumes/moved-folders.ts'
import { deriveSettings } from '../model/volumes/protection.ts'
import { getRoomOf } from '../model/volumes/size.ts'
import {
  countTasks,
  findMissingTool,
  findUnfitness,
  listStorageTools,
} from '../model/volumes/targets.ts'
import type { View } from '../store/view.ts'
import { beginOperation } from './operations.ts'
import type { Moment } from './step.ts'

const FINGERPRINT_LENGTH_MAX = 200
const HINTS_MAX = 200

export function beginImport(
  moment: Moment,
  volume: SwarmVolume,
  request: VolumeImport,
): readonly SwarmVolume[] {
  const { view } = moment
  const { files = emptyImportedFiles } = request
  checkRequest(request)
  checkReplaced(view, volume, request)
  const findObstacle = (node: Node): string | undefined =>
    findNodeObstacle(view, withForm(view, volume, node, files.bytes), node, files.bytes)
  const nodes = listNodes(view, volume, request)
  const node = nodes.find((each) => findObstacle(each) === undefined)
  if (node === undefined) {
    const reason = nodes[0] ? findObstacle(nodes[0]) : 'no node satisfies the constraints'
    throw refusal(`volume ${volume.name} cannot be filled: ${reason}`, 'failed-precondition')
  }
  const formed = withForm(view, volume, node, files.bytes)
  const otherServices = files.replacesFolder ? listOtherServices(view, files.folder, node.id) : []
  const stored = { ...files, otherServices }
  const plan = { kind: 'import', cause: 'request', nodeId: node.id, files: stored } as const
  return beginOperation(moment, [{ ...formed, needsRestore: volume.nodeId === '' }], () => plan)
}

function checkRequest(request: VolumeImport): void {
  const { folder, fingerprint, replacesFolder } = request.files ?? emptyImportedFiles
  if (folder !== '' && request.nodeId === '') throw refusal('a folder needs its node')
  if (replacesFolder && folder === '') throw refusal('the import names no folder to replace')
  const isPlain = folder.startsWith('/') && !/\0|\/\.\.(?:\/|$)/.test(folder)
  if (folder !== '' && (!isPlain || folder.length > PATH_LENGTH_MAX))
    throw refusal('the folder must be an absolute path without ".."')
  if (fingerprint.length > FINGERPRINT_LENGTH_MAX)
    throw refusal(`a fingerprint has at most ${FINGERPRINT_LENGTH_MAX} characters`)
  if (Math.max(request.besideNames.length, request.constraints.length) > HINTS_MAX)
    throw refusal(`an import takes at most ${HINTS_MAX} other volumes and as many constraints`)
}

function checkReplaced(view: View, volume: SwarmVolume, { replace }: VolumeImport): void {
  const { name, nodeId, isRestoreDue, settings } = volume
  if (settings?.perNode)
    throw refusal(`volume ${name} is separate on each node: use another one`, 'failed-precondition')
  if (isRestoreDue || isInDoubt(volume))
    throw refusal(
      `volume ${name} waits for its own data: see 'tsswarm volume status ${name}'`,
      'failed-precondition',
    )
  const holder = [...view.nodes.list()].find((node) => findNodeVolume(node, name))
  if (nodeId === '' && holder !== undefined)
    throw refusal(
      `${nameOfNode(holder)} has a volume ${name} without a home: import into a new name, or remove that volume`,
      'already-exists',
    )
  if (nodeId !== '' && !replace)
    throw refusal(
      `volume ${name} exists: import into a new name, or add --replace, which keeps the present data aside`,
      'already-exists',
    )
}

/** A new volume gets its mirror's form at once, because a later conversion would stop its tasks. */
export function withForm(
  view: View,
  volume: SwarmVolume,
  node: Node,
  usedBytes: number,
): SwarmVolume {
  if (volume.nodeId !== '') return volume
  const usage = { ...emptyVolumeUsage, usedBytes }
  const expected = { ...volume, nodeId: node.id, needsRestore: false, usage }
  const { settings, production } = deriveSettings(view, expected, true)
  return { ...volume, settings, production, usage }
}

/** Returns the nodes that may become the home, the best one first. */
function listNodes(view: View, volume: SwarmVolume, request: VolumeImport): readonly Node[] {
  const asked = view.nodes.get(request.nodeId)
  if (asked !== undefined) return [asked]
  if (request.nodeId !== '') throw new SwarmError('not-found', `node ${request.nodeId} not found`)
  const beside = request.besideNames.flatMap((name) => findVolume(view, name) ?? [])
  const homeIds = new Set([...listGroup(view, volume), ...beside].map(({ nodeId }) => nodeId))
  const constraints = request.constraints.map(parseConstraint)
  return sortByRank(
    [...view.nodes.list()].filter((node) => matchesConstraints(constraints, node)),
    (node) => [
      Number(node.id !== volume.nodeId),
      Number(!homeIds.has(node.id)),
      Number(findMissingTool(node, ['mirrors']) !== undefined),
      [...view.volumes.by('home', node.id)].length,
      countTasks(view, node),
    ],
  )
}

function findNodeObstacle(
  view: View,
  volume: SwarmVolume,
  node: Node,
  bytes: number,
): string | undefined {
  const name = nameOfNode(node)
  if (getRoomOf(node) < bytes)
    return `the files need ${formatBytes(bytes)}, and ${name} has room for ${formatBytes(getRoomOf(node))}, because volumes leave 5 % of its disk, or at least 1 GiB, free: free some space there`
  return (
    findUnfitness(view, [volume], node) ?? findMissingTool(node, listStorageTools(volume.settings))
  )
}
