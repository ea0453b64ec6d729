/**
 * Handles users' requests about one volume. A handler checks all that is known beforehand, and then
 * only stores the operation. `operations.ts` carries it out.
 */

import { formatBytes } from '../../lib/amount.ts'
import { STACK_NAME } from '../../lib/docker/names.ts'
import { refusal, SwarmError } from '../../lib/errors.ts'
import { newId } from '../../lib/id.ts'
import { emptyBackupPart } from '../../proto/gen/backups.ts'
import type { Node } from '../../proto/gen/objects.ts'
import { emptyBackupSettings, type VolumeSettings } from '../../proto/gen/specs.ts'
import {
  emptySwarmVolume,
  emptyVolumeClaim,
  type SwarmVolume,
  type VolumeAdopt,
  type VolumeBackup,
  type VolumeChange,
  type VolumeClaim,
  type VolumePromote,
  type VolumeRemove,
  type VolumeRestore,
} from '../../proto/gen/volumes.ts'
import { checkVolume } from '../../rules/volume-options.ts'
import {
  checkBackupSettings,
  checkDestination,
  checkVolumeSettings,
  listSecretNames,
  wantsFileSystem,
  wantsMirror,
} from '../../rules/volume-settings.ts'
import { getBackupSchedule } from '../model/backup-schedule.ts'
import { findPointById } from '../model/checkpoints/points.ts'
import { planCheckpointRestore } from '../model/checkpoints/restore-plan.ts'
import { describeRewinding, isRewinding } from '../model/checkpoints/rewinding.ts'
import { stateOf, withState } from '../model/checkpoints/sets.ts'
import { withGoodCopy } from '../model/damage/difference.ts'
import { getNode, nameOfNode } from '../model/node.ts'
import { findNightlyBackup, getProduction } from '../model/production.ts'
import { checkTimezone } from '../model/schedules/cron.ts'
import { listCopiedFrom, withMarkOf } from '../model/stack-settings/copy-marks.ts'
import { describeSeal } from '../model/stack-settings/preview-data.ts'
import { planRestoreTerms } from '../model/volumes/backup-series.ts'
import { findMissingSecret } from '../model/volumes/backups.ts'
import {
  findListedCopy,
  hasHomeCopy,
  listAdoptableCopies,
  listRemovedCopies,
} from '../model/volumes/copies.ts'
import { formatAdoption } from '../model/volumes/doubt.ts'
import {
  findVolume,
  isNodeUp,
  listGroup,
  listUnfencedUsers,
  mayHaveVolume,
  nameOfNodeId,
} from '../model/volumes/homes.ts'
import { listUnended } from '../model/volumes/loss.ts'
import { hasCompleteMirror } from '../model/volumes/mirror-link.ts'
import { isOfPlugin, UNDER_WAY } from '../model/volumes/placement.ts'
import { findMixedMoments, listHomeGroup, planPromotion } from '../model/volumes/promotion.ts'
import { findSharedWriters } from '../model/volumes/shared-writers.ts'
import { getGrowingBytes } from '../model/volumes/size.ts'
import { withRequested } from '../model/volumes/stated-settings.ts'
import { findMirrorObstacle, findMissingTool, findUnfitness } from '../model/volumes/targets.ts'
import { requireVersion } from '../store/change.ts'
import type { Handle, Handled } from '../store/handler.ts'
import type { View } from '../store/view.ts'
import { discardCopies, forgetVolume, refuseOlderTasks } from './discards.ts'
import { beginPromotion, findBusy, findUnfenced } from './failover.ts'
import { beginImport } from './imports.ts'
import { beginMove, planMove } from './moves.ts'
import { abandonOperation, beginOperation, CANCELLED } from './operations.ts'
import { removeVolume } from './removal.ts'
import { awaitLastBackup } from './removed/last-backup.ts'
import { warnOfNewerCopy } from './replaced-copies.ts'
import { chooseRestoreNode, listRestoreNodes, warnOfPartners } from './restores.ts'
import { planBackup } from './schedule.ts'
import type { Moment } from './step.ts'
import { withTakeover } from './takeover.ts'
import { storeVolume } from './transitions.ts'

