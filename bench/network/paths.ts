/**
 * Sets up five network paths to a server on another host:
 * - through the service's virtual IP
 * - through the task's own address
 * - through the task's own address on an encrypted network
 * - through a plain VXLAN link without a bridge or firewall rules, as the baseline
 * - through a published port. This client is outside the cluster, and connects through the ingress
 *   network on a host that does not run the server.
 */
import { execFileSync } from 'node:child_process'
import { type Net, netnsOf } from '../../deploy/quickstart/hosts.ts'
import type { NetworkTable } from '../../engine/network/swarm/network-table.ts'
import { emptyNetworkService } from '../../proto/gen/dispatcher.ts'
import { emptyIpamConfig } from '../../proto/gen/specs.ts'
import { emptyPortConfig } from '../../proto/gen/types.ts'
import { network } from '../../test/build.ts'
import {
  attach,
  type Member,
  newMember,
  newTable,
  setTables,
  type ToldHost,
} from '../../test/e2e/told-hosts.ts'
import { ECHO_PORT, type Path, THROUGHPUT_PORT } from './load.ts'

const MTU = 1_450
const ENCRYPTED_MTU = 1_370
const VXLAN_PORT = 4_789
const PLAIN_VNI = 1_049_100

export type Paths = {
  readonly virtual: Path
  readonly direct: Path
  readonly encrypted: Path
  readonly plain: Path
  readonly published: Path
  /** The network namespaces where the benchmark must start servers. */
  readonly servers: readonly string[]
}

export async function openPaths(
  net: Net,
  [near, far]: readonly [ToldHost, ToldHost],
): Promise<Paths> {
  const front = { host: far, networkId: 'front' }
  const [caller, server, published] = [
    newMember({ ...front, host: near }, { id: 'caller', addresses: ['10.9.0.2'], serviceId: '' }),
    newMember(front, { id: 'server', addresses: ['10.9.0.3'], serviceId: 'web' }),
    newMember(
      { host: far, networkId: 'ingress' },
      { id: 'published', addresses: ['10.9.1.3'], serviceId: 'web' },
    ),
  ]
  const ends = [near, far].map((host, at) =>
    newMember(
      { host, networkId: 'ingress' },
      { id: host.address, addresses: [`10.9.1.${101 + at}`], serviceId: '' },
    ),
  )
  const members = [caller, server, published, ...ends]
  const ports = [THROUGHPUT_PORT, ECHO_PORT].map((port) => ({
    ...emptyPortConfig,
    publishedPort: port,
    targetPort: port,
  }))
  const web = { ...emptyNetworkService, id: 'web', name: 'web' }
  const tables = [
    newTable(newNetwork('front', 0), members, [{ ...web, virtualIps: ['10.9.0.200'] }]),
    newTable(newNetwork('ingress', 1), members, [{ ...web, ports }]),
  ]
  await Promise.all([near, far].map((host) => setTables(host, tables)))
  const [from = '', ...servers] = await Promise.all([caller, server, published].map(attach))
  const [secretFrom = '', secretServer = ''] = await openEncrypted([near, far], tables)
  const [plainFrom, plainServer] = makePlainTunnel(net, [near, far])
  return {
    virtual: { name: 'virtual IP', from, address: '10.9.0.200' },
    direct: { name: 'direct address', from, address: '10.9.0.3' },
    encrypted: { name: 'encrypted network', from: secretFrom, address: '10.9.3.3' },
    plain: { name: 'VXLAN without a bridge', from: plainFrom, address: '10.9.2.2' },
    published: { name: 'published port', from: netnsOf(net, 'net'), address: near.address },
    servers: [...servers, secretServer, plainServer],
  }
}

/** Adds an encrypted network with a task on each host, and returns the tasks' namespaces. */
async function openEncrypted(
  hosts: readonly ToldHost[],
  others: readonly NetworkTable[],
): Promise<readonly string[]> {
  const secret = { ...newNetwork('secret', 3), mtu: ENCRYPTED_MTU, keyGeneration: 1 }
  const tell = async (): Promise<readonly Member[]> => {
    const members = hosts.map((host, at) => {
      const task = { id: `secret${at}`, addresses: [`10.9.3.${2 + at}`], serviceId: '' }
      const member = newMember({ host, networkId: secret.id }, task)
      const path = { nodeId: host.address, keys: host.host.describePaths().keys }
      return { ...member, endpoint: { ...member.endpoint, path } }
    })
    const tables = [...others, newTable(secret, members, [])]
    await Promise.all(hosts.map((host) => setTables(host, tables)))
    return members
  }
  // A host makes its keys when it first gets the network. The second table passes them on.
  await tell()
  return Promise.all((await tell()).map(attach))
}

function newNetwork(id: string, number: number): ReturnType<typeof network> {
  const ipam = [{ ...emptyIpamConfig, subnet: `10.9.${number}.0/24`, gateway: `10.9.${number}.1` }]
  return network({
    id,
    vni: 1_048_600 + number,
    mtu: MTU,
    ipam,
    spec: {
      ingress: id === 'ingress',
      options: new Map(id === 'secret' ? [['encrypted', '']] : []),
    },
  })
}

/**
 * Creates two network namespaces and connects them by VXLAN, without a bridge or firewall rules.
 * The benchmark's cleanup removes them.
 */
function makePlainTunnel(
  net: Net,
  [near, far]: readonly [ToldHost, ToldHost],
): readonly [string, string] {
  const makeEnd = (own: ToldHost, other: ToldHost, last: number): string => {
    const namespace = netnsOf(net, `plain${last}`)
    const run = (command: string): void => void execFileSync('ip', command.split(' '))
    run(`netns add ${namespace}`)
    run(
      `-n ${own.namespace} link add plain0 netns ${namespace} mtu ${MTU} type vxlan id ${PLAIN_VNI} dstport ${VXLAN_PORT} local ${own.address} remote ${other.address}`,
    )
    run(`-n ${namespace} address add 10.9.2.${last}/24 dev plain0`)
    run(`-n ${namespace} link set plain0 up`)
    return namespace
  }
  return [makeEnd(near, far, 1), makeEnd(far, near, 2)]
}
