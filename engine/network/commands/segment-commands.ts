/**
 * Generates the `ip` and `bridge` commands that configure segments. A segment is one network's
 * Linux namespace on this host. It contains a bridge `br0`, a VXLAN device `vx0` and NAT rules for
 * load balancing (`engine/network/segment-table.ts`). NAT must see both requests and replies, so
 * unicast packets are routed instead of bridged. Broadcasts and multicasts never leave the host.
 *
 * The VXLAN device answers ARP and neighbor requests itself (`nolearning proxy`). It uses only
 * address data from the managers, so no task can hijack another task's traffic. The VXLAN socket is
 * normally in the host's namespace. For an encrypted network, the socket is in a namespace that
 * only WireGuard can reach, so that unencrypted packets cannot enter.
 */
import { defined } from '../../../lib/assert.ts'
import { withoutPrefixLength } from '../../../lib/cidr.ts'
import { macOf } from '../../../lib/mac.ts'
import { isStandaloneId } from '../../../rules/standalone-id.ts'
import type { EndpointsChange, NetworkChange, PresentLink, SegmentLinkChange } from '../change.ts'
import {
  disableIpv6,
  formatLinkAdd,
  type NetworkCommand,
  type RunCommand,
  run,
  runBatch,
  runIn,
  runSysctls,
  tryRun,
} from '../command.ts'
import {
  formatSettingsMark,
  isSettingsMark,
  listLinkLocal,
  parseSettingsMark,
} from '../interface-settings.ts'
import { taskLinkName } from '../names.ts'
import type { Tunnel } from '../segment.ts'
import { BRIDGE, listTaskRoutes, SEGMENT_MAC, setUpSegment, TUNNEL } from '../segment-setup.ts'
import type { SegmentLink } from '../task-link.ts'

/**
 * The two interfaces in a network's namespace that need neighbor (ARP) entries. The VXLAN device
 * needs them to answer ARP requests. The bridge needs them to deliver the packets that the
 * namespace routes.
 */
export const NEIGHBOUR_LINKS: readonly string[] = [TUNNEL, BRIDGE]

type SegmentChange = Extract<
  NetworkChange,
  {
    readonly kind:
      | 'add-segment'
      | 'set-up-segment'
      | 'remove-segment'
      | 'set-tunnel'
      | 'set-endpoints'
      | 'remove-segment-link'
  }
>

export function formatSegmentChange(change: SegmentChange): readonly NetworkCommand[] {
  const { namespace } = change
  switch (change.kind) {
    case 'add-segment':
      return [
        run(['ip', 'netns', 'add', namespace]),
        run([
          ...['ip', '-n', namespace, 'link', 'add', BRIDGE],
          ...['address', SEGMENT_MAC, 'type', 'bridge', 'mcast_snooping', '0'],
        ]),
      ]
    case 'set-up-segment':
      // The setup ends with its mark, so an interrupted one is repeated with these routes.
      return [
        ...(change.present ?? []).map((link) => addRoutes(link, listTaskRoutes(change.subnets))),
        ...setUpSegment(namespace, change.subnets),
      ]
    case 'remove-segment':
      // Delete the VXLAN device before its namespace. The kernel destroys namespaces
      // asynchronously, so the VXLAN id would otherwise stay in use for a while.
      return [
        tryRun(['ip', '-n', namespace, 'link', 'delete', TUNNEL]),
        tryRun(['ip', 'netns', 'delete', namespace]),
      ]
    case 'set-tunnel':
      return setTunnel(change)
    case 'set-endpoints':
      return setEndpoints(change)
    case 'remove-segment-link':
      return [tryRun(['ip', '-n', namespace, 'link', 'delete', change.link])]
    default:
      return change satisfies never
  }
}

/** The task may have just ended. */
function addRoutes({ namespace, network }: PresentLink, routes: readonly string[]): RunCommand {
  return { ...runBatch(['ip', '-n', namespace], formatRoutes(network, routes)), mayFail: true }
}

function formatRoutes(network: SegmentLink, routes: readonly string[]): readonly string[] {
  return routes.map((subnet) => `route replace ${subnet} dev ${nameOf(network)}`)
}

