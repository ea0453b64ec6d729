/**
 * MountIndex knows which services mount each volume name. It is derived from the store, so a new
 * leader builds the same one.
 */
import type { Service } from '../../proto/gen/objects.ts'
import { isWanted } from '../../proto/task-state.ts'
import { listVolumeMounts, type VolumeMount } from '../../rules/volume-mounts.ts'
import { getReplicas } from '../model/autoscaling/replicas.ts'
import { isSoleUser, mounterOf } from '../model/volumes/homes.ts'
import type { Changed } from '../store/round.ts'
import { isolate } from '../store/runner.ts'
import type { View } from '../store/view.ts'

/** `slot` is 0 if all slots of the service mount the same name. */
type Place = { readonly slot: number; readonly mount: VolumeMount }
export type Use = Place & { readonly service: Service }

type Changes = { readonly all: boolean; readonly ids: Pick<Changed['ids'], 'services' | 'tasks'> }

export class MountIndex {
  /** For each service that mounts a volume, its mounts by their names. */
  readonly #byService = new Map<string, ReadonlyMap<string, Place>>()
  readonly #byName = new Map<string, Set<string>>()
  /** For each service, the names that only one of its tasks mounts. */
  readonly #owned = new Map<string, readonly string[]>()
  /** The services that have a name per slot. */
  readonly #perSlot = new Set<string>()
  readonly #unread = new Set<string>()

  /** Takes in the changes of a round, and returns the names that they concern. */
  update(view: View, { all, ids }: Changes): readonly string[] {
    const serviceIds = new Set(
      all ? [...this.#byService.keys(), ...[...view.services.list()].map(({ id }) => id)] : [],
    )
    for (const id of ids.services) serviceIds.add(id)
    const names: string[] = []
    for (const id of this.#byService.size === 0 ? [] : ids.tasks) {
      const task = view.tasks.get(id)
      if (task === undefined) continue
      if (this.#perSlot.has(task.serviceId) && task.slot > countSlots(view, task.serviceId))
        serviceIds.add(task.serviceId)
      else if (this.#byService.has(task.serviceId))
        names.push(...listVolumeMounts(task).map(({ name }) => name))
    }
    const read = (id: string): readonly string[] => {
      const concerned = isolate('services', id, () => this.#read(view, id))
      if (concerned === undefined) this.#unread.add(id)
      else this.#unread.delete(id)
      return concerned ?? []
    }
    return [...names, ...[...serviceIds].flatMap(read)]
  }

  /** Returns the names that some service would give a home. */
  listOwnedNames(): readonly string[] {
    return [...this.#owned.values()].flat()
  }

  /** Returns whether the index is right about a service. It is not if that was set aside. */
  knows(serviceId: string): boolean {
    return !this.#unread.has(serviceId)
  }

  listUses(view: View, name: string): readonly Use[] {
    return [...(this.#byName.get(name) ?? [])].flatMap((id) => {
      const [service, place] = [view.services.get(id), this.#byService.get(id)?.get(name)]
      return service === undefined || place === undefined ? [] : [{ ...place, service }]
    })
  }

  #read(view: View, id: string): readonly string[] {
    const before = [...(this.#byService.get(id)?.keys() ?? [])]
    for (const name of before) {
      this.#byName.get(name)?.delete(id)
      if (this.#byName.get(name)?.size === 0) this.#byName.delete(name)
    }
    this.#byService.delete(id)
    this.#perSlot.delete(id)
    this.#owned.delete(id)
    const service = view.services.get(id)
    const mounts = service === undefined ? [] : listMovable(service, 1)
    if (service === undefined || mounts.length === 0) return before
    const places = new Map<string, Place>()
    for (const mount of mounts) if (!mount.isPerSlot) places.set(mount.name, { slot: 0, mount })
    if (mounts.some(({ isPerSlot }) => isPerSlot)) {
      this.#perSlot.add(id)
      for (const slot of listSlotNumbers(view, id))
        for (const mount of listMovable(service, slot))
          if (mount.isPerSlot)
            places.set(mount.name, { slot: places.has(mount.name) ? 0 : slot, mount })
    }
    this.#byService.set(id, places)
    const owned = [...places.values()].filter(({ mount }) => isSoleUser(service, mount))
    if (owned.length > 0)
      this.#owned.set(
        id,
        owned.map(({ mount }) => mount.name),
      )
    for (const name of places.keys())
      this.#byName.set(name, (this.#byName.get(name) ?? new Set<string>()).add(id))
    return [...before, ...places.keys()]
  }
}

function listMovable(service: Service, slot: number): readonly VolumeMount[] {
  return listVolumeMounts(mounterOf(service, slot)).filter(({ isMovable }) => isMovable)
}

function countSlots(view: View, serviceId: string): number {
  const service = view.services.get(serviceId)
  return service === undefined ? 0 : getReplicas(service)
}

/** Scaling down can leave gaps between the numbers, and a job has only the slots of its tasks. */
function listSlotNumbers(view: View, serviceId: string): ReadonlySet<number> {
  const slots = new Set(Array.from({ length: countSlots(view, serviceId) }, (_, at) => at + 1))
  for (const task of view.tasks.by('service', serviceId))
    if (isWanted(task.desiredState)) slots.add(task.slot)
  return slots
}