/** The id of a backup, or enough of its beginning. */
const BACKUP_ID = /^(?:[\da-f]{4,64})?$/
const DATA_FROM_MAX = 20

export const handleVolumeChange: Handle<VolumeChange> = (view, request, context) => {
  const { name, version } = request
  checkVolume({ name, labels: new Map(), options: new Map() })
  const seal = describeSeal(view, name)
  refuseIf(seal && `${seal}: wait for its preview, or end that with 'tsswarm stack expire'`)
  const stored = findVolume(view, name)
  if (version !== undefined && (stored !== undefined || version !== 0))
    requireVersion(stored ?? emptySwarmVolume, version)
  return withTakeover({ ...context, view }, request, (moment) =>
    handleAction(moment, request, context.acceptedLosses ?? []),
  )
}

function handleAction(
  moment: Moment,
  { name, action }: VolumeChange,
  acceptedLosses: readonly string[],
): Handled {
  const { view } = moment
  const isCleanUp = ['cancel', 'discard', 'forget', 'remove'].includes(action?.kind ?? '')
  if (!isCleanUp && isOfPlugin(view, name))
    throw refusal(
      `a plugin keeps volume ${name}, so the swarm cannot set, move, back up or restore it: use another volume, and copy the files in a container`,
      'failed-precondition',
    )
  switch (action?.kind) {
    case 'set': {
      const volume = set(moment, name, action.set)
      const shared = findSharedWriters(view, volume)
      const writers = shared?.kind === 'writing' ? [`${shared.cause}: ${shared.fix}`] : []
      return store(view, [volume], [...writers, ...warnOfSize(findVolume(view, name), volume)])
    }
    case 'move':
      return store(view, move(moment, getVolume(view, name), getNode(view, action.move.nodeId)))
    case 'promote':
      return promote(moment, getVolume(view, name), action.promote)
    case 'adopt':
      return adopt(moment, findOrMake(moment, name), action.adopt)
    case 'backup':
      return store(view, backUp(moment, getVolume(view, name), action.backup))
    case 'restore':
      return action.restore.checkpointId === ''
        ? restore(moment, findOrMake(moment, name), action.restore)
        : copyCheckpoint(moment, findOrMake(moment, name), action.restore)
    case 'fill': {
      const volume = findOrMake(moment, name)
      refuseBusy(volume)
      const warnings = [...warnOfWriters(view, volume), ...warnOfStandby(view, volume)]
      return store(view, beginImport(moment, volume, action.fill), warnings)
    }
    case 'cancel':
      return cancel(view, getVolume(view, name))
    case 'discard':
      return store(view, [discardCopies(moment, getVolume(view, name), action.discard)])
    case 'forget': {
      const volume = getVolume(view, name)
      refuseBusy(volume)
      const forgotten = forgetVolume(moment, volume, action.forget.force)
      refuseOlderTasks(view, volume)
      return store(view, [forgotten])
    }
    case 'remove':
      return remove(moment, getVolume(view, name), action.remove, acceptedLosses.includes(name))
    case undefined:
      throw refusal('this version does not know the request about a volume')
    default:
      return action satisfies never
  }
}

function remove(
  moment: Moment,
  volume: SwarmVolume,
  request: VolumeRemove,
  skipsBackup: boolean,
): Handled {
  const { view } = moment
  const { nodeId, operation } = volume
  if (nodeId === '' || nodeId !== request.nodeId) return store(view, [])
  const idle = operation?.kind === 'backup' ? abandonOperation(moment, volume) : volume
  refuseBusy(idle)
  // A removal that would be refused anyway gets no backup.
  const removed = removeVolume(moment, idle)
  refuseOlderTasks(view, volume)
  const waiting = skipsBackup ? undefined : awaitLastBackup(moment, volume, request)
  if (waiting === volume) return { changes: [], reply: { id: operation?.id ?? '' } }
  return store(view, [waiting ?? removed])
}