function setTunnel({
  namespace,
  outside,
  tunnel,
  mtu,
  present = [],
}: Extract<NetworkChange, { readonly kind: 'set-tunnel' }>): readonly NetworkCommand[] {
  const { vni, port, local } = tunnel
  const mac = `02:43:${(vni.toString(16).padStart(8, '0').match(/../g) ?? []).join(':')}`
  return [
    // The segment's end keeps its size, because it must still take the packets that are under way.
    ...present.map((each) =>
      tryRun(['ip', '-n', each.namespace, 'link', 'set', nameOf(each.network), 'mtu', String(mtu)]),
    ),
    tryRun(['ip', '-n', namespace, 'link', 'delete', TUNNEL]),
    run([
      ...['ip', ...(outside === '' ? [] : ['-n', outside])],
      ...formatLinkAdd(TUNNEL, 0, namespace).split(' '),
      ...['address', mac, 'mtu', String(mtu)],
      ...['type', 'vxlan', 'id', String(vni), 'dstport', String(port)],
      ...(local === '' ? [] : ['local', local]),
      ...['nolearning', 'proxy'],
    ]),
    runBatch(
      ['ip', '-n', namespace],
      [
        `link set ${TUNNEL} addrgenmode none`,
        `link set ${TUNNEL} master ${BRIDGE}`,
        `link set ${TUNNEL} type bridge_slave learning off`,
        `link set ${TUNNEL} up`,
        `link set ${TUNNEL} alias ${formatTunnelMark(tunnel)}`,
      ],
    ),
  ]
}

/**
 * Returns commands that update a VXLAN device's forwarding (MAC to node) and ARP (IP to MAC)
 * entries. Removals come first, because a new entry may reuse an old entry's address.
 */
function setEndpoints(change: EndpointsChange): readonly NetworkCommand[] {
  const { namespace } = change
  const removedForwards = [...change.removedForwards].map(
    ([mac, node]) => `fdb delete ${mac} dev ${TUNNEL} dst ${node} self`,
  )
  // `ip` ends the batch at the first entry that is missing. Only the bridge loses its entries, so
  // the VXLAN device comes first.
  const removedNeighbours = NEIGHBOUR_LINKS.flatMap((link) =>
    change.removedNeighbours.map((address) => `neighbour delete ${address} dev ${link}`),
  )
  const forwards = [...change.forwards].map(
    ([mac, node]) => `fdb replace ${mac} dev ${TUNNEL} dst ${node} self permanent`,
  )
  const neighbours = [...change.neighbours].flatMap(([address, mac]) =>
    NEIGHBOUR_LINKS.map(
      (link) => `neighbour replace ${address} lladdr ${mac} dev ${link} nud permanent`,
    ),
  )
  const steps: readonly (readonly [string, readonly string[], boolean])[] = [
    ['bridge', removedForwards, true],
    ['ip', removedNeighbours, true],
    ['bridge', forwards, false],
    ['ip', neighbours, false],
  ]
  return steps
    .filter(([, lines]) => lines.length > 0)
    .map(([program, lines, mayFail]) => ({
      ...runBatch([program, '-n', namespace], lines),
      mayFail,
    }))
}

/**
 * Step 1 of connecting tasks to a network: creates the network links. Both ends of a link are
 * created directly in their target namespaces, because udev would modify them in the host's
 * namespace.
 */
export function formatSegmentLinks(changes: readonly SegmentLinkChange[]): RunCommand {
  return runBatch(
    ['ip'],
    changes.map(({ link, segment, namespace, network, mtu }) => {
      const { taskMac, segmentMac } = macsOf(network)
      return `${formatLinkAdd(nameOf(network), network.place, namespace)} address ${taskMac} mtu ${mtu} type veth peer name ${link} address ${segmentMac} mtu ${mtu} netns ${segment}`
    }),
  )
}

/**
 * Step 2 of connecting tasks to a network. Step 1 has created the veth pairs. This step configures
 * the interfaces inside a task's namespace.
 */
