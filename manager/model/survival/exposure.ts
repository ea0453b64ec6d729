/** Judges the ports and routes of a service: who can reach them, also after the loss of a host. */

import type { Node, Service } from '../../../proto/gen/objects.ts'
import type { Route } from '../../../proto/gen/routes.ts'
import type { PortConfig } from '../../../proto/gen/types.ts'
import { nameOf } from '../../../proto/object-name.ts'
import { findPublicPorts, formatPublicPorts } from '../../../rules/docker/public-ports.ts'
import { isPublicAddress } from '../../../rules/public-address.ts'
import { endsTls, isAnyNode, needsExposedPort } from '../../../rules/routes/route.ts'
import { isGlobal } from '../mode.ts'
import { HOST_NETWORK, listPorts } from '../networks.ts'
import { nameOfNode } from '../node.ts'
import { getExposedPort, getRoutingSpec, listRoutes } from '../routes/routes.ts'
import { describeRoutes } from '../routes/sites.ts'
import { formatNames } from '../routes/status.ts'
import {
  DATABASE_PORTS,
  findPortDatabase,
  isOnHostNetwork,
  isOnLoopback,
  listOpenNodes,
} from '../specs/private-ports.ts'
import { judgeDiscovery } from './discovery.ts'
import { type Finding, fails, quote, toUpdate } from './finding.ts'
import type { Subject } from './restart.ts'
import { hasPublicAddress, type Survey } from './survey.ts'

const EVERYWHERE = 'all addresses of the hosts'

export function judgeExposure(survey: Survey, subject: Subject): readonly Finding[] {
  const ports = listPorts(subject.service)
  survey.spend(ports.length * (1 + subject.running.length))
  return [
    ...judgeRoutes(survey, subject.service),
    ...ports.flatMap((port) => judgePort(survey, subject, port)),
    ...judgeHostNetwork(survey, subject),
    ...judgeReach(subject.service),
    ...judgeDiscovery(survey, subject),
  ]
}

function judgeRoutes({ view, nodes, routers }: Survey, service: Service): readonly Finding[] {
  const open = describeRoutes(view, service).map((text) => ({ open: text }))
  if (open.length === 0 || nodes.length < 2) return open
  const { floatingAddress, trustedProxies, nodeLabel } = getRoutingSpec(view)
  if (routers.length < 2) {
    const weakness = {
      Kind: 'route',
      Message: 'fewer than two nodes answer for routes',
      Command: isAnyNode(nodeLabel)
        ? ''
        : `tsswarm node update --label-add ${quote(nodeLabel)} NODE`,
    }
    return [...open, { survival: { ...fails('no second router'), isRunning: true }, weakness }]
  }
  if (floatingAddress !== '')
    return [...open, { note: `A route survives only if its name points to ${floatingAddress}.` }]
  if (trustedProxies.length > 0)
    return [...open, { note: 'A route survives only if its load balancer checks the routers.' }]
  const weakness = {
    Kind: 'route',
    Message:
      "if a host fails, a route's DNS name may still point to it: point the name to a floating address",
    Command: 'tsswarm route update --floating-address ADDRESS',
  }
  return [...open, { caveat: 'but DNS does not follow', weakness }]
}

function judgePort(survey: Survey, subject: Subject, port: PortConfig): readonly Finding[] {
  const { service, running } = subject
  const { publishedPort, targetPort, protocol, publishMode, address } = port
  if (isOnLoopback(port)) return []
  const isHostMode = publishMode === 'host'
  const limit = port.interface || (['0.0.0.0', '::'].includes(address) ? '' : address)
  const exposed = isHostMode ? findPublicHost(survey, subject) : survey.publicNodes[0]
  const isPublic =
    !port.isPrivate && (limit === '' ? exposed !== undefined : isPublicAddress(address))
  const place = limit || (isPublic ? 'the internet' : EVERYWHERE)
  const shown = `${publishedPort || 'any port'}${protocol === 'tcp' ? '' : `/${protocol}`}`
  const found: Finding[] = [
    port.isPrivate
      ? judgePrivatePort(survey, service, shown, limit)
      : { open: `${shown} on ${place}` },
  ]
  const target = `target=${targetPort},protocol=${protocol}`
  const where = isPublic ? `the public address of ${limit || nameOfHost(exposed)}` : EVERYWHERE
  const database = findPortDatabase(service.spec?.task?.container, port)
  if (database !== undefined && !port.isPrivate && !isOnHostNetwork(service.spec)) {
    const text = `${nameOf(service)} opens port ${shown} of ${database} on ${isPublic ? where : place}`
    const named = findPublicPorts(service.spec?.annotations?.labels) ?? []
    if (named.includes(targetPort)) return [...found, { note: `${text}, as its public ports say.` }]
    const weakness = {
      Kind: 'database-port',
      Message: `${text}, also to clients from the internet: close it to them, and private clients still reach it`,
      IsSerious: isPublic,
      // A port stays private, so the Compose file needs no change.
      Command: toUpdate(service, ['--public-ports', formatPublicPorts(named)], '').Command,
    }
    return [...found, { weakness }]
  }
  const route = isPublic || limit === '' ? findBypassedRoute(survey, subject, port) : undefined
  if (route !== undefined)
    found.push({
      weakness: {
        Kind: 'plain-port',
        Message: `${nameOf(service)} also answers on port ${shown} of ${where}, without the HTTPS and the options of its route ${route.host}${route.path}`,
        IsSerious: isPublic,
        ...toUpdate(
          service,
          ['--publish-rm', isHostMode ? `${target},mode=host` : `${targetPort}`],
          `remove ${targetPort} from ports`,
        ),
      },
    })
  const isOnOne = new Set(running.map(({ nodeId }) => nodeId)).size === 1
  if (survey.nodes.length < 2) return found
  if (!isHostMode || isGlobal(service) || !isOnOne)
    return [...found, { note: 'The clients of a published port must try another host themselves.' }]
  const published = publishedPort === 0 ? target : `published=${publishedPort},${target}`
  const flags = ['--publish-rm', `${target},mode=host`, '--publish-add', published]
  const weakness = {
    Kind: 'host-port',
    Message: `${nameOf(service)} opens ${shown} only on the host of its task, so its address changes`,
    ...toUpdate(service, flags, `remove "mode: host" from its port ${targetPort}`),
  }
  return [...found, { survival: { ...fails('its port moves'), isRunning: true }, weakness }]
}

