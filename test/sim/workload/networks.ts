/** Generates networks, and services that use them or publish ports through the ingress network. */
import type { SeededRandom } from '../../../lib/random.ts'
import type { View } from '../../../manager/store/view.ts'
import {
  type EndpointSpec,
  emptyAnnotations,
  emptyEndpointSpec,
  emptyNetworkAttachment,
  emptyNetworkSpec,
  type NetworkSpec,
  type ServiceSpec,
} from '../../../proto/gen/specs.ts'
import { emptyPortConfig, type PortConfig } from '../../../proto/gen/types.ts'
import { drawBy } from './draw.ts'
import { withLabel } from './specs.ts'

export const NETWORK_NAMES = ['front', 'back', 'data'] as const
/**
 * The pool of published ports. It is small, so that services compete for ports. 0 lets the cluster
 * choose.
 */
const PORTS = [9_000, 9_001, 9_002, 0, 0] as const

export function drawNetworkSpec(name: string, label: string, random: SeededRandom): NetworkSpec {
  return {
    ...emptyNetworkSpec,
    annotations: withLabel({ ...emptyAnnotations, name }, label),
    driver: 'overlay',
    internal: random.integer(4) === 0,
    ipv6: random.integer(4) === 0,
  }
}

/**
 * Attaches the service to a random subset of the existing networks. Sometimes also publishes a port
 * on all nodes.
 */
export function withNetworks(spec: ServiceSpec, view: View, random: SeededRandom): ServiceSpec {
  if (spec.task === undefined) return spec
  const draw = drawBy(random)
  const networks = [...view.networks.list()]
    .filter((network) => network.spec?.ingress !== true && random.integer(2) === 0)
    .map(({ id }) => ({ ...emptyNetworkAttachment, target: id, aliases: draw([], ['alias']) }))
  const own = spec.endpoint?.ports.filter((port) => port.publishMode === 'host') ?? []
  const port: PortConfig = {
    ...emptyPortConfig,
    protocol: draw('tcp', 'udp'),
    targetPort: draw(90, 91),
    publishedPort: draw(...PORTS),
    publishMode: 'ingress',
  }
  const isPublished = random.integer(3) === 0
  const mode = isPublished ? 'vip' : draw<EndpointSpec['mode']>('vip', 'vip', 'dnsrr')
  const endpoint = { ...emptyEndpointSpec, mode, ports: isPublished ? [...own, port] : own }
  return { ...spec, endpoint, task: { ...spec.task, networks } }
}
