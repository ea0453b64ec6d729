/**
 * Says what the drain or the removal of a node means for the volumes that the node holds.
 * `manager/loss-gate.ts` refuses the losses.
 */
import type { Node, Service } from '../../proto/gen/objects.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { nameOf } from '../../proto/object-name.ts'
import type { Loss } from '../../rules/data/accepted-losses.ts'
import { hasReason } from '../../rules/reasons/codes.ts'
import { hasDifference } from '../model/damage/difference.ts'
import { listTiedServices } from '../model/mounts/host-folders.ts'
import { nameOfNode } from '../model/node.ts'
import { matchesPlacement } from '../model/outdated-task.ts'
import { isHolding } from '../model/reservations.ts'
import { getExpiryMs, isDiscarded, listAdoptableCopies } from '../model/volumes/copies.ts'
import { formatAdoption } from '../model/volumes/doubt.ts'
import {
  findNodeVolume,
  findVolume,
  isHomeLost,
  isNodeLost,
  isNodeUp,
  listGroup,
  listUserServices,
  nameOfNodeId,
} from '../model/volumes/homes.ts'
import { hasCompleteMirror } from '../model/volumes/mirror-link.ts'
import { adviseOnLostHome, UNDER_WAY } from '../model/volumes/placement.ts'
import { viewAfter } from '../store/draft.ts'
import type { Handled } from '../store/handler.ts'
import type { View } from '../store/view.ts'
import { listTargets, planMove } from './moves.ts'

const NAMES_MAX = 10

/** Adds a warning for each volume whose home the handled update drains. */
export function withDrainWarnings(view: View, nodeId: string, handled: Handled): Handled {
  const after = viewAfter(view, handled.changes)
  if (after.nodes.get(nodeId)?.spec?.availability !== 'drain') return handled
  const warnings = listHomed(after, nodeId).map(
    (volume) => `volume ${volume.name} ${describeDrain(after, volume)}`,
  )
  warnings.push(...(handled.reply.warnings ?? []))
  return { ...handled, reply: { ...handled.reply, warnings } }
}

/** Says what remains to be done for the volumes of a node that the handled request removes. */
export function withRemovalWarnings(view: View, id: string, handled: Handled): Handled {
  const name = nameOfNodeId(view, id)
  const after = viewAfter(view, handled.changes)
  const diverged = [...view.volumes.list()].filter(({ copies }) =>
    copies.some(({ nodeId, reason }) => nodeId === id && reason === 'diverged'),
  )
  const warnings = [
    ...listHomed(view, id).map(
      (each) => `volume ${each.name} had its home on ${name}: ${adviseOnLostHome(after, each)}`,
    ),
    ...(diverged.length === 0 ? [] : [`${name} has an old copy of ${formatNames(diverged)}`]),
  ]
  return { ...handled, reply: { ...handled.reply, warnings } }
}

/**
 * Returns the volumes that would keep their tasks from leaving a drained node. Tasks that no other node
 * could run would stop without a volume too, so they do not count.
 */
export function listDrainLosses(after: View, node: Node): readonly Loss[] {
  if (!isNodeUp(after, node.id)) return []
  const folders = listFolderLosses(after, node, (service, path) =>
    hasTaskOn(after, service, node) && hasOtherNode(after, service)
      ? `the drain would stop ${nameOf(service)}, whose files in ${path} cannot move`
      : undefined,
  )
  const volumes = listHomed(after, node.id).flatMap((volume) => {
    const group = listGroup(after, volume).filter((each) => each.nodeId !== '')
    const services = listUserServices(after, group).filter((each) => hasTaskOn(after, each, node))
    if (!services.some((service) => hasOtherNode(after, service))) return []
    const obstacle = findDrainObstacle(after, volume)
    const text = `the drain would stop ${services.map(nameOf).join(', ')}: volume ${volume.name} cannot move, because ${obstacle}`
    return obstacle === undefined ? [] : { volume: volume.name, text }
  })
  return [...volumes, ...folders]
}

/** Returns the data that the swarm has only on this node. */
export function listRemovalLosses(view: View, node: Node): readonly Loss[] {
  const name = nameOfNode(node)
  const isUp = isNodeUp(view, node.id)
  const homed = listHomed(view, node.id)
    .filter((volume) => !volume.isForgotten && !hasOtherSide(view, volume))
    .map((volume) => {
      const hasOlder = volume.standbys.some(({ snapshot }) => snapshot !== '')
      const way = isUp
        ? `first run 'tsswarm volume move ${volume.name} NODE'`
        : `start the node, or see 'tsswarm volume status ${volume.name}'`
      const what = hasOlder ? 'the newest writes' : 'the only copy'
      return {
        volume: volume.name,
        text: `node ${name} has ${what} of volume ${volume.name} (${way})`,
      }
    })
  const last = [...view.volumes.list()].filter((volume) => hasLastCopy(view, volume, node.id))
  const others = [...last, ...listUnshared(view, node)].map((volume) => ({
    volume: volume.name,
    text: `node ${name} has the only ${last.some((each) => each === volume) ? 'current ' : ''}copy of volume ${volume.name}`,
  }))
  const differing = [...view.volumes.list()]
    .filter((volume) => volume.mirror?.nodeId === node.id && hasDifference(volume))
    .map(({ name: volume }) => ({
      volume,
      text: `the copies of volume ${volume} differ, and node ${name} may have the good one`,
    }))
  // The removal ends the tie, so the service starts wherever it may run.
  const folders = listFolderLosses(view, node, (service, path) =>
    [...view.nodes.list()].some((each) => each.id !== node.id && matchesPlacement(service, each))
      ? `${nameOf(service)} would start on another node without its files in ${path}`
      : undefined,
  )
  return [...homed, ...others, ...listKeptLosses(view, node), ...differing, ...folders]
}

