/**
 * KernelCache caches the kernel's network configuration for this node's tasks, to avoid a slow read
 * before each change. The cache holds the result of the last read, updated with the daemon's own
 * changes. Periodic reads detect drift, and do not block changes.
 *
 * Changes are applied in batches called rounds, one round at a time. `host-network.ts` starts the
 * rounds and holds the desired state.
 */

import type { NetworkChange } from '../../engine/network/change.ts'
import {
  isTouched,
  listTouched,
  mergeKnown,
} from '../../engine/network/commands/concurrent-changes.ts'
import type { NetworkPlan } from '../../engine/network/desired-network.ts'
import {
  diffNetwork,
  type KnownNetwork,
  removeNetwork,
  toKnownNetwork,
} from '../../engine/network/diff.ts'
import type { FailedChange, Kernel, KernelView } from '../../engine/network/kernel.ts'
import { hasParent, isOnLan } from '../../engine/network/lan.ts'
import { namespaceName } from '../../engine/network/names.ts'
import type { SegmentLink, TaskLink } from '../../engine/network/task-link.ts'

/**
 * The number of reads of the kernel's state needed to cover all tasks. Each read fetches the
 * firewall rules of only some tasks.
 */
const READINGS_PER_TABLE = 6
/**
 * The maximum number of times that `check()` reads the kernel's network state. A read is repeated
 * if the network changed while it was running.
 */
const READS_MAX = 2

/**
 * A read fetches about this many of a network's addresses on average. So the tables of a larger
 * network are read only every few times.
 */
export const ADDRESSES_PER_READING = 256

type Reading = {
  /** The networks whose tables were not read. */
  readonly unread: ReadonlySet<string>
  readonly view: KernelView
  readonly taskTables: ReadonlyMap<string, string>
  /**
   * The daemon's own network changes that overlapped with this read of the kernel's state. The
   * result might not include them.
   */
  readonly missed: readonly NetworkChange[]
}

type Names = {
  /**
   * A hash of the state directory's path, used in the names of this node's interfaces and
   * namespaces.
   */
  readonly hash: string
  /** This host's address as seen from its tasks. */
  readonly gateway: string
}

export class KernelCache {
  readonly #kernel: Kernel
  readonly #hash: string
  readonly #gateway: string
  /** The latest state that was read from the kernel. It is never modified, only replaced. */
  #view: KernelView
  #known: KnownNetwork
  /** A crash can leave interfaces and namespaces half set up. These changes remove them. */
  #leftovers: readonly NetworkChange[]
  /**
   * Whether the cached network state (`#known`) may be wrong. If so, the kernel is read again
   * before the next changes.
   */
  #isCacheStale = false
  /**
   * The kernel state that `check()` read most recently. `begin()` merges this state into the cache
   * before the daemon changes the network again.
   */
  #reading: Reading | undefined
  #readings = 0
  #isDoubted = false
  #inFlight: readonly NetworkChange[] = []
  /**
   * One list per unfinished read of the kernel's state. Each list holds the network changes made
   * since the read began, which the read might miss.
   */
  readonly #overlappingChanges: Set<NetworkChange[]> = new Set()
  /** The conntrack flushes that are waiting to be run. */
  readonly #flushes: NetworkChange[] = []
  #flushing: Promise<unknown> = Promise.resolve()

  constructor(kernel: Kernel, view: KernelView, names: Names) {
    this.#kernel = kernel
    this.#hash = names.hash
    this.#gateway = names.gateway
    this.#view = view
    this.#known = this.#buildCache(view, undefined)
    this.#leftovers = view.remains
  }

  get view(): KernelView {
    return this.#view
  }

  /** The desired state that was last applied to the kernel. */
  get lastPlan(): NetworkPlan | undefined {
    return this.#known.last
  }

  /**
   * Rereads the host's network state from the kernel, for example when an interface may have been
   * added.
   */
  async refresh(): Promise<void> {
    this.#view = await this.#kernel.read()
  }

  /** Makes the next check read the tables of all networks. */
  doubt(): void {
    this.#isDoubted = true
  }