function set(moment: Moment, name: string, settings: VolumeSettings): SwarmVolume {
  const { view } = moment
  const volume = findOrMake(moment, name)
  if (findVolume(view, name) === undefined && settings.sizeBytes > 0 && !wantsFileSystem(settings))
    throw refusal(
      `the managers know no volume ${name}: check the name, or add --mirrors, --standbys or --snapshots to give a new one a size`,
    )
  checkVolumeSettings(settings)
  checkTimezone(settings.backup?.timezone)
  refuseIf(findMissingSecret(view, listSecretNames(settings.backup?.destination)))
  if (settings.perNode) refuseBusy(volume)
  const obstacle =
    wantsMirror(settings) && !wantsMirror(volume.settings)
      ? findMirrorObstacle(view, volume.nodeId)
      : undefined
  refuseIf(obstacle && `volume ${name} cannot get a mirror, because ${obstacle}`)
  const usedBytes = volume.usage?.usedBytes ?? 0
  if (
    wantsMirror(settings) &&
    !volume.hasBlockFile &&
    settings.sizeBytes > 0 &&
    settings.sizeBytes < usedBytes
  )
    refuseIf(
      `volume ${name} held ${formatBytes(usedBytes)} when it was last measured: name a larger size`,
    )
  const unfenced = listUnfencedUsers(view, [volume])[0]?.spec?.annotations?.name
  if (settings.maxLossMs > 0 && unfenced !== undefined)
    refuseIf(
      `max-loss needs a fence, or two tasks could write at once: first run 'tsswarm service update --disconnect-stop-after 10s ${unfenced}'`,
    )
  return withRequested(volume, settings)
}

function warnOfSize(
  before: SwarmVolume | undefined,
  { name, settings, usage }: SwarmVolume,
): readonly string[] {
  const [sizeBytes, presentBytes] = [settings?.sizeBytes ?? 0, usage?.capacityBytes ?? 0]
  if (before === undefined || sizeBytes === 0 || sizeBytes === before.settings?.sizeBytes) return []
  if (!before.hasBlockFile || !wantsMirror(settings) || sizeBytes >= presentBytes) return []
  const growth =
    getGrowingBytes(before) > 0
      ? ', and with a size it no longer grows by itself: undo that with --size 0'
      : ''
  return [
    `volume ${name} keeps its ${formatBytes(presentBytes)}, because a mirrored volume never shrinks${growth}`,
  ]
}

function move(moment: Moment, volume: SwarmVolume, target: Node): readonly SwarmVolume[] {
  const group = listGroup(moment.view, volume).filter((each) => each === volume || each.nodeId)
  const plan = planMove(moment.view, group, target)
  const what = `volume ${volume.name} cannot move to ${nameOfNode(target)}`
  if (typeof plan === 'string') throw refusal(`${what}: ${plan}`, 'failed-precondition')
  if (plan.volumes.length === 0) refuseIf(`${what}: it is there already`)
  return beginMove(moment, plan, 'request')
}

function promote(moment: Moment, volume: SwarmVolume, request: VolumePromote): Handled {
  const { view } = moment
  const asked = request.nodeId === '' ? undefined : getNode(view, request.nodeId)
  if (volume.difference && request.force && asked?.id === volume.nodeId)
    return store(view, [withGoodCopy(volume, asked.id)])
  const group = listHomeGroup(view, volume)
  const plan = findBusy(group) ?? planPromotion(view, group, { nodeId: asked?.id })
  if (typeof plan === 'string')
    throw refusal(`volume ${volume.name} cannot be promoted: ${plan}`, 'failed-precondition')
  if (isNodeUp(view, volume.nodeId) && !request.force)
    return store(view, move(moment, volume, plan.target))
  const mixed = findMixedMoments(plan)
  const isFenced = hasCompleteMirror(volume, plan.target.id)
  const warnings = [
    ...(isFenced ? [] : warnOfWriters(view, volume)),
    ...(mixed === undefined ? [] : [mixed]),
  ]
  const begun = beginPromotion(moment, plan, 'request').map((each) =>
    request.force && each.id === volume.id ? withGoodCopy(each, plan.target.id) : each,
  )
  return store(view, begun, warnings)
}

