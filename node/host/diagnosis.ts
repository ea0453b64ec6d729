/**
 * Examines this host's network for `tsswarm doctor`. The keeper (the daemon's helper process) reads
 * the kernel's state and tests connectivity to other nodes. The code in `engine/network` then
 * compares the results with the desired state, and finds the firewall rules that drop traffic.
 */

import { extname } from 'node:path'
import { fileURLToPath } from 'node:url'
import { inNamespace, runSysctls } from '../../engine/network/command.ts'
import {
  compareNetwork,
  type KernelPart,
  readVirtualIps,
} from '../../engine/network/diagnosis/comparison.ts'
import { findBarriers } from '../../engine/network/diagnosis/foreign-firewalls.ts'
import { linkPrefix, NAMESPACE_TABLE, segmentName, tableName } from '../../engine/network/names.ts'
import type { Segment } from '../../engine/network/segment.ts'
import type { NetworkTable } from '../../engine/network/swarm/network-table.ts'
import type { TaskLink } from '../../engine/network/task-link.ts'
import type { Diagnosis, ProbeEnd } from '../../engine/runtime/runtime.ts'
import type {
  Barrier,
  HeldNetwork,
  OpenProbe,
  ProbedPeer,
} from '../../proto/gen/container-streams.ts'
import { emptyEndpoint } from '../../proto/gen/dispatcher.ts'
import { emptyNetwork } from '../../proto/gen/objects.ts'
import { emptyIpamConfig, emptyNetworkSpec } from '../../proto/gen/specs.ts'
import { isEncrypted } from '../../rules/encryption.ts'
import { runOrThrow } from '../keeper/client/command-failure.ts'
import type { KeeperClient } from '../keeper/client/keeper-client.ts'
import { getVxlanPort, type HostNetwork } from './host-network.ts'
import { applyCommands } from './kernel.ts'
import { readChains } from './ruleset.ts'

export type HostDiagnosisOptions = {
  readonly keeper: KeeperClient
  readonly network: HostNetwork
  readonly hash: string
  readonly listTables: () => readonly NetworkTable[]
  readonly readFaults: Diagnosis['readFaults']
  readonly describeContainerd: Diagnosis['describeContainerd']
  readonly testFeatures: () => Promise<void>
  /** Takes the tasks of unreachable nodes out of load balancing, as this host does. */
  readonly skipUnreachable: (tables: readonly NetworkTable[]) => readonly NetworkTable[]
}

const PROBE_ID = 'doctor'
/**
 * The sysctl that rate-limits ICMP errors. Its default allows a burst of six and then one per
 * second. `tsswarm doctor` disables the limit on its temporary test endpoint, so that every test
 * packet gets an answer.
 */
const RATE_LIMIT = 'ipv4/icmp_ratelimit'
const here = fileURLToPath(import.meta.url)
/**
 * The path of the program that tests connectivity to other nodes. It has the same extension as this
 * file: `.ts` in a checkout, `.js` in a release.
 */
const REACH_WORKER = fileURLToPath(
  new URL(`../keeper/reachability-worker${extname(here)}`, import.meta.url),
)

export class HostDiagnosis implements Diagnosis {
  readonly readFaults: Diagnosis['readFaults']
  readonly describeContainerd: Diagnosis['describeContainerd']
  readonly #options: HostDiagnosisOptions

  constructor(options: HostDiagnosisOptions) {
    this.#options = options
    this.readFaults = options.readFaults
    this.describeContainerd = options.describeContainerd
  }

  async compareNetworks(
    told: readonly NetworkTable[],
    networkId: string,
  ): Promise<readonly HeldNetwork[]> {
    const { tables, segments, links, view } = await this.#options.network.observe()
    // A host that skips an unreachable node differs from the managers on purpose.
    const wanted = this.#options.skipUnreachable(told)
    const known = [...wanted, ...tables].map((table) => table.network.id)
    const ids = networkId === '' ? [...new Set(known)] : [networkId]
    const found = [...view.segmentLinks.values()]
    return Promise.all(
      ids.map(async (id) => {
        const own = links.filter(({ networks }) => networks.some((each) => each.networkId === id))
        const find = (list: readonly NetworkTable[]): NetworkTable | undefined =>
          list.find((table) => table.network.id === id)
        return compareNetwork({
          networkId: id,
          wanted: find(wanted),
          table: find(tables),
          planned: partOf(
            id,
            segments,
            own.map(({ networks }) => networks),
          ),
          found: partOf(id, view.segments, found),
          kernelIps: own.length === 0 ? undefined : await this.#readVirtualIps(id),
        })
      }),
    )
  }

