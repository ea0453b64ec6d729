/**
 * Finds the volumes whose data a change of services would take from them, as a mistyped name or a
 * rollback does (docs/stack-data.md). `manager/loss-gate.ts` refuses those that nobody has accepted.
 */

import { findReference } from '../../../lib/docker/image-reference.ts'
import { STACK_IMAGE_LABEL, STACK_LABEL } from '../../../lib/docker/labels.ts'
import { isEqual } from '../../../lib/equal.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import type { Mount, ServiceSpec } from '../../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { nameOf, nameOfSpec } from '../../../proto/object-name.ts'
import type { Loss } from '../../../rules/data/accepted-losses.ts'
import { cleanMountPath } from '../../../rules/data/image-volumes.ts'
import { isNetworkTie } from '../../../rules/stack/shared-network.ts'
import type { VolumeMount } from '../../../rules/volume-mounts.ts'
import { type Change, changedId } from '../../store/change.ts'
import { viewAfter } from '../../store/draft.ts'
import type { View } from '../../store/view.ts'
import { isOwnFailure } from '../history/result.ts'
import {
  keepsVolumes,
  mayInherit,
  mayKeepOpenPath,
  withFormerKept,
  withKeptLike,
} from '../mounts/kept-volumes.ts'
import { countSlots, findPreview, listServiceMounts } from '../stack-settings/previews.ts'
import {
  findStackName,
  isSameSpec,
  listRevisions,
  listStackServices,
  listTombstones,
} from '../stacks.ts'
import { findDeclaration, findNodeVolume, findVolume, listUserServices } from './homes.ts'

/** `left` is the mount that a service gives up. It is absent if the data in its place is empty. */
export type Swap = Loss & { readonly left?: Use | undefined }

type Views = Readonly<Record<'before' | 'after', View>>
type Use = VolumeMount & {
  readonly service: Service
  readonly target: string
  readonly part: string
}
type Pair = Readonly<Record<'was' | 'is', readonly Service[]>>

const OUTDATED = 'which lacks what the service has written since it left that'
const EMPTY = 'which is new and empty'

export function swapToJson({ volume, text }: Swap): { Volume: string; Message: string } {
  return { Volume: volume, Message: text }
}

/** Returns the swaps of a deployment, which states all services of its stack at once. */
export function listSwaps(views: Views, stack: string): readonly Swap[] {
  if (findPreview(views.after, stack) !== undefined) return []
  const abandoned = listAbandoned(views, stack).map((volume) =>
    newSwap(
      volume,
      `stack ${stack} would start with a new volume, and without the data in volume ${volume}`,
    ),
  )
  const services = listStackServices(views.after, stack)
  const parts = listSwappedParts(views.before, stack, listUses(services))
  const returns = listStackServices(views.before, stack).length === 0
  const renamed = returns ? services.flatMap((each) => listFormerKept(views, each)) : []
  return unique([...listStackSwaps(views, stack), ...abandoned, ...renamed, ...parts])
}

/** Returns the swaps of any other write. It costs little unless a service is new, or its mounts change. */
export function listChangedSwaps(before: View, changes: readonly Change[]): readonly Swap[] {
  const changed = changes.flatMap((change) => {
    if (change.table !== 'services' || change.kind === 'remove') return []
    const was = before.services.get(changedId(change))
    return was && isEqual(mountsOf(was.spec), mountsOf(change.object.spec)) ? [] : change.object.id
  })
  if (changed.length === 0) return []
  const views = { before, after: viewAfter(before, changes) }
  const services = [...new Set(changed)].flatMap((id) => views.after.services.get(id) ?? [])
  const swaps = [...Map.groupBy(services, findStackName)].flatMap(([stack, group]) => {
    if (stack !== undefined && findPreview(views.after, stack) !== undefined) return []
    // A service that joins or leaves a stack is no part of it on one side.
    const single = group.flatMap((is) => {
      const was = before.services.get(is.id)
      if (was === undefined) return [...listPredecessors(views, is), ...listFormerKept(views, is)]
      const isInside = stack !== undefined && findStackName(was) === stack
      return isInside ? [] : compare(views, { was: [was], is: [is] })
    })
    return stack === undefined ? single : [...listStackSwaps(views, stack), ...single]
  })
  return unique(swaps)
}