function adopt(moment: Moment, volume: SwarmVolume, request: VolumeAdopt): Handled {
  const { view } = moment
  const node = getNode(view, request.nodeId)
  refuseBusy(volume)
  refuseIf(findMissingTool(node, []) ?? findUnfitness(view, [volume], node))
  const claim = findClaim(view, volume, node, request)
  refuseIf(claim && describeLackOfRoom(view, volume, node, claim))
  const copies = [...listAdoptableCopies(view, volume), ...listRemovedCopies(volume)]
  const old = copies.findLast(({ nodeId }) => nodeId === node.id)
  if (
    claim === undefined &&
    !request.epoch &&
    volume.standbys.some((each) => each.nodeId === node.id && each.snapshot !== '')
  )
    refuseIf(
      `${nameOfNode(node)} has a standby or the mirror of volume ${volume.name}: switch to it with 'tsswarm volume promote ${volume.name} ${nameOfNode(node)}'${old ? `, or take its old copy with ${formatAdoption(view, volume, old)}` : ''}`,
    )
  const other = copies.at(-1)
  if (claim === undefined)
    throw refusal(
      `${nameOfNode(node)} has no such copy of volume ${volume.name}: ${other ? `take the one on ${nameOfNodeId(view, other.nodeId)} with ${formatAdoption(view, volume, other)}` : 'name a node that has one'}, or begin without data with --empty`,
      'failed-precondition',
    )
  const plan = { kind: 'adopt', cause: 'request', nodeId: node.id, claim } as const
  return store(
    view,
    beginOperation(moment, [volume], () => plan),
    [...warnOfWriters(view, volume), ...warnOfStandby(view, volume)],
  )
}

/** A kept copy has released its empty space, and must reserve that again. */
function describeLackOfRoom(
  view: View,
  volume: SwarmVolume,
  node: Node,
  { fromEpoch: epoch }: VolumeClaim,
): string | undefined {
  const { lackingBytes = 0 } = findListedCopy(view, volume, { nodeId: node.id, epoch }) ?? {}
  if (lackingBytes === 0) return undefined
  return `${nameOfNode(node)} has no room to reserve the size of copy ${epoch} of volume ${volume.name}: free up ${formatBytes(lackingBytes)} there, or copy its files out with 'tsswarm volume look'`
}

function findClaim(
  view: View,
  volume: SwarmVolume,
  node: Node,
  request: VolumeAdopt,
): VolumeClaim | undefined {
  const claim = { ...emptyVolumeClaim, mode: 'existing' } as const
  if (request.empty) return request.epoch === 0 ? { ...claim, mode: 'empty' } : undefined
  const isMeant = ({ nodeId, epoch }: Pick<SwarmVolume, 'nodeId' | 'epoch'>): boolean =>
    nodeId === node.id && (request.epoch || epoch) === epoch
  // A node that was the home in a swarm whose state is lost has its last data in place.
  const isFormerHome = node.description?.volumeSupport?.copies.some(
    ({ kind, name, volumeId }) => kind === 'live' && name === volume.name && volumeId !== volume.id,
  )
  if (isFormerHome && request.epoch === 0) return claim
  // After a restore of the swarm, the home may have set its copy aside.
  const current =
    volume.search && isMeant(volume) ? findListedCopy(view, volume, volume) : undefined
  if (current !== undefined)
    return { ...claim, fromEpoch: current.kind === 'kept' ? current.epoch : 0 }
  // The files of a removed volume take the place of a later one only by their number.
  const removed = request.epoch > 0 || volume.nodeId === '' ? listRemovedCopies(volume) : []
  const kept = [...removed, ...listAdoptableCopies(view, volume)].findLast(isMeant)
  const isOwnFolder = node.id === volume.nodeId && request.epoch === 0
  if (kept !== undefined && !isOwnFolder) {
    if (kept.snapshot !== '')
      refuseIf(`${nameOfNode(node)} is still setting copy ${kept.epoch} aside: try again shortly`)
    return { ...claim, fromEpoch: kept.epoch, fromKey: kept.key }
  }
  return request.epoch === 0 && mayHaveVolume(node, volume.name) ? claim : undefined
}

