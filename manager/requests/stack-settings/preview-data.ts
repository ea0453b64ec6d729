/**
 * Handles the option of a deployment that gives a preview data (docs/rehearse.md), and refuses each
 * write that would open such a preview. `manager/previews/data.ts` makes and cleans the copies.
 */

import { Refusals } from '../../../lib/compose/faults/refusal-list.ts'
import { SEALED_LABEL } from '../../../lib/docker/labels.ts'
import { isLinkless } from '../../../lib/docker/network-options.ts'
import { isEqual } from '../../../lib/equal.ts'
import { refusal } from '../../../lib/errors.ts'
import { newId } from '../../../lib/id.ts'
import type { StackDeploy } from '../../../proto/gen/control.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import {
  type DataRequest,
  emptyPreviewData,
  type Preview,
  type PreviewData,
  type StackSettings,
} from '../../../proto/gen/stack-settings.ts'
import { isClosedNetwork } from '../../../rules/data/closed-network.ts'
import { cleans, findCleaner, toCleaningJob } from '../../model/stack-settings/cleaning-job.ts'
import { findMark, getCopies, LOCKED, listSources } from '../../model/stack-settings/copy-marks.ts'
import { chooseCopies } from '../../model/stack-settings/preview-copies.ts'
import {
  findPreviewData,
  isCleaning,
  isDataUnderWay,
} from '../../model/stack-settings/preview-data.ts'
import { findPreview, hasPreview, listPreviews } from '../../model/stack-settings/previews.ts'
import { readSettings } from '../../model/stack-settings/settings.ts'
import { findStackName, listStackServices, withoutCredentials } from '../../model/stacks.ts'
import type { Change } from '../../store/change.ts'
import { Draft, viewAfter } from '../../store/draft.ts'
import type { Handled, HandlerContext } from '../../store/handler.ts'
import type { View } from '../../store/view.ts'
import { checkShared } from './preview-sharing.ts'
import { checkPrivateCopies, newAccess, PUBLIC } from './private-copies.ts'

/** Returns the preview with the data that a deployment asks for. `withCopies` completes new data. */
export function withData(
  view: View,
  { name, data: asked, isPublic }: StackDeploy,
  preview: Preview | undefined,
  { random }: HandlerContext,
): Preview | undefined {
  if (asked === undefined) return preview
  const { source, atWallMs, allowsOutbound } = asked
  if (source === '') throw refusal('--data-at and --allow-outbound need --data-from')
  if (preview === undefined || preview.wasOrdinary)
    throw refusal('only a new preview can get data: use --expires, and a name that no stack has')
  if (source === name) throw refusal(`stack ${name} cannot get its data from itself`)
  const before = findPreview(view, name)
  const known = before?.data
  const refuse = (reason: string): never => {
    throw refusal(
      `preview ${name} ${reason}: to begin again, first run 'tsswarm stack expire ${name}'`,
      'failed-precondition',
    )
  }
  if (before !== undefined && known === undefined) refuse('has begun without data')
  if (known !== undefined) {
    if (known.source !== source) refuse(`has its data from stack ${known.source}`)
    if (allowsOutbound && !known.allowsOutbound)
      refuse('has networks that allow no outbound traffic')
    if (known.state !== 'failed') {
      if (atWallMs !== 0 && atWallMs !== known.atWallMs) refuse('keeps the data that it has')
      return preview
    }
    if (!isErased(view, known))
      throw refusal(
        `the copies of preview ${name} are still being erased: try again shortly`,
        'failed-precondition',
      )
  }
  const access = isPublic ? PUBLIC : { passwordHash: LOCKED }
  const data = { ...emptyPreviewData, id: newId(random), source, atWallMs, ...access }
  return { ...preview, data: { ...data, allowsOutbound: known?.allowsOutbound ?? allowsOutbound } }
}

function isErased(view: View, { id }: PreviewData): boolean {
  return ![...view.volumes.by('copied', 'copied')].some((each) => each.previewCopy?.dataId === id)
}

/**
 * Chooses the copies of a deployment that has asked for new data. This is no part of a plan's changes,
 * because the view of a token lacks the source stack.
 */
export function withCopies(
  before: View,
  request: StackDeploy,
  handled: Handled,
  { random }: HandlerContext,
): Handled {
  if (request.data === undefined) return handled
  const draft = new Draft(before)
  draft.apply(handled.changes)
  const { view } = draft
  const settings = readSettings(view, request.name)
  const asked = settings.preview?.data
  if (!hasPreview(settings) || asked === undefined || asked.copies.length > 0) return handled
  if (listStackServices(view, asked.source).length === 0)
    throw refusal(`there is no stack ${asked.source} to take data from`, 'failed-precondition')
  const cleaner = findCleaner(view, asked.source)
  const chosen = chooseCopies(view, settings, asked, request.leavesVolumes)
  const job = cleaner && toCleaningJob(view, cleaner, settings, { ...asked, copies: chosen })
  const copies = chosen.map((copy) => ({ ...copy, isCleaned: cleans(job, copy) }))
  const named = { ...asked, copies, job: cleaner?.spec?.annotations?.name ?? '' }
  checkAllowed(named, request.data)
  const marks = copies.flatMap(({ sourceName }) => findMark(view, sourceName) ?? [])
  const earlierSources = [...new Set(marks.flatMap(listSources))]
  const { access, password } = asked.isPublic
    ? { access: PUBLIC, password: '' }
    : newAccess(view, random)
  const data = { ...named, earlierSources, ...access }
  // A large write takes several log entries, and none may store the data without its copies.
  const changes = handled.changes.map((change) =>
    change.table === 'stackSettings' && change.kind !== 'remove' && change.object.id === settings.id
      ? { ...change, object: { ...change.object, preview: { ...settings.preview, data } } }
      : change,
  )
  return { changes, reply: { ...handled.reply, password } }
}