/** Returns what an automatic rollback to this spec would take from the service's users. */
export function findUndoSwap(
  view: View,
  service: Service,
  former: ServiceSpec | undefined,
): Swap | undefined {
  if (former === undefined || service.spec === undefined) return undefined
  const spec = withFormerKept(service.spec, former)
  const change = { kind: 'update', table: 'services', object: { ...service, spec } } as const
  return listChangedSwaps(view, [change]).find((swap) => !isOfFailure(view, swap))
}

/**
 * Returns whether only failed changes have used the volume that a swap leaves. An automatic rollback
 * may then return to the data that the service had before them.
 */
export function isOfFailure(view: View, { left }: Swap): boolean {
  if (left === undefined) return false
  const { service, source, part, target } = left
  for (const { number, spec: stored, result } of service.history.slice(1)) {
    const spec = number === service.previousSpecVersion ? service.previousSpec : stored
    const isMounted = mountsOf(spec).some(
      (each) =>
        each.source === source &&
        each.volumeSubpath === part &&
        cleanMountPath(each.target) === target,
    )
    if (spec !== undefined && !isMounted) break
    if (result === 'succeeded') return false
  }
  // The rollback of a stack can reach behind a deployment whose change to this service has worked.
  const [failed, former] = listRevisions(view, findStackName(service) ?? '')
  const isOlder =
    failed?.verification?.state === 'failed' &&
    former?.services.some((spec) => isSameSpec(spec, service.spec)) === true
  return (
    !isOlder ||
    [...view.tasks.by('service', service.id)].every(
      (task) =>
        task.runningClusterMs === 0 ||
        isOwnFailure(task) ||
        !isEqual(task.spec?.container?.mounts, mountsOf(service.spec)),
    )
  )
}

function listStackSwaps(views: Views, stack: string): readonly Swap[] {
  const [was, is] = [listStackServices(views.before, stack), listStackServices(views.after, stack)]
  return compare(views, { was, is })
}

function compare({ before, after }: Views, services: Pair): readonly Swap[] {
  const [was, is] = [listUses(services.was), listUses(services.is)]
  const [formerNames, names] = [was, is].map((uses) => new Set(uses.map(({ name }) => name)))
  const ids = new Set(services.is.map(({ id }) => id))
  const byService = Map.groupBy(is, ({ service }) => service.id)
  const created = services.is.filter(({ id }) => !before.services.get(id))
  const ofNewServices = listUses(created)
  return was.flatMap((old): readonly Swap[] => {
    const { name, source, target, isWritable, isMovable } = old
    const service = after.services.get(old.service.id)
    if (service !== undefined && !ids.has(service.id)) return []
    const uses = service ? (byService.get(service.id) ?? []) : ofNewServices
    const stated = uses.find((use) => use.target === target)
    const successor = stated ?? (service ? undefined : foreseeKept(old, created))
    if (
      isWritable &&
      successor?.name === name &&
      successor.part !== old.part &&
      existsAnywhere(before, name)
    ) {
      const text = `${nameOf(successor.service)} would swap the folder ${old.part || '.'} of volume ${name} for ${successor.part || '.'}`
      return [newSwap(name, text, old)]
    }
    // Fewer replicas leave the volumes of their slots, but change no mount.
    if (!isWritable || !isMovable || successor?.source === source) return []
    if (successor !== undefined && successor.name === name) return []
    if (!existsAnywhere(before, name)) return []
    const isLeft = !names?.has(name)
    // A new image may keep its data in another folder.
    const isGained = (use: Use): boolean => use.isWritable && !formerNames?.has(use.name)
    const next = successor ?? (service && isLeft ? uses.find(isGained) : undefined)
    if (next === undefined) {
      const bind = mountsOf(service?.spec).find(
        (it) => cleanMountPath(it.target) === target && it.type === 'bind',
      )
      if (bind !== undefined && wasMounted(before, old.service, bind.source)) {
        const text = `${nameOf(service)} would swap volume ${name} for the folder ${bind.source}, ${OUTDATED} folder`
        return [newSwap(name, text, old)]
      }
      const text = `${nameOf(service)} would start without the data in volume ${name}`
      return service && bind === undefined && isLeft ? [newSwap(name, text, old)] : []
    }
    const flaw = (service || isLeft) && describeSuccessor(before, old, next)
    const advice =
      stated || service ? '' : adviseMount(countSlots(old.service.spec) > 1 ? source : name, target)
    const text = `${nameOf(next.service)} would swap volume ${name} for ${next.name}, ${flaw}${advice}`
    const isEmpty = next.isMovable && !existsAnywhere(before, next.name)
    return flaw ? [newSwap(name, text, isEmpty ? undefined : old)] : []
  })
}