/** A restore of the swarm has given up all nodes that the user did not name as survivors. */
function listKeptLosses(view: View, node: Node): readonly Loss[] {
  if (hasReason(node.status, 'restored')) return []
  return [...view.volumes.list()]
    .filter(({ isForgotten, settings }) => !isForgotten && !settings?.perNode)
    .flatMap((volume) =>
      listAdoptableCopies(view, volume)
        .filter((copy) => copy.nodeId === node.id && copy.reason === 'diverged')
        .filter((copy) => !copy.isNewer && getExpiryMs(copy) === undefined)
        .map((copy) => ({
          volume: volume.name,
          text: `node ${nameOfNode(node)} keeps copy ${copy.epoch} of volume ${volume.name}, which may hold writes that no other copy has (${formatAdoption(view, volume, copy)} switches to it)`,
        })),
    )
}

/** The path of a host's folder stands in for the name of a volume. */
function listFolderLosses(
  view: View,
  node: Node,
  describe: (service: Service, path: string) => string | undefined,
): readonly Loss[] {
  return listTiedServices(view, node.id).flatMap(({ service, paths }) =>
    paths.flatMap((path) => {
      const text = describe(service, path)
      const way = `first run 'tsswarm volume import NAME ${nameOfNode(node)}:${path}'`
      return text === undefined ? [] : { volume: path, text: `${text} (${way})` }
    }),
  )
}

function hasOtherSide(view: View, volume: SwarmVolume): boolean {
  const isThere = !isNodeLost(view, volume.mirror?.nodeId ?? '')
  return hasCompleteMirror(volume) && isThere && !hasDifference(volume)
}

function hasTaskOn(view: View, service: Service, node: Node): boolean {
  return [...view.tasks.by('service', service.id)].some(
    (task) => task.nodeId === node.id && isHolding(task),
  )
}

function hasOtherNode(after: View, service: Service): boolean {
  return [...after.nodes.list()].some(
    (node) =>
      isNodeUp(after, node.id) &&
      node.spec?.availability === 'active' &&
      matchesPlacement(service, node),
  )
}

function describeDrain(view: View, volume: SwarmVolume): string {
  const { name, nodeId, operation } = volume
  if (operation !== undefined && operation.nodeId !== nodeId)
    return `is ${UNDER_WAY[operation.kind]}, and its next home is ${nameOfNodeId(view, operation.nodeId)}`
  const group = listGroup(view, volume).filter((each) => each.nodeId !== '')
  if (listUserServices(view, group).length === 0)
    return `stays, because no service needs its home: move it with 'tsswarm volume move ${name} NODE'`
  if (!isNodeUp(view, nodeId)) return 'cannot move until the node is up again'
  const obstacle = findDrainObstacle(view, volume)
  if (obstacle === undefined) return 'will move to another node'
  return `cannot move, because ${obstacle}; its tasks stop by the drain's deadline`
}

function findDrainObstacle(view: View, volume: SwarmVolume): string | undefined {
  const { nodeId, operation } = volume
  if (operation !== undefined && operation.nodeId !== nodeId) return undefined
  // The move waits for an operation or a claim, so neither is an obstacle.
  const idle = listGroup(view, volume)
    .filter((each) => each.nodeId !== '')
    .map((each) => ({ ...each, operation: undefined, claim: undefined }))
  const plans = listTargets(view, idle).map((target) => planMove(view, idle, target))
  const obstacles = plans.filter((plan) => typeof plan === 'string')
  return obstacles.length < plans.length ? undefined : (obstacles[0] ?? 'there is no other node')
}

/** A volume that was turned into one per node keeps its former home, which then means nothing. */
function listHomed(view: View, nodeId: string): readonly SwarmVolume[] {
  return [...view.volumes.by('home', nodeId)]
    .filter(({ settings }) => !settings?.perNode)
    .toSorted((a, b) => (a.name < b.name ? -1 : 1))
}

function hasLastCopy(view: View, volume: SwarmVolume, nodeId: string): boolean {
  const copies = volume.standbys.filter(({ snapshot }) => snapshot !== '')
  if (volume.copies.some((each) => each.nodeId === nodeId && each.isNewer && !isDiscarded(each)))
    return true
  return isHomeLost(view, volume) && copies.length === 1 && copies[0]?.nodeId === nodeId
}

/** Returns the node's volumes that have no home, and that no other node has, except those meant for one node. */
function listUnshared(view: View, node: Node): readonly { readonly name: string }[] {
  const others = [...view.nodes.list()].filter(({ id }) => id !== node.id)
  return (node.description?.volumeSupport?.volumes ?? []).filter(({ name, hasOptions }) => {
    const { nodeId = '', settings } = findVolume(view, name) ?? {}
    const isExempt = hasOptions || nodeId !== '' || settings?.perNode
    return !isExempt && !others.some((other) => findNodeVolume(other, name))
  })
}

function formatNames(volumes: readonly { readonly name: string }[]): string {
  const names = volumes.slice(0, NAMES_MAX).map(({ name }) => name)
  const more = volumes.length > NAMES_MAX ? ` and ${volumes.length - NAMES_MAX} more` : ''
  return `${volumes.length === 1 ? 'volume' : 'volumes'} ${names.join(', ')}${more}`
}
