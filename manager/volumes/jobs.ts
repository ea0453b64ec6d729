/**
 * Gives each node its next job for a volume, and takes in the results. A node has at most one job
 * for a volume, so its jobs cannot disturb each other. `model/volumes/orders.ts` adds the details.
 */

import { type Backoff, backoffMs } from '../../lib/backoff.ts'
import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { newId } from '../../lib/id.ts'
import {
  emptyVolumeJob,
  emptyVolumeReport,
  emptyVolumeUsage,
  type KeptCopy,
  type SwarmVolume,
  type VolumeJob,
  type VolumeJobKind,
} from '../../proto/gen/volumes.ts'
import { NEWEST_SNAPSHOT } from '../../rules/volume-settings.ts'
import { findRepositoryInCreation, getBackupSchedule } from '../model/backup-schedule.ts'
import { isPruneReady, planPrune, withPruneResult } from '../model/backups/prune.ts'
import { findCheckTurnMs, hasReserved } from '../model/backups/queue.ts'
import { getStage, isBetweenJobs } from '../model/backups/sets.ts'
import { chooseCare, withCareDone } from '../model/backups/shared-repository.ts'
import { isRewinding } from '../model/checkpoints/rewinding.ts'
import { findCheckWallMs } from '../model/volumes/backup-checks.ts'
import { getCreatingJob } from '../model/volumes/backups.ts'
import {
  getExpiryMs,
  getStampWallMs,
  hasLastSnapshot,
  isDiscarded,
  isInDoubt,
  listDoomedCopies,
} from '../model/volumes/copies.ts'
import { withUntidy } from '../model/volumes/home-change.ts'
import { isClosed, isNodeUp, nameOfNodeId } from '../model/volumes/homes.ts'
import { withLink } from '../model/volumes/mirror-link.ts'
import { hasEnded } from '../model/volumes/orders.ts'
import { getAskedBytes } from '../model/volumes/size.ts'
import { earlier } from '../orchestrator/timers.ts'
import type { Round } from '../store/round.ts'
import type { View } from '../store/view.ts'
import { withCheckResult } from './backup-results.ts'
import { isFillingUnmeasured } from './growth.ts'
import { awaitsMirror } from './kinds/move.ts'
import { findOperationJob } from './operations.ts'
import { withCheckpointsBack } from './removed/checkpoints.ts'
import type { Step } from './step.ts'

const RETRY: Backoff = { baseMs: 2 * SECOND_MS, maxMs: 30 * SECOND_MS }
/** A new volume is measured early, because its first task fills it. */
const FIRST_MEASURE_MS = 20 * SECOND_MS
const MEASURE_MS = 5 * MINUTE_MS
const FILLING_MEASURE_MS = 2 * SECOND_MS
/**
 * A move copies again while the tasks run, until a round is this short. The round after it then has
 * little to copy.
 */
const SHORT_ROUND_MS = 3 * SECOND_MS
const ROUNDS_MAX = 4
const SETTLE_MS = 3 * SECOND_MS

/** A job that a node should have from `atMs` on. */
type Wish = {
  readonly nodeId: string
  readonly kind: VolumeJobKind
  readonly atMs: number
  readonly isOfOperation?: true
  readonly isUrgent?: true
}

export const takeReports: Step = (round, volume) => ({
  volumes: [
    volume.jobs
      .filter((job) => hasEnded(job) && job.momentId === '')
      .reduce((each, job) => takeReport(round, each, job), volume),
  ],
})

export const reserveForPrune: Step = (round, volume) => {
  if (!volume.backups?.expiredIds.length && !hasReserved(volume)) return {}
  const isIdle = isHomeIdle(round, volume, listWishes(round.view, volume))
  const planned = planPrune(round, volume, isIdle)
  return { volumes: [planned.volume], nextMs: planned.nextMs }
}