/** No file shows the volume of an image's `VOLUME`, so only the image tells that a service is renamed. */
function foreseeKept(old: Use, created: readonly Service[]): Use | undefined {
  const imageOf = ({ spec }: Service): string | undefined => spec?.task?.container?.image
  const heirs = created
    .filter((service) => isSameImageName(imageOf(service), imageOf(old.service)))
    .map(({ spec, ...rest }) => ({
      ...rest,
      spec: spec && withKeptLike(spec, mountsOf(old.service.spec)),
    }))
  return listUses(heirs).find(({ target }) => target === old.target)
}

/** Finds the same for a service whose predecessor is gone already, by the labels of the volumes. */
function listFormerKept(views: Views, service: Service): readonly Swap[] {
  const { spec } = service
  const [stack, image] = [findStackName(service), spec?.annotations?.labels.get(STACK_IMAGE_LABEL)]
  if (stack === undefined || !image || !keepsVolumes(spec)) return []
  const own = listStackVolumes(views.before, stack)
  const kept = own.filter(
    ({ name, labels, users }) =>
      users.length === 0 &&
      mayKeepOpenPath(spec, name) &&
      isSameImageName(labels.get(STACK_IMAGE_LABEL), image),
  )
  if (kept.length === 0 || own.some(({ name }) => mayInherit(spec, name))) return []
  const mounted = new Set(listUses(listStackServices(views.after, stack)).map(({ name }) => name))
  return withoutInherited(views.after, stack, kept)
    .filter(({ name }) => !mounted.has(name))
    .map(({ name }) =>
      newSwap(
        name,
        `${nameOf(service)} would start without the data in volume ${name}${adviseMount(name, "the image's VOLUME")}`,
      ),
    )
}

function adviseMount(name: string, place: string): string {
  return ` (to keep the data, declare a volume with "name: ${name}" in the file, and mount it at ${place})`
}

/** Ignores the tags and the digests. */
function isSameImageName(left = '', right = ''): boolean {
  const [a, b] = [findReference(left), findReference(right)]
  return a !== undefined && a.registry === b?.registry && a.repository === b.repository
}

/**
 * Docker's client creates the services of a stack one by one, so a later one may still mount an unused
 * volume. A volume keeps the labels of its user, whose image shows which service it has belonged to.
 */
function listPredecessors({ before, after }: Views, service: Service): readonly Swap[] {
  const image = service.spec?.annotations?.labels.get(STACK_IMAGE_LABEL)
  const written = listUses([service]).filter((use) => use.isWritable && use.isMovable)
  if (!image || !written[0] || written.some(({ name }) => existsAnywhere(before, name))) return []
  const stack = findStackName(service) ?? ''
  return withoutInherited(after, stack, listStackVolumes(before, stack))
    .filter(({ labels, users }) => users.length === 0 && labels.get(STACK_IMAGE_LABEL) === image)
    .map(({ name }) =>
      newSwap(
        name,
        `${nameOf(service)} would swap volume ${name} for ${written[0]?.name}, ${EMPTY}`,
      ),
    )
}

/** Finds the subpaths that a stack has not mounted before, and mounts in place of others after `stack rm`. */
function listSwappedParts(before: View, stack: string, uses: readonly Use[]): readonly Swap[] {
  const former = listTombstones(before, stack).flatMap(({ lastSubpaths }) => lastSubpaths)
  return [...Map.groupBy(former, ({ volume }) => volume)].flatMap(([volume, parts]) => {
    const was = new Set(parts.map(({ subpath }) => subpath))
    const is = uses.filter(({ name }) => name === volume)
    const gained = is.find(({ part, isWritable }) => isWritable && part !== '' && !was.has(part))
    const left = [...was].find((subpath) => !is.some(({ part }) => part === subpath))
    if (gained === undefined || left === undefined || !existsAnywhere(before, volume)) return []
    const text = `stack ${stack} would start with folder ${gained.part} of volume ${volume}, and without ${left}`
    return newSwap(volume, text)
  })
}

/**
 * Returns the volumes that a stack does not mount again when it returns with a new one. After `stack
 * rm`, no service shows which volume a mistyped or renamed one replaces.
 */
