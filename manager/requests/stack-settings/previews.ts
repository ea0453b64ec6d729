/**
 * Handles the requests that give a stack an expiry, renew it, end it, or bring it forward
 * (docs/previews.md). `preview-volumes.ts` decides which volumes go with the stack.
 */

import { DAY_MS, SECOND_MS } from '../../../lib/clock.ts'
import { PREVIEW_LABEL } from '../../../lib/docker/labels.ts'
import { refusal } from '../../../lib/errors.ts'
import { newId } from '../../../lib/id.ts'
import type { StackDeploy } from '../../../proto/gen/control.ts'
import { emptyVolumeSettings, type Mount, type ServiceSpec } from '../../../proto/gen/specs.ts'
import {
  emptyPreview,
  type Preview,
  type StackSettings,
} from '../../../proto/gen/stack-settings.ts'
import { nameOfSpec } from '../../../proto/object-name.ts'
import { stripStack } from '../../../rules/stack/export/names.ts'
import { listVolumeMounts } from '../../../rules/volume-mounts.ts'
import { findBranch } from '../../model/following/branches.ts'
import { nameInSlot, withKeptLike } from '../../model/mounts/kept-volumes.ts'
import {
  getPreviewState,
  hasPreview,
  listLostVolumes,
} from '../../model/stack-settings/previews.ts'
import { putSettings, readSettings } from '../../model/stack-settings/settings.ts'
import { findStackName, getLastNumber, listStackServices } from '../../model/stacks.ts'
import { countVolumes } from '../../model/volumes/counts.ts'
import { findVolume, mounterOf } from '../../model/volumes/homes.ts'
import { getClusterEpoch } from '../../model/volumes/mirror-link.ts'
import type { Change } from '../../store/change.ts'
import type { Handled, HandlerContext } from '../../store/handler.ts'
import { nameKey } from '../../store/schema.ts'
import type { View } from '../../store/view.ts'
import { withData } from './preview-data.ts'
import { checkNotEnding, checkPreviewVolumes, trackVolumes } from './preview-volumes.ts'

const LIFETIME_MAX_DAYS = 365

/** Returns the stack's preview after a deployment, and the specs to deploy for it. */
export function deployPreview(
  view: View,
  request: StackDeploy,
  context: HandlerContext,
): { readonly preview: Preview | undefined; readonly services: readonly ServiceSpec[] } {
  const renewed = withData(view, request, renew(view, request, context), context)
  const services = request.services
    .map((spec) => withKeptOfSource(view, spec, request.name, renewed))
    .map((spec) => withMarks(spec, request.name, renewed))
  if (renewed === undefined) return { preview: undefined, services }
  // The specs are not validated yet, and each replica can have its own volumes.
  checkPreviewVolumes(
    request.name,
    services.reduce((sum, spec) => sum + countVolumes(spec), 0),
  )
  const preview = trackVolumes(
    view,
    { ...readSettings(view, request.name), preview: renewed },
    services.map((spec) => ({ id: 'service', spec })),
  )
  const own = new Set(getPreviewState(view, preview) === 'held' ? [] : preview.volumes)
  return { preview, services: services.map((spec) => withoutProtection(spec, own)) }
}

/** Lets a held preview that is deployed with an expiry start its lost volumes empty. */
export function dropLostVolumes(view: View, { name, expiresMs }: StackDeploy): readonly Change[] {
  const lost = expiresMs > 0 ? listLostVolumes(view, name) : []
  return lost.map(({ id }) => ({ kind: 'remove', table: 'volumes', id }))
}

function renew(view: View, request: StackDeploy, context: HandlerContext): Preview | undefined {
  const { name, expiresMs, makesPreview } = request
  const settings = readSettings(view, name)
  if (hasPreview(settings)) checkNotEnding(view, settings)
  const known = settings.preview
  if (expiresMs === 0 && makesPreview) throw refusal('--make-preview needs --expires')
  if (expiresMs === 0) {
    // A stack that takes the name of a removed preview has not asked for an expiry.
    if (known === undefined || listStackServices(view, name).length === 0) return undefined
    if (getPreviewState(view, known) === 'held') return known
  } else checkExpiry(view, request, known)
  const lifetimeMs = expiresMs || (known?.lifetimeMs ?? 0)
  const [untilMs, untilWallMs] = [context.now + lifetimeMs, context.wallMs + lifetimeMs]
  return { ...toCurrent(view, settings, context), lifetimeMs, untilMs, untilWallMs }
}

function checkExpiry(view: View, request: StackDeploy, known: Preview | undefined): void {
  const { name, expiresMs, makesPreview } = request
  if (expiresMs < SECOND_MS || expiresMs > LIFETIME_MAX_DAYS * DAY_MS)
    throw refusal(`a stack must expire after 1s to ${LIFETIME_MAX_DAYS}d: change --expires`)
  if (known !== undefined) return
  if (findBranch(view, name) !== undefined)
    throw refusal(
      `stack ${name} follows a branch, so it cannot expire: give the preview another name`,
      'failed-precondition',
    )
  if (!makesPreview && listStackServices(view, name).length > 0)
    throw refusal(
      `stack ${name} exists and does not expire: give the preview another name, or add --make-preview if this stack is to remove itself`,
      'failed-precondition',
    )
}

