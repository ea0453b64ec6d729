/**
 * Tests macvlan networks on real kernels, as root. Tasks on two hosts get addresses in the hosts'
 * own LAN. On each host, a config-only network defines the addresses that the host may assign. The
 * test machine acts as the LAN's router.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import { netnsOf } from '../../deploy/quickstart/hosts.ts'
import type { NetworkTable } from '../../engine/network/swarm/network-table.ts'
import { SwarmError } from '../../lib/errors.ts'
import { emptyNetworkService } from '../../proto/gen/dispatcher.ts'
import { emptyIpamConfig } from '../../proto/gen/specs.ts'
import { emptyPortConfig } from '../../proto/gen/types.ts'
import { network } from '../build.ts'
import { call, callUdp, endServers, ip, outputIn, serve, serveUdp } from './namespaces.ts'
import {
  closeHosts,
  namesOf,
  newMember,
  newTable,
  openHosts,
  restartDaemon,
  setTables,
  type ToldHost,
} from './told-hosts.ts'

const NET = { prefix: 'tsm', number: 244 }
const ROUTER = netnsOf(NET, 'net')
const ROUTER_ADDRESS = '198.18.244.1'
/** An address outside of the local network, behind the router. */
const FAR_ADDRESS = '203.0.113.5'

const LAN: NetworkTable = {
  network: network({ id: 'lan', vni: 0, spec: { driver: 'macvlan', configFrom: 'lan-config' } }),
  endpoints: new Map(),
  services: new Map(),
}

const hosts: ToldHost[] = []
let folder = ''

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), `${NET.prefix}-e2e-`))
  hosts.push(...(await openHosts(NET, folder, 2)))
  ip('-n', ROUTER, 'address', 'add', `${FAR_ADDRESS}/32`, 'dev', 'lo')
  for (const [at, { host }] of hosts.entries()) {
    host.configNetworks.create({
      name: 'lan-config',
      labels: new Map(),
      options: new Map([['parent', 'eth0']]),
      ipam: {
        ...emptyIpamConfig,
        subnet: '198.18.244.0/24',
        gateway: ROUTER_ADDRESS,
        range: `198.18.244.${64 + 32 * at}/27`,
      },
    })
    await host.setNetworks({ tables: [LAN], nodeId: `n${at}`, nameServers: new Map() })
  }
})

afterEach(async () => {
  endServers()
  for (const { host, paths } of hosts) {
    await host.retain(new Set())
    expect(namesOf(paths)).toEqual([])
  }
})

afterAll(async () => {
  await closeHosts(NET, hosts)
  rmSync(folder, { recursive: true, force: true })
})

function hostAt(at: number): ToldHost {
  const host = hosts[at]
  if (host === undefined) throw new Error(`there is no host ${at}`)
  return host
}

/**
 * Attaches a task to the macvlan network. Returns the task's network namespace and the details of
 * its attachment.
 */
async function attach({ host }: ToldHost, taskId: string) {
  const networks = [{ networkId: 'lan', addresses: [] }]
  const attached = await host.attachNetwork(taskId, { mode: 'link', hostname: taskId, networks })
  return { ...attached, namespace: attached.netnsPath?.split('/').at(-1) ?? '' }
}

test('tasks of two hosts and machines of the LAN reach each other by their own addresses', async () => {
  const first = await attach(hostAt(0), 't1')
  const second = await attach(hostAt(1), 't2')
  for (const namespace of [first.namespace, second.namespace, ROUTER]) await serve(namespace, 80)

  expect(first).toMatchObject({
    ownAddress: '198.18.244.64',
    networks: [{ networkId: 'lan', addresses: ['198.18.244.64/24'] }],
  })
  expect(await call(first.namespace, '198.18.244.96', 80)).toBe('198.18.244.64')
  expect(await call(second.namespace, '198.18.244.64', 80)).toBe('198.18.244.96')
  expect(await call(ROUTER, '198.18.244.64', 80)).toBe(ROUTER_ADDRESS)
  expect(await call(first.namespace, ROUTER_ADDRESS, 80)).toBe('198.18.244.64')
  expect(await call(first.namespace, FAR_ADDRESS, 80)).toBe('198.18.244.64')
  expect(await call(ROUTER, '198.18.244.64', 80, FAR_ADDRESS)).toBe(FAR_ADDRESS)
})

test('published ports and names use the routed link', async () => {
  const { host, address } = hostAt(0)
  const task = await attach(hostAt(0), 't1')
  const ports = (['tcp', 'udp'] as const).map((protocol) => ({
    ...emptyPortConfig,
    protocol,
    publishMode: 'host' as const,
    publishedPort: 8_080,
    targetPort: 80,
  }))
  await host.openPorts('t1', { address: task.address ?? '', ports })
  await serveUdp(task.namespace, 80)
  await serve(task.namespace, 80)
  const member = newMember(
    { host: hostAt(0), networkId: 'lan' },
    { id: 't1', addresses: ['198.18.244.64'], serviceId: 'web' },
  )
  const web = { ...emptyNetworkService, id: 'web', name: 'web' }
  await setTables(hostAt(0), [newTable(LAN.network, [member], [web])])

  expect(await call(ROUTER, address, 8_080)).toBe(ROUTER_ADDRESS)
  expect(await call(ROUTER, address, 8_080, FAR_ADDRESS)).toBe(FAR_ADDRESS)
  expect(await callUdp(ROUTER, address, 8_080)).toMatch(/^172\./)
  expect(outputIn(task.namespace, 'busybox', 'nslookup', 'web', '127.0.0.11')).toContain(
    '198.18.244.64',
  )
  await host.closePorts('t1')
})

test('a task keeps its address over a restart of the daemon, and a missing link is restored', async () => {
  const host = hostAt(0)
  const before = await attach(host, 't1')

  await restartDaemon(host)
  await host.host.retain(new Set(['t1']))
  await host.host.setNetworks({ tables: [LAN], nodeId: 'n0', nameServers: new Map() })
  expect(await attach(host, 't1')).toEqual(before)
  expect((await attach(host, 't2')).ownAddress).not.toBe(before.ownAddress)

  ip('-n', before.namespace, 'link', 'delete', 'eth0')
  await host.host.repairNetwork()
  await serve(before.namespace, 80)
  expect(await call(ROUTER, before.ownAddress ?? '', 80)).toBe(ROUTER_ADDRESS)
  const [config] = host.host.configNetworks.list()
  expect(() => host.host.configNetworks.remove(config?.id ?? '')).toThrow(SwarmError)
})
