/**
 * Reads the host's network state from the kernel: interfaces, routes, and the namespaces of tasks
 * and overlay networks. It parses the JSON output of `ip`, `bridge` and `nft`, and changes nothing.
 *
 * This file also finds setups that a crash interrupted. It recognizes them by an interface without
 * an alias, because the daemon sets the alias last (`engine/network/commands/commands.ts`,
 * `segment-commands.ts`).
 */

import type { NetworkChange } from '../../engine/network/change.ts'
import { inNamespace } from '../../engine/network/command.ts'
import { parseMark } from '../../engine/network/commands/commands.ts'
import {
  findSegmentMark,
  findTunnelMark,
  NEIGHBOUR_LINKS,
} from '../../engine/network/commands/segment-commands.ts'
import type { KernelView } from '../../engine/network/kernel.ts'
import { isOnLan, vlanGroup } from '../../engine/network/lan.ts'
import {
  findNetworkOfNamespace,
  findTaskOfNamespace,
  linkPrefix,
  NAMESPACE_TABLE,
  namespaceName,
  segmentName,
  tableName,
  taskLinkName,
} from '../../engine/network/names.ts'
import { findTableVersion } from '../../engine/network/nft-table.ts'
import {
  FIREWALLD_TABLE,
  type FirewallView,
  readFirewalls,
} from '../../engine/network/other-firewalls.ts'
import type { Segment } from '../../engine/network/segment.ts'
import { BRIDGE, TUNNEL } from '../../engine/network/segment-setup.ts'
import type { SegmentLink } from '../../engine/network/task-link.ts'
import type { Fields } from '../../lib/json/json-fields.ts'
import { runOrThrow } from '../keeper/client/command-failure.ts'
import type { KeeperClient } from '../keeper/client/keeper-client.ts'
import { parseList, readJson } from './kernel-lists.ts'

const NAMESPACES = '/run/netns'
const FORWARDING = '/proc/sys/net/ipv4/ip_forward'
const MTU_DEFAULT = 1_500
/**
 * The maximum number of concurrent commands that read the kernel's network state. This is lower
 * than the limit on all concurrent host commands, so commands that change the network need not wait
 * for reads.
 */
const READERS = 4

type Link = {
  readonly name: string
  /** The kernel gives each new interface a higher index. */
  readonly index: number
  readonly alias: string
  readonly mtu: number
  readonly group: string
  /** The type of a virtual interface, such as `bridge`. Empty for physical interfaces. */
  readonly kind: string
  /** Whether the interface is up and attached to a bridge. */
  readonly isOn: boolean
  readonly addresses: readonly string[]
  readonly openAddresses: readonly string[]
}
/**
 * Runs programs on the host through the daemon's helper process, possibly with a concurrency limit.
 */
type Runner = Pick<KeeperClient, 'run'>
type Route = { readonly destination: string; readonly link: string }

/**
 * An overlay network's namespace and the interfaces in it, possibly including those of exited
 * tasks.
 */
type FoundSegment = {
  readonly segment: Segment
  readonly tableVersion: string
  readonly links: readonly (SegmentLink & { readonly taskId: string })[]
  readonly remains: readonly NetworkChange[]
}

/**
 * Returns a command runner that runs at most `READERS` commands at once. To enforce that limit, it
 * spreads the commands across `READERS` serial queues.
 */
function newReader(keeper: Runner): Runner {
  let count = 0
  return { run: (argv) => keeper.run(argv, { key: `read-${count++ % READERS}` }) }
}

