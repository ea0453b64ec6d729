/**
 * Tests the comparison of three views of a network: the managers', the agent's and the kernel's.
 * Each difference must be detected and attributed to the side that is out of date.
 */
import { expect, test } from 'vitest'
import { emptyEndpoint, emptyNetworkService } from '../../../proto/gen/dispatcher.ts'
import { emptyIpamConfig } from '../../../proto/gen/specs.ts'
import { network } from '../../../test/build.ts'
import type { Segment } from '../segment.ts'
import { newSegmentTable } from '../segment-table.ts'
import type { NetworkTable } from '../swarm/network-table.ts'
import { compareNetwork, type NetworkState, readVirtualIps } from './comparison.ts'

/**
 * Returns the endpoint table of a network with two tasks. One task is on this node. The other task
 * is on another node and accepts connections.
 */
function table(lasts: readonly number[] = [2, 3]): NetworkTable {
  const endpoints = lasts.map((last) => ({
    ...emptyEndpoint,
    id: `t${last}`,
    addresses: [`10.0.1.${last}`],
    serviceId: 'web',
    nodeAddr: last === 2 ? '192.0.2.1' : '192.0.2.2',
    serving: last === 3,
  }))
  const web = { ...emptyNetworkService, id: 'web', name: 'web', virtualIps: ['10.0.1.9'] }
  const ipam = [{ ...emptyIpamConfig, subnet: '10.0.1.0/24' }]
  return {
    network: network({ id: 'front', vni: 7, ipam }),
    endpoints: new Map(endpoints.map((each) => [each.id, each])),
    services: new Map([['web', web]]),
  }
}

const MAC = '02:42:0a:00:01:03'
const segment: Segment = {
  networkId: 'front',
  mtu: 1_450,
  tunnel: { vni: 7, port: 4_789, local: '192.0.2.1', isEncrypted: false },
  forwards: new Map([[MAC, '192.0.2.2']]),
  neighbours: new Map([['10.0.1.3', MAC]]),
  setup: '',
  subnets: [],
}
const part = { segment, links: [{ addresses: ['10.0.1.2/24'] }] }
const kernelIps = new Map([['10.0.1.9', ['10.0.1.3']]])

function compare(state: Partial<NetworkState>): ReturnType<typeof compareNetwork> {
  const given = { wanted: table(), table: table(), planned: part, found: part, kernelIps }
  return compareNetwork({ networkId: 'front', ...given, ...state })
}

test('expected entries are reported as present in agent and kernel', () => {
  const { endpoints, virtualIps, differences } = compare({})

  const here = { agent: true, kernel: true }
  expect(differences).toEqual([])
  expect(endpoints).toEqual([
    { address: '10.0.1.2', mac: '02:42:0a:00:01:02', nodeAddr: '192.0.2.1', ...here },
    { address: '10.0.1.3', mac: MAC, nodeAddr: '192.0.2.2', ...here },
  ])
  expect(virtualIps).toEqual([{ address: '10.0.1.9', backends: ['10.0.1.3'], ...here }])
})

const bare = { ...segment, forwards: new Map(), neighbours: new Map() }
const lost = { ...segment, forwards: new Map() }

test.each<readonly [string, Partial<NetworkState>, readonly string[]]>([
  ['an agent that was not told', { wanted: table([2, 3, 4]) }, ['agent missing endpoint 10.0.1.4']],
  [
    'an agent that was not told of an end',
    { wanted: table([2, 3]), table: table([2, 3, 4]) },
    ['agent surplus endpoint 10.0.1.4'],
  ],
  [
    'entries that somebody deleted',
    { found: { ...part, segment: bare } },
    ['kernel missing endpoint 10.0.1.3'],
  ],
  ['half of an entry', { found: { ...part, segment: lost } }, ['kernel other endpoint 10.0.1.3']],
  [
    'a task without its link',
    { found: { segment, links: [] } },
    ['kernel missing endpoint 10.0.1.2'],
  ],
  ['a table that was flushed', { kernelIps: new Map() }, ['kernel missing virtual IP 10.0.1.9']],
  [
    'no task here',
    {
      kernelIps: undefined,
      planned: { segment: undefined, links: [] },
      found: { segment: undefined, links: [] },
    },
    [],
  ],
])('%s', (_, state, wanted) => {
  const { differences } = compare(state)

  expect(
    differences.map(({ kernel, kind, entry }) => `${kernel ? 'kernel' : 'agent'} ${kind} ${entry}`),
  ).toEqual(wanted)
})

test('readVirtualIps() finds what newSegmentTable() wrote', () => {
  const virtualIps = [
    { address: '10.0.1.9', backends: ['10.0.1.3', '10.0.1.4'] },
    { address: 'fd00::9', backends: ['fd00::3'] },
    { address: '10.0.1.8', backends: [] },
  ]

  const found = readVirtualIps(newSegmentTable(virtualIps, ['10.0.1.1']).text)
  expect(found).toEqual(new Map(virtualIps.map(({ address, backends }) => [address, backends])))
})
