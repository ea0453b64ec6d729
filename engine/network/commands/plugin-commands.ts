/**
 * Creates the `ip` commands for the interfaces that network plugins make. The plugin creates an
 * interface on the host, and these commands move it into the container and back.
 */
import type { PluginEndpoint, PluginLink, PluginRoute } from '../../../proto/gen/network-plugins.ts'
import { type RunCommand, run, runIn, runSysctls, tryRun } from '../command.ts'
import { isOnLan } from '../lan.ts'
import type { TaskLink } from '../task-link.ts'
import { REPLY_ROUTES } from './commands.ts'

export function plugIn(
  namespace: string,
  { addresses, macAddress }: PluginEndpoint,
  { source, name }: PluginLink,
  linkLocal: readonly string[],
): readonly RunCommand[] {
  if (source === '') return []
  return [
    run(['ip', 'link', 'set', 'dev', source, 'netns', namespace, 'name', name]),
    // The address may have belonged to another container a moment ago.
    runSysctls(namespace, '1', [`ipv4/conf/${name}/arp_notify`]),
    runIn(namespace, [
      ...(macAddress === '' ? [] : [`link set ${name} address ${macAddress}`]),
      ...[...addresses, ...linkLocal].map(
        (each) =>
          `address add ${each} ${each.includes(':') ? `dev ${name} nodad` : `brd + dev ${name}`}`,
      ),
      `link set ${name} up`,
    ]),
  ]
}

/**
 * Moves the interface back under its old name, where the plugin looks for it. `hostPid` is a
 * process in the host's namespace.
 */
export function unplug(
  namespace: string,
  { source, name }: PluginLink,
  hostPid: number,
): readonly RunCommand[] {
  if (source === '') return []
  const move = ['link', 'set', 'dev', name, 'netns', String(hostPid), 'name', source]
  return [tryRun(['ip', '-n', namespace, ...move])]
}

/**
 * Sets all routes that depend on a container's plugins. `wayOut` is the link with the default
 * route. Without one, that route leads through the host's `gateway`. A macvlan network keeps it.
 */
export function setPluginRoutes(
  namespace: string,
  task: TaskLink & { readonly gateway: string },
  links: readonly PluginLink[],
  wayOut: PluginLink | undefined,
): readonly RunCommand[] {
  const { address, gateway, networks, isConfined, isOnBridge } = task
  const listRoutes = (isWanted: (route: PluginRoute) => boolean): readonly string[] =>
    links.flatMap(({ routes, name, source }) =>
      routes.filter(isWanted).map(({ destination, nextHop }) => {
        const via = nextHop === '' ? '' : ` via ${nextHop}`
        return `route replace ${destination}${via}${source === '' ? '' : ` dev ${name}`}`
      }),
    )
  const hasDefault = !networks.some(isOnLan) && !isConfined
  const isClosed =
    !isOnBridge &&
    links.length > 0 &&
    links.filter((each) => each.isClosed).length >= networks.length
  const toHost = `route replace default via ${gateway} src ${address}`
  const rule = ['from', address, 'lookup', REPLY_ROUTES]
  const defaults = [
    `rule add ${rule.join(' ')}`,
    `${toHost} table ${REPLY_ROUTES}`,
    toHost,
    ...(isClosed ? ['route delete default'] : []),
    ...(wayOut?.gateways ?? []).map((each) => `route replace default via ${each}`),
  ]
  return [
    ...(hasDefault ? [tryRun(['ip', '-n', namespace, 'rule', 'delete', ...rule])] : []),
    runIn(namespace, [
      // A gateway may be reachable only through one of these routes.
      ...listRoutes(({ nextHop }) => nextHop === ''),
      ...(hasDefault ? defaults : []),
      ...listRoutes(({ nextHop }) => nextHop !== ''),
    ]),
  ].filter(({ input }) => input !== '\n')
}