export const issueJobs: Step = (round, stored) => {
  const { view, now } = round
  const volume = withoutRemovedNodes(view, stored)
  const needed = listWishes(view, volume)
  const isIdle = isHomeIdle(round, volume, needed)
  const wishes = [...needed, ...(isIdle ? wishCare(round, volume) : [])].filter(({ nodeId }) =>
    takesOrders(view, nodeId),
  )
  const listDoomedEpochs = (nodeId: string): readonly number[] =>
    listDoomedCopies(view, volume)
      .filter((copy) => copy.nodeId === nodeId)
      .map(({ epoch }) => epoch)
  const isFor = (job: VolumeJob, wish: Wish): boolean =>
    job.nodeId === wish.nodeId &&
    job.kind === wish.kind &&
    job.isOfOperation === (wish.isOfOperation ?? false)
  const jobs = volume.jobs.filter((job) =>
    job.kind === 'copy' && !job.isOfOperation
      ? job.id === volume.mirror?.link?.id || mayCopyTo(view, volume, job.nodeId)
      : wishes.some((wish) => isFor(job, wish)) &&
        job.discardEpochs.every((epoch) => listDoomedEpochs(job.nodeId).includes(epoch)),
  )
  let nextMs: number | undefined
  for (const wish of wishes) {
    const { nodeId, kind, isOfOperation = false } = wish
    if (jobs.some((job) => job.nodeId === nodeId)) continue
    const failure = volume.failures.find((each) => each.nodeId === nodeId && each.kind === kind)
    const dueMs = isOfOperation ? 0 : Math.max(wish.atMs, failure?.retryMs ?? 0)
    const atMs =
      kind === getCreatingJob(volume.operation) && waitsForRepository(view, volume)
        ? now + SECOND_MS
        : dueMs
    const turnMs =
      kind === 'check' && atMs <= now ? findCheckTurnMs(view, volume, round) : undefined
    if (atMs > now || turnMs !== undefined) {
      nextMs = earlier(nextMs, turnMs ?? atMs)
      continue
    }
    const discardEpochs = kind === 'tidy' ? listDoomedEpochs(nodeId) : []
    const care = chooseCare(view, volume, kind, round.wallMs)
    jobs.push({ ...newJob(round, nodeId, kind), isOfOperation, discardEpochs, care })
  }
  return { volumes: [{ ...volume, jobs }], nextMs }
}

export function newJob(
  { now, wallMs, random }: Round,
  nodeId: string,
  kind: VolumeJobKind,
): VolumeJob {
  return {
    ...emptyVolumeJob,
    id: newId(random),
    nodeId,
    kind,
    startedMs: now,
    startedWallMs: wallMs,
  }
}

/** Returns whether the node is a standby that can get a copy now. */
export function mayCopyTo(view: View, volume: SwarmVolume, nodeId: string): boolean {
  const { claim, hasSnapshots, operation, standbys, copies } = volume
  return (
    hasSnapshots &&
    claim === undefined &&
    !isClosed(volume) &&
    !isInDoubt(volume) &&
    operation?.nodeId !== nodeId &&
    standbys.some((standby) => standby.nodeId === nodeId) &&
    // A new snapshot would take the place of the one that is to be kept.
    !copies.some((copy) => copy.nodeId === nodeId && copy.snapshot === NEWEST_SNAPSHOT) &&
    isNodeUp(view, volume.nodeId) &&
    takesOrders(view, nodeId)
  )
}

/** Jobs that read a whole volume wait until this time, so that tasks start fast after a handover. */
export function getSettledMs({ outcomes }: SwarmVolume): number {
  const last = outcomes.at(-1)
  return (last?.cause === 'shutdown' || last?.usesMirror) && last.error === ''
    ? last.endedMs + SETTLE_MS
    : 0
}