function backUp(
  moment: Moment,
  volume: SwarmVolume,
  request: VolumeBackup,
): readonly SwarmVolume[] {
  const backup = request.settings ?? volume.settings?.backup
  if (backup === undefined)
    throw refusal(`volume ${volume.name} has no repository for backups: name one with --to`)
  checkBackupSettings(backup)
  checkTimezone(backup.timezone)
  const shared = findNightlyBackup(getProduction(moment.view), 'volumes')?.destination?.repository
  if (getBackupSchedule(moment.view).isPaused && backup.destination?.repository === shared)
    throw refusal(
      "this swarm was restored, and shares its repository with the original: name another one with --to. If it replaces the original, run 'tsswarm backup resume'",
      'failed-precondition',
    )
  const plan = planBackup(moment.view, volume, backup)
  if (typeof plan === 'string') throw refusal(plan, 'failed-precondition')
  const backupPart = { ...emptyBackupPart, stage: 'gathering' } as const
  const asked = { cause: 'request', startsAgain: request.startAgain, backupPart } as const
  return beginOperation(moment, [volume], () => ({ ...plan, ...asked }))
}

function restore(moment: Moment, volume: SwarmVolume, request: VolumeRestore): Handled {
  const { view } = moment
  const { sourceName, snapshot, replace, untilWallMs } = request
  const source = findVolume(view, sourceName)
  checkVolume({ name: sourceName, labels: new Map(), options: new Map() })
  const destination = request.destination ?? source?.settings?.backup?.destination
  if (destination === undefined)
    throw refusal(`volume ${sourceName} has no repository for backups: name one with --from`)
  checkDestination(destination)
  if (!BACKUP_ID.test(snapshot)) throw refusal(`"${snapshot}" is not the id of a backup`)
  if (snapshot !== '' && untilWallMs > 0) throw refusal('name either a backup or a time, not both')
  refuseBusy(volume)
  refuseIf(findMissingSecret(view, listSecretNames(destination)))
  refuseExisting(volume, replace)
  checkDataFrom(request)
  const nodes =
    request.nodeId === '' ? listRestoreNodes(view, volume, source) : [getNode(view, request.nodeId)]
  const target = chooseRestoreNode(view, volume, nodes)
  if (typeof target === 'string')
    throw refusal(`volume ${volume.name} cannot be restored: ${target}`, 'failed-precondition')
  const terms = planRestoreTerms(view, source, {
    isAutomatic: false,
    untilWallMs,
    allowsForeign: request.destination !== undefined || !source?.nodeId,
    // No task starts on a copy beside the original, which is how users get at a dump.
    allowsLive:
      request.allowInconsistent ||
      (volume.name !== sourceName && findVolume(view, volume.name) === undefined),
  })
  const labels = volume.labels.size === 0 ? (source?.labels ?? volume.labels) : volume.labels
  const backup = { ...emptyBackupSettings, destination }
  const plan = { kind: 'restore', cause: 'request', nodeId: target.id } as const
  const begun = beginOperation(
    moment,
    [withMarkOf(view, { ...volume, labels, needsRestore: volume.nodeId === '' }, request)],
    () => ({ ...plan, backup, sourceName, snapshot, terms }),
  )
  return store(view, begun, [
    ...warnOfWriters(view, volume),
    ...warnOfStandby(view, volume),
    ...(volume.name === sourceName ? warnOfNewerCopy(view, volume) : []),
    ...warnOfPartners(view, volume),
    ...warnOfMark(volume, begun),
  ])
}

function copyCheckpoint(moment: Moment, volume: SwarmVolume, request: VolumeRestore): Handled {
  const { view } = moment
  const { sourceName, checkpointId, replace, nodeId } = request
  const source = getVolume(view, sourceName)
  if (request.snapshot !== '' || request.destination !== undefined)
    throw refusal('name a checkpoint or a backup, not both')
  refuseBusy(volume)
  refuseExisting(volume, replace)
  checkDataFrom(request)
  const point = findPointById(source, checkpointId)
  if (point === undefined) refuseIf(`volume ${sourceName} has no checkpoint ${checkpointId}`)
  const wanted = nodeId === '' ? undefined : getNode(view, nodeId).id
  const plan = point && planCheckpointRestore(view, source, point, { volume, nodeId: wanted })
  if (typeof plan !== 'object')
    throw refusal(`volume ${volume.name} cannot be restored: ${plan}`, 'failed-precondition')
  const labels = volume.labels.size > 0 ? volume.labels : source.labels
  const begun = beginOperation(
    moment,
    [withMarkOf(view, { ...volume, labels, needsRestore: !volume.nodeId }, request)],
    () => plan,
  )
  return store(view, begun, [
    ...warnOfWriters(view, volume),
    ...warnOfPartners(view, volume),
    ...warnOfMark(volume, begun),
  ])
}

