/**
 * A simulated kernel that keeps a host's network state in memory. Like Linux, it rejects a change
 * if a link name or VNI is already in use or a namespace is missing. It also rejects commands and
 * rulesets that the real tools could not parse. Tests can make the next change of a given kind fail
 * (`failNext`), or remove state as other programs on the host might (`flush`, `dropLink`).
 */

import type {
  LanLinkChange,
  LinkChange,
  NetworkChange,
  SegmentLinkChange,
} from '../../engine/network/change.ts'
import type { NetworkCommand } from '../../engine/network/command.ts'
import {
  formatChange,
  formatHostSides,
  formatMarks,
  formatTaskSide,
} from '../../engine/network/commands/commands.ts'
import {
  formatSegmentLinks,
  formatSegmentSide,
  formatSegmentTaskSide,
} from '../../engine/network/commands/segment-commands.ts'
import type { FailedChange, Kernel, KernelView } from '../../engine/network/kernel.ts'
import { findVlan } from '../../engine/network/lan.ts'
import { NO_FIREWALLS } from '../../engine/network/other-firewalls.ts'
import type { Tunnel } from '../../engine/network/segment.ts'
import { SwarmError } from '../../lib/errors.ts'
import { findCommandFault } from './command-grammar.ts'

type SimTable = { readonly version: string; readonly text: string }

/** A task's network namespace. `link` is undefined if another program removed the network link. */
type SimTask = {
  link: LinkChange | undefined
  readonly tables: Map<string, SimTable>
  /**
   * Whether the namespace forwards packets. Only the ingress sandbox, which serves published ports,
   * does.
   */
  isOpen: boolean
  /** The task's network interface in each macvlan network. */
  readonly lans: Map<string, LanLinkChange>
}

function newTask(link: LinkChange | undefined): SimTask {
  return { link, tables: new Map(), isOpen: false, lans: new Map() }
}

type SimSegment = {
  setup: string
  tunnel: Tunnel | undefined
  mtu: number
  readonly forwards: Map<string, string>
  readonly neighbours: Map<string, string>
  readonly links: Map<string, SegmentLinkChange>
  readonly tables: Map<string, SimTable>
}

export class SimKernel implements Kernel {
  readonly #routes: readonly string[]
  /** The host's own addresses on each network link. Tests may change them. */
  readonly linkAddresses: Map<string, readonly string[]> = new Map([['eth0', ['192.0.2.1']]])
  readonly #tasks: Map<string, SimTask> = new Map()
  readonly #segments: Map<string, SimSegment> = new Map()
  readonly #tables: Map<string, SimTable> = new Map()
  readonly #gateways: Set<string> = new Set()
  /**
   * The host interfaces that a macvlan network can attach to, by name. The value is the Linux
   * interface group (`ip link set group`) if the daemon created the interface as a VLAN. Otherwise,
   * the value is undefined.
   */
  readonly #parents: Map<string, number | undefined> = new Map([['uplink', undefined]])
  #isForwarding = false
  #failing: NetworkChange['kind'] | undefined
  /** The network configuration changes applied so far, in order. */
  readonly done: NetworkChange[] = []

  constructor(routes: readonly string[] = []) {
    this.#routes = routes
  }

  get gateways(): readonly string[] {
    return [...this.#gateways]
  }

  /** Returns the text of an nftables table on the host or in a namespace. */
  table(name: string, namespace = ''): string | undefined {
    return this.#tablesOf(namespace).get(name)?.text
  }

  /** Returns the complete network state in a fixed order, so that tests can compare two states. */
  state(): unknown {
    const sorted = <T>(map: ReadonlyMap<string, T>): readonly (readonly [string, T])[] =>
      [...map].sort(([a], [b]) => (a < b ? -1 : 1))
    return {
      gateways: this.gateways.toSorted(),
      tables: sorted(this.#tables),
      tasks: sorted(this.#tasks).map(([name, { link, tables, isOpen, lans }]) => [
        ...[name, link, isOpen, sorted(tables), sorted(lans)],
      ]),
      segments: sorted(this.#segments).map(([name, segment]) => [
        ...[name, segment.setup, segment.tunnel, segment.mtu],
        ...[sorted(segment.forwards), sorted(segment.neighbours), sorted(segment.links)],
        ...[sorted(segment.tables)],
      ]),
    }
  }