export async function readKernel(
  client: Runner,
  hash: string,
  unread?: ReadonlySet<string>,
): Promise<KernelView> {
  const keeper = newReader(client)
  const [links, routes, namespaces, firewalls, hostTable, forwarding] = await Promise.all([
    // `ip` prints interface aliases only with `-details`.
    listLinks(keeper, ['ip', '-json', '-details', 'address', 'show']),
    listRoutes(keeper),
    listNamespaces(keeper),
    findFirewalls(keeper, hash),
    readTableVersion(keeper, '', tableName(hash)),
    keeper.run(['cat', FORWARDING]),
  ])
  const taskIds = new Set(namespaces.flatMap((name) => findTaskOfNamespace(hash, name) ?? []))
  const networkIds = namespaces.flatMap((name) => findNetworkOfNamespace(hash, name) ?? [])
  const own = links.filter((link) => isTaskLink(hash, link.name))
  const superseded = listSuperseded(own)
  const segments = await Promise.all(
    networkIds.map((networkId) =>
      readSegment(keeper, {
        hash,
        networkId,
        taskIds,
        superseded,
        isUnread: unread?.has(networkId) === true,
      }),
    ),
  )
  const uplink = routes.find((route) => route.destination === '0.0.0.0/0')?.link
  const mtu = links.find((link) => link.name === uplink)?.mtu ?? MTU_DEFAULT
  const others = links.filter((link) => link.mtu !== mtu && link.name !== 'lo')
  const taskLinks = findTaskLinks(hash, { own, routes, taskIds, superseded }, segments)
  return {
    ...taskLinks,
    lostLans: await readLostLans(keeper, hash, taskLinks.segmentLinks),
    vlanGroups: links
      .filter(({ name, group }) => group === String(vlanGroup(hash, name)))
      .map(({ group }) => Number(group)),
    linkNames: links.map(({ name }) => name),
    bridgeNames: links.filter(({ kind }) => kind === 'bridge').map(({ name }) => name),
    segments: segments.flatMap((found) => ('segment' in found ? found.segment : [])),
    segmentTables: new Map(
      segments.flatMap((found) =>
        'segment' in found ? [[found.segment.networkId, found.tableVersion] as const] : [],
      ),
    ),
    hostTable,
    routes: listOthersRoutes(hash, routes),
    addresses: links.flatMap((link) => link.addresses),
    linkAddresses: new Map(links.map(({ name, openAddresses }) => [name, openAddresses])),
    isForwarding: forwarding.stdout.trim() === '1',
    mtu,
    otherMtus: new Map(others.flatMap((link) => link.addresses.map((each) => [each, link.mtu]))),
    ...firewalls,
  }
}

/** Reads only the host's routes, in the form of `KernelView.routes`. */
export async function readSiteRoutes(keeper: Runner, hash: string): Promise<readonly string[]> {
  return listOthersRoutes(hash, await listRoutes(keeper))
}

async function listNamespaces(keeper: Runner): Promise<readonly string[]> {
  // The folder is missing until the first namespace is created.
  const list = `[ ! -d ${NAMESPACES} ] || exec ls ${NAMESPACES}`
  return (await runOrThrow(keeper, ['sh', '-c', list])).split('\n')
}

function listOthersRoutes(hash: string, routes: readonly Route[]): readonly string[] {
  return routes.filter(({ link }) => !isTaskLink(hash, link)).map(({ destination }) => destination)
}

function isTaskLink(hash: string, name: string): boolean {
  return name.startsWith(`${linkPrefix(hash)}-`)
}

/**
 * Returns the version (a hash of the rules) of the nftables table in each task's network namespace,
 * by task id. A task without a table gets an empty string.
 */
export async function readTaskTables(
  client: Runner,
  hash: string,
  taskIds: readonly string[],
): Promise<ReadonlyMap<string, string>> {
  const keeper = newReader(client)
  const versions = await Promise.all(
    taskIds.map((taskId) => readTableVersion(keeper, namespaceName(hash, taskId), NAMESPACE_TABLE)),
  )
  return new Map(taskIds.map((taskId, at) => [taskId, versions[at] ?? '']))
}

/**
 * Returns the names of the links whose container also has a newer link. A deleted namespace keeps
 * its links until its last socket closes. A restarted container can therefore appear twice.
 */
function listSuperseded(links: readonly Link[]): ReadonlySet<string> {
  const byTask = Map.groupBy(
    links.toSorted((a, b) => b.index - a.index),
    ({ alias }) => parseMark(alias).taskId,
  )
  return new Set([...byTask.values()].flatMap((own) => own.slice(1).map(({ name }) => name)))
}

