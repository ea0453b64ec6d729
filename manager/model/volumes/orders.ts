/** Turns the stored volumes into the orders for one node. */

import type { MirrorOrder } from '../../../proto/gen/volumes.ts'
import {
  emptyVolumeJob,
  emptyVolumeOrder,
  type SwarmVolume,
  type VolumeHome,
  type VolumeJob,
  type VolumeOrder,
  type VolumeOrders,
  type WantedImage,
} from '../../../proto/gen/volumes.ts'
import {
  getIntervalMs,
  getSizeBytes,
  NEWEST_SNAPSHOT,
  wantsMirror,
  wantsSnapshots,
} from '../../../rules/volume-settings.ts'
import { isolate } from '../../store/runner.ts'
import type { View } from '../../store/view.ts'
import { getNotedCode, getVolumeCode } from '../backups/code.ts'
import { listExpiredIds } from '../backups/prune.ts'
import { getHeldSetId, toOrderedPart } from '../backups/sets.ts'
import { requiresCode } from '../backups/surviving-code.ts'
import { listCheckpointOrders, listReaders } from '../checkpoints/orders.ts'
import { listPinnedBackups } from '../checkpoints/points.ts'
import { isRewinding } from '../checkpoints/rewinding.ts'
import { CLAIMS } from '../claims/table.ts'
import { findRegistryAuth, toImageUse } from '../logins/logins.ts'
import { getPeerAddr } from '../node.ts'
import { listAllowedSources, listCopiedFrom } from '../stack-settings/copy-marks.ts'
import { isSealed } from '../stack-settings/preview-data.ts'
import { findRetention, getNewBackupOwner } from './backup-series.ts'
import { expectsRepository, findCommandTask, getClaimedAccess } from './backups.ts'
import { getStampWallMs, isFormerSide, isInDoubt } from './copies.ts'
import { isClosed, isNodeUp, isShuttingDown, listUserServices } from './homes.ts'
import { hasCompleteMirror } from './mirror-link.ts'
import { getAskedBytes, getGrowingBytes, isGrowing } from './size.ts'

/** A node repeats copies together only if they have the same interval. */
const GROUP_INTERVAL_MS = 5_000

/** `busy` must include the volumes that have a job or a standby on the node. */
export function listOrders(
  view: View,
  nodeId: string,
  busy: Iterable<SwarmVolume> = view.volumes.list(),
): VolumeOrders {
  const takesOrders = view.nodes.get(nodeId)?.description?.volumeSupport !== undefined
  const homed = [...view.volumes.by('home', nodeId)]
  const volumes = [...busy]
  const collect = <T>(list: (volume: SwarmVolume) => readonly T[]): readonly T[] =>
    volumes.flatMap((volume) => isolate('volumes', volume.name, () => list(volume)) ?? [])
  const mirrored = volumes.filter(({ mirror }) => mirror?.nodeId === nodeId && mirror.link)
  // A home's writes would wait for a mirror that has gone without a word.
  const isSettled =
    homed.every(({ isStaying }) => isStaying) &&
    !mirrored.some((each) => isNodeUp(view, each.nodeId) && each.mirror?.link?.fault === 'none')
  return {
    // A node that cannot manage volumes claims nothing, and still runs its tasks.
    homes: homed
      .filter(
        ({ claim, settings, mirror }) => (!claim || takesOrders) && (!settings?.perNode || mirror),
      )
      .map((volume) => toHome(view, volume)),
    orders: collect((volume) => [
      ...volume.jobs
        .filter((job) => job.nodeId === nodeId && !hasEnded(job))
        .map((job) => toOrder(view, volume, job)),
      ...listCheckpointOrders(view, volume, nodeId),
    ]),
    checkpointReaders: collect((volume) => listReaders(volume, nodeId)),
    mayShutDown: isShuttingDown(view, nodeId) && isSettled,
    isHandingOver: isShuttingDown(view, nodeId) && !isSettled,
    mirrors: collect((volume) => (mirrored.includes(volume) ? [toMirror(view, volume)] : [])),
    follows: collect((volume) =>
      listRepeatableJobs(volume)
        .filter((job) => job.nodeId === nodeId)
        .map((job) => ({
          order: { ...toOrder(view, volume, job), images: [] },
          intervalMs: job.momentId === '' ? getIntervalMs(volume.settings) : GROUP_INTERVAL_MS,
        })),
    ),
  }
}

