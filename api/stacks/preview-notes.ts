/** Describes a preview, and what a deployment means for it (docs/previews.md). */

import { formatLifetime } from '../../lib/amount.ts'
import { SECOND_MS } from '../../lib/clock.ts'
import {
  keepsVolumes,
  nameInSlot,
  nameKeptSource,
} from '../../manager/model/mounts/kept-volumes.ts'
import { isProduction } from '../../manager/model/production.ts'
import { toPreviewRequest } from '../../manager/model/stack-settings/preview-isolation.ts'
import {
  findPreview,
  getPreviewState,
  listLostVolumes,
  listServiceMounts,
} from '../../manager/model/stack-settings/previews.ts'
import { listStackServices } from '../../manager/model/stacks.ts'
import { findDeclaration, findVolume } from '../../manager/model/volumes/homes.ts'
import type { View } from '../../manager/store/view.ts'
import type { StackDeploy } from '../../proto/gen/control.ts'
import { nameOfSpec } from '../../proto/object-name.ts'
import type { PreviewJson } from '../../rules/api/stacks.ts'
import { listUnkeptPaths } from '../../rules/data/image-volumes.ts'
import { needsHome } from '../../rules/volume-settings.ts'
import { formatTime } from '../shape/objects.ts'
import type { Subjects } from './data-notes.ts'
import { listOpenPreviews } from './login-notes.ts'
import { dataToJson } from './preview-data.ts'

type Texts = Readonly<Record<'Notes' | 'Warnings', readonly string[]>>

const NAMED_MAX = 10

export function findPreviewJson(view: View, stack: string): PreviewJson | undefined {
  const preview = findPreview(view, stack)
  if (preview === undefined) return undefined
  const State = getPreviewState(view, preview)
  return {
    State,
    ExpiresAt: formatTime(preview.untilWallMs),
    LifetimeSeconds: Math.floor(preview.lifetimeMs / SECOND_MS),
    Volumes: State === 'held' ? [] : preview.volumes,
    Data: preview.data && dataToJson(view, preview.data),
  }
}

export function describePreview(
  before: View,
  after: View,
  request: StackDeploy,
  subjects: Subjects,
): Texts {
  const isolated = toPreviewRequest(before, request)
  const { name, expiresMs, services } = isolated.request
  const preview = findPreviewJson(after, name)
  if (preview === undefined) {
    const ended = `stack ${name} was a preview that has been removed, and this new one does not expire`
    return { Notes: findPreview(before, name) ? [ended] : [], Warnings: [] }
  }
  if (preview.State === 'held')
    return {
      Notes: [
        `preview ${name} does not expire until it is deployed with --expires`,
        ...isolated.notes,
      ],
      Warnings: listOpenPreviews(after, request),
    }
  const { Volumes, LifetimeSeconds, ExpiresAt } = preview
  const deleted = [...new Set([...Volumes, ...listComingVolumes(after, name, subjects)])]
  const data = deleted.length === 0 ? '' : `, and the data in ${formatVolumes(deleted)} is deleted`
  const time = `${ExpiresAt.slice(0, 16).replace('T', ' ')} UTC`
  const expiry = `stack ${name} expires in ${formatLifetime(LifetimeSeconds)} (${time})${data}`
  const isProtected = services.some(({ volumes }) =>
    volumes.some(({ source, settings }) => needsHome(settings) && Volumes.includes(source)),
  )
  const shared = listStaying(after, name, true).filter((each) => !each.startsWith(`${name}_`))
  const lost = listLostVolumes(before, name).map((volume) => volume.name)
  return {
    Notes: [
      ...(expiresMs > 0 ? [expiry] : []),
      ...isolated.notes,
      ...describeStaying(after, name),
      ...(isProtected ? ['the volumes of a preview get no mirrors, standbys or backups'] : []),
    ],
    Warnings: [
      ...listOpenPreviews(after, request),
      ...(expiresMs > 0 ? [] : [`${expiry}: to keep it, run "tsswarm stack keep ${name}"`]),
      ...(lost.length === 0
        ? []
        : [
            `the restore has not brought back ${formatVolumes(lost)}, so the preview begins without that data`,
          ]),
      ...(shared.length === 0
        ? []
        : [
            `the preview has mounted ${formatVolumes(shared)} before and keeps that data, which other stacks from this file may share: for data of its own, deploy the preview under a new name`,
          ]),
    ],
  }
}

/** Names the volumes that the preview mounts, but does not delete. */
export function describeStaying(view: View, stack: string): readonly string[] {
  const names = listStaying(view, stack, false)
  if (names.length === 0) return []
  return [
    `the expiry does not delete ${formatVolumes(names)}, because it deletes only what the preview has created and uses alone: if nothing else needs that data afterwards, run "tsswarm --node NODE volume rm NAME"`,
  ]
}

/** Says what happens to the volumes of a preview that becomes an ordinary stack. */
export function describeKeeping(view: View, stack: string): readonly string[] {
  const names = findPreviewJson(view, stack)?.Volumes ?? []
  const isClosed = findPreview(view, stack)?.data?.allowsOutbound === false
  return [
    ...(names.length > 0 && isProduction(view)
      ? [`mirrors and checkpoints now apply to ${formatVolumes(names)}, which stops the tasks once`]
      : []),
    ...(isClosed
      ? [
          `its networks stay internal: before its next deployment, run "tsswarm stack rm ${stack}", which keeps its volumes`,
        ]
      : []),
  ]
}

/** The volume of an image's `VOLUME` joins the preview only with the first task of its service. */
function listComingVolumes(view: View, stack: string, subjects: Subjects): readonly string[] {
  return listStackServices(view, stack)
    .filter(({ spec }) => keepsVolumes(spec))
    .flatMap(({ spec }) =>
      listUnkeptPaths(
        spec?.task?.container?.mounts ?? [],
        subjects.get(nameOfSpec(spec)) ?? [],
      ).map((path) => nameInSlot(nameKeptSource(spec, path), 1)),
    )
    .filter((name) => findVolume(view, name) === undefined)
}

function listStaying(view: View, stack: string, isUndeclared: boolean): readonly string[] {
  const lost = listLostVolumes(view, stack).map(({ name }) => name)
  const own = new Set([...(findPreviewJson(view, stack)?.Volumes ?? []), ...lost])
  const names = listStackServices(view, stack).flatMap((service) =>
    listServiceMounts(service)
      .filter((mount) => !isUndeclared || !findDeclaration(service, mount)?.external)
      .map(({ name, source, isMovable }) => (isMovable ? name : source)),
  )
  return [...new Set(names)].filter((name) => !own.has(name))
}

function formatVolumes(names: readonly string[]): string {
  const more = names.length > NAMED_MAX ? ` and ${names.length - NAMED_MAX} more` : ''
  return `${names.length === 1 ? 'volume' : 'volumes'} ${names.slice(0, NAMED_MAX).join(', ')}${more}`
}