/** Lists the jobs that the volume needs, the more urgent ones first. */
function listWishes(view: View, volume: SwarmVolume): readonly Wish[] {
  const { nodeId: homeId, claim, operation, copies, search, settings } = volume
  const kind = operation?.isStepDone === false ? findOperationJob(operation) : undefined
  const isLive = homeId !== '' && claim === undefined && !volume.isForgotten
  const check: Wish = volume.isOpening
    ? { nodeId: homeId, kind: 'open', atMs: 0 }
    : wishMeasurement(view, volume)
  // A rewind unmounts the volume.
  const isSpared = isRewinding(volume) && !volume.isOpening
  const chores: readonly Wish[] = [
    ...copies
      .filter(({ snapshot }) => snapshot !== '')
      .map(({ nodeId }): Wish => ({ nodeId, kind: 'promote', atMs: 0 })),
    ...volume.untidyNodeIds.map((nodeId): Wish => ({ nodeId, kind: 'tidy', atMs: 0 })),
    ...listDoomedCopies(view, volume).map(
      ({ nodeId }): Wish => ({ nodeId, kind: 'tidy', atMs: 0 }),
    ),
    ...(isLive && operation === undefined && !settings?.perNode && !isSpared ? [check] : []),
  ]
  // A chore would delete what the operation has copied so far, or the copy that is to be claimed.
  const reserved = [!awaitsMirror(operation) && operation?.nodeId, claim && homeId]
  return [
    ...(operation && kind && !isBetweenJobs(operation)
      ? [{ nodeId: operation.nodeId, kind, atMs: 0, isOfOperation: true } as const]
      : []),
    ...(claim && !search && operation === undefined && !settings?.perNode
      ? [{ nodeId: homeId, kind: 'claim', atMs: 0 } as const]
      : []),
    ...chores.filter(
      ({ nodeId, kind }) =>
        !search &&
        !reserved.includes(nodeId) &&
        !(kind === 'tidy' && hasLastSnapshot(view, volume, nodeId)),
    ),
  ]
}

function wishMeasurement(view: View, volume: SwarmVolume): Wish {
  const wish = { nodeId: volume.nodeId, kind: 'measure' } as const
  const dueMs = Math.max(getMeasureMs(volume), getSettledMs(volume))
  if (!isFillingUnmeasured(view, volume)) return { ...wish, atMs: dueMs }
  const soonMs = (volume.usage?.confirmedMs ?? 0) + FILLING_MEASURE_MS
  return { ...wish, atMs: Math.min(dueMs, soonMs), isUrgent: true }
}

/** A check or prune can take long, so it gives way to each job at the home except a routine measurement. */
function isHomeIdle(
  { view, now }: Round,
  { nodeId }: SwarmVolume,
  wishes: readonly Wish[],
): boolean {
  const atHome = wishes.filter((wish) => wish.nodeId === nodeId)
  const isRoutine = ({ kind, atMs, isUrgent }: Wish): boolean =>
    kind === 'measure' && atMs > 0 && !isUrgent
  const isIdle =
    atHome.some(isRoutine) && atHome.every((each) => isRoutine(each) || each.atMs > now)
  return isIdle && takesOrders(view, nodeId)
}

/** Lists the jobs that look after the volume's repository. */
function wishCare(round: Round, volume: SwarmVolume): readonly Wish[] {
  const { view, now, wallMs } = round
  const { nodeId } = volume
  if (isPruneReady(round, volume)) return [{ nodeId, kind: 'prune', atMs: 0 }]
  const dueWallMs = findCheckWallMs(view, volume)
  if (dueWallMs === undefined) return []
  return [{ nodeId, kind: 'check', atMs: now + dueWallMs - wallMs }]
}

/**
 * A first backup creates its repository, and two nodes that do so at once leave it unreadable. So
 * first backups take turns, until one has begun to store files. The swarm's own takes part too.
 */