/** Returns the nodes whose orders depend on the volume. */
export function listConcerned(volume: SwarmVolume | undefined): readonly string[] {
  if (volume === undefined) return []
  const { jobs = [] } = volume.checkpoints ?? {}
  return [
    ...[volume, ...volume.jobs, ...volume.standbys, ...jobs].map(({ nodeId }) => nodeId),
    ...jobs.flatMap(({ sourceNodeId }) => sourceNodeId || []),
  ]
}

export function hasEnded({ report }: VolumeJob): boolean {
  return report !== undefined && report.state !== 'running'
}

/** Returns the images that a node may pull, because it is or will be able to take over a volume. */
export function listVolumeImages(view: View, nodeId: string): readonly WantedImage[] {
  const isFor = (each: { readonly nodeId: string } | undefined): boolean => each?.nodeId === nodeId
  return [...view.volumes.list()]
    .filter(({ operation, standbys }) => isFor(operation) || standbys.some(isFor))
    .flatMap((volume) => listImages(view, volume))
}

/** Returns the copies that standbys may repeat without a leader. */
function listRepeatableJobs(volume: SwarmVolume): readonly VolumeJob[] {
  const { standbys, operation, claim } = volume
  const isChanging = (operation?.kind ?? 'backup') !== 'backup' || claim || isInDoubt(volume)
  if (standbys.length === 0 || volume.hasBlockFile || isChanging) return []
  return standbys
    .filter(({ snapshot }) => snapshot !== '' && snapshot !== NEWEST_SNAPSHOT)
    .map(({ nodeId, snapshot: id, momentId }) => ({
      ...emptyVolumeJob,
      id,
      nodeId,
      momentId,
      kind: 'copy',
    }))
}

/** A volume that is set aside keeps its home, but opens to no new task or reader. */
function toHome(view: View, volume: SwarmVolume): VolumeHome {
  const { id, name, epoch, claim, jobs, search, mirror, operation } = volume
  const access = isolate('volumes', name, () => ({
    isOpen: claim === undefined && !isClosed(volume) && !isInDoubt(volume) && !isRewinding(volume),
    jobs: [...jobs, ...listRepeatableJobs(volume), ...listLinkJobs(volume)],
    code: volume.users.length > 0 ? getVolumeCode(view, volume) : '',
    requiresCode: requiresCode(view, volume),
  }))
  return {
    id,
    name,
    epoch,
    // During a search, the node must not put a copy back in place that it has set aside.
    isClaimed: claim === undefined && search === undefined,
    isOpen: access?.isOpen ?? false,
    maxLossMs: volume.orderedMaxLossMs,
    stampWallMs: getStampWallMs(volume),
    restoreEpoch: volume.lostEpochsUntil,
    releasedSeal: volume.previewCopy?.isReleased ? volume.previewCopy.dataId : '',
    readers: (access?.jobs ?? [])
      .filter(({ kind }) => kind === 'copy')
      .map((job) => ({
        jobId: job.id,
        nodeId: job.nodeId,
        isFinal: isFinal(volume, job),
        momentId: job.momentId,
      })),
    keepSnapshots: volume.hasBlockFile ? [] : listKeptSnapshots(volume),
    link: mirror?.link,
    mirrorHost: (mirror?.link && view.nodes.get(mirror.nodeId)?.status?.addr) ?? '',
    isCutOff: operation?.kind === 'promote' && operation.usesMirror && isClosed(volume),
    isInDoubt: isInDoubt(volume),
    growingBytes: getGrowingBytes(volume),
    watchesInodes: volume.hasBlockFile,
    backupSetId: getHeldSetId(volume),
    code: access?.code ?? '',
    requiresCode: access?.requiresCode ?? false,
  }
}

