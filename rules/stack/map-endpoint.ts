/** Converts the networks and the published ports of a Compose service to the API's format. */

import { mapOrRefuse } from '../../lib/compose/faults/refusal-list.ts'
import { formatServiceName } from '../../lib/docker/names.ts'
import {
  findLenderName,
  INTERFACE_NAME_OPTION,
  NO_NETWORK,
} from '../../lib/docker/network-options.ts'
import { NETWORKS } from '../../lib/docker/spec-paths.ts'
import {
  at,
  compact,
  type Json,
  type JsonObject,
  listAt,
  objectAt,
  textAt,
  textsAt,
} from '../../lib/json/json.ts'
import { stripStack } from './export/names.ts'
import {
  nameOfObject,
  note,
  type Rule,
  refuse,
  type ServiceContext,
  type Setting,
  unlessEmpty,
} from './mapping.ts'
import { listImpliedAliases } from './service-aliases.ts'

export const mapNetworkMode: Rule = (value, context) => {
  if (value === 'host' && hasFixedAddress(context))
    note(
      context,
      'network_mode',
      "host cannot reach another service's ipv4_address, unlike under Docker Compose: use a published port on 127.0.0.1",
    )
  if (value === 'host' || value === NO_NETWORK) return [[NETWORKS, [{ Target: value }]]]
  // `network_mode: bridge` adds nothing to the spec. Even a task with no networks can make outbound
  // connections, like a container on Docker's bridge.
  if (value === 'bridge') return []
  // `map-shared-network.ts` adds this network.
  if (findLenderName(String(value)) !== undefined) return []
  const reason = `"${value}" is not supported: use host, none or service:NAME, or put the services on a network`
  throw refuse(context, ['network_mode'], reason)
}

function hasFixedAddress({ project }: ServiceContext): boolean {
  return Object.values(objectAt(project.model, 'services'))
    .flatMap((service) => Object.values(objectAt(service, 'networks')))
    .some((details) => textAt(details, 'ipv4_address') !== '')
}

export const mapNetworks: Rule = (value, context) => {
  const implied = listImpliedAliases(context)
  const attachments = Object.entries(objectAt(value)).map(([key, details]) =>
    toAttachment(key, details, implied, context),
  )
  return [[NETWORKS, attachments]]
}

function toAttachment(
  key: string,
  details: Json,
  implied: readonly string[],
  context: ServiceContext,
): JsonObject {
  const path = ['networks', key]
  const target = nameOfObject(context, 'networks', key)
  if (target === 'host') return { Target: target }
  for (const name of ['link_local_ips', 'mac_address'])
    if (at(details, name) !== undefined)
      throw refuse(context, [...path, name], 'nodes choose these addresses')
  for (const name of ['priority', 'gw_priority'])
    if (at(details, name) !== undefined)
      note(
        context,
        `networks.${key}.${name}`,
        'has no effect: tasks use a separate interface for outside traffic',
      )
  const network = at(context.project.model, 'networks', key)
  const hasIpv6 = at(network, 'enable_ipv6') === true || at(network, 'external') === true
  if (!hasIpv6 && at(details, 'ipv6_address') !== undefined)
    note(context, `networks.${key}.ipv6_address`, 'has no effect without enable_ipv6')
  const addresses = [
    textAt(details, 'ipv4_address'),
    hasIpv6 ? textAt(details, 'ipv6_address') : '',
  ]
  const interfaceName = textAt(details, 'interface_name')
  const options = {
    ...objectAt(details, 'driver_opts'),
    ...(interfaceName === '' ? {} : { [INTERFACE_NAME_OPTION]: interfaceName }),
  }
  const { name, stack, service } = context
  // An exported file has this key. It differs from the original one if that has dots.
  const exported = stripStack(formatServiceName(stack, name), stack)
  const names = [name, exported, textAt(service, 'container_name') || name]
  return compact({
    Target: target,
    Aliases: [...new Set([...names, ...textsAt(details, 'aliases'), ...implied])],
    Addresses: unlessEmpty(addresses.filter((address) => address !== '')),
    DriverOpts: unlessEmpty(options),
  })
}

/** Converts the published ports. A port with an IP address is bound only to that address. */
export const mapPorts: Rule = (value, context): readonly Setting[] => {
  const ports = mapOrRefuse(listAt(value), (port, index) => toPort(port, index, context))
  return [[['EndpointSpec', 'Ports'], ports]]
}

function toPort(port: Json, index: number, context: ServiceContext): JsonObject {
  const path = ['ports', String(index)]
  const published = textAt(port, 'published')
  if (published.includes('-'))
    throw refuse(
      context,
      path,
      `the range ${published} for one port is not supported: publish a single port, or omit it to get any free port`,
    )
  if (at(port, 'app_protocol') !== undefined) note(context, 'ports.app_protocol', 'has no effect')
  const address = textAt(port, 'host_ip')
  const isOwnSource = at(context.service, 'x-tsswarm', 'preserve_source') === true
  const mode = textAt(port, 'mode') || 'ingress'
  return compact({
    Name: at(port, 'name'),
    Protocol: at(port, 'protocol'),
    TargetPort: at(port, 'target'),
    PublishedPort: published === '' ? undefined : Number(published),
    PublishMode: mode,
    Address: ['', '0.0.0.0', '::'].includes(address) ? undefined : address,
    Interface: at(port, 'x-tsswarm', 'interface'),
    PreserveSource: isOwnSource && mode === 'ingress' ? true : undefined,
  })
}
