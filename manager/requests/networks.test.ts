/**
 * Tests creating and removing networks, and the rules for a service's networks and published ports.
 * Each test also checks the error message.
 */

import { expect, test } from 'vitest'
import { newConfigNetwork } from '../../api/swarm/config-networks.ts'
import { newSeededRandom } from '../../lib/random.ts'
import { emptyCaller } from '../../proto/gen/control.ts'
import {
  emptyIpamConfig,
  emptyNetworkAttachment,
  emptyNetworkSpec,
  emptyServiceSpec,
  type IpamConfig,
  type NetworkSpec,
  type ServiceSpec,
} from '../../proto/gen/specs.ts'
import { emptyPortConfig, type PortConfig } from '../../proto/gen/types.ts'
import { cluster, network, node, type Part, service, storeWith, task } from '../../test/build.ts'
import { findUnmetDemand, listNetworkDemands } from '../model/demands.ts'
import type { HandlerContext } from '../store/handler.ts'
import { handleNetworkCreate, handleNetworkRemove, handleNetworkRotateKeys } from './networks.ts'
import { checkPublished, resolveNetworks } from './validate-networks.ts'

const CONTEXT: HandlerContext = {
  now: 1_000,
  wallMs: 1_700_000_000_000,
  random: newSeededRandom(1),
  caller: emptyCaller,
  managers: [],
}
const port = (part: Partial<PortConfig>): PortConfig => ({
  ...emptyPortConfig,
  targetPort: 80,
  ...part,
})
const ingress = port({ publishedPort: 80, publishMode: 'ingress' })
const view = storeWith({
  networks: [
    network({ id: 'n1', spec: { annotations: { name: 'front' } } }),
    network({
      id: 'in',
      vni: 2,
      spec: { annotations: { name: 'ingress' }, ingress: true },
      ipam: [],
    } as Part<ReturnType<typeof network>>),
  ],
  services: [
    service({ id: 'web', spec: { endpoint: { ports: [ingress] } } }),
    service({
      id: 'db',
      spec: { endpoint: { ports: [port({ publishedPort: 5432, publishMode: 'host' })] } },
    }),
  ],
}).view()
const ipam = (part: Partial<IpamConfig>): IpamConfig => ({ ...emptyIpamConfig, ...part })

function create(part: Partial<NetworkSpec>, name = 'new') {
  const annotations = { name, labels: new Map<string, string>() }
  const spec = { ...emptyNetworkSpec, driver: 'overlay', annotations, ...part }
  return handleNetworkCreate(view, { spec }, CONTEXT)
}

test('a network is created as requested', () => {
  const config = ipam({ subnet: '10.9.0.0/16', range: '10.9.1.0/24', gateway: '10.9.0.9' })

  const { changes, reply } = create({ ipam: [config], internal: true })

  expect(changes).toMatchObject([
    { kind: 'create', object: { id: reply?.id, vni: 0, spec: { internal: true, ipam: [config] } } },
  ])
})

test.each<[string, Partial<NetworkSpec>, string?]>([
  ['network with name Front already exists', {}, 'Front'],
  ['operation is not permitted on predefined host network', {}, 'host'],
  ['name must be valid', {}, 'a b'],
  ['driver "ipvlan" is not supported in swarm mode', { driver: 'ipvlan' }],
  ['a macvlan network needs config-only networks', { driver: 'macvlan' }],
  ['cannot use config-only networks such as "c"', { configFrom: 'c' }],
  [
    'user specified configurations are not supported',
    { driver: 'macvlan', configFrom: 'c', ipam: [ipam({ subnet: '10.9.0.0/24' })] },
  ],
  [
    'network driver options are not supported',
    { driver: 'macvlan', configFrom: 'c', options: new Map([['parent', 'eth0']]) },
  ],
  ['cannot be internal', { driver: 'macvlan', configFrom: 'c', internal: true }],
  ['ingress network (in) is already present', { ingress: true }],
  ['option "a" is not supported', { options: new Map([['a', '']]) }],
  ['"no" is neither true nor false', { options: new Map([['encrypted', 'no']]) }],
  ['"9" is not a number from 576', { options: new Map([['com.docker.network.driver.mtu', '9']]) }],
  ['"x" is not a valid subnet', { ipam: [ipam({ subnet: 'x' })] }],
  [
    'range "10.8.0.0/24" is not a part of subnet',
    { ipam: [ipam({ subnet: '10.9.0.0/24', range: '10.8.0.0/24' })] },
  ],
  [
    'address "10.8.0.1" is not in',
    { ipam: [ipam({ subnet: '10.9.0.0/24', gateway: '10.8.0.1' })] },
  ],
  ['must have a length from /8 to /29', { ipam: [ipam({ subnet: '10.9.0.0/30' })] }],
  [
    'only one subnet of each family',
    { ipam: [ipam({ subnet: '10.9.0.0/24' }), ipam({ subnet: '10.8.0.0/24' })] },
  ],
  ['needs IPv6 to be enabled', { ipam: [ipam({ subnet: 'fd00::/64' })] }],
  [
    'has fewer addresses than the IPv4 one',
    { ipv6: true, ipam: [ipam({ subnet: 'fd00::/120' }), ipam({ subnet: '10.8.0.0/16' })] },
  ],
  [
    'Pool overlaps with other one on this address space: 10.0.0.0/16',
    { ipam: [ipam({ subnet: '10.0.0.0/16' })] },
  ],
])('refused: %s', (message, part, name) => {
  expect(() => create(part, name)).toThrow(message)
})

