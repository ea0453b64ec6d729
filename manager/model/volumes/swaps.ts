/**
 * Finds the volumes whose data a deployment would take from a service, as a mistyped name does
 * (docs/stack-data.md). The user must confirm each of them.
 */
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { refusal } from '../../../lib/errors.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import { nameOf } from '../../../proto/object-name.ts'
import { formatSwaps } from '../../../rules/stack/plan-faults.ts'
import type { VolumeMount } from '../../../rules/volume-mounts.ts'
import type { View } from '../../store/view.ts'
import { findPreview, listServiceMounts } from '../stack-settings/previews.ts'
import { findStackName, listStackServices, listTombstones } from '../stacks.ts'
import { findDeclaration, findNodeVolume, findVolume, listUserServices } from './homes.ts'

export type Swap = { readonly volume: string; readonly text: string }

type Views = Readonly<Record<'before' | 'after', View>>
type Use = VolumeMount & {
  readonly service: Service
  readonly target: string
  readonly part: string
}

/** Throws unless the user has confirmed each swap with the name of the volume that it leaves. */
export function checkSwaps(views: Views, stack: string, confirmed: readonly string[]): void {
  const open = listSwaps(views, stack).filter(({ volume }) => !confirmed.includes(volume))
  if (open.length > 0) throw refusal(formatSwaps(open.map(swapToJson)), 'failed-precondition')
}

export function swapToJson({ volume, text }: Swap): { Volume: string; Message: string } {
  return { Volume: volume, Message: text }
}

export function listSwaps({ before, after }: Views, stack: string): readonly Swap[] {
  if (findPreview(after, stack) !== undefined) return []
  const [was, is] = [listUses(before, stack), listUses(after, stack)]
  const [formerNames, names] = [was, is].map((uses) => new Set(uses.map(({ name }) => name)))
  const byService = Map.groupBy(is, ({ service }) => service.id)
  const ofNewServices = is.filter(({ service }) => !before.services.get(service.id))
  const swaps = was.flatMap((old): readonly Swap[] => {
    const { name, source, target, isWritable, isMovable } = old
    const service = after.services.get(old.service.id)
    const uses = service ? (byService.get(service.id) ?? []) : ofNewServices
    const successor = uses.find((use) => use.target === target)
    if (
      isWritable &&
      successor?.name === name &&
      successor.part !== old.part &&
      existsAnywhere(before, name)
    ) {
      const text = `${nameOf(successor.service)} would swap the folder ${old.part || '.'} of volume ${name} for ${successor.part || '.'}`
      return [{ volume: name, text }]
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
      const mounts = service?.spec?.task?.container?.mounts
      const isDropped = mounts?.every((each) => each.target !== target || each.type !== 'bind')
      const text = `${nameOf(service)} would start without the data in volume ${name}`
      return isDropped && isLeft ? [{ volume: name, text }] : []
    }
    const flaw = (service || isLeft) && describeSuccessor(before, stack, next)
    const text = `${nameOf(next.service)} would swap volume ${name} for ${next.name}, ${flaw}`
    return flaw ? [{ volume: name, text }] : []
  })
  const abandoned = listAbandoned({ before, after }, stack).map((volume) => ({
    volume,
    text: `stack ${stack} would start with a new volume, and without the data in volume ${volume}`,
  }))
  const all = [...swaps, ...abandoned, ...listSwappedParts(before, stack, is)]
  return [...new Map(all.map((swap) => [swap.text, swap])).values()]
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
    return { volume, text }
  })
}

/**
 * Returns the volumes that a stack does not mount again when it returns with a new one. After `stack
 * rm`, no service shows which volume a mistyped or renamed one replaces.
 */
function listAbandoned({ before, after }: Views, stack: string): readonly string[] {
  if (listStackServices(before, stack).length > 0) return []
  const own = [...before.volumes.list()].filter(
    ({ labels, nodeId, isForgotten }) =>
      labels.get(STACK_LABEL) === stack && nodeId !== '' && !isForgotten,
  )
  const uses = listUses(after, stack)
  // The volume of a folder is left if only a folder inside of it is still mounted.
  const mounted = new Set(
    uses.flatMap(({ name, isFolder, part }) => (isFolder && part ? [] : name)),
  )
  const known = new Set(own.map(({ name }) => name))
  const gainsVolume = uses.some(({ name }) => !known.has(name))
  const left = own.filter(({ name, users }) => !mounted.has(name) && users.length === 0)
  return gainsVolume ? left.map(({ name }) => name) : []
}

/** Returns nothing for a volume that has data already, such as a restored copy. */
function describeSuccessor(view: View, stack: string, use: Use): string | undefined {
  if (!use.isMovable || findDeclaration(use.service, use)?.external) return undefined
  const volume = findVolume(view, use.name)
  const isNew = !existsAnywhere(view, use.name)
  const isUploaded =
    volume?.users.length === 0 && volume.outcomes.some(({ kind }) => kind === 'import')
  // A renamed folder would bring back the files that the project had on its first day.
  if (use.isFolder && (isNew || isUploaded))
    return 'which lacks what the service has written (keep the former path, even if that folder is gone)'
  if (isNew) return 'which is new and empty'
  const users = listUserServices(view, volume ? [volume] : [])
  if (users.some((user) => findStackName(user) !== stack))
    return 'which is in use outside the stack'
  return undefined
}

/** No node knows at each moment whether a volume is empty, so one that exists counts as data. */
function existsAnywhere(view: View, name: string): boolean {
  const volume = findVolume(view, name)
  if (volume !== undefined && volume.nodeId !== '' && !volume.isForgotten) return true
  return [...view.nodes.list()].some((node) => findNodeVolume(node, name) !== undefined)
}

function listUses(view: View, stack: string): readonly Use[] {
  return listStackServices(view, stack).flatMap((service) => {
    const mounts = service.spec?.task?.container?.mounts ?? []
    return listServiceMounts(service).flatMap((mount) =>
      mounts
        .filter(({ type, source }) => type === 'volume' && source === mount.source)
        .map(({ target, volumeSubpath: part }) => ({ ...mount, service, target, part })),
    )
  })
}
