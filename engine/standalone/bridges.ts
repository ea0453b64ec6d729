/**
 * Manages the node-local networks that users create with `docker network create`. They use the
 * `bridge` or `macvlan` driver, and only `docker run` containers can join them.
 * `engine/standalone/model/bridge-rules.ts` defines the rules for their addresses and names.
 */

import { MTU_OPTION } from '../../lib/docker/network-options.ts'
import { SwarmError } from '../../lib/errors.ts'
import { systemRandom } from '../../lib/io/random.ts'
import { emptyMeta, emptyNetwork, type Network } from '../../proto/gen/objects.ts'
import type { NetworkSpec } from '../../proto/gen/specs.ts'
import type { StandaloneContainer } from '../../proto/gen/standalone.ts'
import { isStandaloneId } from '../../rules/standalone-id.ts'
import type { StandaloneRuntime } from '../runtime/runtime.ts'
import { newBridgeIpams, planBridgeTables } from './model/bridge-rules.ts'
import { newHexId } from './new-container.ts'
import type { RecordFiles } from './record-files.ts'

/**
 * The first network identifier (VNI) for node-local networks. Swarm networks get only lower
 * numbers, so the two never collide.
 */
const VNI_FIRST = 0xf0_00_00
const VNI_COUNT = 0x0f_ff_ff
const MTU = 1_500

export type BridgesOptions = {
  readonly runtime: Pick<StandaloneRuntime, 'routes' | 'bridge' | 'setNetworks'>
  readonly files: RecordFiles<Network>
}

export class Bridges {
  readonly #options: BridgesOptions
  readonly #networks: Map<string, Network>

  constructor(options: BridgesOptions) {
    this.#options = options
    this.#networks = new Map(options.files.load().records.map((network) => [network.id, network]))
  }

  list(): readonly Network[] {
    return [...this.#networks.values()]
  }

  get(id: string): Network {
    const network = this.#networks.get(id)
    if (network !== undefined) return network
    throw new SwarmError('not-found', `network ${id} not found`)
  }

  /**
   * Creates a node-local network whose subnet overlaps no existing network. The caller must ensure
   * that the name is unused.
   *
   * `containers` lists all containers on this node. The new subnet also avoids their addresses on
   * networks whose saved state is damaged.
   */
  create(spec: NetworkSpec, containers: readonly StandaloneContainer[]): Network {
    const { runtime, files } = this.#options
    const known = this.list()
    const unreadable = containers
      .flatMap(({ task }) => task?.networks ?? [])
      .filter(({ networkId }) => isStandaloneId(networkId) && !this.#networks.has(networkId))
    const taken = [
      ...known.flatMap(({ ipam }) => ipam.map(({ subnet }) => subnet)),
      ...unreadable.flatMap(({ addresses }) => addresses),
    ]
    const id = newHexId(systemRandom)
    const { bridge, routes } = runtime
    const ipam = newBridgeIpams(spec, { taken: [...taken, bridge.subnet], routes, digits: id })
    const network: Network = {
      ...emptyNetwork,
      id,
      spec: { ...spec, ipv6: ipam.length > 1 },
      ipam,
      meta: { ...emptyMeta, createdMs: Date.now() },
      mtu: Number(spec.options.get(MTU_OPTION) ?? MTU),
      vni: newVni(known),
    }
    files.save(network)
    this.#networks.set(network.id, network)
    return network
  }

  remove(id: string): void {
    this.get(id)
    this.#options.files.remove(id)
    this.#networks.delete(id)
  }

  /**
   * Sets up these containers' networks on the host, and updates the DNS names that the containers
   * use to reach each other.
   */
  async apply(containers: readonly StandaloneContainer[]): Promise<void> {
    const tables = planBridgeTables(this.list(), containers)
    const nameServers = new Map(
      containers.map(({ id, task }) => [id, task?.spec?.container?.dns?.nameservers ?? []]),
    )
    const links = new Map(
      containers.map(({ id, endpoints }) => [id, endpoints.flatMap((each) => each.links)]),
    )
    await this.#options.runtime.setNetworks({ tables, nameServers, links })
  }
}

function newVni(known: readonly Network[]): number {
  for (;;) {
    const vni = VNI_FIRST + systemRandom.integer(VNI_COUNT)
    if (known.every((network) => network.vni !== vni)) return vni
  }
}