function warnOfMark(before: SwarmVolume, [after]: readonly SwarmVolume[]): readonly string[] {
  const added = listCopiedFrom(after).filter((stack) => !listCopiedFrom(before).includes(stack))
  return added.map(
    (stack) =>
      `volume ${before.name} counts as a copy of the data of stack ${stack}: a token needs --data-from ${stack} for it, and visitors need a password`,
  )
}

function checkDataFrom({ dataFrom }: VolumeRestore): void {
  if (dataFrom.length > DATA_FROM_MAX)
    throw refusal(`--data-from may name at most ${DATA_FROM_MAX} stacks, not ${dataFrom.length}`)
  for (const stack of dataFrom)
    if (!STACK_NAME.test(stack)) throw refusal(`"${stack}" is not the name of a stack`)
}

function refuseExisting({ name, nodeId }: SwarmVolume, mayReplace: boolean): void {
  if (nodeId !== '' && !mayReplace)
    throw refusal(
      `volume ${name} exists: restore into a new name, or add --replace, which keeps the present data aside`,
      'already-exists',
    )
}

function cancel(view: View, volume: SwarmVolume): Handled {
  const { rewind, trial } = stateOf(volume)
  if (trial !== undefined)
    return store(view, [withState(volume, { trial: { ...trial, error: CANCELLED.error } })])
  if (rewind !== undefined) {
    const warning = `some data may have gone back already: see 'tsswarm volume timeline ${volume.name}'`
    const cancelled = withState(volume, { rewind: { ...rewind, error: CANCELLED.error } })
    const warnings = rewind.phase === 'writing' ? [warning] : []
    return { changes: [storeVolume(view, cancelled)], reply: { warnings } }
  }
  if (volume.operation === undefined)
    throw refusal(`no operation on volume ${volume.name} is under way`, 'failed-precondition')
  return store(view, [{ ...volume, operation: { ...volume.operation, ...CANCELLED } }])
}

function warnOfStandby(view: View, volume: SwarmVolume): readonly string[] {
  const { name, standbys } = volume
  const standby = standbys.find(({ snapshot }) => snapshot !== '')
  if (standby === undefined || hasHomeCopy(view, volume)) return []
  const node = nameOfNodeId(view, standby.nodeId)
  return [
    `the standby on ${node} may have newer data, which 'tsswarm volume promote ${name}' would have used. It is kept aside: see 'tsswarm volume status ${name}' to switch to it`,
  ]
}

function warnOfWriters(view: View, volume: SwarmVolume): readonly string[] {
  const unfenced =
    volume.nodeId === '' || isNodeUp(view, volume.nodeId)
      ? undefined
      : findUnfenced(listUnended(view, [volume]))
  const home = nameOfNodeId(view, volume.nodeId)
  return unfenced === undefined ? [] : [`${unfenced} on ${home}: make sure that ${home} is off`]
}

function store(
  view: View,
  volumes: readonly SwarmVolume[],
  warnings: readonly string[] = [],
): Handled {
  return {
    changes: volumes.map((volume) => storeVolume(view, volume)),
    reply: { id: volumes[0]?.operation?.id ?? '', warnings },
  }
}

function findOrMake({ view, random }: Moment, name: string): SwarmVolume {
  return findVolume(view, name) ?? { ...emptySwarmVolume, id: newId(random), name }
}

export function getVolume(view: View, name: string): SwarmVolume {
  const volume = findVolume(view, name)
  if (volume === undefined) throw new SwarmError('not-found', `volume ${name} has no home`)
  return volume
}

function refuseBusy(volume: SwarmVolume): void {
  const { name, operation } = volume
  if (isRewinding(volume))
    refuseIf(`${describeRewinding(volume)}: wait, or run 'tsswarm volume cancel ${name}'`)
  refuseIf(
    operation &&
      `volume ${name} is ${UNDER_WAY[operation.kind]}: wait, or run 'tsswarm volume cancel ${name}'`,
  )
}

function refuseIf(reason: string | undefined): void {
  if (reason !== undefined) throw refusal(reason, 'failed-precondition')
}