const site: NetworkSpec = {
  ...emptyNetworkSpec,
  annotations: { name: 'lan-config', labels: new Map() },
  options: new Map([['parent', 'eth0.100']]),
  ipam: [ipam({ subnet: '192.168.100.0/24', range: '192.168.100.64/26' })],
}

test('a config-only network contains a node’s settings for a network of its site', () => {
  expect(newConfigNetwork({ ...site, driver: 'bridge' })).toEqual({
    name: 'lan-config',
    labels: new Map(),
    options: site.options,
    ipam: site.ipam[0],
  })
})

test.each<[string, Partial<NetworkSpec>]>([
  ['has no driver "overlay"', { driver: 'overlay' }],
  ['cannot depend on another configuration network', { configFrom: 'c' }],
  ['can only contain network specific fields', { attachable: true }],
  ['option parent is missing', { options: new Map() }],
  ['"a b" is not a valid parent interface', { options: new Map([['parent', 'a b']]) }],
  ['option "mtu" is not supported', { options: new Map([['mtu', '1400']]) }],
  ['"x" must be one of bridge', { options: new Map([...site.options, ['macvlan_mode', 'x']]) }],
  ["the site's subnet is missing", { ipam: [] }],
  ['one IPv4 subnet, and no IPv6', { ipam: [ipam({ subnet: 'fd00::/64' })] }],
  ['is not a part of subnet', { ipam: [ipam({ subnet: '10.9.0.0/24', range: '10.8.0.0/24' })] }],
  ['must have a length from /8 to /30', { ipam: [ipam({ subnet: '10.9.0.0/31' })] }],
])('a config-only network is refused: %s', (message, part) => {
  expect(() => newConfigNetwork({ ...site, ...part })).toThrow(message)
})

test('a network in use is not removed', () => {
  const networks = [network({ id: 'n1' })]
  const attached = { networks: [{ ...emptyNetworkAttachment, target: 'n1' }] }
  const on = { networks: [{ networkId: 'n1', addresses: ['10.0.1.2/24'] }] }
  const remove = (world: Parameters<typeof storeWith>[0]) =>
    handleNetworkRemove(storeWith({ networks, ...world }).view(), { id: 'n1' }, CONTEXT)

  expect(() => remove({ services: [service({ id: 'a', spec: { task: attached } })] })).toThrow(
    /network n1 is in use by service /,
  )
  expect(() => remove({ tasks: [task({ id: 't', status: { state: 'running' }, ...on })] })).toThrow(
    'network n1 is in use by task service1.1.t',
  )
  expect(
    remove({ tasks: [task({ id: 't', status: { state: 'failed' }, ...on })] }).changes,
  ).toEqual([{ kind: 'remove', table: 'networks', id: 'n1' }])
  expect(() => handleNetworkRemove(view, { id: 'in' }, CONTEXT)).toThrow(
    /ingress network cannot be removed because service .* depends on it/,
  )
})

// Tests for the networks and published ports of services.

function specOf(targets: readonly string[], ports: readonly PortConfig[] = []): ServiceSpec {
  const networks = targets.map((target) => ({ ...emptyNetworkAttachment, target }))
  return service({ spec: { task: { networks }, endpoint: { ports } } }).spec ?? emptyServiceSpec
}

test('networks are stored by their ids, however they were named', () => {
  const targetOf = (target: string) =>
    resolveNetworks(view, specOf([target])).task?.networks[0]?.target

  expect(['front', 'n1', 'host'].map(targetOf)).toEqual(['n1', 'n1', 'host'])
})

