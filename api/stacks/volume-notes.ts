/** Says where the named volumes of services live, and why. `data-notes.ts` calls it. */
import { getMostReplicas } from '../../manager/model/autoscaling/replicas.ts'
import { isGlobal } from '../../manager/model/mode.ts'
import { keepsVolumes, mayInherit } from '../../manager/model/mounts/kept-volumes.ts'
import { matchesPlacement } from '../../manager/model/outdated-task.ts'
import { listRemovedCopies } from '../../manager/model/volumes/copies.ts'
import { formatAdoption } from '../../manager/model/volumes/doubt.ts'
import {
  findVolume,
  listGroup,
  listUserServices,
  mounterOf,
  nameOfNodeId,
} from '../../manager/model/volumes/homes.ts'
import { isShared } from '../../manager/model/volumes/placement.ts'
import { findSharedWriters } from '../../manager/model/volumes/shared-writers.ts'
import type { View } from '../../manager/store/view.ts'
import type { Service } from '../../proto/gen/objects.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { listVolumeMounts, type VolumeMount } from '../../rules/volume-mounts.ts'

type Views = { readonly now: View; readonly later: View; readonly before?: View }
type Note = { readonly text: string; readonly isWarning?: boolean }
type Use = { readonly service: Service; readonly mount: VolumeMount }

/** A service with a name per slot gets a note for this many of its volumes. */
const SLOTS_MAX = 5

export function listVolumeNotes(
  views: Views,
  services: readonly Service[],
): { readonly Warnings: readonly string[]; readonly Notes: readonly string[] } {
  const uses = Map.groupBy(services.flatMap(listUses), ({ mount }) => nameOfMount(mount))
  const before = views.before ?? views.now
  // The volume of an image's `VOLUME` is in no spec until the first task asks for it.
  const inherited = [...before.volumes.list()].filter(
    (volume) =>
      listRemovedCopies(volume).length > 0 &&
      services.some(({ spec }) => keepsVolumes(spec) && mayInherit(spec, volume.name)),
  )
  const notes = [
    ...[...uses].flatMap(([name, each]) => [
      ...describeVolume(views, name, each),
      ...describeWriters(views.later, name),
    ]),
    ...inherited.flatMap(({ name }) => describeRemoved(before, name)),
  ]
  const textsOf = (isWarning: boolean): readonly string[] => [
    ...new Set(
      notes.filter((each: Note) => !!each.isWarning === isWarning).map(({ text }) => text),
    ),
  ]
  return { Warnings: textsOf(true), Notes: textsOf(false) }
}

function listUses(service: Service): readonly Use[] {
  return Array.from({ length: Math.min(countReplicas(service) || 1, SLOTS_MAX) }, (_, at) =>
    listVolumeMounts(mounterOf(service, at + 1))
      .filter(({ isPerSlot }) => isPerSlot || at === 0)
      .map((mount) => ({ service, mount })),
  ).flat()
}

function describeVolume(views: Views, name: string, uses: readonly Use[]): readonly Note[] {
  const { later } = views
  const volume = findVolume(later, name)
  const isMovable = uses.some(({ mount }) => mount.isMovable)
  if (isMovable && volume !== undefined && volume.users.length > 0)
    return [
      describeHome(views, volume),
      ...describeRemoved(views.before ?? views.now, name),
      ...describeOthers(later, volume),
    ]
  const perNode = (reason: string): readonly Note[] => [
    { text: `volume ${name} is separate on each node, because ${reason}` },
  ]
  const hasOptions = uses.some(({ service, mount }) =>
    service.spec?.task?.container?.mounts.some(
      ({ source, volumeOptions }) => source === mount.source && volumeOptions.size > 0,
    ),
  )
  if (hasOptions || isShared(later, name, volume?.nodeId ?? ''))
    return [
      { text: `volume ${name} has no home, because its driver options say where its data is` },
    ]
  if (!isMovable) return perNode('its name depends on the node or the task')
  if (volume?.settings?.perNode) return perNode('it has the setting per-node')
  const service = uses.find(
    (each) => isGlobal(each.service) || countReplicas(each.service) > 1,
  )?.service
  if (service === undefined) return []
  const reason = `${nameOf(service)} ${isGlobal(service) ? 'is global' : `has ${countReplicas(service)} replicas`}`
  if (volume === undefined || volume.nodeId === '') return perNode(reason)
  const text = `the data of volume ${name} is on ${nameOfNodeId(later, volume.nodeId)}, but ${reason}, and its tasks on other nodes get separate volumes: add a constraint, or accept this with "tsswarm volume update ${name} --per-node"`
  const isConfined = [...later.nodes.list()].every(
    (node) => node.id === volume.nodeId || !matchesPlacement(service, node),
  )
  return isConfined ? perNode(reason) : [{ text, isWarning: true }]
}