function listAbandoned({ before, after }: Views, stack: string): readonly string[] {
  if (listStackServices(before, stack).length > 0) return []
  const own = listStackVolumes(before, stack)
  const uses = listUses(listStackServices(after, stack))
  // The volume of a folder is left if only a folder inside of it is still mounted.
  const mounted = new Set(
    uses.flatMap(({ name, isFolder, part }) => (isFolder && part ? [] : name)),
  )
  const known = new Set(own.map(({ name }) => name))
  const gainsVolume = uses.some(({ name }) => !known.has(name))
  const left = own.filter(({ name, users }) => !mounted.has(name) && users.length === 0)
  return gainsVolume ? withoutInherited(after, stack, left).map(({ name }) => name) : []
}

/** The volume of an image's `VOLUME` is in no file. Its service gets it again with its first task. */
function withoutInherited(
  after: View,
  stack: string,
  volumes: readonly SwarmVolume[],
): readonly SwarmVolume[] {
  const services = listStackServices(after, stack)
  return volumes.filter(({ name }) => !services.some(({ spec }) => mayInherit(spec, name)))
}

function listStackVolumes(view: View, stack: string): readonly SwarmVolume[] {
  return [...view.volumes.list()].filter(
    ({ labels, nodeId, isForgotten }) =>
      labels.get(STACK_LABEL) === stack && nodeId !== '' && !isForgotten,
  )
}

/** Returns nothing for a volume that a user has prepared, such as a restored copy. */
function describeSuccessor(view: View, old: Use, use: Use): string | undefined {
  const isNew = use.isMovable && !existsAnywhere(view, use.name)
  const volume = findVolume(view, use.name)
  const last = volume?.outcomes.findLast(({ kind }) =>
    ['import', 'restore', 'adopt'].includes(kind),
  )
  const isPrepared = volume?.users.length === 0 && last?.error === ''
  const isMounted = mountsOf(old.service.spec).some(({ source }) => source === use.source)
  if (!isNew && !isMounted && wasMounted(view, old.service, use.source)) return `${OUTDATED} volume`
  if (!use.isMovable || findDeclaration(use.service, use)?.external) return undefined
  // A renamed folder would bring back the files that the project had on its first day.
  if (use.isFolder && (isNew || (isPrepared && last.kind === 'import')))
    return 'which lacks what the service has written (keep the former path, even if that folder is gone)'
  if (isNew) return EMPTY
  const users = listUserServices(view, volume ? [volume] : [])
  const stack = findStackName(use.service)
  if (stack !== undefined && users.some((user) => findStackName(user) !== stack))
    return 'which is in use outside the stack'
  return volume?.nodeId && !isPrepared ? 'which has other data' : undefined
}

/** Returns whether a stored revision of the service, or of its stack, has this mount. */
function wasMounted(view: View, service: Service, source: string): boolean {
  const revisions = listRevisions(view, findStackName(service) ?? '')
  const isCurrent = (spec: ServiceSpec): boolean =>
    nameOfSpec(spec) !== nameOf(service) &&
    revisions[0]?.services.some((each) => nameOfSpec(each) === nameOfSpec(spec)) === true
  return [
    service.previousSpec,
    ...service.history.map(({ spec }) => spec),
    ...revisions.flatMap(({ services }) => services).filter((spec) => !isCurrent(spec)),
  ].some((spec) => mountsOf(spec).some((each) => each.source === source && !each.readOnly))
}

/** No node knows at each moment whether a volume is empty, so one that exists counts as data. */
function existsAnywhere(view: View, name: string): boolean {
  const volume = findVolume(view, name)
  if (volume !== undefined && volume.nodeId !== '' && !volume.isForgotten) return true
  return [...view.nodes.list()].some((node) => findNodeVolume(node, name) !== undefined)
}

function listUses(services: readonly Service[]): readonly Use[] {
  return services.flatMap((service) =>
    listServiceMounts(service).flatMap((mount) =>
      mountsOf(service.spec)
        .filter(({ type, source }) => type === 'volume' && source === mount.source)
        .filter((each) => !isNetworkTie(each))
        .map(({ target, volumeSubpath: part }) => ({
          ...mount,
          service,
          target: cleanMountPath(target),
          part,
        })),
    ),
  )
}

function mountsOf(spec: ServiceSpec | undefined): readonly Mount[] {
  return spec?.task?.container?.mounts ?? []
}

function newSwap(volume: string, text: string, left?: Use): Swap {
  return { volume, text, isKept: true, left }
}

function unique(swaps: readonly Swap[]): readonly Swap[] {
  return [...new Map(swaps.map((swap) => [swap.text, swap])).values()]
}