  failNext(kind: NetworkChange['kind']): void {
    this.#failing = kind
  }

  /** Flushes all nftables rules on the host or in a namespace, as another program might. */
  flush(namespace = ''): void {
    this.#tablesOf(namespace).clear()
  }

  /** Removes the network link of a running task, as another program might. */
  dropLink(namespace: string): void {
    const task = this.#tasks.get(namespace)
    if (task !== undefined) task.link = undefined
  }

  /** Removes one of the host's network links and everything that depends on it. */
  dropParent(name: string): void {
    this.#parents.delete(name)
    for (const { lans } of this.#tasks.values())
      for (const [id, { network }] of lans) if (network.lan.parent === name) lans.delete(id)
  }

  /** Removes an overlay network's namespace and all links connected to it. */
  dropSegment(namespace: string): void {
    this.#segments.delete(namespace)
  }

  /** Makes a network namespace look like one that another daemon version has set up. */
  ageSegment(namespace: string): void {
    this.#segmentOf(namespace).setup = ''
  }

  readRoutes(): Promise<readonly string[]> {
    return Promise.resolve([...this.#routes, ...this.gateways.map((address) => `${address}/32`)])
  }

  async read(unread?: ReadonlySet<string>): Promise<KernelView> {
    const idOf = (namespace: string): string => namespace.split('-net-')[1] ?? ''
    const isRead = (namespace: string): boolean => !unread?.has(idOf(namespace))
    const links = [...this.#tasks.values()].flatMap(({ link }) => link ?? [])
    const bare = [...this.#tasks].filter(([, { link }]) => link === undefined)
    const segmentLinks = [...this.#segments.values()]
      .flatMap((each) => [...each.links.values()])
      .map(({ taskId, network }) => ({ taskId, network }))
    const marked = links.flatMap(({ taskId, lans }) => lans.map((network) => ({ taskId, network })))
    const lost = [...this.#tasks.values()].flatMap(({ link, lans }) =>
      (link?.lans ?? []).flatMap(({ networkId }) =>
        lans.has(networkId) ? [] : [{ taskId: link?.taskId ?? '', networkId }],
      ),
    )
    return {
      links: links.map(({ taskId, address, mtu, isConfined, isOnBridge }) => ({
        taskId,
        address,
        mtu,
        isConfined,
        ...(isOnBridge && { isOnBridge }),
      })),
      segmentLinks: new Map(
        [...Map.groupBy([...segmentLinks, ...marked], (link) => link.taskId)].map(
          ([taskId, own]) => [
            taskId,
            own.map(({ network }) => network).sort((a, b) => a.place - b.place),
          ],
        ),
      ),
      lostLans: new Map(
        [...Map.groupBy(lost, (each) => each.taskId)].map(([taskId, own]) => [
          taskId,
          own.map(({ networkId }) => networkId),
        ]),
      ),
      vlanGroups: [...this.#parents.values()].filter((group) => group !== undefined),
      linkNames: [...this.#parents.keys()],
      bridgeNames: [],
      remains: bare.map(([namespace]) => ({ kind: 'remove-link', link: '', namespace })),
      segments: [...this.#segments].map(([namespace, segment]) => ({
        networkId: idOf(namespace),
        mtu: segment.mtu,
        tunnel: segment.tunnel,
        forwards: new Map(isRead(namespace) ? segment.forwards : []),
        neighbours: new Map(isRead(namespace) ? segment.neighbours : []),
        setup: segment.setup,
        subnets: [],
      })),
      segmentTables: new Map(
        [...this.#segments].map(([namespace, { tables }]) => {
          const [table] = tables.values()
          return [idOf(namespace), (isRead(namespace) && table?.version) || '']
        }),
      ),
      hostTable: [...this.#tables.values()][0]?.version ?? '',
      routes: await this.readRoutes(),
      addresses: [...[...this.linkAddresses.values()].flat(), ...this.gateways],
      linkAddresses: new Map([...this.linkAddresses, ['lo', this.gateways]]),
      isForwarding: this.#isForwarding,
      mtu: 1_500,
      ...NO_FIREWALLS,
    }
  }

  readTaskTables(taskIds: readonly string[]): Promise<ReadonlyMap<string, string>> {
    const versions = new Map<string, string>()
    for (const [namespace, { tables }] of this.#tasks) {
      const taskId = taskIds.find((each) => namespace.endsWith(`-${each}`))
      const [table] = tables.values()
      if (taskId !== undefined && table !== undefined) versions.set(taskId, table.version)
    }
    return Promise.resolve(versions)
  }

  async claimGateway(address: string): Promise<boolean> {
    if (this.#gateways.has(address)) return false
    this.#gateways.add(address)
    return true
  }

  async apply(changes: readonly NetworkChange[]): Promise<readonly FailedChange[]> {
    const failed: FailedChange[] = []
    for (const change of changes) {
      try {
        if (change.kind === this.#failing) {
          this.#failing = undefined
          // When adding a link fails, the namespace that was created for the link is left behind.
          if (change.kind === 'add-link' && !change.hasNamespace)
            this.#tasks.set(change.namespace, newTask(undefined))
          refuse(`the kernel refused ${change.kind}`)
        }
        const fault = listCommands(change).map(findCommandFault).find(Boolean)
        if (fault !== undefined) refuse(fault)
        this.#apply(change)
        this.done.push(change)
      } catch (error) {
        if (!(error instanceof SwarmError)) throw error
        failed.push({ change, error })
      }
    }
    return failed
  }

  #apply(change: NetworkChange): void {
    switch (change.kind) {
      case 'set-gateway':
        this.#gateways.add(change.address)
        this.#isForwarding = true
        return
      case 'remove-gateway':
        this.#gateways.delete(change.address)
        return
      case 'add-link':
        this.#addLink(change)
        return
      case 'set-mark': {
        const task = this.#tasks.get(change.namespace)
        if (task?.link === undefined) refuse(`there is no "${change.link}"`)
        const { isConfined, isOnBridge = false } = change
        task.link = { ...task.link, isConfined, isOnBridge }
        return
      }
      case 'remove-link':
        this.#tasks.delete(change.namespace)
        for (const { links } of this.#segments.values())
          for (const [name, link] of links)
            if (link.namespace === change.namespace) links.delete(name)
        return
      case 'set-table': {
        const { table, version, text } = change
        if (text.endsWith('}\n')) this.#tablesOf(change.namespace).set(table, { version, text })
        else this.#tablesOf(change.namespace).delete(table)
        return
      }
      case 'add-segment': {
        if (this.#segments.has(change.namespace)) refuse(`"${change.namespace}" exists`)
        const maps = {
          forwards: new Map(),
          neighbours: new Map(),
          links: new Map(),
          tables: new Map(),
        }
        this.#segments.set(change.namespace, { setup: '', tunnel: undefined, mtu: 0, ...maps })
        return
      }
      case 'set-up-segment': {
        const segment = this.#segmentOf(change.namespace)
        segment.setup = change.setup
        // The real kernel drops the bridge's entries, so the bridge and the VXLAN device disagree.
        for (const address of segment.neighbours.keys()) segment.neighbours.set(address, '')
        return
      }
      case 'remove-segment':
        this.#segments.delete(change.namespace)
        return
      case 'set-tunnel': {
        const segment = this.#segmentOf(change.namespace)
        const isTaken = [...this.#segments.values()].some(
          (each) => each !== segment && each.tunnel?.vni === change.tunnel.vni,
        )
        if (isTaken) refuse(`a tunnel with VNI ${change.tunnel.vni} exists`)
        segment.tunnel = change.tunnel
        segment.mtu = change.mtu
        segment.forwards.clear()
        segment.neighbours.clear()
        return
      }
      case 'set-endpoints': {
        const segment = this.#segmentOf(change.namespace)
        if (segment.tunnel === undefined) refuse(`"${change.namespace}" has no tunnel`)
        for (const mac of change.removedForwards.keys()) segment.forwards.delete(mac)
        for (const address of change.removedNeighbours) segment.neighbours.delete(address)
        for (const [mac, node] of change.forwards) segment.forwards.set(mac, node)
        for (const [address, mac] of change.neighbours) segment.neighbours.set(address, mac)
        return
      }
      case 'add-segment-link': {
        const { links } = this.#segmentOf(change.segment)
        if (!this.#tasks.has(change.namespace)) refuse(`there is no "${change.namespace}"`)
        if (links.has(change.link)) refuse(`link "${change.link}" exists`)
        links.set(change.link, change)
        return
      }
      case 'remove-segment-link':
        this.#segmentOf(change.namespace).links.delete(change.link)
        return
      case 'open-sandbox': {
        const task = this.#tasks.get(change.namespace)
        if (task === undefined) refuse(`there is no "${change.namespace}"`)
        task.isOpen = true
        return
      }
      case 'add-lan-link':
        this.#addLanLink(change)
        return
      case 'remove-vlan':
        for (const [name, group] of this.#parents)
          if (group === change.group) this.#parents.delete(name)
        return
      case 'set-host-timeout':
      case 'set-firewall-rules':
      case 'flush-udp':
      case 'flush-backends':
        return
      default:
        change satisfies never
    }
  }

  #addLink(change: LinkChange): void {
    const isTaken = [...this.#tasks.values()].some(({ link }) => link?.link === change.link)
    const task = this.#tasks.get(change.namespace)
    if (isTaken || (task !== undefined) !== change.hasNamespace || task?.link !== undefined)
      refuse(`link "${change.link}" or its namespace exists`)
    const link = { ...change, hasNamespace: false }
    if (task === undefined) this.#tasks.set(change.namespace, newTask(link))
    else task.link = link
  }

  #addLanLink(change: LanLinkChange): void {
    const { namespace, network, group } = change
    const { parent } = network.lan
    const task = this.#tasks.get(namespace) ?? refuse(`there is no "${namespace}"`)
    const base = findVlan(parent)?.base ?? ''
    if (!this.#parents.has(parent) && this.#parents.has(base)) this.#parents.set(parent, group)
    if (!this.#parents.has(parent)) refuse(`Cannot find device "${parent}"`)
    if (task.lans.has(network.networkId)) refuse(`link eth${network.place} exists`)
    task.lans.set(network.networkId, change)
  }

  #segmentOf(namespace: string): SimSegment {
    return this.#segments.get(namespace) ?? refuse(`there is no "${namespace}"`)
  }

  #tablesOf(namespace: string): Map<string, SimTable> {
    if (namespace === '') return this.#tables
    const { tables } = this.#tasks.get(namespace) ?? this.#segments.get(namespace) ?? {}
    return tables ?? refuse(`there is no "${namespace}"`)
  }
}

/** Returns the commands that the production code would run to make this change. */
function listCommands(change: NetworkChange): readonly NetworkCommand[] {
  switch (change.kind) {
    case 'add-link':
      return [formatHostSides([change]), ...formatTaskSide(change), formatMarks([change])]
    case 'add-segment-link':
      return [
        formatSegmentLinks([change]),
        ...formatSegmentTaskSide(change.namespace, [change]),
        ...formatSegmentSide(change.segment, [change]),
      ]
    default:
      return formatChange(change)
  }
}

function refuse(message: string): never {
  throw new SwarmError('internal', message, { retriable: true })
}
