/**
 * Resolves DNS names for tasks, following Docker Swarm's rules (docs/overlay.md). A task sees only
 * the names on its own networks. If a name exists on several of them, the first network wins.
 * Queries for unknown names are forwarded to upstream DNS servers. Queries for known names are
 * never forwarded: if the name has no record of the requested type, the task immediately gets an
 * empty reply.
 */
import {
  type Address,
  findAddress,
  findSubnet,
  isInSubnet,
  type Subnet,
} from '../../../lib/cidr.ts'
import type { Random } from '../../../lib/random.ts'
import { SEARCH_DOMAIN } from '../../../rules/search-domain.ts'
import type { DnsClient, NameTable, NetworkNames, ServiceNames, TaskNames } from './name-table.ts'

export type Question = {
  /** The queried name, without the trailing dot. It may be in any letter case. */
  readonly name: string
  readonly type: NameRecord['type'] | 'other'
}

/** A question in lowercase, with its asker and the networks that the asker is on. */
type Lookup = Question & { readonly asker: DnsClient; readonly networks: readonly NamedNetwork[] }

export type NameRecord =
  | AddressRecord
  | { readonly type: 'PTR'; readonly name: string }
  | { readonly type: 'SRV'; readonly name: string; readonly port: number }

type AddressRecord = { readonly type: 'A' | 'AAAA'; readonly address: string }

export type NameAnswer =
  /** The name is known. If `records` is empty, the name has no record of the queried type. */
  | { readonly kind: 'records'; readonly records: readonly NameRecord[] }
  | { readonly kind: 'nxdomain' }
  /** No task or service has this name, so the query must be forwarded to an upstream DNS server. */
  | { readonly kind: 'forward' }
  /**
   * The DNS query is refused, because it asks for an external name and the querying task is only on
   * internal networks.
   */
  | { readonly kind: 'refused' }

/** The DNS names of tasks and services (a `NameTable`), indexed for fast lookups. */
export type Names = {
  /** The tasks that can send DNS queries, keyed by the source address of their queries. */
  readonly askers: ReadonlyMap<string, DnsClient>
  /** The networks of this node's tasks, by network id. */
  readonly networks: ReadonlyMap<string, NamedNetwork>
}

type NamedNetwork = {
  readonly name: string
  readonly subnets: readonly Subnet[]
  /**
   * Maps lowercase DNS names to addresses. A service in a stack also has a second key, which only
   * that stack's tasks look up (see `inStack`).
   */
  readonly addresses: ReadonlyMap<string, readonly AddressRecord[]>
  /** Like `addresses`, but for the host names of tasks. */
  readonly hostnames: ReadonlyMap<string, readonly AddressRecord[]>
  readonly services: ReadonlyMap<string, readonly ServiceNames[]>
  /** The tasks that accept connections, by service id. */
  readonly serving: ReadonlyMap<string, readonly TaskNames[]>
  readonly started: ReadonlyMap<string, readonly TaskNames[]>
  /** Maps each address to its name, for reverse DNS lookups. The keys come from `addressKey`. */
  readonly names: ReadonlyMap<string, string>
}

type NameKind = 'addresses' | 'hostnames' | 'services'
type Found = { readonly network: NamedNetwork; readonly name: string }

/**
 * Only this many addresses at the start of a DNS answer are shuffled. Further addresses would not
 * fit in a UDP reply anyway.
 */
const SHUFFLED_MAX = 80
/**
 * Matches `tasks.SERVICE` and `started.SERVICE`. The first name resolves to the addresses of the
 * service's tasks that accept connections. The second one includes all tasks that have started.
 */
const TASKS_NAME = /^(tasks|started)\.(.+)$/
/** Matches an SRV query for a service's named port, such as `_http._tcp.web`. */
const SERVICE_NAME = /^_([^.]+)\._([^.]+)\.(.+)$/

export function newNames(table: NameTable): Names {
  return {
    askers: new Map(table.askers.map((asker) => [asker.address, asker])),
    networks: new Map(table.networks.map((network) => [network.id, indexNetwork(network)])),
  }
}

/**
 * Answers a DNS query. The records are shuffled to spread the load across tasks, because many
 * clients use only the first record.
 */
export function answerName(
  names: Names,
  asker: DnsClient,
  question: Question,
  random: Random,
): NameAnswer {
  const networks = asker.networkIds
    .map((id) => names.networks.get(id))
    .filter((network) => network !== undefined)
  const searched = withoutDomain(question.name.toLowerCase(), SEARCH_DOMAIN)
  const name = searched ?? question.name.toLowerCase()
  const lookup = { networks, asker, name, type: question.type }
  const known =
    answerHost(lookup) ??
    answerTasks(lookup) ??
    answerService(lookup) ??
    answerReverse(lookup) ??
    // Host names come last, so that a task cannot attract the traffic of another service.
    answerHostname(lookup)
  if (known?.kind === 'records') return { ...known, records: shuffle(known.records, random) }
  if (searched !== undefined) return known ?? { kind: 'nxdomain' }
  return known ?? { kind: asker.isInternal ? 'refused' : 'forward' }
}

