/**
 * Checks that the managers have finished their work on volumes after all faults end (rule V7 in
 * docs/contributing/invariants.md). Nothing is expected of a node that stays down.
 */
import type { View } from '../../../manager/store/view.ts'
import type { Node } from '../../../proto/gen/objects.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import type { VolumeHost } from '../volumes/host.ts'
import { listMissing } from '../volumes/writes.ts'
import type { World } from '../world.ts'
import { isReady, satisfiesAll } from './places.ts'
import { isLost, isUp, listRelated, needsSnapshots } from './volume-facts.ts'

/** A standby may be this much older than its interval, because each copy takes time. */
const COPY_MAX_MS = 15_000

export function findVolumeUnrest(world: World, view: View): string | undefined {
  for (const volume of view.volumes.list()) {
    if (world.checkers.volumes.isSetBack(volume.id)) continue
    const problem =
      findUnfinished(world, view, volume) ??
      (isDataLost(world, volume)
        ? undefined
        : (findUnmoved(view, volume) ?? findBadStandby(world, view, volume)))
    if (problem !== undefined) return `V7: volume ${volume.id} ${problem}`
  }
  for (const { id, volumes } of world.nodes.values()) {
    const problem = isUp(view, id) ? findLitter(world, view, volumes) : undefined
    if (problem !== undefined) return `V7: ${id} keeps ${problem}`
  }
  return undefined
}

/** Whether the home lacks the files that it should have. Only a user can go on from there. */
export function isDataLost(world: World, volume: SwarmVolume): boolean {
  const { id: volumeId, name, nodeId, epoch, claim } = volume
  const disk = world.nodes.get(nodeId)?.volumes.disk
  if (disk === undefined || volume.isForgotten || disk.find({ volumeId, epoch })) return false
  if (claim === undefined) return world.checkers.volumes.isDestroyed(volume, epoch)
  if (claim.fromEpoch > 0) return disk.find({ volumeId, epoch: claim.fromEpoch }) === undefined
  return claim.mode === 'existing' && disk.findInPlace(name) === undefined
}

function findUnfinished(world: World, view: View, volume: SwarmVolume): string | undefined {
  const { operation, claim, nodeId, copies, untidyNodeIds, isForgotten } = volume
  if (operation !== undefined)
    return waitsForBudget(view, volume)
      ? undefined
      : `is still in a ${operation.kind}, ${operation.phase}`
  if (
    claim !== undefined &&
    !volume.settings?.perNode &&
    isUp(view, nodeId) &&
    !isDataLost(world, volume)
  )
    return `is not claimed by ${nodeId}`
  // While the home is gone, an expired copy may be the last one, and must stay.
  const mayExpire = isForgotten || (isUp(view, nodeId) && !isDataLost(world, volume))
  const expired = copies.filter(
    ({ untilMs = Infinity, isDiscarded }) => untilMs <= view.timeMs && (mayExpire || isDiscarded),
  )
  const mustStay = (id: string): boolean =>
    isHomeAway(view, volume) &&
    (view.nodes.get(id)?.description?.volumeSupport?.copies ?? []).some(
      ({ kind, volumeId }) => kind === 'standby' && volumeId === volume.id,
    )
  // The job that deletes an expired copy would delete that snapshot too.
  const untidy = [...untidyNodeIds, ...expired.map((copy) => copy.nodeId)].filter(
    (id) => !mustStay(id),
  )
  const late = untidy.find((id) => isUp(view, id) && !(claim && id === nodeId))
  if (late !== undefined) return `is not tidied up on ${late}`
  return isForgotten && untidy.length === 0 ? 'is forgotten but not removed' : undefined
}

/** Replicas whose home stays down can use up a disruption budget for good. */
function waitsForBudget(view: View, { operation, hindrance, users }: SwarmVolume): boolean {
  if (operation?.phase !== 'preparing' || !hindrance.includes('disruption budget')) return false
  return users.some(({ serviceId }) => {
    const { mode, disruptionBudget } = view.services.get(serviceId)?.spec ?? {}
    if (mode?.kind !== 'replicated' || disruptionBudget === undefined) return false
    const running = [...view.tasks.by('service', serviceId)].filter(
      ({ status, nodeId }) => status?.state === 'running' && isUp(view, nodeId),
    )
    return mode.replicated.replicas - running.length >= disruptionBudget.maxUnavailable
  })
}

/** A move or a failover that is due must be under way, wait after a failure, or name its reason. */
function findUnmoved(view: View, volume: SwarmVolume): string | undefined {
  const { nodeId, users, settings, hindrance, hasSnapshots } = volume
  const home = view.nodes.get(nodeId)
  if (home === undefined || users.length === 0) return undefined
  if (isLost(view, nodeId))
    return settings?.maxLossMs && hindrance === '' ? 'does not fail over' : undefined
  const related = listRelated(view, [volume])
  const hasFailed = related.some(
    ({ outcomes }) => outcomes.findLast(({ kind }) => kind === 'move')?.error,
  )
  if (hasFailed) return undefined
  const isDue = home.spec?.availability === 'drain' || !suitsUsers(view, [volume], home)
  if (isDue && hindrance === '') return `stays on ${nodeId} without a reason`
  const target = isDue ? findSureTarget(view, related, home) : undefined
  if (target !== undefined) return `stays on ${nodeId} and could move to ${target.id}: ${hindrance}`
  const isPlain = needsSnapshots(volume) && !hasSnapshots && hindrance === ''
  return isPlain ? 'gets no snapshots' : undefined
}