function toMirror(view: View, volume: SwarmVolume): MirrorOrder {
  const { id: volumeId, name, mirror } = volume
  const source = toSource(view, volume)
  const steady = isSteady(volume) ? source : undefined
  const growth =
    steady && isGrowing(volume) ? { source, ports: CLAIMS.mirrorPorts(view) } : undefined
  const scrub = growth ? undefined : steady
  const images = listImages(view, volume)
  const [link, homeAddr] = [mirror?.link, source?.addr ?? '']
  const differs = volume.difference !== undefined
  const code = getNotedCode(view, volume)
  return { volumeId, name, link, homeAddr, images, growth, scrub, differs, code }
}

/** A host that shuts down cannot be a mirror. It catches up when it is back. */
function maySwap(view: View, { nodeId }: SwarmVolume): boolean {
  return !isShuttingDown(view, nodeId)
}

/** Returns whether the mirror may read its home, to grow with it or to compare their blocks. */
function isSteady(volume: SwarmVolume): boolean {
  const isQuiet = (volume.operation?.kind ?? 'backup') === 'backup'
  return hasCompleteMirror(volume) && isQuiet
}

function listLinkJobs(volume: SwarmVolume): readonly VolumeJob[] {
  const { nodeId = '', link } = volume.mirror ?? {}
  if (link === undefined || !isSteady(volume)) return []
  return [{ ...emptyVolumeJob, id: link.id, nodeId, kind: 'copy' }]
}

function toOrder(view: View, volume: SwarmVolume, job: VolumeJob): VolumeOrder {
  const { settings, operation } = volume
  const isHome = job.nodeId === volume.nodeId
  const copies = volume.copies.filter(isOn(job))
  const unmade = copies.find(({ snapshot }) => snapshot !== '')
  const isStandby = volume.standbys.some(isOn(job))
  const holdsSnapshots = isHome || job.kind !== 'tidy' || isStandby || unmade
  const linkId = volume.mirror?.link?.id ?? ''
  const usesLink = job.isOfOperation ? operation?.usesMirror === true : job.id === linkId
  const order: VolumeOrder = {
    ...emptyVolumeOrder,
    jobId: job.id,
    volumeId: volume.id,
    name: volume.name,
    kind: job.kind,
    care: job.care,
    epoch: isHome ? volume.epoch : 0,
    wantsSnapshots: job.isOfOperation
      ? operation?.wantsSnapshots === true
      : job.kind === 'copy' || job.kind === 'promote' || wantsSnapshots(settings),
    wantsBlockFile: job.isOfOperation
      ? operation?.wantsBlockFile === true
      : job.kind === 'claim' && wantsMirror(settings),
    linkId: usesLink ? linkId : '',
    sealedLabels: (isSealed(volume) && volume.previewCopy?.labels) || emptyVolumeOrder.sealedLabels,
    sizeBytes: getOrderedBytes(volume, job),
    keepSnapshots: holdsSnapshots ? listKeptSnapshots(volume) : [],
  }
  const { epoch = 0, snapshot = '', backup, sourceName = '' } = operation ?? {}
  const { checkpointVolumeId = '', terms } = operation ?? {}
  const access = backup?.destination && getClaimedAccess(view, backup.destination)
  const swapsSides = usesLink && isFinal(volume, job) && maySwap(view, volume)
  switch (job.kind) {
    case 'open':
    case 'checkpoint':
    case 'measure':
      return order
    case 'claim':
      return { ...order, claim: volume.claim }
    case 'tidy':
      return {
        ...order,
        // A standby may have received a newer snapshot than the managers have heard of.
        keepSnapshots: isStandby ? [...order.keepSnapshots, NEWEST_SNAPSHOT] : order.keepSnapshots,
        discardEpochs: job.discardEpochs,
        baseEpoch: copies.findLast(isFormerSide)?.epoch ?? 0,
        previewId: volume.previewId,
        discardKeys: copies
          .filter(({ key, epoch }) => key !== '' && job.discardEpochs.includes(epoch))
          .map(({ key }) => key),
      }
    case 'copy':
      return {
        ...order,
        epoch: isFinal(volume, job) ? epoch : 0,
        source: toSource(view, volume),
        baseEpoch: usesLink ? (copies.findLast(isFormerSide)?.epoch ?? 0) : 0,
        images: isFinal(volume, job) && !usesLink ? [] : listImages(view, volume),
        comparesAll: job.id === linkId && volume.mirror?.comparesAll === true,
        needsImages: job.isOfOperation,
        code: getNotedCode(view, volume),
        restoreEpoch: volume.lostEpochsUntil,
        swapsSides,
        mirrorPorts:
          job.id === linkId || swapsSides ? { numbers: CLAIMS.mirrorPorts(view) } : undefined,
      }
    case 'promote':
      return job.isOfOperation || unmade === undefined
        ? { ...order, epoch, snapshot }
        : { ...order, epoch: unmade.epoch, snapshot: unmade.snapshot }
    case 'restore':
      return {
        ...order,
        epoch,
        snapshot,
        sourceName,
        access,
        terms: terms && { ...terms, allowedSources: listAllowedSources(volume) },
        checkpointVolumeId,
        copiedFrom: listCopiedFrom(volume),
      }
    case 'import':
      return { ...order, epoch, files: operation?.files }
    case 'probe': {
      const backupPart = toOrderedPart(view, volume)
      return { ...order, access, backupPart, expectsRepository: expectsRepository(view, volume) }
    }
    case 'prune':
    case 'check': {
      const destination = settings?.backup?.destination
      const expiredIds = job.kind === 'prune' ? listExpiredIds(view, volume) : []
      return { ...order, access: destination && getClaimedAccess(view, destination), expiredIds }
    }
    case 'backup': {
      const command = backup === undefined || operation?.stopsTasks ? [] : backup.command
      const task = backup && command.length > 0 ? findCommandTask(view, volume, backup) : undefined
      return {
        ...order,
        access,
        owner: getNewBackupOwner(view, volume),
        backupPart: toOrderedPart(view, volume),
        keep: findRetention(volume),
        keepBackupIds: listPinnedBackups(volume),
        isRequested: operation?.cause === 'request',
        isAwaited: volume.checkpoints?.round?.step === 'backup',
        expectsRepository: expectsRepository(view, volume),
        exclude: backup?.exclude ?? [],
        command,
        taskId: task?.id ?? '',
      }
    }
    default:
      return job.kind satisfies never
  }
}