function findTaskLinks(
  hash: string,
  host: {
    readonly own: readonly Link[]
    readonly routes: readonly Route[]
    readonly taskIds: ReadonlySet<string>
    readonly superseded: ReadonlySet<string>
  },
  segments: readonly (FoundSegment | { readonly remains: readonly NetworkChange[] })[],
): Pick<KernelView, 'links' | 'segmentLinks' | 'remains'> {
  const whole: KernelView['links'][number][] = []
  const lanLinks: (SegmentLink & { readonly taskId: string })[] = []
  const remains = segments.flatMap((found) => found.remains)
  for (const link of host.own) {
    const address = host.routes.find((route) => route.link === link.name)?.destination.split('/')[0]
    const { lans, ...mark } = parseMark(link.alias)
    const { taskId } = mark
    if (address !== undefined && host.taskIds.has(taskId) && !host.superseded.has(link.name)) {
      whole.push({ ...mark, address, mtu: link.mtu })
      lanLinks.push(...lans.map((lan) => ({ ...lan, taskId })))
    } else remains.push({ kind: 'remove-link', link: link.name, namespace: '' })
  }
  for (const taskId of host.taskIds) {
    if (whole.some((link) => link.taskId === taskId)) continue
    remains.push({ kind: 'remove-link', link: '', namespace: namespaceName(hash, taskId) })
  }
  const segmentLinks = segments
    .flatMap((found) => ('links' in found ? found.links : []))
    .concat(lanLinks)
    .sort((a, b) => a.place - b.place)
  return { links: whole, remains, segmentLinks: Map.groupBy(segmentLinks, (link) => link.taskId) }
}

/**
 * Returns, for each task, the ids of the macvlan networks whose interface is missing from the
 * task's namespace.
 */
async function readLostLans(
  keeper: Runner,
  hash: string,
  links: KernelView['segmentLinks'],
): Promise<KernelView['lostLans']> {
  const onLans = [...links].filter(([, own]) => own.some(isOnLan))
  const lost = await Promise.all(
    onLans.map(async ([taskId, own]) => {
      const show = ['ip', '-json', '-n', namespaceName(hash, taskId), 'link', 'show']
      const found = await readJson(keeper, [...show, 'type', 'macvlan'])
      const names = new Set(
        found.flatMap((each) => (each.has('ifname') ? each.text('ifname') : [])),
      )
      const missing = own.filter((link) => isOnLan(link) && !names.has(taskLinkName(link.place)))
      return [taskId, missing.map(({ networkId }) => networkId)] as const
    }),
  )
  return new Map(lost.filter(([, networkIds]) => networkIds.length > 0))
}

async function readSegment(
  keeper: Runner,
  {
    hash,
    networkId,
    taskIds,
    superseded,
    isUnread,
  }: {
    readonly hash: string
    readonly networkId: string
    readonly taskIds: ReadonlySet<string>
    readonly superseded: ReadonlySet<string>
    readonly isUnread: boolean
  },
): Promise<FoundSegment | { readonly remains: readonly NetworkChange[] }> {
  const namespace = segmentName(hash, networkId)
  const ip = ['ip', '-json', '-n', namespace]
  const reader = isUnread ? undefined : keeper
  const [links, neighbours, forwards, tableVersion = ''] = await Promise.all([
    listLinks(keeper, [...ip, 'link', 'show']),
    reader?.run([...ip, 'neighbour', 'show', 'nud', 'permanent']),
    reader?.run(['bridge', '-json', '-n', namespace, 'fdb', 'show', 'dev', TUNNEL]),
    reader && readTableVersion(reader, namespace, NAMESPACE_TABLE),
  ])
  const bridge = links.find((link) => link.name === BRIDGE)
  if (bridge === undefined) return { remains: [{ kind: 'remove-segment', namespace }] }
  const tunnel = links.find((link) => link.name === TUNNEL && link.isOn)
  const own = links.filter((link) => link.name.startsWith(linkPrefix(hash)))
  const whole = own.flatMap((link) => {
    const mark = findSegmentMark(link.alias)
    // A task's links to the host and to its networks all have the same name.
    const isCurrent = link.isOn && !superseded.has(link.name)
    return mark !== undefined && isCurrent && taskIds.has(mark.taskId) ? { ...mark, link } : []
  })
  return {
    segment: {
      networkId,
      mtu: links.find((link) => link.name === TUNNEL)?.mtu ?? 0,
      tunnel: findTunnelMark(tunnel?.alias ?? ''),
      forwards: readPairs(forwards?.stdout ?? '', ['mac', 'dst']),
      neighbours: readNeighbours(neighbours?.stdout ?? ''),
      setup: bridge.alias,
      subnets: [],
    },
    tableVersion,
    links: whole.map(({ link: _, ...mark }) => ({ ...mark, networkId })),
    remains: own
      .filter((link) => !whole.some((each) => each.link === link))
      .map((link) => ({ kind: 'remove-segment-link', namespace, link: link.name })),
  }
}