function describeHome({ now, later }: Views, volume: SwarmVolume): Note {
  const { name, nodeId, operation } = volume
  if (nodeId === '') return { text: `volume ${name} will live on the node of its first task` }
  const home = nameOfNodeId(later, nodeId)
  if (!findVolume(now, name)?.nodeId) return { text: `volume ${name} will live on ${home}` }
  // A caller who may not read nodes sees none.
  if (later.nodes.get(nodeId) === undefined && [...later.nodes.list()].length > 0) {
    const text = `volume ${name} lives on ${home}, which was removed: see "tsswarm volume status ${name}"`
    return { text, isWarning: true }
  }
  const group = listGroup(later, volume)
  const users = listUserServices(later, group)
  const node = later.nodes.get(nodeId)
  const picky = node && users.find((service) => !matchesPlacement(service, node))
  const target = operation?.kind === 'move' && operation.nodeId !== nodeId ? operation.nodeId : ''
  const moves = `volume ${name} will move from ${home} to ${target ? nameOfNodeId(later, target) : 'another node'}`
  if (picky === undefined) {
    const apart = group.find((each) => each.nodeId !== '' && each.nodeId !== nodeId)
    if (target !== '') return { text: moves }
    if (apart === undefined) return { text: `volume ${name} lives on ${home}` }
    const names = [name, apart.name].sort().join(' and ')
    return { text: `volumes ${names} live on different nodes, so one will move to the other` }
  }
  const cause = `the constraints of ${nameOf(picky)} exclude ${home}`
  if ([...later.nodes.list()].some((each) => users.every((user) => matchesPlacement(user, each))))
    return { text: `${moves}, because ${cause}` }
  const text = `volume ${name} lives on ${home} and cannot move: ${cause}, and no other node suits all of its services`
  return { text, isWarning: true }
}

/** A deployment after `volume rm` begins anew, which a user who has mistyped must hear in time. */
function describeRemoved(view: View, name: string): readonly Note[] {
  const volume = findVolume(view, name)
  const copy = volume?.users.length === 0 ? listRemovedCopies(volume).at(-1) : undefined
  if (volume === undefined || copy === undefined) return []
  const text = `volume ${name} was removed within the last seven days, and this deployment does not use its files from before: ${formatAdoption(view, volume, copy)} brings them back`
  return [{ text, isWarning: true }]
}

/** Describes the services that mount the name, but are not bound to its home. */
function describeOthers(view: View, volume: SwarmVolume): readonly Note[] {
  const first = nameOf(listUserServices(view, [volume])[0])
  return volume.otherServiceIds.flatMap((id) => {
    const other = view.services.get(id)
    if (other === undefined) return []
    if (isGlobal(other))
      return {
        text: `${nameOf(other)} is global, so it sees the data of volume ${volume.name} only at its home`,
      }
    const text = `${first} and ${nameOf(other)} do not share volume ${volume.name}, because their constraints keep them on different nodes: each gets separate data`
    return { text, isWarning: true }
  })
}

function describeWriters(view: View, name: string): readonly Note[] {
  const volume = findVolume(view, name)
  const found = volume && findSharedWriters(view, volume)
  return found ? [{ text: `${found.cause}: ${found.fix}`, isWarning: true }] : []
}

/** The expanded name of a volume that depends on the node or the task is only a sample. */
function nameOfMount({ name, source, isMovable }: VolumeMount): string {
  return isMovable ? name : source
}

function countReplicas({ spec }: Service): number {
  const { mode } = spec ?? {}
  if (mode?.kind === 'replicated') return getMostReplicas(spec)
  if (mode?.kind !== 'replicatedJob') return 0
  return Math.min(mode.replicatedJob.maxConcurrent, mode.replicatedJob.totalCompletions)
}

function nameOf(service: Service | undefined): string {
  return service?.spec?.annotations?.name ?? 'another service'
}