function waitsForRepository(view: View, volume: SwarmVolume): boolean {
  const repository = findUnknownRepository(volume)
  if (repository === undefined) return false
  if (findRepositoryInCreation(getBackupSchedule(view)) === repository) return true
  const others = ['preparing', 'finishing']
    .flatMap((phase) => [...view.volumes.by('phase', phase)])
    .filter(
      (other) => other.nodeId !== volume.nodeId && findUnknownRepository(other) === repository,
    )
  const findJob = ({ jobs, operation }: SwarmVolume): VolumeJob | undefined =>
    jobs.find(({ kind }) => kind === getCreatingJob(operation))
  if (others.some((other) => findJob(other)?.report?.bytes)) return false
  // Jobs that are issued in one round do not know of each other, so the ids set the order.
  return others.some((other) => findJob(other) !== undefined || other.id < volume.id)
}

/** Returns where the volume is to be backed up now, unless it is known that the repository exists. */
function findUnknownRepository({ operation, backups }: SwarmVolume): string | undefined {
  if (getStage(operation) !== 'sending') return undefined
  const isDue =
    operation?.isStepDone === false && findOperationJob(operation) === getCreatingJob(operation)
  const repository = isDue ? operation.backup?.destination?.repository : undefined
  return repository === backups?.repository && !operation?.startsAgain ? undefined : repository
}

function takesOrders(view: View, nodeId: string): boolean {
  return isNodeUp(view, nodeId) && view.nodes.get(nodeId)?.description?.volumeSupport !== undefined
}

/** A measurement also shows that the home has its copy, which lets an old copy expire. */
function getMeasureMs(volume: SwarmVolume): number {
  const { usage = emptyVolumeUsage, copies } = volume
  if (usage.askedBytes !== getAskedBytes(volume)) return 0
  const expiries = copies.filter((copy) => !isDiscarded(copy)).map((copy) => getExpiryMs(copy) ?? 0)
  return Math.min(usage.nextMs, ...expiries.filter((ms) => ms > usage.confirmedMs))
}

function withoutRemovedNodes(view: View, volume: SwarmVolume): SwarmVolume {
  const exists = (id: string): boolean => view.nodes.get(id) !== undefined
  const isStandby = (id: string): boolean => volume.standbys.some(({ nodeId }) => nodeId === id)
  return {
    ...volume,
    copies: volume.copies.filter(({ nodeId }) => exists(nodeId)),
    untidyNodeIds: volume.untidyNodeIds.filter(exists),
    failures: volume.failures.filter(
      ({ nodeId, kind }) => exists(nodeId) && (kind !== 'copy' || isStandby(nodeId)),
    ),
  }
}

export function takeReport(round: Round, stored: SwarmVolume, job: VolumeJob): SwarmVolume {
  const { nodeId, kind, report = emptyVolumeReport } = job
  const last = stored.failures.find((each) => each.nodeId === nodeId && each.kind === kind)
  const volume = {
    ...withCareDone(stored, job, round.wallMs),
    jobs: stored.jobs.filter(({ id }) => id !== job.id),
    failures: stored.failures.filter((each) => each !== last),
    stamp:
      report.stampWallMs > getStampWallMs(stored)
        ? { epoch: stored.epoch, wallMs: report.stampWallMs }
        : stored.stamp,
  }
  if (job.isOfOperation) return takeOperationReport(round, volume, job)
  if (kind === 'check') return withCheckResult(round, volume, report)
  if (kind === 'prune') return withPruneResult(round, volume, report)
  if (report.state === 'done') return takeSuccess(round, volume, job)
  const count = (last?.count ?? 0) + 1
  const retryMs = round.now + backoffMs(count, round.random, RETRY)
  const failure = { nodeId, kind, error: report.error, count, retryMs }
  return { ...volume, failures: [...volume.failures, failure] }
}