/** A preview that a restore has held begins anew, so the volumes that still have data stay. */
function toCurrent(view: View, settings: StackSettings, { random }: HandlerContext): Preview {
  const { stack, revisions, preview: known } = settings
  if (known !== undefined && getPreviewState(view, known) !== 'held') return known
  return {
    ...emptyPreview,
    id: newId(random),
    clusterEpoch: getClusterEpoch(view),
    volumes: listLostVolumes(view, stack).map(({ name }) => name),
    wasOrdinary: known?.wasOrdinary ?? listStackServices(view, stack).length > 0,
    data: known?.data,
    shared: known?.shared ?? [],
    keepsVariables: revisions.length > 0 && getLastNumber(view, stack) > 0,
  }
}

/** The copies are chosen before any node has seen the image, so the source shows its `VOLUME`s. */
function withKeptOfSource(
  view: View,
  spec: ServiceSpec,
  stack: string,
  preview: Preview | undefined,
): ServiceSpec {
  const data = preview?.data
  if (data === undefined || data.copies.length > 0 || spec.mode?.kind !== 'replicated') return spec
  const name = `${data.source}_${stripStack(nameOfSpec(spec), stack)}`
  const [model] = view.services.by('name', nameKey(name))
  if (model === undefined || findStackName(model) !== data.source) return spec
  const filled = (model.spec?.task?.container?.mounts ?? []).filter(
    ({ source }) => findVolume(view, nameInSlot(source, 1))?.nodeId,
  )
  return withKeptLike(spec, filled)
}

/** Marks the mounts of the volumes that a preview may create, and takes the mark from all others. */
function withMarks(spec: ServiceSpec, stack: string, preview: Preview | undefined): ServiceSpec {
  const { task } = spec
  if (task?.container === undefined) return spec
  const isMarked = ({ volumeLabels }: Mount): boolean => volumeLabels.has(PREVIEW_LABEL)
  if (preview === undefined && !task.container.mounts.some(isMarked)) return spec
  const own = new Set(
    listVolumeMounts(mounterOf({ id: 'service', spec }, 1))
      .filter(({ name, isMovable }) => isMovable && name.startsWith(`${stack}_`))
      .map(({ source }) => source),
  )
  for (const { source, external } of spec.volumes) if (external) own.delete(source)
  const mounts = task.container.mounts.map((mount) => {
    const volumeLabels = new Map([...mount.volumeLabels].filter(([key]) => key !== PREVIEW_LABEL))
    if (preview && mount.type === 'volume' && own.has(mount.source))
      volumeLabels.set(PREVIEW_LABEL, preview.id)
    return { ...mount, volumeLabels }
  })
  return { ...spec, task: { ...task, container: { ...task.container, mounts } } }
}

/** A Compose file that production shares must not mirror or back up each preview. */
function withoutProtection(spec: ServiceSpec, own: ReadonlySet<string>): ServiceSpec {
  const sources = new Set(
    listVolumeMounts(mounterOf({ id: 'service', spec }, 1))
      .filter(({ name }) => own.has(name))
      .map(({ source }) => source),
  )
  const volumes = spec.volumes.flatMap((declared) => {
    if (!sources.has(declared.source)) return declared
    const { perNode = false, singleWriter } = declared.settings ?? {}
    if (!perNode && singleWriter === undefined) return []
    return { ...declared, settings: { ...emptyVolumeSettings, perNode, singleWriter } }
  })
  return { ...spec, volumes }
}

/** Makes a preview an ordinary stack. */
export function keepPreview(view: View, stack: string, { random }: HandlerContext): Handled {
  const settings = readSettings(view, stack)
  if (!hasPreview(settings)) {
    const exists = listStackServices(view, stack).length > 0
    throw refusal(exists ? `stack ${stack} is no preview` : `no such stack: ${stack}`, 'not-found')
  }
  checkNotEnding(view, settings)
  // The control loop looks at a volume that is written, and gives it the production settings.
  const volumes = settings.preview.volumes
    .flatMap((name) => findVolume(view, name) ?? [])
    .map((object): Change => ({ kind: 'update', table: 'volumes', object }))
  const changes = [...putSettings(view, { ...settings, preview: undefined }, random), ...volumes]
  return { changes, reply: { id: stack } }
}

/** Lets a preview expire now. The reply has no id if nothing is left of the stack. */
export function expirePreview(view: View, stack: string, context: HandlerContext): Handled {
  const settings = readSettings(view, stack)
  if (!hasPreview(settings)) {
    if (listStackServices(view, stack).length === 0) return { changes: [], reply: {} }
    throw refusal(
      `stack ${stack} is no preview, so it cannot expire: remove it with 'tsswarm stack rm ${stack}', which keeps its volumes`,
      'failed-precondition',
    )
  }
  const current = toCurrent(view, settings, context)
  const preview: Preview =
    current.end === 'none'
      ? { ...current, end: 'requested', untilMs: context.now, untilWallMs: context.wallMs }
      : current
  return {
    changes: putSettings(view, { ...settings, preview }, context.random),
    reply: { id: stack },
  }
}
