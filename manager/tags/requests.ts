/**
 * Handles the requests about a service that follows a tag. Users pause it, resume it and ask for a
 * check. The leader's `follower.ts` deploys images and reports the results of its checks.
 */

import { FOLLOW_LABEL } from '../../lib/docker/follow-label.ts'
import { isEqual } from '../../lib/equal.ts'
import { refusal, SwarmError } from '../../lib/errors.ts'
import type { ServiceFollow, TagDeploy, TagReport } from '../../proto/gen/follow-tag.ts'
import type { Following } from '../../proto/gen/following.ts'
import type { Service } from '../../proto/gen/objects.ts'
import { emptyServiceSpec, type ServiceSpec } from '../../proto/gen/specs.ts'
import { keepReasons, newNote } from '../../rules/reasons/codes.ts'
import { getOwnerRights, newOwner } from '../model/following/owner.ts'
import {
  limitText,
  withCheckRequest,
  withFailed,
  withPause,
  withResume,
  withTrouble,
} from '../model/following/state.ts'
import {
  digestOf,
  findFailure,
  imageOf,
  isFollowedUpdate,
} from '../model/following/tag-failures.ts'
import { findTagSettings, isOfSource } from '../model/following/tag-settings.ts'
import {
  checkMayFollow,
  type Followed,
  findFollowed,
  isBusy,
} from '../model/following/tag-status.ts'
import { findCurrentStatus, isPaused } from '../model/update-status.ts'
import { changeSpec, withDependents } from '../requests/services.ts'
import type { Change } from '../store/change.ts'
import type { Handle, HandlerContext } from '../store/handler.ts'
import type { View } from '../store/view.ts'

export const handleServiceFollow: Handle<ServiceFollow> = (view, { id, body }, context) => {
  const service = view.services.get(id)
  if (service === undefined) throw new SwarmError('not-found', `service ${id} not found`)
  const followed = findFollowed(service)
  const name = service.spec?.annotations?.name
  if (followed === undefined)
    throw refusal(
      `service ${name} follows no tag: begin with "tsswarm service update --follow tag ${name}"`,
    )
  if (body?.kind === 'deploy')
    return { changes: deploy(view, followed, body.deploy, context), reply: { id } }
  const following = apply(view, followed, body, context)
  const change = { kind: 'update', table: 'services', object: { ...service, following } } as const
  return { changes: isEqual(following, followed.following) ? [] : [change], reply: { id } }
}

function apply(
  view: View,
  { service, name, following }: Followed,
  body: Exclude<ServiceFollow['body'], { readonly kind: 'deploy' }>,
  { identity, wallMs }: HandlerContext,
): Following {
  switch (body?.kind) {
    case 'pause':
      return following.pause === 'none' ? withPause(following, 'request') : following
    case 'resume': {
      const owner = newOwner(view, identity)
      checkMayFollow(view, getOwnerRights(view, owner, wallMs), service.spec)
      return withResume(following, owner, body.resume.retry)
    }
    case 'check':
      if (following.pause === 'none') return withCheckRequest(following)
      throw refusal(
        `the following of service ${name} is paused: run "tsswarm service follow resume ${name}"`,
      )
    case 'report':
      return following.pause === 'none' ? withReport(following, body.report, wallMs) : following
    case undefined:
      throw refusal('this version does not know the type of the request')
    default:
      return body satisfies never
  }
}

/** Returns the following with the result of a check. */
export function withReport(following: Following, report: TagReport, wallMs: number): Following {
  const checksDone = Math.max(following.checksDone, report.checksDone)
  const codes = keepReasons(report, ['held-by-update', 'held-by-failure'])
  const note = newNote(limitText(report.note), codes)
  return withTrouble({ ...following, checksDone, ...note }, report.trouble, wallMs)
}

/** Updates the service as a user would, unless something has changed since the image was chosen. */
function deploy(
  view: View,
  { service, following }: Followed,
  request: TagDeploy,
  context: HandlerContext,
): readonly Change[] {
  const { image, checksDone } = request
  const isCurrent =
    service.specVersion === request.specVersion &&
    following.pause === 'none' &&
    isEqual(following.owner, newOwner(view, context.identity)) &&
    findFailure(following, digestOf(image)) === undefined &&
    !isBusy(view, service)
  if (!isCurrent) throw refusal('the service has changed since its image was chosen', 'aborted')
  const spec = withImage(service.spec ?? emptyServiceSpec, image)
  checkMayFollow(view, getOwnerRights(view, following.owner, context.wallMs), spec)
  const report = { checksDone, trouble: undefined, ...newNote('') }
  const checked = withReport(withPausedUpdate(service, following, context), report, context.wallMs)
  const marked = { ...service, following: { ...checked, deployed: image } }
  const changes = changeSpec(view, { service: marked, spec }, context).map((change) =>
    change.table === 'services' && change.kind === 'update'
      ? { ...change, object: withLabelledTarget(change.object) }
      : change,
  )
  return withDependents(view, changes, context.now)
}

/** An image whose update has paused for its failures has failed too, without a rollback. */
function withPausedUpdate(
  service: Service,
  following: Following,
  { wallMs }: HandlerContext,
): Following {
  const status = findCurrentStatus(service)
  if (!isFollowedUpdate(service) || status === undefined || !isPaused(status)) return following
  return withFailed(following, { version: imageOf(service.spec), reason: status.message, wallMs })
}

/** The platforms stay as they are, because the user may have chosen them. */
function withImage(spec: ServiceSpec, image: string): ServiceSpec {
  const { task } = spec
  if (task?.container === undefined) return spec
  return { ...spec, task: { ...task, container: { ...task.container, image } } }
}

/**
 * The last good spec may be older than the label. A rollback to it must not end the following,
 * unless it has an image that nobody has asked to follow.
 */
function withLabelledTarget(service: Service): Service {
  const { spec, previousSpec } = service
  const label = spec?.annotations?.labels.get(FOLLOW_LABEL)
  if (previousSpec?.annotations === undefined || label === undefined) return service
  const settings = findTagSettings(spec)
  if (settings === undefined || !isOfSource(settings, imageOf(previousSpec))) return service
  const labels = new Map(previousSpec.annotations.labels).set(FOLLOW_LABEL, label)
  const annotations = { ...previousSpec.annotations, labels }
  return { ...service, previousSpec: { ...previousSpec, annotations } }
}