  /**
   * Reads the kernel's network state, and calls `carryOut` to restore the desired state. If the
   * daemon changed the network during the read, the result can be stale, so both steps are repeated
   * once. Returns the repairs that failed.
   */
  async check(carryOut: () => Promise<readonly FailedChange[]>): Promise<readonly FailedChange[]> {
    for (let looks = 1; ; looks++) {
      const missed = [...this.#inFlight]
      this.#overlappingChanges.add(missed)
      try {
        this.#reading = { ...(await this.#read()), missed }
        const isWhole = missed.length === 0
        const failed = await carryOut()
        if (isWhole || looks === READS_MAX) return failed
      } finally {
        this.#overlappingChanges.delete(missed)
      }
    }
  }

  /**
   * Updates the cache with the network state that `check()` last read from the kernel. If the cache
   * might still be wrong, for example after a failed change, reads the kernel again. Must be called
   * before each batch of network changes.
   */
  async begin(): Promise<void> {
    const reading = this.#reading
    this.#reading = undefined
    const isKnown = !this.#isCacheStale || reading?.missed.length === 0
    const latest = isKnown ? reading : { ...(await this.#read()), missed: [] }
    if (latest !== undefined) this.#mergeReading(latest)
  }

  /**
   * Brings the kernel's networking to the desired state `plan`, and returns the changes that
   * failed. If `live` lists the running tasks, the leftover namespaces of all other tasks are
   * removed. Conntrack entries are not deleted until `flushRemovedBackends` is called.
   */
  async applyPlan(
    plan: NetworkPlan,
    live: ReadonlySet<string> | undefined,
  ): Promise<readonly FailedChange[]> {
    const due = this.#leftovers.filter((part) => this.#canRemove(part, plan, live))
    const changes = [...due, ...diffNetwork(this.#known, plan)]
    if (changes.length === 0) {
      // The next plan reuses parts of this one.
      this.#known = { ...this.#known, last: plan }
      return []
    }
    this.#isCacheStale = true
    const failed = await this.#apply(changes.filter(({ kind }) => kind !== 'flush-backends'))
    this.#flushes.push(...changes.filter(({ kind }) => kind === 'flush-backends'))
    this.#known = toKnownNetwork(plan, failed)
    this.#leftovers = this.#leftovers.filter((part) => !due.includes(part))
    this.#isCacheStale = failed.length > 0
    return failed
  }

  /**
   * Flushes the conntrack entries that point to removed tasks, so that UDP clients fail over to
   * running tasks. Flushing takes as long as the rest of a network update, so callers do it last
   * and do not wait for it.
   */
  flushRemovedBackends(): void {
    const flushes = this.#flushes.splice(0)
    if (flushes.length === 0) return
    this.#flushing = this.#flushing.then(() => this.#kernel.apply(flushes))
  }

  /**
   * Removes all network links, namespaces and rules of this node. Returns the changes that failed.
   */
  async clear(plan: NetworkPlan): Promise<readonly FailedChange[]> {
    await this.#flushing
    const view = await this.#kernel.read()
    const present = { ...plan, links: withNetworks(view), segments: view.segments }
    this.#isCacheStale = true
    return this.#apply([...view.remains, ...removeNetwork(present, view.linkNames)])
  }

  async #apply(changes: readonly NetworkChange[]): Promise<readonly FailedChange[]> {
    for (const missed of this.#overlappingChanges) missed.push(...changes)
    this.#inFlight = changes
    try {
      return await this.#kernel.apply(changes)
    } finally {
      this.#inFlight = []
    }
  }

  /**
   * Reads the host's whole network state from the kernel. The tasks' own firewall rules are read in
   * rotation, for only some tasks per call.
   */
  async #read(): Promise<Omit<Reading, 'missed'>> {
    const taskIds = [...this.#known.taskTables.keys()].filter(
      (_, at) => at % READINGS_PER_TABLE === this.#readings % READINGS_PER_TABLE,
    )
    // The cache also counts as stale while changes run. If one of them fails, `begin` reads again.
    const isTrusted = !this.#isDoubted && (!this.#isCacheStale || this.#inFlight.length > 0)
    this.#isDoubted = false
    const skipped = this.#known.segments.filter(
      ({ neighbours }) =>
        isTrusted && this.#readings % Math.ceil(neighbours.size / ADDRESSES_PER_READING) > 0,
    )
    const unread = new Set(skipped.map(({ networkId }) => networkId))
    const [view, found] = await Promise.all([
      this.#kernel.read(unread),
      this.#kernel.readTaskTables(taskIds),
    ])
    return { view, unread, taskTables: new Map(taskIds.map((id) => [id, found.get(id) ?? ''])) }
  }

  #mergeReading({ view, unread, taskTables, missed }: Reading): void {
    this.#readings++
    this.#view = view
    const touched = listTouched(missed)
    const read = this.#buildCache(withKnownTables(view, this.#known, unread), {
      ...this.#known,
      taskTables: new Map([...this.#known.taskTables, ...taskTables]),
    })
    this.#known = mergeKnown(read, this.#known, { hash: this.#hash, touched })
    const bare = read.bareTaskIds
    this.#leftovers = view.remains.filter(
      (part) => !this.#isNamespaceOf(part, bare) && !isTouched(part, touched),
    )
    this.#isCacheStale = false
  }

  /**
   * Builds a new cache of the network state from `view`, which was just read from the kernel. Data
   * that cannot be read from the kernel is copied from the old cache, `before`.
   */
  #buildCache(view: KernelView, before: KnownNetwork | undefined): KnownNetwork {
    const links = withNetworks(view).map((link) => withoutLost(view, link))
    const bare = (before?.links ?? []).filter(
      ({ taskId }) =>
        !links.some((link) => link.taskId === taskId) &&
        view.remains.some((part) => this.#isNamespaceOf(part, new Set([taskId]))),
    )
    const hasGateway = view.isForwarding && view.addresses.includes(this.#gateway)
    return {
      segments: view.segments,
      hostTable: view.hostTable,
      vlanGroups: view.vlanGroups,
      segmentTables: view.segmentTables,
      taskTables: before?.taskTables ?? new Map(),
      links: [...links, ...bare.map((link) => withBareNetworks(view, link))],
      bareTaskIds: new Set(bare.map((link) => link.taskId)),
      gateway: hasGateway ? this.#gateway : '',
      openedFirewalls: view.openedFirewalls,
      last: before?.last,
    }
  }

  /**
   * A crash can leave an interface or namespace half configured. Returns true if this leftover can
   * be removed now. A task's namespace is kept while the task might be running, unless `plan`
   * recreates it.
   */
  #canRemove(
    part: NetworkChange,
    plan: NetworkPlan,
    live: ReadonlySet<string> | undefined,
  ): boolean {
    if (part.kind !== 'remove-link' || part.namespace === '') return true
    if (this.#isNamespaceOf(part, new Set(plan.links.map((link) => link.taskId)))) return true
    return live !== undefined && !this.#isNamespaceOf(part, live)
  }

  #isNamespaceOf(part: NetworkChange, taskIds: ReadonlySet<string>): boolean {
    if (part.kind !== 'remove-link' || part.namespace === '') return false
    return [...taskIds].some((id) => namespaceName(this.#hash, id) === part.namespace)
  }
}

/** Fills the tables that were not read with those from the cache. */
function withKnownTables(
  view: KernelView,
  known: KnownNetwork,
  unread: ReadonlySet<string>,
): KernelView {
  const segmentTables = new Map(view.segmentTables)
  const segments = view.segments.map((segment) => {
    const { networkId } = segment
    const last =
      unread.has(networkId) && known.segments.find((each) => each.networkId === networkId)
    if (!last) return segment
    segmentTables.set(networkId, known.segmentTables.get(networkId) ?? '')
    return { ...segment, forwards: last.forwards, neighbours: last.neighbours }
  })
  return { ...view, segments, segmentTables }
}

/**
 * Returns the interfaces of each task: the one that connects it to the host, and one for each of
 * its networks.
 */
export function withNetworks(view: KernelView): readonly TaskLink[] {
  return view.links.map((link) => withNetworksOf(view, link))
}

function withNetworksOf(view: KernelView, link: Omit<TaskLink, 'networks'>): TaskLink {
  return { ...link, networks: view.segmentLinks.get(link.taskId) ?? [] }
}

/**
 * The kernel deletes a macvlan interface when its parent interface disappears. Once the parent is
 * back, this function drops the deleted interface from the task's cached state, so that the daemon
 * recreates it. Recreating it without the parent would fail.
 */
function withoutLost(view: KernelView, link: TaskLink): TaskLink {
  const lost = view.lostLans.get(link.taskId) ?? []
  if (lost.length === 0) return link
  const isThere = (network: SegmentLink): boolean =>
    !(
      lost.includes(network.networkId) &&
      isOnLan(network) &&
      hasParent(view.linkNames, network.lan.parent)
    )
  return { ...link, networks: link.networks.filter(isThere) }
}

/**
 * Rebuilds the list of networks for a task that has lost its veth interface on the host. The
 * kernel's only record of the task's macvlan networks was on that interface, so they come from the
 * daemon's cache.
 */
function withBareNetworks(view: KernelView, link: TaskLink): TaskLink {
  const { networks } = withNetworksOf(view, link)
  return { ...link, networks: [...networks, ...link.networks.filter(isOnLan)] }
}
