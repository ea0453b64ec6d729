/**
 * Converts networks to Docker's JSON, which has one format for the network routes and another for
 * networks embedded in a task. Also parses requests to create a network.
 */

import type { ConfigNetwork } from '../../engine/network/config-network.ts'
import { emptyNetwork, type Network, type NetworkAddress } from '../../proto/gen/objects.ts'
import {
  emptyAnnotations,
  emptyIpamConfig,
  emptyNetworkSpec,
  type IpamConfig,
  type NetworkSpec,
} from '../../proto/gen/specs.ts'
import { findNetworkPlugin } from '../../rules/plugins/drivers.ts'
import { formatTime, headOf } from './objects.ts'
import { annotationFields } from './service-spec.ts'
import {
  fieldsOf,
  flag,
  group,
  type JsonObject,
  labels,
  list,
  object,
  refine,
  type Shape,
  text,
  unsupported,
} from './shape.ts'

const VNI_OPTION = 'com.docker.network.driver.overlay.vxlanid_list'

const ofIpam = fieldsOf<IpamConfig>()
const ipamConfig: Shape<IpamConfig> = object(emptyIpamConfig, {
  Subnet: ofIpam.some('subnet', text),
  IPRange: ofIpam.some('range', text),
  Gateway: ofIpam.some('gateway', text),
  AuxiliaryAddresses: ofIpam.some('auxiliary', labels),
})
const ipamConfigs = list(ipamConfig)
const ipamDriver: Shape<string> = refine(text, (name) => name.replace(/^default$/, ''))

/**
 * A network that a client wants to create: either a swarm network, or a config-only network that
 * just holds settings on this node.
 */
export type WantedNetwork = NetworkSpec & {
  readonly isConfigOnly: boolean
  readonly scope: string
}

const ofNetwork = fieldsOf<WantedNetwork>()
export const wantedNetwork: Shape<WantedNetwork> = object<WantedNetwork>(
  { ...emptyNetworkSpec, annotations: emptyAnnotations, isConfigOnly: false, scope: '' },
  {
    ...annotationFields<WantedNetwork>(),
    Driver: ofNetwork.always('driver', text),
    Scope: ofNetwork.some('scope', text),
    Internal: ofNetwork.some('internal', flag),
    Attachable: ofNetwork.some('attachable', flag),
    Ingress: ofNetwork.some('ingress', flag),
    // `CheckDuplicate` asks Docker to check whether the name is already taken. It has no effect
    // here, because network names in a swarm are always unique.
    CheckDuplicate: unsupported(true),
    EnableIPv4: unsupported(true),
    EnableIPv6: ofNetwork.some('ipv6', flag),
    IPAM: group<WantedNetwork>({
      Driver: ofNetwork.some('ipamDriver', ipamDriver),
      Config: ofNetwork.some('ipam', ipamConfigs),
      Options: ofNetwork.some('ipamOptions', labels),
    }),
    ConfigOnly: ofNetwork.some('isConfigOnly', flag),
    ConfigFrom: group<WantedNetwork>({ Network: ofNetwork.some('configFrom', text) }),
    Options: ofNetwork.some('options', labels),
  },
)

export function networkToJson({
  id,
  meta,
  spec = emptyNetworkSpec,
  vni,
  ipam,
}: Network): JsonObject {
  return {
    Name: spec.annotations?.name ?? '',
    Id: id,
    Created: formatTime(meta?.createdMs ?? 0),
    Scope: 'swarm',
    Driver: spec.driver,
    EnableIPv4: true,
    EnableIPv6: spec.ipv6,
    IPAM: {
      Driver: spec.configFrom === '' ? spec.ipamDriver || 'default' : '',
      Options: spec.ipamOptions.size === 0 ? null : Object.fromEntries(spec.ipamOptions),
      Config: ipamConfigs.write(vni > 0 ? ipam : spec.ipam),
    },
    Internal: spec.internal,
    Attachable: spec.attachable,
    Ingress: spec.ingress,
    ConfigFrom: { Network: spec.configFrom },
    ConfigOnly: false,
    Containers: null,
    Options:
      spec.configFrom === ''
        ? {
            ...(!findNetworkPlugin(spec) && { [VNI_OPTION]: String(vni) }),
            ...Object.fromEntries(spec.options),
          }
        : null,
    Labels: Object.fromEntries(spec.annotations?.labels ?? []),
  }
}

export function configNetworkToJson(config: ConfigNetwork): JsonObject {
  const { id, name, createdMs, labels: own, options, ipam } = config
  return {
    Name: name,
    Id: id,
    Created: formatTime(createdMs),
    Scope: 'local',
    Driver: 'null',
    EnableIPv4: true,
    EnableIPv6: false,
    IPAM: {
      Driver: config.ipamDriver ?? 'default',
      Options: Object.fromEntries(config.ipamOptions ?? []),
      Config: ipamConfigs.write(ipam.subnet === '' ? [] : [ipam]),
    },
    Internal: false,
    Attachable: false,
    Ingress: false,
    ConfigFrom: { Network: '' },
    ConfigOnly: true,
    Containers: {},
    Options: Object.fromEntries(options),
    Labels: Object.fromEntries(own),
  }
}

/** Converts one of a task's networks to an entry in its `NetworksAttachments` field. */
export function attachmentToJson(
  network: Network | undefined,
  { addresses }: NetworkAddress,
): JsonObject {
  const { id, meta, spec = emptyNetworkSpec, vni, ipam } = network ?? emptyNetwork
  return {
    Network: {
      ...headOf({ id, meta }),
      Spec: {
        Name: spec.annotations?.name ?? '',
        Labels: Object.fromEntries(spec.annotations?.labels ?? []),
        DriverConfiguration: {
          Name: spec.driver,
          Options: spec.options.size === 0 ? undefined : Object.fromEntries(spec.options),
        },
        IPv6Enabled: spec.ipv6 || undefined,
        Internal: spec.internal || undefined,
        Attachable: spec.attachable || undefined,
        Ingress: spec.ingress || undefined,
        ConfigFrom: spec.configFrom === '' ? undefined : { Network: spec.configFrom },
        Scope: 'swarm',
      },
      DriverState: {
        Name: spec.driver,
        Options: vni > 0 ? { [VNI_OPTION]: String(vni) } : undefined,
      },
      IPAMOptions: {
        Driver: { Name: spec.ipamDriver || 'default' },
        Configs: ipam.map(({ subnet, gateway }) => ({ Subnet: subnet, Gateway: gateway })),
      },
    },
    Addresses: addresses,
  }
}
