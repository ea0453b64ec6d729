/**
 * Tests the subnets, addresses and names on local bridge networks, which users create on a single
 * node.
 */
import { expect, test } from 'vitest'
import type { Network } from '../../../proto/gen/objects.ts'
import { emptyTask } from '../../../proto/gen/objects.ts'
import { emptyIpamConfig, type IpamConfig } from '../../../proto/gen/specs.ts'
import {
  emptyStandaloneContainer,
  emptyStandaloneEndpoint,
  emptyStandaloneStatus,
  type StandaloneContainer,
  type StandaloneState,
} from '../../../proto/gen/standalone.ts'
import { network, task } from '../../../test/build.ts'
import { listAttachments } from './attachments.ts'
import { newBridgeAddresses, newBridgeIpams, planBridgeTables } from './bridge-rules.ts'

const ipam = { ...emptyIpamConfig, subnet: '172.20.0.0/29', gateway: '172.20.0.1' }
const app: Network = network({ id: 'app', ipam: [ipam] })

function container(id: string, last: number, state: StandaloneState): StandaloneContainer {
  const networks = [{ networkId: 'app', addresses: [`172.20.0.${last}/29`] }]
  return {
    ...emptyStandaloneContainer,
    id,
    name: `name-${id}`,
    task: { ...emptyTask, networks },
    endpoints: [{ ...emptyStandaloneEndpoint, networkId: 'app', aliases: ['web', id] }],
    status: { ...emptyStandaloneStatus, state },
  }
}

function newIpams(wanted: readonly IpamConfig[], taken: readonly string[] = [], others = {}) {
  const choice = { taken, routes: [], digits: '12345678ab', ...others }
  return newBridgeIpams({ ipam: wanted, ipv6: false, ...others }, choice)
}

test('a network gets the first free subnet, and its first address as gateway', () => {
  const given = newIpams([], ['172.18.0.0/16', '172.19.7.0/24', '0.0.0.0/0'])

  expect(given).toMatchObject([{ subnet: '172.20.0.0/16', gateway: '172.20.0.1' }])
  expect(() => newIpams([], ['172.16.0.0/12', '192.168.0.0/16'])).toThrow('non-overlap')
  expect(() => newIpams([{ ...ipam, subnet: '10.0.0.0/31' }])).toThrow('invalid subnet')
  expect(() => newIpams([ipam, ipam])).toThrow('multiple subnets')
  expect(() => newIpams([{ ...ipam, gateway: '10.0.0.1' }])).toThrow('for gateway 10.0.0.1')
  expect(() => newIpams([ipam], ['172.20.0.0/16'])).toThrow('Pool overlaps with other one')
  expect(newIpams([ipam], [], { routes: ['172.20.0.0/16'] })).toMatchObject([ipam])
  for (const range of ['172.21.0.0/30', '172.20.0.0/16', 'x'])
    expect(() => newIpams([{ ...ipam, range }])).toThrow(`for range ${range}`)
})

test('a network with IPv6 has two subnets, and its containers have two addresses', () => {
  const own = newIpams([{ ...emptyIpamConfig, subnet: 'FD00::1/64' }, ipam])
  const give = (address6: string) =>
    newBridgeAddresses({ ...app, ipam: own }, [], { address: '', address6 })

  expect(newIpams([], [], { ipv6: true })[1]).toMatchObject({ subnet: 'fd12:3456:78ab::/64' })
  expect(own).toMatchObject([ipam, { subnet: 'fd00::/64', gateway: 'fd00::1' }])
  expect(give('')).toEqual(['172.20.0.2/29', 'fd00::2/64'])
  expect(give('fd00:0::9')).toEqual(['172.20.0.2/29', 'fd00::9/64'])
  expect(() => newBridgeAddresses(app, [], { address: '', address6: 'fd00::9' })).toThrow(
    'contains',
  )
})

test('a container gets a free address of the network', () => {
  const others = [container('a', 2, 'running'), container('b', 4, 'exited')]
  const give = (address: string, among = others): readonly string[] =>
    newBridgeAddresses(app, among, { address, address6: '' })

  expect(give('')).toEqual(['172.20.0.3/29'])
  expect(give('172.20.0.6')).toEqual(['172.20.0.6/29'])
  expect(give('172.20.0.4')).toEqual([])
  expect(() => give('172.20.0.1')).toThrow('Address already in use')
  expect(() => give('172.20.1.4')).toThrow('no configured subnet contains')
  const all = [2, 3, 4, 5, 6].map((last) => container(`c${last}`, last, 'running'))
  expect(() => give('', all)).toThrow('are taken')
})

test('a host name is an alias on local networks and on those of the swarm', () => {
  const plain = container('a', 2, 'running')
  const spec = { container: { hostname: 'Foo.bar' } }
  const named = { ...plain, task: task({ networks: plain.task?.networks ?? [], spec }) }
  const endpoints = [{ ...emptyStandaloneEndpoint, ofSwarm: true }]

  expect(planBridgeTables([app], [named])[0]?.services.get('a')?.aliases).toContain('Foo.bar')
  expect(listAttachments({ ...named, endpoints })).toMatchObject([{ aliases: ['Foo.bar'] }])
})

test('names resolve only to running containers', () => {
  const [table] = planBridgeTables(
    [app],
    [container('a', 2, 'running'), container('b', 3, 'exited')],
  )

  expect([...(table?.endpoints.values() ?? [])]).toMatchObject([
    { id: 'a', name: 'name-a', addresses: ['172.20.0.2'], serving: true },
    { id: 'b', name: '', addresses: ['172.20.0.3'], serving: false },
  ])
  expect([...(table?.services.values() ?? [])]).toMatchObject([{ name: 'web', aliases: ['a'] }])
})
