/**
 * Generates invalid network tables like those that a faulty manager might send, with addresses that
 * are empty, malformed, duplicated or in the wrong family. Tests check how a node handles them.
 */
import * as fc from 'fast-check'
import type { NetworkTable } from '../engine/network/swarm/network-table.ts'
import { type Endpoint, emptyEndpoint, emptyNetworkService } from '../proto/gen/dispatcher.ts'
import { emptyIpamConfig } from '../proto/gen/specs.ts'
import { emptyPortConfig } from '../proto/gen/types.ts'
import { network } from './build.ts'

const STRANGE = [
  '',
  ' ',
  '0.0.0.0',
  '010.0.1.4',
  '10.0.1.4/24',
  '10.0.1.256',
  '224.0.0.1',
  '10.0.1.4\nlink delete eth0',
  '10.0.1.5, 10.0.1.6',
  '::',
  'FD00::4',
  'fd00:0::4',
  '::ffff:10.0.1.4',
  'fe80::1%eth0',
  'node-2',
]

const last = fc.integer({ min: 2, max: 9 })
const address = fc.oneof(
  last.map((each) => `10.0.1.${each}`),
  last.map((each) => `fd00::${each}`),
  fc.constantFrom(...STRANGE),
)
const nodeAddr = fc.oneof(
  fc.constantFrom('192.0.2.1', '192.0.2.2', '192.0.2.3', '2001:db8::2'),
  address,
)
const port = fc.record({
  publishedPort: fc.constantFrom(0, 80, 81, 70_000),
  targetPort: fc.constantFrom(0, 80, 65_536),
  protocol: fc.constantFrom('tcp' as const, 'udp' as const, 'sctp' as const),
  preserveSource: fc.boolean(),
  address: fc.constantFrom('', '', '192.0.2.1', '192.0.2.77', 'nonsense'),
})

/**
 * Generates a network endpoint: the IP addresses of one task. The task can be on the local node or
 * on a remote node.
 */
const endpoint = fc.record({
  id: last.map((each) => `t${each}`),
  nodeAddr,
  serving: fc.boolean(),
  lost: fc.boolean(),
  addresses: fc.array(address, { maxLength: 3 }),
  serviceId: fc.constantFrom('s1', 's2', 's3'),
})

const service = fc.record({
  id: fc.constantFrom('s1', 's2', 's3'),
  virtualIps: fc.array(address, { maxLength: 3 }),
  ports: fc.array(port, { maxLength: 3 }),
})

/**
 * Generates the network tables that a manager sends to a node, which list each network's endpoints
 * and services. There are two networks: the ingress network, where node `n1` has an address, and
 * one other network.
 */
export const strangeTables: fc.Arbitrary<readonly NetworkTable[]> = fc
  .tuple(newTables('front'), newTables('ingress'))
  .map((tables) => tables)

function newTables(id: string): fc.Arbitrary<NetworkTable> {
  const isIngress = id === 'ingress'
  const own: Endpoint = {
    ...emptyEndpoint,
    id: 'n1',
    nodeAddr: '192.0.2.1',
    addresses: ['10.0.1.200'],
  }
  return fc
    .record({
      endpoints: fc.array(endpoint, { maxLength: 6 }),
      services: fc.array(service, { maxLength: 4 }),
      gateway: fc.oneof(fc.constant('10.0.1.1'), address),
    })
    .map(({ endpoints, services, gateway }) => ({
      network: network({
        id,
        vni: 1_048_576 + id.length,
        mtu: 1_450,
        spec: { ingress: isIngress },
        ipam: [{ ...emptyIpamConfig, subnet: '10.0.1.0/24', gateway }],
      }),
      endpoints: new Map(
        [
          ...endpoints.map((each) => ({ ...emptyEndpoint, ...each })),
          ...(isIngress ? [own] : []),
        ].map((each) => [each.id, each]),
      ),
      services: new Map(
        services.map((each) => [
          each.id,
          {
            ...emptyNetworkService,
            ...each,
            name: each.id,
            ports: each.ports.map((one) => ({ ...emptyPortConfig, ...one })),
          },
        ]),
      ),
    }))
}
