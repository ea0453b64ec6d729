/**
 * Simulated hosts for testing and benchmarking overlay networks on real kernels, as root. Each host
 * is a network namespace with a keeper (the daemon's helper process). Network namespaces also stand
 * in for containers. The tests act as the managers and send each host its networks and tasks.
 */
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { waitFor } from '../../deploy/quickstart/cluster.ts'
import {
  addressOf,
  makeHosts,
  type Net,
  netnsOf,
  removeHosts,
} from '../../deploy/quickstart/hosts.ts'
import type { NetworkTable } from '../../engine/network/swarm/network-table.ts'
import { type Log, silentLog } from '../../lib/log.ts'
import { type KeeperHost, openKeeperHost } from '../../node/host/host.ts'
import type { KeeperClient } from '../../node/keeper/client/keeper-client.ts'
import { type HostPaths, openHostPaths } from '../../node/keeper/host-paths.ts'
import { type Endpoint, emptyEndpoint, type NetworkService } from '../../proto/gen/dispatcher.ts'
import type { Network } from '../../proto/gen/objects.ts'
import { dialKeeper } from './namespaces.ts'

const END_MS = 60_000

export type ToldHost = {
  readonly namespace: string
  readonly address: string
  readonly paths: HostPaths
  keeper: KeeperClient
  host: KeeperHost
}

/** A task in a network, as managers describe it to the hosts. */
export type Member = {
  readonly endpoint: Endpoint
  readonly networkId: string
  readonly host: ToldHost
}

/**
 * Creates `count` hosts with the names `h1`, `h2` and so on. They keep their state in subfolders of
 * `folder`.
 */
export async function openHosts(net: Net, folder: string, count: number): Promise<ToldHost[]> {
  removeHosts(net)
  const places = Array.from({ length: count }, (_, at) => ({
    name: `h${at + 1}`,
    address: addressOf(net, at + 1),
  }))
  makeHosts(net, places)
  const hosts: ToldHost[] = []
  try {
    for (const { name, address } of places) {
      const paths = openHostPaths(join(folder, name), join(folder, `${name}run`))
      const namespace = netnsOf(net, name)
      hosts.push({ namespace, address, paths, ...(await openHost(namespace, paths)) })
    }
    return hosts
  } catch (error) {
    await closeHosts(net, hosts)
    throw error
  }
}

/**
 * Simulates a daemon restart. The keeper (the daemon's helper process) keeps running, and the
 * host's networks stay in the kernel.
 */
export async function restartDaemon(host: ToldHost, log: Log = silentLog): Promise<void> {
  host.keeper.close()
  Object.assign(host, await openHost(host.namespace, host.paths, log))
}

/**
 * Returns the names of the network namespaces that this simulated host has created on the machine.
 */
export function namesOf({ hash }: HostPaths): readonly string[] {
  return readdirSync('/run/netns').filter((name) => name.startsWith(`ts-${hash}-`))
}

/**
 * Connects to a simulated host's keeper (the daemon's helper process). Returns the connection
 * (`keeper`) and an object that controls the host.
 */
async function openHost(
  namespace: string,
  paths: HostPaths,
  log: Log = silentLog,
): Promise<Pick<ToldHost, 'keeper' | 'host'>> {
  const keeper = dialKeeper(namespace, paths)
  const containerd = 'unix:///nowhere'
  const options = { paths, keeper, containerd, log, refusedPorts: new Map(), isProbing: false }
  try {
    return { keeper, host: await openKeeperHost(options) }
  } catch (error) {
    await keeper.end(true).catch(() => undefined)
    throw error
  }
}

/**
 * Removes the networks of the simulated `hosts` and stops their helper processes. Their files stay
 * on disk.
 */
export async function closeHosts(net: Net, hosts: readonly ToldHost[]): Promise<void> {
  for (const { host, keeper } of hosts) {
    await host.removeNetwork()
    const pid = await keeper.pid()
    await keeper.end(true)
    await waitFor('the keeper to end', END_MS, async () =>
      existsSync(`/proc/${pid}`) ? undefined : true,
    )
  }
  removeHosts(net)
}

/** Builds a fake task that is marked as serving on the given host and network. */
export function newMember(
  { host, networkId }: Pick<Member, 'host' | 'networkId'>,
  endpoint: Pick<Endpoint, 'id' | 'addresses' | 'serviceId'>,
): Member {
  const { id } = endpoint
  const place = { name: `web.1.${id}`, nodeAddr: host.address, serving: true }
  return { endpoint: { ...emptyEndpoint, ...endpoint, ...place }, networkId, host }
}

/**
 * Returns a network description like the one that managers send to each host with a task in that
 * network.
 */
export function newTable(
  network: Network,
  members: readonly Member[],
  services: readonly NetworkService[],
): NetworkTable {
  const own = members.filter((member) => member.networkId === network.id)
  return {
    network,
    endpoints: new Map(own.map(({ endpoint }) => [endpoint.id, endpoint])),
    services: new Map(services.map((service) => [service.id, service])),
  }
}

/** Makes the host set up exactly these networks and remove all others. */
export function setTables(
  { host, address }: ToldHost,
  tables: readonly NetworkTable[],
  nameServers: ReadonlyMap<string, readonly string[]> = new Map(),
): Promise<void> {
  return host.setNetworks({ tables, nodeId: address, nameServers })
}

/**
 * Attaches the task to its network and returns the task's namespace. The network must already be
 * set up on the host.
 */
export async function attach({ endpoint, networkId, host }: Member): Promise<string> {
  const { id } = endpoint
  const addresses = endpoint.addresses.map(
    (address) => `${address}/${address.includes(':') ? 64 : 24}`,
  )
  const attached = await host.host.attachNetwork(id, {
    mode: 'link',
    hostname: id,
    networks: [{ networkId, addresses }],
  })
  return attached.netnsPath?.split('/').at(-1) ?? ''
}
