/**
 * Keeps the list of the volumes that go with a preview (docs/previews.md). A name enters the list
 * only if nothing in the swarm has it yet. It leaves for good with the first write that gives it
 * another user or other data. The nodes check the same for their own containers.
 */

import { PREVIEW_LABEL } from '../../../lib/docker/labels.ts'
import { refusal } from '../../../lib/errors.ts'
import type { Random } from '../../../lib/random.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import type { Preview } from '../../../proto/gen/stack-settings.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import type { VolumeMount } from '../../../rules/volume-mounts.ts'
import { PreviewClaims } from '../../model/stack-settings/preview-claims.ts'
import { isSealed } from '../../model/stack-settings/preview-data.ts'
import {
  describeRemoval,
  getPreviewState,
  hasPreview,
  isProtectedByUser,
  listMountedNames,
  listPrefixes,
  listPreviews,
  listServiceMounts,
  type PreviewSettings,
} from '../../model/stack-settings/previews.ts'
import { putSettings, readSettings } from '../../model/stack-settings/settings.ts'
import { findStackName, listRevisions, listStackServices } from '../../model/stacks.ts'
import { findDeclaration, findVolume } from '../../model/volumes/homes.ts'
import type { Change } from '../../store/change.ts'
import { Draft } from '../../store/draft.ts'
import type { View } from '../../store/view.ts'

const VOLUMES_MAX = 2_000

type Mounting = Pick<Service, 'id' | 'spec'>

/** Adds to the changes of any request what they mean for previews. */
export function withPreviews(
  view: View,
  changes: readonly Change[],
  random: Random,
): readonly Change[] {
  const services = changes.flatMap((change) =>
    change.table === 'services' && change.kind !== 'remove' ? change.object : [],
  )
  const taken = changes.flatMap((change) =>
    change.table === 'volumes' && change.kind !== 'remove' && isTakenOver(change.object)
      ? change.object.name
      : [],
  )
  if (services.length + taken.length === 0) return changes
  const stacks = new Set(services.flatMap((each) => findStackName(each) ?? []))
  const isDeployed = changes.some(({ table }) => table === 'stackSettings')
  if (!isDeployed && listPreviews(view).length === 0) return changes
  const names = new Set([...services.flatMap(listServiceMounts).map(({ name }) => name), ...taken])
  const draft = new Draft(view)
  draft.apply(changes)
  for (const stack of new Set([...stacks, ...[...names].flatMap(listPrefixes)])) {
    const settings = readSettings(draft.view, stack)
    if (!hasPreview(settings)) continue
    if (stacks.has(stack)) checkNotEnding(view, settings)
    if (stacks.has(stack)) checkOwnData(view, stack, services)
    for (const { name } of view.volumes.by('preview', settings.preview.id))
      if (names.has(name))
        throw refusal(
          `volume ${name} is being deleted with its preview: wait, or choose another name`,
          'failed-precondition',
        )
    // Another client has made a new stack in the place of a preview that was removed.
    const isReplaced =
      stacks.has(stack) &&
      !changes.some((each) => each.table === 'stacks' && each.kind === 'create') &&
      listStackServices(view, stack).length === 0
    const tracked = trackVolumes(view, settings, services)
    const volumes = tracked.volumes.filter((name) => !taken.includes(name))
    const preview = isReplaced ? undefined : { ...tracked, volumes }
    draft.apply(putSettings(draft.view, { ...settings, preview }, random))
  }
  return draft.changes
}

/**
 * Throws if a service of the preview would begin to write to the data of another stack. A deployment
 * gives a preview its own data, but `service update` and Docker's client say exactly what they want.
 */
function checkOwnData(view: View, stack: string, services: readonly Service[]): void {
  const claims = new PreviewClaims(view, stack)
  for (const { spec } of services.filter((each) => findStackName(each) === stack))
    for (const mount of spec?.task?.container?.mounts ?? []) {
      const { source, readOnly } = mount
      if (readOnly || spec?.volumes.some((each) => each.source === source && each.external))
        continue
      if (claims.isForeign(mount))
        throw refusal(
          `service ${spec?.annotations?.name}: a preview must not write to ${source}, which is in use outside of it: mount a folder read-only, or deploy an external volume with --allow-shared`,
          'failed-precondition',
        )
    }
}

export function checkNotEnding(view: View, settings: PreviewSettings): void {
  if (getPreviewState(view, settings.preview) === 'ending')
    throw refusal(
      `stack ${settings.stack} has expired and is being removed, and ${describeRemoval(view, settings)}: try again when 'tsswarm stack ls' no longer shows it`,
      'failed-precondition',
    )
}

/** Returns the preview after a write that has created or changed these services of any stack. */
export function trackVolumes(
  before: View,
  { stack, preview }: PreviewSettings,
  services: readonly Mounting[],
): Preview {
  const isOwn = (service: Mounting, mount: VolumeMount): boolean =>
    findStackName(service) === stack &&
    mount.isMovable &&
    !findDeclaration(service, mount)?.external &&
    service.spec?.task?.container?.mounts.every(
      ({ source, volumeLabels }) =>
        source !== mount.source || volumeLabels.get(PREVIEW_LABEL) === preview.id,
    ) === true
  const [own, shared] = [new Set<string>(), new Set<string>()]
  for (const service of services)
    for (const mount of listServiceMounts(service))
      if (mount.name.startsWith(`${stack}_`)) (isOwn(service, mount) ? own : shared).add(mount.name)
  const known = new Set(preview.volumes)
  const unknown = [...own].filter((name) => !known.has(name) && !findVolume(before, name))
  const present = unknown.length === 0 ? known : listPresentNames(before, stack)
  const volumes = [...known, ...unknown.filter((name) => !present.has(name))]
    .filter((name) => !shared.has(name))
    .sort()
  checkPreviewVolumes(stack, volumes.length)
  return { ...preview, volumes }
}

export function checkPreviewVolumes(stack: string, count: number): void {
  if (count > VOLUMES_MAX)
    throw refusal(
      `a preview may have at most ${VOLUMES_MAX} volumes, not ${count}: use fewer. Those of earlier deployments count until 'tsswarm stack expire ${stack}'`,
    )
}

/** The nodes' lists can be behind, so the volumes of the stack's revisions count too. */
function listPresentNames(view: View, stack: string): ReadonlySet<string> {
  const listed = [...view.nodes.list()].flatMap(({ description }) => {
    const { volumes = [], copies = [] } = description?.volumeSupport ?? {}
    return [...volumes, ...copies].map(({ name }) => name)
  })
  const former = listRevisions(view, stack)
    .flatMap(({ services }) => services)
    .flatMap((spec) => listServiceMounts({ id: 'service', spec }))
    .map(({ name }) => name)
  return new Set([...listed, ...former, ...listMountedNames(view)])
}

function isTakenOver(volume: SwarmVolume): boolean {
  const kind = volume.operation?.kind
  return (
    !volume.isForgotten &&
    !isSealed(volume) &&
    (isProtectedByUser(volume) || kind === 'restore' || kind === 'import' || kind === 'adopt')
  )
}
