/**
 * Ingress: forwards connections from a published port on any node to the service's tasks. The host
 * forwards each connection to the sandbox, a namespace that is attached to the ingress network like
 * a task. The sandbox then forwards the connection to a task. The host itself has no route to the
 * ingress subnet, because such a route could hide a LAN with overlapping addresses.
 *
 * The sandbox applies source NAT, so that replies return through it. Replies are routed by packet
 * mark, because a client's address can lie inside the ingress subnet. If tasks must see the
 * client's address, the host bypasses the sandbox and forwards the port only to local tasks.
 */
import { findAddress, findSubnet, isInSubnet } from '../../lib/cidr.ts'
import type { Endpoint } from '../../proto/gen/dispatcher.ts'
import type { Network, NetworkAddress } from '../../proto/gen/objects.ts'
import type { PortConfig } from '../../proto/gen/types.ts'
import { type NetworkCommand, runIn, runSysctls, tryRun } from './command.ts'
import { NAMESPACE_TABLE } from './names.ts'
import { formatChain, formatHook, formatSet, type NftTable, newNftTable } from './nft-table.ts'
import type { PublishedPort } from './published.ts'
import type { NetworkTable } from './swarm/network-table.ts'
import { setTcpTimeouts } from './tcp-timeouts.ts'

/**
 * A pseudo task id for the ingress sandbox, the network namespace that forwards published ports. No
 * real task has this id.
 */
export const SANDBOX = 'ingress'

/**
 * The interface names in the ingress sandbox, the network namespace that forwards published ports
 * to tasks. The first interface is on the ingress network, and the second connects to the host.
 */
const [INSIDE, OUTSIDE] = ['eth0', 'eth1'] as const
const MARK = 1
const ROUTES = 100

export type Ingress = {
  /** This node's own addresses on the ingress network. */
  readonly end: NetworkAddress
  /** The published ports, sorted by protocol and number. */
  readonly ports: readonly IngressPort[]
}

export type IngressPort = Pick<PublishedPort, 'protocol' | 'publishedPort' | 'targetPort'> & {
  /** Sorted addresses of the tasks that accept connections to the port. */
  readonly backends: readonly string[]
}

/**
 * Returns the plan for the ingress sandbox, the namespace that forwards published ports. Returns
 * undefined if there is no ingress network, if this node has no address on it, or if no port is
 * published and the node is no router. An existing sandbox (`isOpen`) stays until the network's last
 * task has ended, because stopping tasks still have connections through it.
 */
export function planIngress(
  tables: readonly NetworkTable[],
  nodeId: string,
  isOpen = false,
  isRouter = false,
): Ingress | undefined {
  const table = tables.find(({ network }) => network.spec?.ingress === true)
  const own = table?.endpoints.get(nodeId)
  if (table === undefined || own === undefined) return undefined
  const ports = listPorts(table)
    .filter(({ config }) => !config.preserveSource)
    .map(({ config: { protocol, publishedPort, targetPort }, serving }) => ({
      protocol,
      publishedPort,
      targetPort,
      backends: listAddresses(serving),
    }))
  const isInUse = isOpen && [...table.endpoints.values()].some(({ serviceId }) => serviceId !== '')
  if (ports.length === 0 && !isInUse && !isRouter) return undefined
  const addresses = own.addresses.map((address) => withPrefix(address, table.network))
  return { end: { networkId: table.network.id, addresses }, ports }
}

/**
 * Returns the ingress ports (ports published on every node) that this host must open, keyed by
 * protocol and port number. Each port forwards to local tasks or to the ingress sandbox, a network
 * namespace that reaches tasks on any node. `addresses` gives the IP addresses of these targets.
 */
export function planIngressPorts(
  tables: readonly NetworkTable[],
  addresses: ReadonlyMap<string, string>,
): ReadonlyMap<string, Omit<PublishedPort, 'openOn'>> {
  const table = tables.find(({ network }) => network.spec?.ingress === true)
  const ports = table === undefined ? [] : listPorts(table)
  // If the ingress sandbox (the namespace that forwards connections to tasks) does not exist yet,
  // skip the ports that need it. It is created once the node has an address on the ingress network.
  const taken = ports.filter(({ config }) => config.preserveSource || addresses.has(SANDBOX))
  return new Map(
    taken.map(({ config, serving }) => {
      const { protocol, publishedPort, preserveSource } = config
      const takers = preserveSource ? serving.map(({ id }) => id) : [SANDBOX]
      return [
        `${SANDBOX}-${protocol}-${publishedPort}`,
        {
          protocol,
          publishedPort,
          preserveSource,
          targetPort: preserveSource ? config.targetPort : publishedPort,
          backends: takers.flatMap((id) => addresses.get(id) ?? []).sort(),
          hostAddress: config.address,
          hostInterface: config.interface,
          ...(config.isPrivate && { isPrivate: true }),
        },
      ]
    }),
  )
}

/**
 * Returns a published port for each port of the router. HAProxy listens in the ingress network
 * namespace. The host forwards connections there, so its firewall treats them like published ports.
 */