function answerHost({ networks, asker, name, type }: Lookup): NameAnswer | undefined {
  const links = (asker.links ?? []).map((link) => link.toLowerCase().split(':'))
  const [found] = [...links.filter(([, alias]) => alias === name), [name]]
    .map(([target = '']) => findOwnFirst(networks, asker, target, 'addresses'))
    .filter((each) => each !== undefined)
  if (found === undefined) return undefined
  const addresses = findStarting(found, asker) ?? found.network.addresses.get(found.name) ?? []
  return { kind: 'records', records: addresses.filter((record) => record.type === type) }
}

/** A health check that calls its own service could never pass if only healthy tasks answered. */
function findStarting(
  { network, name }: Found,
  { serviceId }: DnsClient,
): readonly AddressRecord[] | undefined {
  const isOwn = network.services.get(name)?.every(({ id }) => id === serviceId)
  const tasks =
    isOwn && !network.serving.has(serviceId) ? network.started.get(serviceId) : undefined
  return tasks?.flatMap(({ addresses }) => addresses.map(newRecord))
}

function answerHostname({ networks, asker, name, type }: Lookup): NameAnswer | undefined {
  const found = findOwnFirst(networks, asker, name, 'hostnames')
  const records = found?.network.hostnames.get(found.name)
  return records && { kind: 'records', records: records.filter((record) => record.type === type) }
}

/**
 * Resolves `tasks.web` and `started.web` for a service `web`:
 * - `started.web` returns all started tasks.
 * - `tasks.web` returns only the tasks that accept connections.
 *
 * Exception: for queries from `web`'s own tasks, `tasks.web` behaves like `started.web`. This lets
 * the members of a database cluster find each other before they are healthy.
 */
function answerTasks({ networks, asker, name, type }: Lookup): NameAnswer | undefined {
  const [, which, serviceName] = TASKS_NAME.exec(name) ?? []
  if (serviceName === undefined) return undefined
  const found = findOwnFirst(networks, asker, serviceName, 'services')
  if (found === undefined) return undefined
  const { network } = found
  const tasks = (network.services.get(found.name) ?? []).flatMap(({ id }) => {
    const isAll = which === 'started' || id === asker.serviceId
    return (isAll ? network.started : network.serving).get(id) ?? []
  })
  const records = tasks.flatMap(({ addresses }) => addresses.map(newRecord))
  return { kind: 'records', records: records.filter((record) => record.type === type) }
}

/**
 * Answers an SRV query. For example, the answer to `_http._tcp.web` lists the tasks of service
 * `web`, with the port number that the service has named "http".
 */
function answerService({ networks, asker, name, type }: Lookup): NameAnswer | undefined {
  const [, portName, protocol, serviceName] = SERVICE_NAME.exec(name) ?? []
  if (serviceName === undefined) return undefined
  const found = findOwnFirst(networks, asker, serviceName, 'services')
  if (found === undefined) return undefined
  const { network } = found
  const services = network.services.get(found.name) ?? []
  const ends = services.flatMap(({ id, ports }) =>
    ports
      .filter((port) => port.name.toLowerCase() === portName && port.protocol === protocol)
      .map((port) => ({ serviceId: id, port: port.targetPort })),
  )
  if (ends.length === 0) return { kind: 'nxdomain' }
  if (type !== 'SRV') return { kind: 'records', records: [] }
  return {
    kind: 'records',
    records: ends.flatMap(({ serviceId, port }) =>
      (network.serving.get(serviceId) ?? []).map((task) => ({
        type,
        name: fullName(task.names, network.name),
        port,
      })),
    ),
  }
}

function answerReverse({ networks, name, type }: Lookup): NameAnswer | undefined {
  const address = parseReverseName(name)
  if (address === undefined) return undefined
  const network = networks.find(({ subnets }) =>
    subnets.some((subnet) => isInSubnet(address, subnet)),
  )
  if (network === undefined) return undefined
  const found = network.names.get(addressKey(address))
  if (found === undefined) return { kind: 'nxdomain' }
  return { kind: 'records', records: type === 'PTR' ? [{ type, name: found }] : [] }
}

/**
 * Looks up a DNS name in `networks`, and returns the matching network and name. Names in the
 * querying task's own stack take precedence. For example, if two stacks both have a `db` service on
 * a shared network, each stack's tasks resolve their own `db`.
 */
function findOwnFirst(
  networks: readonly NamedNetwork[],
  { stack }: DnsClient,
  name: string,
  kind: NameKind,
): Found | undefined {
  const own = stack === '' ? undefined : findIn(networks, inStack(stack, name), kind)
  return own ?? findIn(networks, name, kind)
}

/**
 * Returns the lookup key for a stack-qualified service name. The separator is a newline, because
 * neither part can contain one.
 */
function inStack(stack: string, name: string): string {
  return `${stack.toLowerCase()}\n${name}`
}

