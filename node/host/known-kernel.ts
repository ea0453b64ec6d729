/**
 * KnownKernel caches the kernel's network configuration for this node's tasks, so that it need not
 * be read before each change. The cache holds the last reading plus all changes since. A reading is
 * slow on a host with many networks, so it runs concurrently with changes. Changes are applied in
 * rounds, which must not overlap. `host-network.ts` starts the rounds and holds the desired state.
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
 * Each reading of the kernel's state checks the firewall tables of only some tasks. After this many
 * readings, all tables have been checked.
 */
const READINGS_PER_TABLE = 6
/**
 * How often one check may read the kernel's network state. It reads again if the network was
 * changed during the first read.
 */
const LOOKS_MAX = 2

type Reading = {
  readonly view: KernelView
  readonly taskTables: ReadonlyMap<string, string>
  /**
   * The network changes that were made since the read of `view` and `taskTables` began. The read
   * may or may not have seen them.
   */
  readonly missed: readonly NetworkChange[]
}

type Names = {
  /**
   * A hash of the path of the state directory. It is part of the names of this node's network links
   * and namespaces.
   */
  readonly hash: string
  /** The address under which tasks reach this host. */
  readonly gateway: string
}

export class KnownKernel {
  readonly #kernel: Kernel
  readonly #hash: string
  readonly #gateway: string
  /** The latest state that was read from the kernel. It is never modified, only replaced. */
  #view: KernelView
  #known: KnownNetwork
  /**
   * The changes that remove incomplete network links and namespaces, which a crashed process left
   * behind.
   */
  #remains: readonly NetworkChange[]
  /**
   * Whether the cached network state (`#known`) may be wrong. If so, the kernel is read again
   * before the next changes.
   */
  #isInDoubt = false
  /**
   * The result of the latest read of the kernel by `check`, until the next call of `begin` merges
   * it into the cache.
   */
  #reading: Reading | undefined
  #readings = 0
  /** The changes of the host's network that are being made at the moment. */
  #underWay: readonly NetworkChange[] = []
  /**
   * Reading the kernel's state takes time, so the result may miss changes that are made meanwhile.
   * Each read in progress therefore has a list here, which collects these changes.
   */
  readonly #missed: Set<NetworkChange[]> = new Set()
  /** Changes that remove connection-tracking entries and still have to be made. */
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
   * Reads the state of the host's network from the kernel again. This is necessary, for example, if
   * a network link may have been added.
   */
  async refresh(): Promise<void> {
    this.#view = await this.#kernel.read()
  }

  /**
   * Reads the state of the host's network from the kernel. Then calls `carryOut`, which corrects
   * all differences from the desired state. If other changes were made during the reading, both
   * steps are repeated once. Resolves with the changes that failed.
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
   * Must be called before each round of network changes. Updates the cached kernel state from the
   * latest read by `check`. If the cache may be wrong and that read is missing or outdated, reads
   * the kernel again.
   */
  async begin(): Promise<void> {
    const reading = this.#reading
    this.#reading = undefined
    const isKnown = !this.#isInDoubt || reading?.missed.length === 0
    const latest = isKnown ? reading : { ...(await this.#read()), missed: [] }
    if (latest !== undefined) this.#takeOver(latest)
  }

  /**
   * Changes the kernel until it matches the plan, and returns the changes that failed. Interfaces
   * and namespaces of ended tasks are removed only if it is known which tasks still run. Their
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
   * Flushes the conntrack entries of removed tasks, so that their UDP clients move to running
   * tasks. The flush takes as long as all other changes together, so callers do it last and do not
   * wait for it.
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
   * Reads the state of the kernel's network. Each call reads the firewall tables of only some
   * tasks, and the next call reads those of other tasks.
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
   * Whether an incomplete network link or namespace that a crashed process left behind may be
   * removed now. A namespace is removed only if its task has ended or is about to get a new
   * namespace.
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

/**
 * Returns the network link of each task to the host, together with the task's links to its
 * networks.
 */
export function withNetworks(view: KernelView): readonly TaskLink[] {
  return view.links.map((link) => withNetworksOf(view, link))
}

function withNetworksOf(view: KernelView, link: Omit<TaskLink, 'networks'>): TaskLink {
  return { ...link, networks: view.segmentLinks.get(link.taskId) ?? [] }
}

/**
 * Leaves out the macvlan interfaces that a task has lost, so that they are created again. The
 * kernel removes them when their parent interface disappears, and they are left out only once the
 * parent is back.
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
 * Adds a task's macvlan interfaces from the daemon's cache. They can no longer be read from the
 * kernel, because they were described in the alias of the task's interface to the host, which has
 * been removed.
 */
function withBareNetworks(view: KernelView, link: TaskLink): TaskLink {
  const { networks } = withNetworksOf(view, link)
  return { ...link, networks: [...networks, ...link.networks.filter(isOnLan)] }
}
