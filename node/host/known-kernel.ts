/**
 * KnownKernel caches the kernel's network configuration for this node's tasks, to avoid rereading
 * it before each change. The cache holds the result of the last read plus all changes since. Reads
 * are slow on a host with many networks, so changes do not wait for them.
 *
 * Changes are applied in batches called rounds, one round at a time. `host-network.ts` starts the
 * rounds and holds the desired state.
 */
import { isTouched, joinKnown, listTouched } from '../../agent/network/concurrent-changes.ts'
import {
  diffNetwork,
  type KnownNetwork,
  knowPlan,
  type NetworkChange,
  removeNetwork,
} from '../../agent/network/diff.ts'
import type { FailedChange, Kernel, KernelView } from '../../agent/network/kernel.ts'
import { hasParent, isOnLan } from '../../agent/network/lan.ts'
import { namespaceName } from '../../agent/network/names.ts'
import type { NetworkPlan, SegmentLink, TaskLink } from '../../agent/network/plan.ts'

/**
 * Each read of the kernel's state checks only some of the tasks' firewall tables. It takes this
 * many reads to cover them all.
 */
const READINGS_PER_TABLE = 6
/**
 * The maximum number of times one check reads the kernel's network state. It rereads if the network
 * changed during the first read.
 */
const LOOKS_MAX = 2