function checkAllowed({ source, job, copies }: PreviewData, request: DataRequest): void {
  const uncleaned = copies.filter(({ isCleaned }) => !isCleaned).map(({ name }) => name)
  const refusals = new Refusals()
  const refuse = (message: string): void => refusals.add(refusal(message, 'failed-precondition'))
  const cause = job
    ? `the cleaning job ${job} cannot write to all of that: mount it in the job`
    : `stack ${source} has no cleaning job: give it one`
  if (uncleaned.length > 0 && !request.allowsUncleaned)
    refuse(
      `${uncleaned.join(', ')} would get production's data uncleaned, because ${cause}, or begin without a copy with --leave-volume NAME, or add --allow-uncleaned`,
    )
  if (copies.some(({ isApart }) => isApart) && !request.allowsInconsistent)
    refuse(
      `${copies.map(({ sourceName }) => sourceName).join(', ')} have no point from one instant, so one copy could name data that another one lacks: ${request.atWallMs ? `choose a point of 'tsswarm stack timeline ${source}'` : `first run 'tsswarm stack checkpoint ${source}'`}, or add --allow-inconsistent`,
    )
  refusals.throwAny()
}

/** Throws if a write would open a copy, or let a preview reach the outside or share something. */
export function checkPreviewData(before: View, changes: readonly Change[]): void {
  const services = changes.flatMap((change) =>
    change.table === 'services' && change.kind !== 'remove' ? change.object : [],
  )
  for (const service of services) checkNotCleaning(before.services.get(service.id), service)
  const hasSettings = changes.some(({ table }) => table === 'stackSettings')
  const hasCopies = changes.some(
    (change) => change.table === 'volumes' && change.kind !== 'remove' && change.object.previewCopy,
  )
  const isRelevant = (): boolean => listPreviews(before).length > 0 || !getCopies(before).isEmpty
  if (!hasSettings && !hasCopies && (services.length === 0 || !isRelevant())) return
  const after = viewAfter(before, changes)
  for (const settings of hasSettings ? listPreviews(before) : [])
    checkStillSealed(settings, findPreview(after, settings.stack))
  for (const service of services.flatMap(({ id }) => after.services.get(id) ?? []))
    for (const each of [service, before.services.get(service.id)])
      checkConfined(after, each && findStackName(each), service)
  const stacks = new Set([
    ...changes.flatMap((change) =>
      change.table === 'stackSettings' && change.kind !== 'remove' ? change.object.stack : [],
    ),
    ...services.flatMap((each) => findStackName(each) ?? []),
  ])
  checkPrivateCopies(before, after, stacks)
  for (const stack of stacks) checkShared(before, after, stack)
}

/** Only the control loop makes such a job. A request may renew its credentials, or remove it. */
function checkNotCleaning(was: Service | undefined, is: Service): void {
  const isMarked = (service: Service): boolean =>
    isCleaning(service) ||
    !!service.spec?.task?.container?.mounts.some((each) => each.volumeLabels.has(SEALED_LABEL))
  if (!isMarked(is) && !(was && isMarked(was))) return
  const [old, now] = [was, is].map((each) => [
    each?.spec && withoutCredentials(each.spec),
    each?.jobStatus,
  ])
  if (!isEqual(old, now))
    throw refusal(
      `service ${is.spec?.annotations?.name}: only the managers make and change the jobs that clean a preview's data`,
      'failed-precondition',
    )
}

function checkStillSealed({ stack, preview }: StackSettings, next: Preview | undefined): void {
  const data = preview?.data
  if (data === undefined || data.state === 'ready') return
  if (next === undefined) throw newUnready(stack, data)
  const shared = data.copies.find(({ name }) => !next.volumes.includes(name))
  if (shared !== undefined && isDataUnderWay(data) && next.id === preview?.id)
    throw refusal(
      `only the deployments of preview ${stack} may mount volume ${shared.name} before its data is ready: wait`,
      'failed-precondition',
    )
}

function checkConfined(view: View, stack: string | undefined, { spec }: Service): void {
  const data = findPreviewData(view, stack)
  if (stack === undefined || data === undefined) return
  if (data.state === 'failed') throw newUnready(stack, data)
  if (data.allowsOutbound || isLinkless(spec?.task?.networks[0]?.target ?? '')) return
  const networks = (spec?.task?.networks ?? []).map(({ target }) => ({
    target,
    network: view.networks.get(target),
  }))
  const open = networks.find(({ network }) => network?.spec?.internal !== true)
  if (open === undefined && networks.some(({ network }) => isClosedNetwork(network))) return
  const fault = open
    ? `network ${open.network?.spec?.annotations?.name ?? open.target} is not internal`
    : "the service is on none of the preview's own networks"
  throw refusal(
    `service ${spec?.annotations?.name}: a preview with data must not reach the outside, but ${fault}: change its networks, or deploy a new preview with --allow-outbound`,
    'failed-precondition',
  )
}

function newUnready(stack: string, { state, source }: PreviewData): Error {
  return refusal(
    state === 'failed'
      ? `preview ${stack} has not got its data: deploy it again with --expires and --data-from ${source}, or run 'tsswarm stack expire ${stack}'`
      : `the data of preview ${stack} is not ready, so it must stay a preview: wait, or run 'tsswarm stack expire ${stack}'`,
    'failed-precondition',
  )
}