  testFeatures(): Promise<void> {
    return this.#options.testFeatures()
  }

  async listBarriers(raftPort?: number): Promise<readonly Barrier[]> {
    const { keeper, listTables, hash } = this.#options
    const argv = ['nft', '--json', '--terse', 'list', 'ruleset']
    const stdout = await runOrThrow(keeper, argv)
    const chains = readChains(stdout, (table) => table === tableName(hash))
    const vxlanPort = getVxlanPort(listTables())
    const barriers = findBarriers(chains, linkPrefix(hash), vxlanPort, raftPort)
    const overlays = listTables().filter(({ network }) => network.vni > 0)
    const needsVxlan =
      overlays.length === 0 || overlays.some(({ network }) => !isEncrypted(network))
    return barriers.filter(({ traffic }) => traffic !== 'tunnel' || needsVxlan)
  }

  async openProbe(probe: OpenProbe): Promise<ProbeEnd> {
    const { keeper, network } = this.#options
    const own = probe.members.find(({ nodeId }) => nodeId === probe.ownId)
    const length = probe.subnet.split('/')[1] ?? ''
    const namespace = await network.openProbe(tableOf(probe), {
      networkId: PROBE_ID,
      addresses: [`${own?.address ?? ''}/${length}`],
    })
    await applyCommands(keeper, [runSysctls(namespace, '0', [RATE_LIMIT])])
    return {
      reach: (nodeIds) => this.#reach(namespace, probe, nodeIds),
      close: () => network.closeProbe(),
    }
  }

  async #reach(
    namespace: string,
    { mtu, members }: OpenProbe,
    nodeIds: readonly string[],
  ): Promise<readonly ProbedPeer[]> {
    const peers = members.filter(({ nodeId }) => nodeIds.includes(nodeId))
    if (peers.length === 0) return []
    const addresses = peers.map(({ address }) => address)
    const argv = [
      ...inNamespace(namespace),
      process.execPath,
      REACH_WORKER,
      String(mtu),
      ...addresses,
    ]
    const stdout = await runOrThrow(this.#options.keeper, argv)
    const longest = stdout.split('\n').map(Number)
    return peers.map(({ nodeId }, at) => ({ nodeId, largest: longest[at] ?? 0 }))
  }

  async #readVirtualIps(networkId: string): Promise<ReadonlyMap<string, readonly string[]>> {
    const { keeper, hash } = this.#options
    const list = ['nft', 'list', 'table', 'inet', NAMESPACE_TABLE]
    const argv = [...inNamespace(segmentName(hash, networkId)), ...list]
    return readVirtualIps((await keeper.run(argv)).stdout)
  }
}

function partOf(
  id: string,
  segments: readonly Segment[],
  links: readonly TaskLink['networks'][],
): KernelPart {
  return {
    segment: segments.find((segment) => segment.networkId === id),
    links: links.flat().filter(({ networkId }) => networkId === id),
  }
}

/**
 * Returns a description of the temporary network that `tsswarm doctor` uses to test connectivity.
 * The description has the same format as those that managers send. The network is marked internal,
 * so no traffic leaves it.
 */
function tableOf({ vni, port, mtu, members, subnet }: OpenProbe): NetworkTable {
  const spec = { ...emptyNetworkSpec, internal: true }
  const ends = members.map(({ nodeId, nodeAddr, address }) => ({
    ...emptyEndpoint,
    id: nodeId,
    nodeAddr,
    addresses: [address],
  }))
  return {
    network: {
      ...emptyNetwork,
      id: PROBE_ID,
      spec,
      vni,
      mtu,
      dataPathPort: port,
      ipam: [{ ...emptyIpamConfig, subnet }],
    },
    endpoints: new Map(ends.map((end) => [end.id, end])),
    services: new Map(),
  }
}
