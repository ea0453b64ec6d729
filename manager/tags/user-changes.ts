/**
 * Keeps the following of a tag in step with what users do to its service. Who changes what is
 * followed becomes the owner, and who goes back to an earlier version pauses the following.
 * `manager/handlers.ts` passes the result of every request through here.
 */

import { FOLLOW_LABEL } from '../../lib/docker/follow-label.ts'
import { withErrorContext } from '../../lib/errors.ts'
import type { WriteRequest } from '../../proto/gen/control.ts'
import { emptyFollowing, type Following, type FollowOwner } from '../../proto/gen/following.ts'
import type { Service } from '../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../proto/gen/specs.ts'
import { getOwnerRights, newOwner } from '../model/following/owner.ts'
import { withCheckRequest, withPause } from '../model/following/state.ts'
import {
  afterRollback,
  digestOf,
  findFailure,
  formatImage,
  imageOf,
} from '../model/following/tag-failures.ts'
import { isOlderImage } from '../model/following/tag-redeployment.ts'
import { findTagSettings } from '../model/following/tag-settings.ts'
import { checkMayFollow } from '../model/following/tag-status.ts'
import { MANAGERS } from '../model/history/service-history.ts'
import { findStackName } from '../model/stacks.ts'
import { findCurrentStatus, isRollback } from '../model/update-status.ts'
import { viewAfter } from '../store/draft.ts'
import type { Handled, HandlerContext } from '../store/handler.ts'
import { nameKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'

type Body = WriteRequest['body']

type Write = {
  readonly view: View
  readonly wallMs: number
  readonly body: Body
  /** Undefined if the managers sent the request for nobody. */
  readonly sender: FollowOwner | undefined
  /** Returns the state after the request. */
  readonly getAfter: () => View
}

const FROM_USERS = ['serviceCreate', 'serviceUpdate', 'stackDeploy', 'stackRollback']

/** Returns the result of a request, with the followings of its services and warnings about them. */
export function withTagFollowings(
  view: View,
  { body: outer }: WriteRequest,
  handled: Handled,
  { wallMs, author }: HandlerContext,
): Handled {
  const restricted = outer?.kind === 'restricted' ? outer.restricted : undefined
  const body = restricted === undefined ? outer : restricted.request?.body
  const isFromUser =
    author !== MANAGERS && (restricted !== undefined || FROM_USERS.includes(body?.kind ?? ''))
  let after: View | undefined
  const getAfter = (): View => {
    after ??= viewAfter(view, handled.changes)
    return after
  }
  const sender = isFromUser ? newOwner(view, restricted?.identity) : undefined
  const write = { view, wallMs, body, sender, getAfter }
  const warnings = new Set(listKeptImages(write))
  const changes = handled.changes.map((change) => {
    if (change.table !== 'services' || change.kind === 'remove') return change
    const [before, service] = [view.services.get(change.object.id), change.object]
    const following = chooseFollowing(write, before, service)
    const object = following === service.following ? service : { ...service, following }
    for (const text of describeStop(before, object)) warnings.add(text)
    return object === service ? change : { ...change, object }
  })
  const { reply } = handled
  if (warnings.size === 0) return { changes, reply }
  return { changes, reply: { ...reply, warnings: [...(reply.warnings ?? []), ...warnings] } }
}

function chooseFollowing(
  { view, wallMs, body, sender, getAfter }: Write,
  before: Service | undefined,
  after: Service,
): Following | undefined {
  // A rollback can bring the label back, and then needs the owner and the failed images.
  if (labelOf(after.spec) === undefined)
    return labelOf(after.previousSpec) === undefined ? undefined : after.following
  if (before?.specVersion === after.specVersion || body?.kind === 'serviceFollow')
    return after.following
  if (isRollbackRequest(body)) {
    const at = { message: 'a user rolled it back', wallMs }
    const left = (before && afterRollback(before, after.spec, at)) ?? emptyFollowing
    // The managers roll a failed deployment back by themselves, and its failure may have any cause.
    if (body?.kind === 'stackRollback' && !sender)
      return { ...left, failed: before?.following?.failed ?? [] }
    return withPause(withoutFailure(left, after), 'rollback')
  }
  let following = withoutFailure(after.following ?? emptyFollowing, after)
  if (labelOf(before?.spec) === undefined) following = withPause(following, 'none')
  if (sourceOf(before?.spec) !== sourceOf(after.spec)) {
    if (sender !== undefined)
      withErrorContext('following a tag', () =>
        checkMayFollow(getAfter(), getOwnerRights(view, sender, wallMs), after.spec),
      )
    following = withCheckRequest({ ...withPause(following, following.pause), owner: sender })
  }
  const isBack = before !== undefined && isOlderImage(before, after.spec)
  return isBack ? withPause(following, 'rollback') : following
}

function isRollbackRequest(body: Body): boolean {
  return body?.kind === 'serviceUpdate'
    ? body.serviceUpdate.rollback
    : body?.kind === 'stackRollback'
}

/** A user who deploys an image that has failed gives it another chance. */
function withoutFailure(following: Following, { spec }: Service): Following {
  const digest = digestOf(imageOf(spec))
  const failed = following.failed.filter(({ version }) => digestOf(version) !== digest)
  return { ...following, failed }
}

function labelOf(spec: ServiceSpec | undefined): string | undefined {
  return spec?.annotations?.labels.get(FOLLOW_LABEL)
}

/** Returns a text that changes whenever somebody else's pushes could reach the service. */
function sourceOf(spec: ServiceSpec | undefined): string | undefined {
  const settings = findTagSettings(spec)
  return settings && `${labelOf(spec)} ${settings.repository} ${settings.range ? '' : settings.tag}`
}

/** Warns where a following ends or pauses although the user may not have thought of it. */
function describeStop(before: Service | undefined, after: Service): readonly string[] {
  const name = after.spec?.annotations?.name
  const [had, has] = [before, after].map((each) => labelOf(each?.spec) !== undefined)
  const isUnasked = findStackName(after) !== undefined || isRollback(findCurrentStatus(after))
  if (had && !has && isUnasked)
    return [
      `service ${name} no longer follows a tag, because it has lost the label ${FOLLOW_LABEL}`,
    ]
  if (!has || after.following?.pause !== 'rollback' || before?.following?.pause === 'rollback')
    return []
  return [
    `service ${name} gets no new images until you run "tsswarm service follow resume ${name}"`,
  ]
}

/** Explains each image that `tag-redeployment.ts` has kept out of a service. */
function listKeptImages({ view, body, getAfter }: Write): readonly string[] {
  const asked =
    body?.kind === 'stackDeploy'
      ? body.stackDeploy.services
      : body?.kind === 'serviceUpdate'
        ? [body.serviceUpdate.spec]
        : []
  return asked.flatMap((spec) => {
    const settings = findTagSettings(spec)
    if (settings === undefined) return []
    const name = spec?.annotations?.name ?? ''
    const [before] = view.services.by('name', nameKey(name))
    const kept = findTagSettings(before && getAfter().services.get(before.id)?.spec)
    if (before?.following === undefined || kept === undefined) return []
    if (kept.tag === settings.tag && [kept.digest, ''].includes(settings.digest)) return []
    const [keeps, wanted] = [before.spec, spec].map((each) => formatImage(imageOf(each)))
    const why = findFailure(before.following, settings.digest)
      ? `${wanted} has failed: "tsswarm service follow resume --retry ${name}" tries it again`
      : `it follows its tag, and ${wanted} may be older`
    return [`service ${name} keeps image ${keeps}, because ${why}`]
  })
}