export function planRouterPorts(
  ports: readonly number[],
  sandbox: string | undefined,
): readonly PublishedPort[] {
  return (sandbox === undefined ? [] : ports).map((port) => ({
    protocol: 'tcp',
    publishedPort: port,
    targetPort: port,
    backends: [sandbox ?? ''],
    hostAddress: '',
    hostInterface: '',
    openOn: undefined,
    preserveSource: false,
  }))
}

/** A service that publishes one of the router's ports must not get the router's connections. */
export function withoutRouterPorts(
  ports: readonly IngressPort[],
  routerPorts: readonly number[],
): readonly IngressPort[] {
  return ports.filter(
    (port) => port.protocol !== 'tcp' || !routerPorts.includes(port.publishedPort),
  )
}

export function isIngressPortId(taskId: string): boolean {
  return taskId.startsWith(`${SANDBOX}-`)
}

export function newSandboxTable(ports: readonly IngressPort[]): NftTable {
  const served = ports.filter((port) => port.backends.length > 0)
  const chains = served.map((port) => {
    const map = port.backends.map((backend, at) => `${at} : ${backend} . ${port.targetPort}`)
    return formatChain(nameOf(port), [
      `meta l4proto ${port.protocol} dnat ip addr . port to numgen random mod ${map.length} map { ${map.join(', ')} }`,
    ])
  })
  const verdicts = formatSet(
    served.map((port) => `${port.protocol} . ${port.publishedPort} : goto ${nameOf(port)}`),
  )
  const body = [
    formatChain('remember', [
      'type filter hook prerouting priority mangle; policy accept;',
      `iifname ${OUTSIDE} ct state new ct mark set ${MARK}`,
      `iifname ${INSIDE} ct mark ${MARK} meta mark set ${MARK}`,
    ]),
    formatHook(
      'prerouting',
      'nat hook prerouting',
      verdicts === undefined ? [] : [`iifname ${OUTSIDE} meta l4proto . th dport vmap ${verdicts}`],
    ),
    ...chains,
    formatHook('postrouting', 'nat hook postrouting', [`oifname ${INSIDE} masquerade`]),
    // Tasks can reply to clients through this namespace (the ingress sandbox), but cannot open new
    // connections through it.
    formatHook('forward', 'filter hook forward', [`iifname ${INSIDE} ct state new drop`]),
    // The router answers through the host too, and tasks reach it only through the host.
    formatChain('answer', [
      'type route hook output priority mangle; policy accept;',
      `ct mark ${MARK} meta mark set ${MARK}`,
    ]),
    formatHook('input', 'filter hook input', [
      `iifname ${INSIDE} meta l4proto tcp ct state new drop`,
    ]),
  ]
  return newNftTable(NAMESPACE_TABLE, body.join(''))
}

/**
 * Returns commands that turn on packet forwarding in the ingress sandbox, the network namespace
 * that forwards published ports. The commands also set up routing, so that each reply leaves
 * through the interface that received the request.
 */
export function openSandbox(namespace: string, gateway: string): readonly NetworkCommand[] {
  const rule = ['fwmark', String(MARK), 'lookup', String(ROUTES)]
  return [
    runSysctls(namespace, '1', ['ipv4/ip_forward']),
    runSysctls(
      namespace,
      '0',
      ['all', OUTSIDE, INSIDE].map((link) => `ipv4/conf/${link}/rp_filter`),
    ),
    ...setTcpTimeouts(namespace),
    tryRun(['ip', '-n', namespace, 'rule', 'delete', ...rule]),
    runIn(namespace, [
      `rule add ${rule.join(' ')}`,
      `route replace default via ${gateway} dev ${OUTSIDE} table ${ROUTES}`,
    ]),
  ]
}

/**
 * Returns all ports that are published on every node, sorted by number and protocol. Each port has
 * a list of the tasks that accept connections to it.
 */
function listPorts({ services, endpoints }: NetworkTable): readonly {
  readonly config: PortConfig
  readonly serving: readonly Endpoint[]
}[] {
  const serving = Map.groupBy(
    [...endpoints.values()].filter((endpoint) => endpoint.serving),
    (endpoint) => endpoint.serviceId,
  )
  return [...services.values()]
    .flatMap(({ id, ports }) =>
      ports
        .filter(({ publishMode, publishedPort }) => publishMode === 'ingress' && publishedPort > 0)
        .map((config) => ({ config, serving: serving.get(id) ?? [] })),
    )
    .sort(
      ({ config: a }, { config: b }) =>
        a.publishedPort - b.publishedPort || (a.protocol < b.protocol ? -1 : 1),
    )
}

function listAddresses(endpoints: readonly Endpoint[]): readonly string[] {
  return endpoints
    .flatMap((endpoint) => endpoint.addresses)
    .filter((address) => findAddress(address)?.bits === 32)
    .sort()
}

function withPrefix(address: string, { ipam }: Network): string {
  const found = findAddress(address)
  const subnet = ipam
    .flatMap((config) => findSubnet(config.subnet) ?? [])
    .find((each) => found !== undefined && isInSubnet(found, each))
  return `${address}/${subnet?.prefixLength ?? found?.bits ?? 32}`
}

function nameOf({ protocol, publishedPort }: IngressPort): string {
  return `${protocol}-${publishedPort}`
}