function takeOperationReport(
  { view, now }: Round,
  volume: SwarmVolume,
  job: VolumeJob,
): SwarmVolume {
  const { operation } = volume
  const { report = emptyVolumeReport } = job
  if (operation === undefined) return volume
  if (report.state === 'failed') {
    const error = operation.error || `${nameOfNodeId(view, job.nodeId)}: ${report.error}`
    return { ...volume, operation: { ...operation, error } }
  }
  const isRound = job.kind === 'copy' && operation.phase === 'preparing'
  const rounds = operation.rounds + Number(isRound)
  const copied = job.kind === 'copy' && volume.hasSnapshots ? job.id : ''
  return {
    ...volume,
    operation: {
      ...operation,
      rounds,
      phaseMs: isRound ? now : operation.phaseMs,
      isStepDone: !isRound || rounds >= ROUNDS_MAX || now - job.startedMs <= SHORT_ROUND_MS,
      snapshot: copied || report.snapshot || operation.snapshot,
      bytes: operation.bytes + report.bytes,
      nextLinkId: report.hasSwapped ? job.id : '',
      // A standby may be older than the volume's last conversion.
      wantsBlockFile: job.kind === 'promote' ? report.hasBlockFile : operation.wantsBlockFile,
      facts: report.facts,
    },
  }
}

function takeSuccess({ now, wallMs }: Round, volume: SwarmVolume, job: VolumeJob): SwarmVolume {
  const { nodeId, report = emptyVolumeReport } = job
  const askedBytes = getAskedBytes(volume)
  const without = (epochs: readonly (number | undefined)[]): readonly KeptCopy[] =>
    volume.copies.filter((copy) => copy.nodeId !== nodeId || !epochs.includes(copy.epoch))
  switch (job.kind) {
    case 'claim':
      return {
        ...withCheckpointsBack(volume, volume.claim?.fromEpoch ?? 0, now),
        claim: undefined,
        formerEpochs: [],
        hasSnapshots: report.hasSnapshots,
        hasBlockFile: report.hasBlockFile,
        copies: without([volume.claim?.fromEpoch]),
        usage: { ...emptyVolumeUsage, askedBytes, nextMs: now + FIRST_MEASURE_MS },
      }
    case 'open':
      return { ...volume, isOpening: false }
    case 'copy': {
      const { id: snapshot, startedMs: takenMs, startedWallMs: takenWallMs, momentId } = job
      const standbys = volume.standbys.map((standby) =>
        standby.nodeId === nodeId ? { nodeId, snapshot, takenMs, takenWallMs, momentId } : standby,
      )
      if (job.id === volume.mirror?.link?.id)
        return withLink(
          { ...volume, standbys, mirror: { ...volume.mirror, hasBeenComplete: true } },
          { isComplete: true, completedMs: now, copiedBytes: report.bytes },
        )
      // A snapshot holds on to deleted data, so the base goes when no standby can need it.
      const isBaseNeeded = standbys.some((standby) => standby.snapshot === '')
      return { ...volume, standbys, baseSnapshot: isBaseNeeded ? volume.baseSnapshot : '' }
    }
    case 'tidy':
      return {
        ...volume,
        copies: without(job.discardEpochs),
        untidyNodeIds: volume.untidyNodeIds.filter((id) => id !== nodeId),
      }
    case 'measure': {
      const { usedBytes, capacityBytes, usedInodes, capacityInodes } = report
      const nextMs = now + MEASURE_MS
      const usage = {
        usedBytes,
        capacityBytes,
        usedInodes,
        capacityInodes,
        measuredWallMs: wallMs,
        nextMs,
        askedBytes,
        confirmedMs: job.startedMs,
        isSizeFixed: report.isSizeFixed,
      }
      return { ...volume, usage }
    }
    case 'promote': {
      const made = volume.copies.find((copy) => copy.nodeId === nodeId && copy.snapshot !== '')
      const copies = volume.copies.map((copy) => (copy === made ? { ...copy, snapshot: '' } : copy))
      return withUntidy({ ...volume, copies }, [nodeId])
    }
    case 'backup':
    case 'probe':
    case 'check':
    case 'prune':
    case 'restore':
    case 'import':
    case 'checkpoint':
      return volume
    default:
      return job.kind satisfies never
  }
}