/**
 * Parses an overlay network's neighbor table into a map from IP address to MAC address. Each
 * neighbor must have the same entry on the VXLAN device and on the bridge. If it does not, its MAC
 * address is returned as an empty string, so that the daemon later replaces or removes the entries.
 */
function readNeighbours(stdout: string): ReadonlyMap<string, string> {
  const entries = parseList(stdout).filter((fields) => fields.has('dst') && fields.has('lladdr'))
  const byAddress = Map.groupBy(entries, (fields) => fields.text('dst'))
  return new Map(
    [...byAddress].map(([address, own]) => {
      const macs = NEIGHBOUR_LINKS.map((link) =>
        own.find((fields) => fields.text('dev') === link)?.text('lladdr'),
      )
      const [mac = ''] = macs
      return [address, macs.every((each) => each === mac) ? mac : '']
    }),
  )
}

/**
 * Parses the JSON output of `bridge fdb show` into a map. `key` and `value` name the two fields to
 * take from each entry. The map is empty if the VXLAN interface that the command asked about does
 * not exist.
 */
function readPairs(
  stdout: string,
  [key, value]: readonly [string, string],
): ReadonlyMap<string, string> {
  const entries = parseList(stdout).filter((fields) => fields.has(key) && fields.has(value))
  return new Map(entries.map((fields) => [fields.text(key), fields.text(value)]))
}

async function readTableVersion(keeper: Runner, namespace: string, name: string): Promise<string> {
  const list = ['nft', '--terse', 'list', 'table', 'inet', name]
  return findTableVersion((await keeper.run([...inNamespace(namespace), ...list])).stdout)
}

async function listLinks(keeper: Runner, argv: readonly string[]): Promise<readonly Link[]> {
  return (await readJson(keeper, argv)).map((fields) => {
    const found = fields.has('addr_info') ? fields.objects('addr_info', (each) => each) : []
    const addresses = found.filter((each) => each.has('local'))
    return {
      name: fields.text('ifname'),
      index: fields.integer('ifindex'),
      alias: fields.has('ifalias') ? fields.text('ifalias') : '',
      mtu: fields.integer('mtu'),
      group: fields.has('group') ? fields.text('group') : '',
      kind: fields.has('linkinfo') ? fields.object('linkinfo', readKind) : '',
      isOn: fields.texts('flags').includes('UP') && fields.has('master'),
      addresses: addresses.map((each) => each.text('local')),
      openAddresses: addresses.filter(canBeListenedOn).map((each) => each.text('local')),
    }
  })
}

function readKind(info: Fields): string {
  return info.has('info_kind') ? info.text('info_kind') : ''
}

/**
 * Returns whether programs can bind to the address. An IPv6 address must first pass duplicate
 * address detection.
 */
function canBeListenedOn(address: Fields): boolean {
  return address.text('scope') !== 'link' && !address.has('tentative') && !address.has('dadfailed')
}

async function listRoutes(keeper: Runner): Promise<readonly Route[]> {
  const argv = ['ip', '-json', '-4', 'route', 'show', 'table', 'all']
  return (await readJson(keeper, argv)).map((fields) => {
    const text = fields.text('dst')
    const destination = text === 'default' ? '0.0.0.0/0' : text.includes('/') ? text : `${text}/32`
    return { destination, link: fields.has('dev') ? fields.text('dev') : '' }
  })
}

async function findFirewalls(keeper: Runner, hash: string): Promise<FirewallView> {
  // Ignore errors. A missing command or nftables table only shows that this firewall is not in use.
  const read = async (...argv: readonly string[]): Promise<string> => {
    try {
      return (await keeper.run(argv)).stdout
    } catch {
      return ''
    }
  }
  const [iptables, firewalld] = await Promise.all([
    read('iptables', '-w', '-S'),
    read('nft', '--terse', 'list', 'table', ...FIREWALLD_TABLE),
  ])
  return readFirewalls({ iptables, firewalld }, `${linkPrefix(hash)}-`)
}