type Reading = {
  readonly view: KernelView
  readonly taskTables: ReadonlyMap<string, string>
  /**
   * The network changes made since this read of the kernel began. `view` and `taskTables` may or
   * may not reflect them.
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

export class KnownKernel {
  readonly #kernel: Kernel
  readonly #hash: string
  readonly #gateway: string
  /** The latest state that was read from the kernel. It is never modified, only replaced. */
  #view: KernelView
  #known: KnownNetwork
  /** Pending removals of half-configured interfaces and namespaces left behind by a crash. */
  #remains: readonly NetworkChange[]
  /**
   * Whether the cached network state (`#known`) may be wrong. If so, the kernel is read again
   * before the next changes.
   */
  #isInDoubt = false
  /**
   * The latest kernel state read by `check`, held until the next `begin` merges it into the cache.
   */
  #reading: Reading | undefined
  #readings = 0
  /** The network changes currently in progress. */
  #underWay: readonly NetworkChange[] = []
  /**
   * One list per kernel read in progress. Each collects the changes made during that read, which
   * the read may miss.
   */
  readonly #missed: Set<NetworkChange[]> = new Set()
  /** Pending conntrack removals. */
  readonly #flushes: NetworkChange[] = []
  #flushing: Promise<unknown> = Promise.resolve()

  constructor(kernel: Kernel, view: KernelView, names: Names) {
    this.#kernel = kernel
    this.#hash = names.hash
    this.#gateway = names.gateway
    this.#view = view
    this.#known = this.#know(view, undefined)
    this.#remains = view.remains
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

  /**
   * Reads the host's network state from the kernel and calls `carryOut` to correct any drift. If
   * other changes raced with the read, repeats both steps once. Returns the changes that failed.
   */
  async check(carryOut: () => Promise<readonly FailedChange[]>): Promise<readonly FailedChange[]> {
    for (let looks = 1; ; looks++) {
      const missed = [...this.#underWay]
      this.#missed.add(missed)
      try {
        this.#reading = { ...(await this.#read()), missed }
        const isWhole = missed.length === 0
        const failed = await carryOut()
        if (isWhole || looks === LOOKS_MAX) return failed
      } finally {
        this.#missed.delete(missed)
      }
    }
  }

  /**
   * Prepares the cached kernel state for a round of network changes. Call it before each round. If
   * `check` has read the kernel since the last round, that result is merged into the cache. A cache
   * that may be wrong needs a read that no change has raced with. If there is no such read, this
   * method reads the kernel again.
   */
  async begin(): Promise<void> {
    const reading = this.#reading
    this.#reading = undefined
    const isKnown = !this.#isInDoubt || reading?.missed.length === 0
    const latest = isKnown ? reading : { ...(await this.#read()), missed: [] }
    if (latest !== undefined) this.#takeOver(latest)
  }

  /**
   * Brings the kernel in line with the plan, and returns the changes that failed. Interfaces and
   * namespaces of exited tasks are removed only once the set of running tasks is known. Their
   * conntrack entries stay until `flushRemovedBackends` is called.
   */
  async carryOut(
    plan: NetworkPlan,
    live: ReadonlySet<string> | undefined,
  ): Promise<readonly FailedChange[]> {
    const due = this.#remains.filter((part) => this.#isDue(part, plan, live))
    const changes = [...due, ...diffNetwork(this.#known, plan)]
    if (changes.length === 0) return []
    this.#isInDoubt = true
    const failed = await this.#apply(changes.filter(({ kind }) => kind !== 'flush-backends'))
    this.#flushes.push(...changes.filter(({ kind }) => kind === 'flush-backends'))
    this.#known = knowPlan(plan, failed)
    this.#remains = this.#remains.filter((part) => !due.includes(part))
    this.#isInDoubt = failed.length > 0
    return failed
  }

  /**
   * Flushes the conntrack entries of removed tasks, so that their UDP clients fail over to running
   * tasks. This takes as long as all other changes combined, so callers do it last and do not wait
   * for it.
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
    this.#isInDoubt = true
    return this.#apply([...view.remains, ...removeNetwork(present, view.linkNames)])
  }

  async #apply(changes: readonly NetworkChange[]): Promise<readonly FailedChange[]> {
    for (const missed of this.#missed) missed.push(...changes)
    this.#underWay = changes
    try {
      return await this.#kernel.apply(changes)
    } finally {
      this.#underWay = []
    }
  }

  /**
   * Reads the kernel's network state. Each call covers the firewall tables of only some tasks,
   * rotating through them.
   */
  async #read(): Promise<Omit<Reading, 'missed'>> {
    const taskIds = [...this.#known.taskTables.keys()].filter(
      (_, at) => at % READINGS_PER_TABLE === this.#readings % READINGS_PER_TABLE,
    )
    const [view, found] = await Promise.all([
      this.#kernel.read(),
      this.#kernel.readTaskTables(taskIds),
    ])
    return { view, taskTables: new Map(taskIds.map((id) => [id, found.get(id) ?? ''])) }
  }

  #takeOver({ view, taskTables, missed }: Reading): void {
    this.#readings++
    this.#view = view
    const touched = listTouched(missed)
    const read = this.#know(view, {
      ...this.#known,
      taskTables: new Map([...this.#known.taskTables, ...taskTables]),
    })
    this.#known = joinKnown(read, this.#known, { hash: this.#hash, touched })
    const bare = read.bareTaskIds
    this.#remains = view.remains.filter(
      (part) => !this.#isNamespaceOf(part, bare) && !isTouched(part, touched),
    )
    this.#isInDoubt = false
  }

  /**
   * Builds the new cache of the kernel's network from `view`, a fresh read of the kernel. Facts
   * that cannot be read from the kernel are carried over from the old cache, `before`.
   */
  #know(view: KernelView, before: KnownNetwork | undefined): KnownNetwork {
    const links = withNetworks(view).map((link) => withoutLost(view, link))
    const bare = (before?.links ?? []).filter(
      ({ taskId }) =>
        !links.some((link) => link.taskId === taskId) &&
        view.remains.some((part) => this.#isNamespaceOf(part, new Set([taskId]))),
    )
    const hasGateway = view.isForwarding && view.addresses.includes(this.#gateway)
    return {
      ...{ segments: view.segments, hostTable: view.hostTable, vlanGroups: view.vlanGroups },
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
   * Whether a half-configured interface or namespace left by a crash can be removed now. A task's
   * namespace can be removed only if the task has exited or the plan creates a new namespace for
   * it.
   */
  #isDue(part: NetworkChange, plan: NetworkPlan, live: ReadonlySet<string> | undefined): boolean {
    if (part.kind !== 'remove-link' || part.namespace === '') return true
    if (this.#isNamespaceOf(part, new Set(plan.links.map((link) => link.taskId)))) return true
    return live !== undefined && !this.#isNamespaceOf(part, live)
  }

  #isNamespaceOf(part: NetworkChange, taskIds: ReadonlySet<string>): boolean {
    if (part.kind !== 'remove-link' || part.namespace === '') return false
    return [...taskIds].some((id) => namespaceName(this.#hash, id) === part.namespace)
  }
}

/** Returns each task's link to the host, along with its links to its networks. */
export function withNetworks(view: KernelView): readonly TaskLink[] {
  return view.links.map((link) => withNetworksOf(view, link))
}

function withNetworksOf(view: KernelView, link: Omit<TaskLink, 'networks'>): TaskLink {
  return { ...link, networks: view.segmentLinks.get(link.taskId) ?? [] }
}

/**
 * Returns the task's cached link without the macvlan interfaces that are missing from the kernel,
 * so that they get recreated. The kernel deletes a macvlan interface when its parent interface
 * disappears. While the parent is still missing, recreating it would fail, so it stays in the
 * result.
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
 * Returns the task's link with its networks. The macvlan networks come from the daemon's cache
 * instead of the kernel. The kernel stored them in the alias of the task's host link, and that link
 * has been removed.
 */
function withBareNetworks(view: KernelView, link: TaskLink): TaskLink {
  const { networks } = withNetworksOf(view, link)
  return { ...link, networks: [...networks, ...link.networks.filter(isOnLan)] }
}