function judgePrivatePort(survey: Survey, service: Service, shown: string, limit: string): Finding {
  const open = `${shown} on ${limit || 'private addresses'} for private clients`
  survey.spend(survey.nodes.length)
  const names = listOpenNodes(survey.view)
  if (names.length === 0) return { open }
  const weakness = {
    Kind: 'database-port',
    Message: `port ${shown} of ${nameOf(service)} stays open to the internet on ${formatNames(names)}, whose release cannot close it`,
    IsSerious: survey.publicNodes.some((node) => names.includes(nameOfNode(node))),
    Command: 'tsswarm upgrade',
  }
  return { open: `${open}, and for all on ${formatNames(names)}`, weakness }
}

/** Returns a route with HTTPS that leads to the same port of the container as this published one. */
function findBypassedRoute(
  { view }: Survey,
  { service, running }: Subject,
  { protocol, targetPort }: PortConfig,
): Route | undefined {
  if (protocol !== 'tcp') return undefined
  const isExposed = running.some((task) => getExposedPort(task) === targetPort)
  return listRoutes(view, service.spec).find(
    (route) =>
      endsTls(route) &&
      route.scheme !== 'https' &&
      (needsExposedPort(route) ? isExposed : route.port === targetPort),
  )
}

function judgeHostNetwork(survey: Survey, subject: Subject): readonly Finding[] {
  const { service, running } = subject
  if (!isOnHostNetwork(service.spec)) return []
  const exposed = findPublicHost(survey, subject)
  const open = `its ports on ${exposed ? 'the internet' : EVERYWHERE}`
  const port = [
    ...(running[0]?.status?.container?.exposedPorts ?? []),
    ...listPorts(service).map(({ targetPort }) => targetPort),
  ].find((each) => DATABASE_PORTS.has(each))
  const where = exposed ? `the public address of ${nameOfNode(exposed)}` : EVERYWHERE
  const weakness = {
    Kind: 'database-port',
    Message: `${nameOf(service)} uses the host's network, so it can open port ${port} of ${DATABASE_PORTS.get(port ?? 0)} on ${where}`,
    IsSerious: exposed !== undefined,
    ...toUpdate(service, ['--network-rm', HOST_NETWORK], "use a network other than the host's"),
  }
  return [{ open, weakness: port === undefined ? undefined : weakness }]
}

/** Names the closed ports and addresses that the tasks may reach all the same. */
function judgeReach(service: Service): readonly Finding[] {
  const { reach = [], inheritsReach } = service.spec?.task?.container ?? {}
  if (reach.length === 0) return []
  const text = `${nameOf(service)} may reach ${reach.join(' and ')}`
  if (!inheritsReach) return [{ note: `${text}.` }]
  const flags = reach.map((name) => `--reach-rm ${name}`).join(' ')
  const weakness = {
    Kind: 'reach',
    Message: `${text}, as before the upgrade: close what it does not need`,
    Command: `tsswarm service update ${flags} ${nameOf(service)}`,
  }
  return [{ weakness }]
}

function findPublicHost({ view }: Survey, { running }: Subject): Node | undefined {
  return running.flatMap(({ nodeId }) => view.nodes.get(nodeId) ?? []).find(hasPublicAddress)
}

function nameOfHost(node: Node | undefined): string {
  return node === undefined ? 'a host' : nameOfNode(node)
}
