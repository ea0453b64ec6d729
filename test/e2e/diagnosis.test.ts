/**
 * Tests network diagnostics against a real kernel, as root (docs/doctor.md). The two hosts are
 * network namespaces, each with a keeper, the helper process that sets up the network. The test
 * plays the role of the manager.
 */
import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { addressOf, makeHosts, netnsOf, removeHosts } from '../../deploy/quickstart/hosts.ts'
import type { NetworkTable } from '../../engine/network/swarm/network-table.ts'
import { silentLog } from '../../lib/log.ts'
import { type KeeperHost, openKeeperHost } from '../../node/host/host.ts'
import type { KeeperClient } from '../../node/keeper/client/keeper-client.ts'
import { openHostPaths } from '../../node/keeper/host-paths.ts'
import { emptyEndpoint, emptyNetworkService } from '../../proto/gen/dispatcher.ts'
import { emptyIpamConfig } from '../../proto/gen/specs.ts'
import { network } from '../build.ts'
import { dialKeeper, ip, outputIn } from './namespaces.ts'

const NET = { prefix: 'tsd', number: 242 }
const PORT = 4_789
const MTU = 1_450

type TestHost = {
  readonly name: string
  readonly address: string
  readonly hash: string
  readonly keeper: KeeperClient
  readonly host: KeeperHost
}

const hosts: TestHost[] = []
let folder = ''

beforeAll(async () => {
  removeHosts(NET)
  folder = mkdtempSync(join(tmpdir(), 'diagnosis-e2e-'))
  const places = [1, 2].map((number) => ({ name: `h${number}`, address: addressOf(NET, number) }))
  makeHosts(NET, places)
  for (const { name, address } of places) {
    const paths = openHostPaths(join(folder, name), join(folder, `${name}run`))
    const keeper = dialKeeper(netnsOf(NET, name), paths)
    const options = { paths, keeper, containerd: 'unix:///nowhere', log: silentLog }
    const host = await openKeeperHost({ ...options, refusedPorts: new Map() })
    hosts.push({ name, address, hash: paths.hash, keeper, host })
  }
})

afterAll(async () => {
  for (const { host, keeper } of hosts) {
    await host.removeNetwork()
    const pid = await keeper.pid()
    await keeper.end(true)
    await vi.waitFor(() => expect(existsSync(`/proc/${pid}`)).toBe(false))
  }
  removeHosts(NET)
  rmSync(folder, { recursive: true, force: true })
})

function first(): TestHost {
  const [host] = hosts
  if (host === undefined) throw new Error('there are two hosts')
  return host
}

/**
 * Probes the path MTU over a temporary network. Returns the size of the largest packet that arrives
 * in each direction between the hosts.
 */
async function probe(): Promise<readonly number[]> {
  const members = hosts.map(({ address }, at) => ({
    nodeId: address,
    nodeAddr: address,
    address: `198.18.0.${at + 1}`,
  }))
  const ends = await Promise.all(
    hosts.map(({ host, address: ownId }) =>
      host.diagnosis.openProbe({
        vni: 2 ** 24 - 1,
        port: PORT,
        mtu: MTU,
        subnet: '198.18.0.0/15',
        ownId,
        members,
      }),
    ),
  )
  try {
    const [here, there] = hosts.map(({ address }) => address)
    const reached = await Promise.all([
      ends[0]?.reach([there ?? '']) ?? [],
      ends[1]?.reach([here ?? '']) ?? [],
    ])
    return reached.flat().map(({ largest }) => largest)
  } finally {
    await Promise.all(ends.map((end) => end.close()))
  }
}

test('full-size packets pass, unless VXLAN is blocked', async () => {
  const { hash, name } = first()
  for (const { host, address } of hosts)
    await host.setNetworks({ tables: [], nodeId: address, nameServers: new Map() })

  expect(await probe()).toEqual([MTU, MTU])
  expect(ip('netns')).not.toContain(`ts-${hash}-`)

  const rule = `table inet block { chain in { type filter hook input priority 0; udp dport ${PORT} drop; }; }`
  outputIn(netnsOf(NET, name), 'nft', rule)
  expect(await probe()).toEqual([0, 0])
  expect(await first().host.diagnosis.listBarriers()).toMatchObject([
    { table: 'block', chain: 'in', traffic: 'tunnel' },
  ])
  outputIn(netnsOf(NET, name), 'nft', 'delete', 'table', 'inet', 'block')
  expect(await first().host.diagnosis.listBarriers()).toEqual([])
})

test('a deleted neighbour entry is reported as missing in the kernel', async () => {
  const { hash, host, address } = first()
  const endpoints = hosts.map((each, at) => ({
    ...emptyEndpoint,
    id: `t${at}`,
    nodeAddr: each.address,
    addresses: [`10.9.0.${at + 2}`],
    serviceId: 'web',
    serving: true,
  }))
  const web = { ...emptyNetworkService, id: 'web', name: 'web', virtualIps: ['10.9.0.200'] }
  const ipam = [{ ...emptyIpamConfig, subnet: '10.9.0.0/24' }]
  const table: NetworkTable = {
    network: network({ id: 'front', vni: 1_048_600, mtu: MTU, ipam }),
    endpoints: new Map(endpoints.map((each) => [each.id, each])),
    services: new Map([['web', web]]),
  }
  await host.setNetworks({ tables: [table], nodeId: address, nameServers: new Map() })
  const networks = [{ networkId: 'front', addresses: ['10.9.0.2/24'] }]
  await host.attachNetwork('t0', { mode: 'link', hostname: 't0', networks })
  const compare = async (): Promise<readonly string[]> => {
    const [held] = await host.diagnosis.compareNetworks([table], 'front')
    expect(held?.virtualIps).toMatchObject([{ backends: ['10.9.0.2', '10.9.0.3'], kernel: true }])
    return held?.differences.map(({ kind, entry }) => `${kind} ${entry}`) ?? []
  }

  expect(await compare()).toEqual([])
  ip('-n', `ts-${hash}-net-front`, 'neighbour', 'delete', '10.9.0.3', 'dev', 'vx0')
  expect(await compare()).toContain('missing endpoint 10.9.0.3')

  await host.repairNetwork()
  expect(await compare()).toEqual([])
  await host.detachNetwork('t0')
})