/** Returns a node that can take the volumes. It judges only services that fit on any node. */
function findSureTarget(view: View, volumes: readonly SwarmVolume[], home: Node): Node | undefined {
  const isSimple = ({
    nodeId,
    claim,
    otherServiceIds,
    users,
    hasSnapshots,
  }: SwarmVolume): boolean =>
    nodeId === home.id &&
    claim === undefined &&
    otherServiceIds.length === 0 &&
    (!hasSnapshots || home.description?.volumeSupport?.btrfs === true) &&
    users.every(({ serviceId }) =>
      [...view.tasks.by('service', serviceId)].every(({ spec, endpoint }) => {
        const { placement, resources } = spec ?? {}
        return !endpoint?.ports.length && !placement && !resources?.reservations
      }),
    )
  // The volumes of a service's idle slots have no users, but must move with its shared volume.
  const mayHaveIdle = volumes
    .flatMap(({ users }) => users.filter(({ slot }) => slot === 0))
    .flatMap(({ serviceId }) => view.services.get(serviceId)?.spec?.task?.container?.mounts ?? [])
    .some(({ source }) => source.includes('.Task.Slot'))
  if (mayHaveIdle || !volumes.every(isSimple)) return undefined
  return [...view.nodes.list()].find(
    (node) =>
      isReady(node) && node.description?.volumeSupport?.btrfs && suitsUsers(view, volumes, node),
  )
}

function findBadStandby(world: World, view: View, volume: SwarmVolume): string | undefined {
  const { id, nodeId, epoch, settings, standbys, hasSnapshots } = volume
  if (!isUp(view, nodeId) || volume.isForgotten) return undefined
  const wanted = settings?.standbys ?? 0
  if (wanted === 0) return standbys.length === 0 ? undefined : 'has a standby that nobody wants'
  if (!hasSnapshots) return undefined
  const related = listRelated(view, [volume])
  const able = [...view.nodes.list()].filter(
    (node) =>
      node.id !== nodeId &&
      isReady(node) &&
      node.description?.volumeSupport?.btrfs === true &&
      suitsUsers(view, related, node),
  )
  if (standbys.length < Math.min(wanted, able.length))
    return `has ${standbys.length} of ${wanted} standbys`
  const copy = world.nodes.get(nodeId)?.volumes.disk.find({ volumeId: id, epoch })
  const dueMs = world.schedule.nowMs - (settings?.intervalMs || 60_000) - COPY_MAX_MS
  const late = standbys.find((standby) => {
    const disk = world.nodes.get(standby.nodeId)?.volumes.disk
    if (disk === undefined || !isUp(view, standby.nodeId)) return false
    const snapshot = disk.findSnapshot(id, standby.snapshot)
    const oldest = listMissing(copy?.history, snapshot?.history).at(-1)
    return snapshot === undefined || (oldest?.atMs ?? dueMs) < dueMs
  })
  return late && `has a standby on ${late.nodeId} that does not catch up`
}

function suitsUsers(view: View, volumes: readonly SwarmVolume[], node: Node): boolean {
  return volumes
    .flatMap(({ users }) => users.map(({ serviceId }) => view.services.get(serviceId)))
    .every((service) => satisfiesAll(node, service?.spec?.task?.placement?.constraints ?? []))
}

/** Finds files that take up room on a host, although the managers do not list them. */
/** A standby that was dropped keeps its snapshot meanwhile, because that may be the last copy. */
function isHomeAway(view: View, { isForgotten, nodeId }: SwarmVolume): boolean {
  return !isForgotten && !isUp(view, nodeId)
}

function findLitter(world: World, view: View, { nodeId, disk }: VolumeHost): string | undefined {
  const isOn = (each: { readonly nodeId: string }): boolean => each.nodeId === nodeId
  for (const volume of view.volumes.list()) {
    const { id, copies, standbys, operation } = volume
    if (world.checkers.volumes.isSetBack(id) || (isOn(volume) && volume.claim)) continue
    const epochs = [volume, ...copies].filter(isOn).map(({ epoch }) => epoch)
    const copy = disk
      .list()
      .filter((each) => each.volumeId === id && !world.checkers.volumes.isUnconfirmed(each))
      .find(({ epoch, history }) => history !== undefined && !epochs.includes(epoch))
    if (copy !== undefined) return `epoch ${copy.epoch} of volume ${id}`
    // A move that waits for its disruption budget keeps what it has copied so far.
    if (standbys.some(isOn) || (operation && isOn(operation))) continue
    if (disk.staged.has(id)) return `staged files of volume ${id}`
    const mayBeLast = volume.untidyNodeIds.includes(nodeId) && isHomeAway(view, volume)
    if (!isOn(volume) && !mayBeLast && disk.listSnapshots(id).length > 0)
      return `snapshots of volume ${id}`
  }
  return undefined
}
