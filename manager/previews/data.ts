/**
 * Makes the copies of a preview with data, runs the job that cleans them, and releases them
 * (docs/contributing/preview-data.md). `expiry.ts` calls it. Each step follows from the store alone.
 *
 *     copying ──▶ cleaning ──▶ cleaned ──▶ ready
 *        └───────────┴────────────┴──────▶ failed: the services are removed, and the copies erased
 */
import { CLEANING_LABEL, CLOSED_LABEL } from '../../lib/docker/labels.ts'
import { SwarmError } from '../../lib/errors.ts'
import { emptyCaller } from '../../proto/gen/control.ts'
import { emptyNetworkAttachment, emptyNetworkSpec } from '../../proto/gen/specs.ts'
import type { PreviewData } from '../../proto/gen/stack-settings.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { listVolumeMounts } from '../../rules/volume-mounts.ts'
import { limitText } from '../model/following/state.ts'
import { hasJobFailed } from '../model/history/result.ts'
import { markLeftover } from '../model/networks.ts'
import {
  cleans,
  findCleaner,
  formatJobName,
  toCleaningJob,
} from '../model/stack-settings/cleaning-job.ts'
import { isSealed } from '../model/stack-settings/preview-data.ts'
import { getPreviewState, type PreviewSettings } from '../model/stack-settings/previews.ts'
import { putSettings } from '../model/stack-settings/settings.ts'
import { endRevisions, listStackServices } from '../model/stacks.ts'
import { getState } from '../model/task.ts'
import { isDiscarded } from '../model/volumes/copies.ts'
import { withUntidy } from '../model/volumes/home-change.ts'
import { findVolume, isHomeLost, nameOfNodeId } from '../model/volumes/homes.ts'
import { getVolumeState } from '../model/volumes/life-cycle.ts'
import { handleNetworkCreate } from '../requests/networks.ts'
import { createService } from '../requests/services.ts'
import type { Change } from '../store/change.ts'
import { Draft } from '../store/draft.ts'
import type { Round } from '../store/round.ts'
import { nameKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { forgetVolume, toDiscarded } from '../volumes/discards.ts'
import { CANCELLED } from '../volumes/operations.ts'
import { storeVolume } from '../volumes/transitions.ts'
import { beginCopies } from './first-copies.ts'

type Work = {
  readonly round: Round
  readonly settings: PreviewSettings
  readonly data: PreviewData
  /** The copies that are stored, and not released or forgotten. */
  readonly volumes: readonly SwarmVolume[]
}

/** Returns the next changes, which may be none for now. Returns undefined if nothing is left to do. */
export function advanceData(
  round: Round,
  settings: PreviewSettings,
): readonly Change[] | undefined {
  const { data } = settings.preview
  if (data === undefined || data.state === 'ready') return undefined
  const volumes = data.copies
    .flatMap(({ name }) => findVolume(round.view, name) ?? [])
    .filter((volume) => isSealed(volume) && volume.previewCopy?.dataId === data.id)
  const work = { round, settings, data, volumes }
  if (data.state === 'failed') return volumes.length === 0 ? undefined : erase(work)
  try {
    const result = findFault(work) ?? takeStep(work)
    return typeof result === 'string' ? fail(work, result) : result
  } catch (error) {
    if (!(error instanceof SwarmError)) throw error
    return fail(work, error.message)
  }
}

function findFault({ round: { view }, settings, volumes }: Work): string | undefined {
  const state = getPreviewState(view, settings.preview)
  if (state !== 'waiting')
    return state === 'held' ? 'the swarm was restored meanwhile' : 'the preview has expired'
  const lost = volumes.find((volume) => isHomeLost(view, volume))
  if (lost !== undefined)
    return `node ${nameOfNodeId(view, lost.nodeId)} was lost with the copy in ${lost.name}`
  const failed = volumes.find(({ needsRestore, operation }) => needsRestore && !operation)
  return failed && `volume ${failed.name} could not be copied: ${failed.outcomes.at(-1)?.error}`
}

/** Returns the changes, or why the preview gets no data. */
function takeStep(work: Work): readonly Change[] | string {
  const { round, settings, data, volumes } = work
  if (data.state === 'copying' && volumes.length === 0) return beginCopies(round, settings, data)
  if (volumes.length < data.copies.length) return 'one of the copies has gone'
  if (data.state === 'cleaning') return awaitJob(work)
  if (data.state === 'cleaned') return release(work)
  const isThere = volumes.every((each) => getVolumeState(round.view, each).kind === 'ready')
  return isThere ? beginJob(work) : []
}

function beginJob(work: Work): readonly Change[] | string {
  const { round, settings, data } = work
  const { view, now, wallMs, random } = round
  const copies = data.copies.map((copy) => {
    const restored = findVolume(view, copy.name)?.outcomes.find(({ kind }) => kind === 'restore')
    return { ...copy, wallMs: copy.wallMs || (restored?.facts?.wallMs ?? 0) }
  })
  const cleaner = findCleaner(view, data.source)
  if (cleaner === undefined)
    return data.job === ''
      ? put(work, { copies, state: 'cleaned' })
      : `stack ${data.source} no longer has the cleaning job ${data.job}`
  const context = { now, wallMs, random, caller: emptyCaller, managers: [] }
  const job = toCleaningJob(view, cleaner, settings, data)
  const missed = copies.find((copy) => copy.isCleaned && !cleans(job, copy))
  if (missed !== undefined) return `the cleaning job ${data.job} no longer writes to ${missed.name}`
  // A task without networks reaches the outside through its host, so the job is alone on one.
  const labels = new Map([
    [CLEANING_LABEL, settings.stack],
    [CLOSED_LABEL, ''],
  ])
  const annotations = { name: formatJobName(data), labels }
  const network = { ...emptyNetworkSpec, annotations, driver: 'overlay', internal: true }
  const draft = new Draft(view)
  draft.apply(handleNetworkCreate(view, { spec: network }, context).changes)
  const networks = [{ ...emptyNetworkAttachment, target: annotations.name }]
  const spec = { ...job, task: job.task && { ...job.task, networks } }
  const { changes, reply } = createService(draft.view, { spec }, context)
  const begun = { job: cleaner.spec?.annotations?.name ?? '', jobServiceId: reply.id ?? '' }
  const marked = copies.map((copy) => ({ ...copy, isCleaned: cleans(job, copy) }))
  const next = put(work, { ...begun, copies: marked, state: 'cleaning' })
  return [...draft.changes, ...changes, ...next]
}

function awaitJob(work: Work): readonly Change[] | string {
  const { round, data, volumes } = work
  const { view } = round
  const job = view.services.get(data.jobServiceId)
  if (job === undefined) return `the cleaning job ${data.job} was removed before its end`
  const tasks = [...view.tasks.by('service', job.id)]
  const done = tasks.find((task) => getState(task) === 'complete')
  if (done === undefined) {
    if (!hasJobFailed(view, job)) return []
    const error = tasks.at(-1)?.status?.error || 'it was stopped'
    return `the cleaning job ${data.job} has failed (${limitText(error)}): an administrator can read its log with 'tsswarm service logs ${formatJobName(data)}'`
  }
  const mounted = listVolumeMounts(done).map(({ name }) => name)
  const missed = volumes.find(
    ({ name, nodeId }) => mounted.includes(name) && nodeId !== done.nodeId,
  )
  if (missed !== undefined) return `the cleaning job ${data.job} has not run on ${missed.name}`
  return [...removeJob(view, data), ...put(work, { state: 'cleaned' })]
}

/** A move before the cleaning has left a copy with all of the data, which a user could adopt. */
function release(work: Work): readonly Change[] {
  const { round, volumes } = work
  const { view, now } = round
  const littered = volumes.filter((each) => each.copies.length + each.untidyNodeIds.length > 0)
  if (littered.length > 0)
    return littered
      .filter(({ copies }) => !copies.every(isDiscarded))
      .map((each) => ({ ...each, copies: each.copies.map((copy) => toDiscarded(copy, now)) }))
      .map((each) => storeVolume(view, each))
  const released = volumes.map(({ previewCopy, ...volume }) =>
    storeVolume(view, {
      ...volume,
      previewCopy: previewCopy && { ...previewCopy, isReleased: true },
    }),
  )
  return [...released, ...put(work, { state: 'ready', endedMs: now })]
}

/** The services go at once, because their tasks would start on empty volumes. */
function fail(work: Work, error: string): readonly Change[] {
  const { round, settings, data } = work
  const { view, now } = round
  return [
    ...listStackServices(view, settings.stack).map(
      ({ id }): Change => ({ kind: 'remove', table: 'services', id }),
    ),
    ...endRevisions(view, settings.stack),
    ...removeJob(view, data),
    ...put(work, { state: 'failed', error: limitText(error), endedMs: now }),
  ]
}

/** The nodes delete only copies that are still sealed, so a restored swarm deletes no released one. */
function erase({ round, data, volumes }: Work): readonly Change[] {
  return volumes.flatMap((volume) => {
    const { operation, nodeId } = volume
    if (operation?.error) return []
    if (operation !== undefined)
      return storeVolume(round.view, { ...volume, operation: { ...operation, ...CANCELLED } })
    const forgotten = forgetVolume(round, { ...volume, users: [], otherServiceIds: [] }, true)
    return storeVolume(round.view, withUntidy({ ...forgotten, previewId: data.id }, [nodeId]))
  })
}

function removeJob(view: View, data: PreviewData): readonly Change[] {
  const { jobServiceId: id } = data
  if (id === '') return []
  const networks = [...view.networks.by('name', nameKey(formatJobName(data)))]
  return [
    ...(view.services.get(id) ? [{ kind: 'remove', table: 'services', id } as const] : []),
    ...networks.flatMap((network) => markLeftover(network, true)),
  ]
}

function put({ round, settings, data }: Work, part: Partial<PreviewData>): readonly Change[] {
  const preview = { ...settings.preview, data: { ...data, ...part } }
  return putSettings(round.view, { ...settings, preview }, round.random)
}