/** The default size is only for a volume's first file, and never grows one. */
function getOrderedBytes(volume: SwarmVolume, { kind }: VolumeJob): number {
  const { settings, usage, hasBlockFile } = volume
  const askedBytes = getAskedBytes(volume)
  // A size that was lowered must not keep a volume from its own backup, or a mirrored one from a move.
  if (askedBytes && (kind === 'restore' || kind === 'import' || (kind === 'copy' && hasBlockFile)))
    return Math.max(askedBytes, usage?.capacityBytes ?? 0)
  if (askedBytes || kind === 'measure') return askedBytes
  return usage?.capacityBytes || usage?.askedBytes || getSizeBytes(settings)
}

function toSource(view: View, { nodeId, epoch, hasSnapshots }: SwarmVolume): VolumeOrder['source'] {
  const node = view.nodes.get(nodeId)
  return { nodeId, addr: node === undefined ? '' : getPeerAddr(node), epoch, hasSnapshots }
}

function isFinal({ operation }: SwarmVolume, job: VolumeJob): boolean {
  return job.isOfOperation && operation?.phase === 'finishing'
}

function isOn({ nodeId }: VolumeJob): (other: { readonly nodeId: string }) => boolean {
  return (other) => other.nodeId === nodeId
}

function listKeptSnapshots(volume: SwarmVolume): readonly string[] {
  const { baseSnapshot, standbys, operation, jobs } = volume
  const isCopying = operation?.kind === 'move' || operation?.kind === 'promote'
  const names = [
    baseSnapshot,
    isCopying ? operation.snapshot : '',
    ...[...standbys, ...volume.copies].map(({ snapshot }) => snapshot),
    ...jobs.filter(({ kind }) => kind === 'copy').map(({ id }) => id),
  ]
  return [...new Set(names)].filter((name) => name !== '')
}

function listImages(view: View, volume: SwarmVolume): readonly WantedImage[] {
  const images = listUserServices(view, [volume])
    .map(({ spec }) => toImageUse(spec?.annotations, spec?.task?.container))
    .filter(({ image }) => image !== '')
    .map((use) => ({ image: use.image, registryAuth: findRegistryAuth(view, use) }))
  return [...new Map(images.map((each) => [each.image, each])).values()]
}
