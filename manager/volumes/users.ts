/**
 * Keeps a stored volume in line with the services that mount its name. It creates the object, takes
 * over declared settings, and decides which services are bound to the home.
 */

import { SECOND_MS } from '../../lib/clock.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { isEqual } from '../../lib/equal.ts'
import { newId } from '../../lib/id.ts'
import { sortByRank } from '../../lib/sort-by-rank.ts'
import type { Node, Service } from '../../proto/gen/objects.ts'
import type { VolumeSettings } from '../../proto/gen/specs.ts'
import { emptySwarmVolume, type SwarmVolume } from '../../proto/gen/volumes.ts'
import { listVolumeMounts } from '../../rules/volume-mounts.ts'
import { needsHome } from '../../rules/volume-settings.ts'
import { getMostReplicas } from '../model/autoscaling/replicas.ts'
import { isHeldBack } from '../model/cluster-version.ts'
import { isGlobal, isJob } from '../model/mode.ts'
import { matchesPlacement } from '../model/outdated-task.ts'
import { isProduction } from '../model/production.ts'
import { hostPortsOf, isHolding } from '../model/reservations.ts'
import { findNodeMark } from '../model/stack-settings/copy-marks.ts'
import { isSealed } from '../model/stack-settings/preview-data.ts'
import { isPreviewVolume, listPrefixes } from '../model/stack-settings/previews.ts'
import { findStackName, listStackServices } from '../model/stacks.ts'
import { findReportedDatabase, findWriterLimit } from '../model/volumes/databases.ts'
import { findAwaitedNode } from '../model/volumes/doubt.ts'
import {
  findDeclaration,
  findNodeVolume,
  findVolume,
  hasStrayTasks,
  isSoleUser,
  listUserTasks,
  listVolumeTasks,
  mounterOf,
} from '../model/volumes/homes.ts'
import { isShared } from '../model/volumes/placement.ts'
import { deriveSettings } from '../model/volumes/protection.ts'
import { withDeclared } from '../model/volumes/stated-settings.ts'
import type { Change } from '../store/change.ts'
import type { Round } from '../store/round.ts'
import { nameKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import type { Use } from './mount-index.ts'
import { withLabels } from './removal.ts'
import { storeVolume } from './transitions.ts'

/** A database creates its files, and its node finds them, within this time after its first start. */
const FIRST_FILES_MS = 10 * SECOND_MS

/** Returns the change that the volume of this name needs, if any. */
export function reconcileUsers(
  { view, now, random }: Pick<Round, 'view' | 'now' | 'random'>,
  name: string,
  mounted: readonly Use[],
): Change | undefined {
  const stored = findVolume(view, name)
  const former = stored ?? { ...emptySwarmVolume, name, previewCopy: findNodeMark(view, name) }
  const uses = sortUses(former, mounted)
  const labels = (uses[0] && findLabels(view, former, uses[0].service)) ?? former.labels
  const known = withLabels(view, former, labels)
  const declared = uses.length === 0 || isSealed(known) ? known.declared : findDeclared(uses)
  const next = { ...withDeclared(known, declared), database: findDatabase(view, known) }
  const { settings } = next
  const tasks = uses.map(({ service, slot }) => mounterOf(service, slot || 1))
  const isLimited = findWriterLimit(view, name, tasks, next) !== undefined
  // Replicas that write to separate copies could be neither mirrored nor backed up.
  const isProtected =
    (!isHeldBack(view, 'volume-defaults') || isProduction(view)) &&
    !isPreviewVolume(view, name) &&
    uses.some(({ mount }) => mount.isWritable)
  const isFolder = uses.some(({ mount }) => mount.isFolder)
  const isCopy = known.previewCopy !== undefined
  const isOneCopy =
    (isLimited || isProtected || isFolder || isCopy || settings?.singleWriter === false) &&
    canStayOne(view, next, uses)
  // A survivor of a restore may yet report a database in this volume, so scaling must not free it.
  const isAwaited =
    known.nodeId === '' &&
    known.users.length > 0 &&
    (findAwaitedNode(view) !== undefined || hasListedCopy(view, name))
  // A new replica must not start on an empty folder at the target of a move.
  const isMoving = known.users.length > 0 && known.operation?.kind === 'move'
  const bound = listBound(view, next, uses, isOneCopy || isAwaited || isMoving)
  const used: SwarmVolume = {
    ...next,
    users: bound.map(({ service, slot }) => ({ serviceId: service.id, slot })),
    otherServiceIds: uses.filter((use) => !bound.includes(use)).map(({ service }) => service.id),
  }
  const isFreed = known.users.length > 0 && bound.length === 0 && uses.length > 0
  const usage = isFreed ? planLastLook(view, known, now) : known.usage
  const volume = isSealed(used) ? used : deriveSettings(view, { ...used, usage })
  const isNeeded =
    bound.length > 0 ||
    volume.lastEpoch > 0 ||
    hasOwnSettings(view, volume) ||
    (isLimited && uses.length > 0 && !isShared(view, name, '')) ||
    (uses.length > 0 && (settings ?? volume.stated) !== undefined)
  if (stored === undefined)
    return isNeeded ? storeVolume(view, { ...volume, id: newId(random) }) : undefined
  if (!isNeeded) return { kind: 'remove', table: 'volumes', id: stored.id }
  return isEqual(volume, stored) ? undefined : storeVolume(view, volume)
}

/**
 * A service that is scaled frees its volume, which may be too young to be known as a database. So
 * the home measures it once more, and no replica starts before that (`placement.ts`).
 */
function planLastLook(view: View, volume: SwarmVolume, now: number): SwarmVolume['usage'] {
  const { usage } = volume
  if (usage === undefined) return usage
  const starts = listVolumeTasks(view, volume).flatMap((task) => task.runningClusterMs || [])
  const nextMs = starts.length === 0 ? 0 : Math.min(...starts) + FIRST_FILES_MS
  return nextMs > now || usage.measuredWallMs === 0
    ? { ...usage, measuredWallMs: 0, nextMs }
    : usage
}

/** Returns whether a user has set what the declaration would not give again. */
function hasOwnSettings(view: View, { settings, stated, declared }: SwarmVolume): boolean {
  if (isHeldBack(view, 'volume-defaults')) return settings !== undefined
  return stated !== undefined && !isEqual(stated, withDeclared(emptySwarmVolume, declared).stated)
}

/** Nodes do not look for a database in the copies that they keep aside. */
function hasListedCopy(view: View, name: string): boolean {
  return [...view.nodes.list()].some(({ description }) =>
    description?.volumeSupport?.copies.some((copy) => copy.name === name && copy.kind !== 'live'),
  )
}

/** A new home reports its files late, and a second writer must not start meanwhile. */
function findDatabase(view: View, { name, nodeId, database }: SwarmVolume): string {
  return (nodeId !== '' && findReportedDatabase(view, name, nodeId)) || database
}

/**
 * Returns whether replicas can be bound to one home. Those that have, or ask for, data of their own
 * on several nodes may be a database that replicates itself.
 */
function canStayOne(
  view: View,
  { name, nodeId, users }: SwarmVolume,
  uses: readonly Use[],
): boolean {
  if (nodeId !== '' && users.length > 0) return true
  if (uses.some(isSpread)) return false
  const tasks = uses.flatMap(({ service, slot }) => [
    ...listUserTasks(view, { serviceId: service.id, slot }),
  ])
  const nodeIds = [
    nodeId,
    ...tasks
      .filter(
        (task) => isHolding(task) && listVolumeMounts(task).some((mount) => mount.name === name),
      )
      .map((task) => task.nodeId),
    ...[...view.nodes.list()].filter((node) => findNodeVolume(node, name)).map(({ id }) => id),
  ]
  return new Set(nodeIds.filter(Boolean)).size <= 1
}

/** A service that borrows a volume with another stack's prefix does not take it into its scope. */
function findLabels(
  view: View,
  { name, labels }: SwarmVolume,
  user: Service,
): SwarmVolume['labels'] | undefined {
  // The search below reads all services, so it is not repeated.
  if (isEqual(labels, user.spec?.annotations?.labels)) return labels
  const own = findStackName(user)
  const stack = listPrefixes(name).findLast(
    (each) => each === own || listStackServices(view, each)[0],
  )
  if (stack === undefined || stack === own) return user.spec?.annotations?.labels
  return new Map([[STACK_LABEL, stack]])
}

/** The first use is the one that matters most: usually the database, not its helper. */
function sortUses(volume: SwarmVolume, uses: readonly Use[]): readonly Use[] {
  const positions = new Map(volume.users.map(({ serviceId }, at) => [serviceId, at]))
  const rankOf = (use: Use): readonly number[] => [
    Number(isGlobal(use.service)),
    Number(isJob(use.service)),
    Number(!isOwner(volume, use)),
    positions.get(use.service.id) ?? positions.size,
    Number(!use.mount.isWritable),
  ]
  return sortByRank(
    uses.toSorted((a, b) => (a.service.id < b.service.id ? -1 : 1)),
    rankOf,
  )
}

/** A service that is scaled to 0 keeps the home that it has, but asks for none. */
function isOwner(volume: SwarmVolume, { service, mount }: Use): boolean {
  const mode = service.spec?.mode
  const isStopped = mode?.kind === 'replicated' && mode.replicated.replicas === 0
  if (!isStopped) return isSoleUser(service, mount)
  return volume.users[0]?.serviceId === service.id
}

function findDeclared(uses: readonly Use[]): VolumeSettings | undefined {
  return uses.map(({ service, mount }) => findDeclaration(service, mount)?.settings).find(Boolean)
}

/**
 * Returns the uses that are bound to the home. A service is left out if its constraints allow no
 * node that the services before it allow, or if its replicas cannot share a node.
 */
function listBound(
  view: View,
  volume: SwarmVolume,
  uses: readonly Use[],
  isOneCopy: boolean,
): readonly Use[] {
  const { name, nodeId, settings } = volume
  const replicated = uses.filter(({ service }) => !isGlobal(service))
  const staysBound = ({ service }: Use): boolean =>
    isOneCopy && volume.users[0]?.serviceId === service.id
  const together = replicated.filter((use) => !isSpread(use) || staysBound(use))
  const home = view.nodes.get(nodeId)
  const isAway = ({ service }: Use): boolean =>
    home !== undefined && !matchesPlacement(service, home)
  // Such a service has data of its own on another node, which a move to there would replace.
  const hasOwnCopy = (use: Use): boolean =>
    volume.otherServiceIds.includes(use.service.id) && isAway(use)
  const eligible = together.length > 0 ? together : replicated
  const first = eligible.find((use) => !hasOwnCopy(use))
  if (first === undefined || settings?.perNode) return []
  const others = eligible.filter((use) => use !== first && (isAway(first) || !hasOwnCopy(use)))
  const isOwned = isOneCopy || needsHome(settings) || uses.some((use) => isOwner(volume, use))
  if (!isOwned || isShared(view, name, nodeId)) return []
  const bound = [first]
  let nodes: readonly Node[] | undefined
  for (const use of others) {
    if ((use.service.spec?.task?.placement?.constraints.length ?? 0) > 0) {
      nodes ??= listHomes(view, volume).filter((node) => matchesPlacement(first.service, node))
      const common = nodes.filter((node) => matchesPlacement(use.service, node))
      const isElsewhere = [...view.nodes.list()].some((node) => matchesPlacement(use.service, node))
      // The first service may name only a home that was removed. That host can join again.
      const isNew = !volume.otherServiceIds.includes(use.service.id)
      const isUndecided = isNew && nodes.length === 0 && nodeId !== '' && home === undefined
      if (common.length > 0) nodes = common
      else if (isElsewhere && !isUndecided) continue
    }
    bound.push(use)
  }
  return bound
}

function isSpread({ service: { spec }, mount }: Use): boolean {
  const replicas = getMostReplicas(spec)
  if (replicas < 2 || mount.isPerSlot) return false
  const { maxReplicas = 0, affinities = [] } = spec?.task?.placement ?? {}
  const name = nameKey(spec?.annotations?.name ?? '')
  return (
    (maxReplicas > 0 && maxReplicas < replicas) ||
    hostPortsOf({ endpoint: spec?.endpoint }).length > 0 ||
    affinities.some(({ isAnti, service }) => isAnti && nameKey(service) === name)
  )
}

/** An upgrade must move no data, so the home gives way to no second user that it has found. */
function listHomes(view: View, volume: SwarmVolume): readonly Node[] {
  const home = view.nodes.get(volume.nodeId)
  return home === undefined || !hasStrayTasks(view, volume) ? [...view.nodes.list()] : [home]
}
