/**
 * Provides three simulated hosts (`told-hosts.ts`) that all tests in a file share. Each test adds
 * tasks to the hosts' networks and must leave nothing behind in their kernels.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, expect } from 'vitest'
import type { Net } from '../../deploy/quickstart/hosts.ts'
import { emptyNetworkService } from '../../proto/gen/dispatcher.ts'
import type { Network } from '../../proto/gen/objects.ts'
import { emptyIpamConfig, type NetworkSpec } from '../../proto/gen/specs.ts'
import type { PortConfig } from '../../proto/gen/types.ts'
import { network } from '../build.ts'
import { endServers, outputIn } from './namespaces.ts'
import {
  attach,
  closeHosts,
  type Member,
  namesOf,
  newMember,
  newTable,
  openHosts,
  setTables,
  type ToldHost,
} from './told-hosts.ts'

export type OverlayHosts = {
  readonly hosts: readonly ToldHost[]
  /**
   * The network state that the test, acting as a manager, sends to the hosts. `ports` holds the
   * published ports of the "web" service. `nameServers` maps task ids to name servers.
   */
  readonly told: {
    members: readonly Member[]
    ports: readonly PortConfig[]
    nameServers: ReadonlyMap<string, readonly string[]>
  }
  /** Adds a network with the subnet 10.9.0.0/24. */
  readonly addNetwork: (id: string, spec?: Partial<NetworkSpec>) => void
  /**
   * Sends the current network state (task addresses, published ports and name servers) to all
   * hosts, as a manager would.
   */
  readonly tell: () => Promise<void>
  /**
   * Adds tasks to a network and returns their namespaces. Each task is specified by its host number
   * and the last byte of its address.
   */
  readonly addTasks: (
    networkId: string,
    tasks: readonly (readonly [host: number, last: number])[],
    serviceId?: string,
  ) => Promise<readonly string[]>
  /**
   * Gives each host an address in the ingress network, which carries traffic for published ports.
   * The addresses start at 10.9.0.101.
   */
  readonly addEnds: (networkId: string) => void
  /** Routes the service's new connections to the given tasks only. */
  readonly setServing: (ids: readonly string[]) => Promise<void>
}

export function useOverlayHosts(net: Net): OverlayHosts {
  const hosts: ToldHost[] = []
  const networks = new Map<string, Network>()
  const told: OverlayHosts['told'] = { members: [], ports: [], nameServers: new Map() }
  let folder = ''

  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), `${net.prefix}-e2e-`))
    hosts.push(...(await openHosts(net, folder, 3)))
  })

  afterEach(async () => {
    endServers()
    for (const { host } of hosts) await host.retain(new Set())
    Object.assign(told, { members: [], ports: [], nameServers: new Map() })
    networks.clear()
    await tell()
    for (const { namespace, paths } of hosts) {
      expect(namesOf(paths)).toEqual([])
      expect(outputIn(namespace, 'nft', 'list', 'ruleset')).not.toContain('notrack')
    }
  })

  afterAll(async () => {
    await closeHosts(net, hosts)
    rmSync(folder, { recursive: true, force: true })
  })

  function addNetwork(id: string, spec: Partial<NetworkSpec> = {}): void {
    const vni = 1_048_600 + networks.size
    const ipam = [
      { ...emptyIpamConfig, subnet: '10.9.0.0/24', gateway: '10.9.0.1' },
      { ...emptyIpamConfig, subnet: 'fd09::/64', gateway: 'fd09::1' },
    ]
    const keyGeneration = spec.options?.has('encrypted') ? 1 : 0
    networks.set(
      id,
      network({ id, vni, mtu: 1_370, ipam, keyGeneration, spec: { ...spec, ipv6: true } }),
    )
  }

  async function tell(): Promise<void> {
    const { members, ports, nameServers } = told
    const web = {
      ...emptyNetworkService,
      id: 'web',
      name: 'web',
      virtualIps: ['10.9.0.200'],
      ports,
    }
    const tables = [...networks.values()].map((each) => newTable(each, members, [web]))
    await Promise.all(hosts.map((host) => setTables(host, tables, nameServers)))
  }

  async function addTasks(
    networkId: string,
    tasks: readonly (readonly [host: number, last: number])[],
    serviceId = '',
  ): Promise<readonly string[]> {
    const added = tasks.flatMap(([at, last]) => {
      const host = hosts[at]
      if (host === undefined) return []
      const addresses = [`10.9.0.${last}`, `fd09::${last}`]
      return newMember({ host, networkId }, { id: `t${last}`, addresses, serviceId })
    })
    told.members = [...told.members, ...added]
    await tell()
    return Promise.all(added.map(attach))
  }

  function addEnds(networkId: string): void {
    const ends = hosts.map((host, at) =>
      newMember(
        { host, networkId },
        { id: host.address, addresses: [`10.9.0.${101 + at}`], serviceId: '' },
      ),
    )
    told.members = [...told.members, ...ends]
  }

  async function setServing(ids: readonly string[]): Promise<void> {
    told.members = told.members.map((member) => ({
      ...member,
      endpoint: { ...member.endpoint, serving: ids.includes(member.endpoint.id) },
    }))
    await tell()
  }

  return { hosts, told, addNetwork, tell, addTasks, addEnds, setServing }
}
