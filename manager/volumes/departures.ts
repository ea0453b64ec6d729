/** Says what the drain or the removal of a node means for the volumes that the node holds. */
import { refusal } from '../../lib/errors.ts'
import type { Node } from '../../proto/gen/objects.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { nameOfNode } from '../model/node.ts'
import {
  findNodeVolume,
  findVolume,
  isHomeLost,
  isNodeUp,
  listGroup,
  listUserServices,
  nameOfNodeId,
} from '../model/volumes/homes.ts'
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

/** Refuses a removal that strands data in use, unless it is forced. Warns of all that is lost. */
export function withRemovalWarnings(
  view: View,
  { id, force }: { readonly id: string; readonly force: boolean },
  handled: Handled,
): Handled {
  const node = view.nodes.get(id)
  if (node === undefined) return handled
  const name = nameOfNode(node)
  const homed = listHomed(view, id)
  const lastCopies = [...view.volumes.list()].filter((volume) => hasLastCopy(view, volume, id))
  const used = [...homed, ...lastCopies].filter((each) => listUserServices(view, [each]).length > 0)
  if (used.length > 0 && !force)
    throw refusal(
      `node ${name} holds the data of ${formatNames(used)}, which a service uses: start the node and drain it, see 'tsswarm volume status ${used[0]?.name}' for other ways, or remove the node by force`,
      'failed-precondition',
    )
  const after = viewAfter(view, handled.changes)
  const diverged = [...view.volumes.list()].filter(({ copies }) =>
    copies.some(({ nodeId, reason }) => nodeId === id && reason === 'diverged'),
  )
  const only = [...lastCopies, ...listUnshared(view, node)]
  const warnings = [
    ...homed.map(
      (each) => `volume ${each.name} had its home on ${name}: ${adviseOnLostHome(after, each)}`,
    ),
    ...(only.length === 0 ? [] : [`${name} has the only copy of ${formatNames(only)}`]),
    ...(diverged.length === 0 ? [] : [`${name} has an old copy of ${formatNames(diverged)}`]),
  ]
  return { ...handled, reply: { ...handled.reply, warnings } }
}

function describeDrain(view: View, volume: SwarmVolume): string {
  const { name, nodeId, operation } = volume
  if (operation !== undefined && operation.nodeId !== nodeId)
    return `is ${UNDER_WAY[operation.kind]}, and its next home is ${nameOfNodeId(view, operation.nodeId)}`
  const group = listGroup(view, volume).filter((each) => each.nodeId !== '')
  if (listUserServices(view, group).length === 0)
    return `stays, because no service needs its home: move it with 'tsswarm volume move ${name} NODE'`
  if (!isNodeUp(view, nodeId)) return 'cannot move until the node is up again'
  // The move waits for an operation or a claim, so neither is an obstacle.
  const idle = group.map((each) => ({ ...each, operation: undefined, claim: undefined }))
  const plans = listTargets(view, idle).map((target) => planMove(view, idle, target))
  if (plans.some((plan) => typeof plan !== 'string')) return 'will move to another node'
  return `cannot move, because ${plans[0] ?? 'there is no other node'}; its tasks stop by the drain's deadline`
}

/** A volume that was turned into one per node keeps its former home, which then means nothing. */
function listHomed(view: View, nodeId: string): readonly SwarmVolume[] {
  return [...view.volumes.by('home', nodeId)]
    .filter(({ settings }) => !settings?.perNode)
    .toSorted((a, b) => (a.name < b.name ? -1 : 1))
}

function hasLastCopy(view: View, volume: SwarmVolume, nodeId: string): boolean {
  const copies = volume.standbys.filter(({ snapshot }) => snapshot !== '')
  return isHomeLost(view, volume) && copies.length === 1 && copies[0]?.nodeId === nodeId
}

/** Returns the node's volumes that have no home, and that no other node has. */
function listUnshared(view: View, node: Node): readonly { readonly name: string }[] {
  const others = [...view.nodes.list()].filter(({ id }) => id !== node.id)
  return (node.description?.volumeSupport?.volumes ?? []).filter(({ name, hasOptions }) => {
    const { nodeId = '', settings } = findVolume(view, name) ?? {}
    const hasHome = nodeId !== '' && !settings?.perNode
    return !hasOptions && !hasHome && !others.some((other) => findNodeVolume(other, name))
  })
}

function formatNames(volumes: readonly { readonly name: string }[]): string {
  const names = volumes.slice(0, NAMES_MAX).map(({ name }) => name)
  const more = volumes.length > NAMES_MAX ? ` and ${volumes.length - NAMES_MAX} more` : ''
  return `${volumes.length === 1 ? 'volume' : 'volumes'} ${names.join(', ')}${more}`
}
