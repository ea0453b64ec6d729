/** Judges the ports and routes of a service: who can reach them, also after the loss of a host. */

import type { Node, Service } from '../../../proto/gen/objects.ts'
import type { Route } from '../../../proto/gen/routes.ts'
import type { PortConfig } from '../../../proto/gen/types.ts'
import { nameOf } from '../../../proto/object-name.ts'
import { isPublicAddress } from '../../../rules/public-address.ts'
import { endsTls, isAnyNode, needsExposedPort } from '../../../rules/routes/route.ts'
import { isGlobal } from '../mode.ts'
import { HOST_NETWORK, listPorts } from '../networks.ts'
import { nameOfNode } from '../node.ts'
import { listLogins } from '../routes/logins.ts'
import { getExposedPort, getRoutingSpec, listRoutes } from '../routes/routes.ts'
import { judgeDiscovery } from './discovery.ts'
import { type Finding, fails, quote, toUpdate } from './finding.ts'
import type { Subject } from './restart.ts'
import { hasPublicAddress, type Survey } from './survey.ts'

const DATABASES: ReadonlyMap<number, string> = new Map([
  [1433, 'SQL Server'],
  [1521, 'Oracle'],
  [2379, 'etcd'],
  [3306, 'MySQL or MariaDB'],
  [5432, 'PostgreSQL'],
  [5984, 'CouchDB'],
  [6379, 'Redis'],
  [6432, 'PgBouncer'],
  [7687, 'Neo4j'],
  [8086, 'InfluxDB'],
  [9042, 'Cassandra'],
  [9200, 'Elasticsearch'],
  [11211, 'Memcached'],
  [26257, 'CockroachDB'],
  [27017, 'MongoDB'],
])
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
  const open = listRoutes(view, service.spec).map((route) => ({
    open: `${route.host}${route.path}${listLogins(view, service, route).length > 0 ? ' (login)' : ''}`,
  }))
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
  if (port.interface === 'lo' || address === '::1' || address.startsWith('127.')) return []
  const isHostMode = publishMode === 'host'
  const limit = port.interface || (['0.0.0.0', '::'].includes(address) ? '' : address)
  const exposed = isHostMode ? findPublicHost(survey, subject) : survey.publicNodes[0]
  const isPublic = limit === '' ? exposed !== undefined : isPublicAddress(address)
  const place = limit || (isPublic ? 'the internet' : EVERYWHERE)
  const shown = `${publishedPort || 'any port'}${protocol === 'tcp' ? '' : `/${protocol}`}`
  const found: Finding[] = [{ open: `${shown} on ${place}` }]
  const database = DATABASES.get(targetPort) ?? DATABASES.get(publishedPort)
  const target = `target=${targetPort},protocol=${protocol}`
  const where = isPublic ? `the public address of ${limit || nameOfHost(exposed)}` : EVERYWHERE
  if (database !== undefined && protocol === 'tcp' && (isPublic || limit === '')) {
    const weakness = {
      Kind: 'database-port',
      Message: `${nameOf(service)} opens port ${publishedPort || targetPort} of ${database} on ${where}: other services reach it without that, and you can use "tsswarm service forward ${nameOf(service)} ${targetPort}"`,
      IsSerious: isPublic,
      ...toUpdate(service, ['--publish-rm', `${targetPort}`], `remove ${targetPort} from ports`),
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
  if (!service.spec?.task?.networks.some(({ target }) => target === HOST_NETWORK)) return []
  const exposed = findPublicHost(survey, subject)
  const open = `its ports on ${exposed ? 'the internet' : EVERYWHERE}`
  const port = running[0]?.status?.container?.exposedPorts.find((each) => DATABASES.has(each))
  const where = exposed ? `the public address of ${nameOfNode(exposed)}` : EVERYWHERE
  const weakness = {
    Kind: 'database-port',
    Message: `${nameOf(service)} uses the host's network, so it can open port ${port} of ${DATABASES.get(port ?? 0)} on ${where}`,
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