test.each<[string, readonly string[], (readonly PortConfig[])?]>([
  ['network other not found', ['other']],
  ['cannot be explicitly attached to the ingress network "ingress"', ['ingress']],
  ['network "front" is given twice', ['front', 'n1']],
  ['the network "host" cannot be combined', ['host', 'front']],
  ['cannot be published with ingress mode', ['host'], [ingress]],
  ['choose where they listen', ['host'], [port({ publishMode: 'host', address: '::1' })]],
])('a service is refused: %s', (message, targets, ports) => {
  expect(() => resolveNetworks(view, specOf(targets, ports))).toThrow(message)
})

test.each<[string, PortConfig, string?]>([
  ["port '80' is already in use by service", ingress],
  ['as an ingress port', port({ publishedPort: 80, publishMode: 'host' })],
  ['as a host-published port', port({ publishedPort: 5432, publishMode: 'ingress' })],
  ['', ingress, 'web'],
  ['', port({ publishedPort: 5432, publishMode: 'host' })],
  ['', port({ publishedPort: 80, publishMode: 'ingress', protocol: 'udp' })],
  ['', port({ publishMode: 'ingress' })],
])('a port is published once in the swarm: %s', (message, wanted, own = '') => {
  const check = () => checkPublished(view, specOf([], [wanted]), own)

  if (message === '') expect(check).not.toThrow()
  else expect(check).toThrow(message)
})

test('keys of encrypted networks are not rotated again while nodes switch to the last ones', () => {
  const encrypted = network({ id: 'a', keyGeneration: 3, keySinceMs: 1_000 })
  const rotate = (now: number) =>
    handleNetworkRotateKeys(
      storeWith({ networks: [encrypted, network({ id: 'b' })] }).view(),
      {},
      { ...CONTEXT, now },
    )

  expect(() => handleNetworkRotateKeys(storeWith().view(), {}, CONTEXT)).toThrow(
    'there is no encrypted network',
  )
  expect(() => rotate(31_000)).toThrow('try again in 30 s')
  expect(rotate(61_000).changes).toMatchObject([
    { kind: 'update', object: { id: 'a', keyGeneration: 4, keySinceMs: 61_000 } },
  ])
})

test('without an ingress network no port is published on all nodes', () => {
  expect(() => checkPublished(storeWith().view(), specOf([], [ingress]), '')).toThrow(
    'service needs ingress network, but no ingress network is present',
  )
})

const FABRIC = { ...emptyNetworkSpec, annotations: site.annotations, driver: 'fabric' }
const nodeWith = (...types: readonly string[]) =>
  node({ id: 'h1', description: { plugins: types.map((type) => ({ type, name: 'fabric' })) } })

test.each<[string, Partial<NetworkSpec>]>([
  ['network plugin "other" not found on any node', { driver: 'other' }],
  ['"../fabric" is no name of a plugin', { ipamDriver: '../fabric' }],
  ['cannot be internal', { internal: true }],
  ['cannot be the ingress network', { ingress: true }],
  ['one IPv4 subnet, and no IPv6', { ipv6: true }],
  ['depends on a configuration network', { configFrom: 'site', ipamDriver: 'fabric' }],
  ['only an IPAM plugin takes options', { ipamOptions: new Map([['a', 'b']]) }],
  ['an overlay network cannot use "fabric"', { driver: 'overlay', ipamDriver: 'fabric' }],
  ['"null" needs a network plugin', { driver: 'macvlan', ipamDriver: 'null' }],
])("a plugin's network is refused: %s", (message, part) => {
  const store = storeWith({ clusters: [cluster()], nodes: [nodeWith('Network')] })
  const request = { spec: { ...FABRIC, ...part } }

  expect(() => handleNetworkCreate(store.view(), request, CONTEXT)).toThrow(message)
})

test("a task needs a node with both of its network's plugins", () => {
  const networks = listNetworkDemands([
    network({ id: 'n', spec: { ...FABRIC, ipamDriver: 'fabric' } }),
  ])
  const wanted = {
    constraints: [],
    networks,
    platforms: [],
    volumePlugins: [],
  }
  const nodes = [nodeWith('Network'), nodeWith('IPAM'), nodeWith('Network', 'IPAM')]

  expect(nodes.map((each) => findUnmetDemand(wanted, each))).toEqual([
    'network',
    'network',
    undefined,
  ])
})