export function formatSegmentTaskSide(
  namespace: string,
  changes: readonly SegmentLinkChange[],
): readonly RunCommand[] {
  const lines = changes.flatMap(({ network, routes = [] }) => {
    const name = nameOf(network)
    return [
      `link set ${name} addrgenmode none`,
      // `nodad` turns off IPv6 duplicate address detection, which is not needed because the
      // managers never assign an address twice.
      ...[...network.addresses, ...listLinkLocal(network.settings)].map(
        (address) => `address add ${address} dev ${name}${address.includes(':') ? ' nodad' : ''}`,
      ),
      `link set ${name} up`,
      ...formatRoutes(network, routes),
    ]
  })
  const settings = changes.flatMap(({ network }) =>
    (network.options?.sysctls ?? []).map(({ folder, key, value }) => {
      return runSysctls(namespace, value, [`${folder}/${nameOf(network)}/${key}`])
    }),
  )
  const withoutIpv6 = changes
    .filter(
      ({ taskId, network }) => isStandaloneId(taskId) && !network.addresses.join().includes(':'),
    )
    .map(({ network }) => disableIpv6(namespace, nameOf(network)))
  return [runIn(namespace, lines), ...withoutIpv6, ...settings]
}

function nameOf({ place, options }: SegmentLink): string {
  return options?.name || taskLinkName(place)
}

/**
 * Step 3 of connecting tasks to a network: attaches each task's veth interface to the network's
 * bridge. The last command of this step gives each interface an alias (ifalias), which marks the
 * interface as complete.
 */
export function formatSegmentSide(
  segment: string,
  changes: readonly SegmentLinkChange[],
): readonly RunCommand[] {
  return [
    runBatch(
      ['ip', '-n', segment],
      changes.flatMap(({ link }) => [
        `link set ${link} addrgenmode none`,
        `link set ${link} master ${BRIDGE}`,
        `link set ${link} type bridge_slave learning off flood off`,
        `link set ${link} up`,
      ]),
    ),
    runBatch(
      ['bridge', '-n', segment],
      changes.map(
        ({ link, network }) => `fdb replace ${macsOf(network).taskMac} dev ${link} master static`,
      ),
    ),
    runBatch(
      ['ip', '-n', segment],
      changes.map(({ link, taskId, network }) => {
        const { place, addresses, settings } = network
        const alias = [taskId, place, ...addresses, ...formatSettingsMark(settings)].join(',')
        return `link set ${link} alias ${alias}`
      }),
    ),
  ]
}

/**
 * Parses the interface alias (ifalias) of the link between a task and a network. The alias is set
 * only once the link is fully configured. Returns undefined for any other text.
 */
export function findSegmentMark(
  alias: string,
): (Omit<SegmentLink, 'networkId'> & { readonly taskId: string }) | undefined {
  const [taskId, place, ...parts] = alias.split(',')
  if (taskId === undefined || place === undefined) return undefined
  const addresses = parts.filter((part) => !isSettingsMark(part))
  return { taskId, place: Number(place), addresses, ...parseSettingsMark(parts) }
}

const ENCRYPTED = 'encrypted'

function formatTunnelMark({ vni, port, local, isEncrypted }: Tunnel): string {
  return [vni, port, local, ...(isEncrypted ? [ENCRYPTED] : [])].join(',')
}

/**
 * Parses the alias (`ip link … alias`) that tsswarm sets on a VXLAN device once the device is fully
 * configured. Returns undefined for any other text.
 */
export function findTunnelMark(alias: string): Tunnel | undefined {
  const [vni, port, local, state] = alias.split(',')
  if (local === undefined) return undefined
  return { vni: Number(vni), port: Number(port), local, isEncrypted: state === ENCRYPTED }
}

function macsOf({ addresses, settings }: SegmentLink): {
  readonly taskMac: string
  readonly segmentMac: string
} {
  const address = addresses.map(withoutPrefixLength).find((each) => macOf(each))
  const derived = defined(
    macOf(address ?? ''),
    'a task has an IPv4 address on each of its networks',
  )
  return { taskMac: settings?.macAddress || derived, segmentMac: derived.replace('02:42', '06:42') }
}