/**
 * Finds the first of `networks` that defines a DNS name. If none does, the end of the name is
 * taken to be a network. For example, `web.front` then resolves to the entry `web` in the
 * network `front`.
 */
function findIn(
  networks: readonly NamedNetwork[],
  name: string,
  kind: NameKind,
): Found | undefined {
  const network = networks.find((each) => each[kind].has(name))
  if (network !== undefined) return { network, name }
  for (const each of networks) {
    const host = withoutDomain(name, each.name.toLowerCase())
    if (host !== undefined && each[kind].has(host)) return { network: each, name: host }
  }
  return undefined
}

/** Returns the part of a name before the domain, or undefined if the name is not in the domain. */
function withoutDomain(name: string, domain: string): string | undefined {
  return name.endsWith(`.${domain}`) ? name.slice(0, -domain.length - 1) : undefined
}

function indexNetwork(network: NetworkNames): NamedNetwork {
  const { name, subnets, services, tasks } = network
  const addresses = new Map<string, AddressRecord[]>()
  const byName = new Map<string, ServiceNames[]>()
  const serving = new Map<string, TaskNames[]>()
  const started = new Map<string, TaskNames[]>()
  const servingAddresses = new Map<string, AddressRecord[]>()
  const names = new Map<string, string>()
  for (const task of tasks) {
    const records = task.addresses.map(newRecord)
    if (task.isStarted) append(started, task.serviceId, [task])
    if (task.isServing) {
      append(serving, task.serviceId, [task])
      append(servingAddresses, task.serviceId, records)
    }
    for (const each of task.names) append(addresses, each, records)
    for (const address of task.addresses) names.set(keyOf(address), fullName(task.names, name))
  }
  for (const service of services) {
    const ofTasks = servingAddresses.get(service.id) ?? []
    const own = service.virtualIps.length > 0 ? service.virtualIps.map(newRecord) : ofTasks
    for (const key of listKeys(service.names, service.stack)) {
      append(byName, key, [service])
      append(addresses, key, own)
    }
    for (const address of service.virtualIps) {
      names.set(keyOf(address), fullName(service.names, name))
    }
  }
  const found = subnets.map(findSubnet).filter((subnet) => subnet !== undefined)
  const hostnames = indexHostnames(network)
  return { name, subnets: found, addresses, hostnames, services: byName, serving, started, names }
}

function indexHostnames({ hostnames = [] }: NetworkNames): NamedNetwork['hostnames'] {
  const index = new Map<string, AddressRecord[]>()
  for (const { name, stack, addresses } of hostnames)
    for (const key of listKeys([name], stack)) append(index, key, addresses.map(newRecord))
  return index
}

/** Returns the lookup keys for some names in a stack, without duplicates. */
function listKeys(names: readonly string[], stack: string): readonly string[] {
  const keys = [...new Set(names.map((name) => name.toLowerCase()))]
  return stack === '' ? keys : [...keys, ...keys.map((key) => inStack(stack, key))]
}

function newRecord(address: string): AddressRecord {
  return { type: address.includes(':') ? 'AAAA' : 'A', address }
}

/**
 * Appends addresses to a DNS name's entry. Several services can share an alias, which then resolves
 * to all of their addresses.
 */
function append<T>(map: Map<string, T[]>, name: string, values: readonly T[]): void {
  const key = name.toLowerCase()
  const list = map.getOrInsert(key, [])
  for (const value of values) list.push(value)
}

function fullName([first = '']: readonly string[], network: string): string {
  // A local network can have a name that does not fit into DNS.
  return Buffer.byteLength(network) > 63 ? first : `${first}.${network}`
}

/** Extracts the address from a reverse DNS query (`4.3.2.1.in-addr.arpa`, or the IPv6 form). */
function parseReverseName(name: string): Address | undefined {
  const v4 = /^([0-9.]+)\.in-addr\.arpa$/.exec(name)?.[1]
  if (v4 !== undefined) return findAddress(v4.split('.').reverse().join('.'))
  const v6 = /^((?:[0-9a-f]\.){32})ip6\.arpa$/.exec(name)?.[1]
  const digits = v6?.split('.').reverse().join('')
  return digits === undefined ? undefined : { bits: 128, value: BigInt(`0x${digits}`) }
}

function keyOf(text: string): string {
  const address = findAddress(text)
  return address === undefined ? '' : addressKey(address)
}

function addressKey({ bits, value }: Address): string {
  return `${value}/${bits}`
}

/**
 * Returns a shuffled copy of the DNS records. Only the first `SHUFFLED_MAX` positions are
 * randomized, because many clients use only the first few records.
 */
function shuffle<T>(list: readonly T[], random: Random): readonly T[] {
  const mixed = [...list]
  for (let place = 0; place < Math.min(SHUFFLED_MAX, mixed.length - 1); place++) {
    const drawn = place + random.integer(mixed.length - place)
    mixed.splice(place, 0, ...mixed.splice(drawn, 1))
  }
  return mixed
}
