/**
 * A Survey holds what the judgements of all services share, such as the managers that the quorum
 * needs, and the room that the other nodes have for the tasks of a lost one. It counts its work, so
 * that `survival.ts` can stop in a very large swarm.
 */
import { sortByRank } from '../../../lib/sort-by-rank.ts'
import type { Node, Service, Task } from '../../../proto/gen/objects.ts'
import { isWanted } from '../../../proto/task-state.ts'
import { isPublicAddress } from '../../../rules/public-address.ts'
import { listVolumePlugins } from '../../../rules/volume-mounts.ts'
import type { View } from '../../store/view.ts'
import { ImageHolders } from '../images/holders.ts'
import { getDataPathAddr, isNodeReady } from '../node.ts'
import { isHolding } from '../reservations.ts'
import { getReservations } from '../resources.ts'
import { hasRoom, isEligible } from '../room.ts'
import { getRoutingSpec, isRouter } from '../routes/routes.ts'
import type { Stamp } from '../task.ts'
import { isNodeUp, listTaskVolumes } from '../volumes/homes.ts'
import { keepsQuorumWithout } from '../volumes/promotion.ts'

export type Sight = {
  readonly wallMs: number
  /** Whether the view lacks the tasks and volumes outside of the caller's scope. */
  readonly isScoped: boolean
  readonly seesSwarmBackups: boolean
}

type Evacuation = {
  readonly unplacedIds: ReadonlySet<string>
  /** Whether tasks compete for room, so that any of those with reservations may be left over. */
  readonly isCrowded: boolean
}

/** The services that have an alias, by the lowercase alias and the ID of its network. */
type Aliases = ReadonlyMap<string, readonly { readonly service: Service }[]>

export class Survey {
  readonly view: View
  readonly sight: Sight
  readonly at: Stamp
  /** Empty if the caller may not read nodes. */
  readonly nodes: readonly Node[]
  readonly readyNodes: readonly Node[]
  readonly managers: readonly Node[]
  /** The managers without any one of which the swarm has no quorum. */
  readonly neededManagers: readonly Node[]
  readonly publicNodes: readonly Node[]
  readonly routers: readonly Node[]
  readonly images: ImageHolders
  #steps = 0
  #aliases: Aliases | undefined
  readonly #eligible = new Map<string, readonly Node[]>()
  readonly #held = new Map<string, readonly Task[]>()
  readonly #evacuations = new Map<string, Evacuation>()

  constructor(view: View, sight: Sight) {
    const routing = getRoutingSpec(view)
    this.view = view
    this.sight = sight
    this.at = { now: view.timeMs, wallMs: sight.wallMs }
    this.nodes = [...view.nodes.list()]
    this.readyNodes = this.nodes.filter(isNodeReady)
    this.managers = this.nodes.filter(({ member }) => member !== undefined)
    this.neededManagers = this.managers.filter(
      ({ id }) => isNodeUp(view, id) && !keepsQuorumWithout(view, id),
    )
    this.publicNodes = this.nodes.filter(hasPublicAddress)
    this.routers = this.nodes.filter((node) => isRouter(routing, node) && isNodeUp(view, node.id))
    this.images = new ImageHolders(view)
  }

  /** A step is about one look at a node or a task. */
  get steps(): number {
    return this.#steps
  }

  spend(steps: number): void {
    this.#steps += steps
  }

  /** Returns the nodes that could take the task if they had room. */
  listEligible(task: Task): readonly Node[] {
    const { constraints, platforms } = task.spec?.placement ?? {}
    const networks = task.networks.map(({ networkId }) => {
      const { spec, mtu, keyGeneration } = this.view.networks.get(networkId) ?? {}
      return [spec?.driver, [...(spec?.options ?? [])], mtu, keyGeneration]
    })
    const key = JSON.stringify([constraints, platforms, networks, listVolumePlugins(task.spec)])
    return this.#eligible.getOrInsertComputed(key, () => {
      this.spend(this.readyNodes.length * (1 + networks.length))
      return this.readyNodes.filter((node) => isEligible(this.view, node, task))
    })
  }

  /** Returns the services that the caller reaches by an alias, such as a `container_name`. */
  listByAlias(caller: Service, alias: string): readonly Service[] {
    this.#aliases ??= this.#indexAliases()
    const networks = caller.spec?.task?.networks ?? []
    const found = networks.flatMap(({ target }) => this.#aliases?.get(keyOf(alias, target)) ?? [])
    this.spend(networks.length + found.length)
    return found.map(({ service }) => service)
  }

  #indexAliases(): Aliases {
    const all = [...this.view.services.list()].flatMap((service) =>
      (service.spec?.task?.networks ?? []).flatMap(({ target, aliases }) =>
        aliases.map((alias) => ({ key: keyOf(alias, target), service })),
      ),
    )
    this.spend(all.length)
    return Map.groupBy(all, ({ key }) => key)
  }

  listHeld(nodeId: string): readonly Task[] {
    return this.#held.getOrInsertComputed(nodeId, () =>
      [...this.view.tasks.by('node', nodeId)].filter(isHolding),
    )
  }

  fits(task: Task, node: Node, coming: readonly Task[] = []): boolean {
    const others = [...this.listHeld(node.id), ...coming]
    this.spend(1 + others.length)
    return node.id !== task.nodeId && hasRoom(this.view, { node, others }, task)
  }

  /** Places the tasks of a lost node on the others. The small ones go first, which wastes most. */
  evacuate(nodeId: string): Evacuation {
    const known = this.#evacuations.get(nodeId)
    if (known !== undefined) return known
    const tasks = sortByRank(
      this.listHeld(nodeId).filter(({ slot, desiredState }) => slot > 0 && isWanted(desiredState)),
      (task) => {
        const { memoryBytes, nanoCpus } = getReservations(task)
        return [task.spec?.placement?.affinities.length ?? 0, memoryBytes, nanoCpus]
      },
    )
    const coming = new Map<string, readonly Task[]>()
    const unplacedIds = new Set<string>()
    let isCrowded = false
    for (const [turn, task] of tasks.entries()) {
      const [volume] = listTaskVolumes(this.view, task)
      // A task without a copy of its data waits, and takes no room.
      const nodes = volume
        ? volume.standbys.flatMap((each) => this.view.nodes.get(each.nodeId) ?? [])
        : this.listEligible(task)
      if (nodes.length === 0) continue
      const target = findFrom(nodes, turn, (node) => this.fits(task, node, coming.get(node.id)))
      if (target !== undefined) coming.set(target.id, [...(coming.get(target.id) ?? []), task])
      else {
        unplacedIds.add(task.serviceId)
        isCrowded ||= nodes.some((node) => this.fits(task, node))
      }
    }
    this.#evacuations.set(nodeId, { unplacedIds, isCrowded })
    return { unplacedIds, isCrowded }
  }
}

/** A node behind one-to-one NAT counts if it advertises its public address. */
export function hasPublicAddress(node: Node): boolean {
  return isPublicAddress(node.status?.addr ?? '') || isPublicAddress(getDataPathAddr(node))
}

function keyOf(alias: string, networkId: string): string {
  return `${alias.toLowerCase()} ${networkId}`
}

function findFrom<T>(all: readonly T[], first: number, test: (each: T) => boolean): T | undefined {
  for (let at = 0; at < all.length; at++) {
    const each = all[(first + at) % all.length]
    if (each !== undefined && test(each)) return each
  }
  return undefined
}
