/**
 * Decides which published ports are closed to the internet (docs/networking.md). The managers write
 * the decision into the spec, and the nodes enforce it (`engine/network/private-ports.ts`).
 *
 * The specs of older releases have no such mark, so their ports stay open without a conversion.
 * They stay open through later changes too, until the service gets the label of public ports.
 */
import type { ContainerSpec, ServiceSpec } from '../../../proto/gen/specs.ts'
import { emptyPortConfig, type PortConfig } from '../../../proto/gen/types.ts'
import { findPublicPorts, PUBLIC_PORTS_LABEL } from '../../../rules/docker/public-ports.ts'
import type { View } from '../../store/view.ts'
import { closesPrivatePorts, isHeldBack } from '../cluster-version.ts'
import { HOST_NETWORK } from '../networks.ts'
import { nameOfNode } from '../node.ts'
import { findDatabaseAt } from '../volumes/databases.ts'

export const DATABASE_PORTS: ReadonlyMap<number, string> = new Map([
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
/** The usual port of each server, by the last part of its image's name. */
const IMAGES: ReadonlyMap<string, number> = new Map([
  ...['postgres', 'postgresql', 'postgis', 'pgvector', 'timescaledb'].map(at(5432)),
  ...['mysql', 'mariadb'].map(at(3306)),
  ...['mongo', 'mongodb'].map(at(27017)),
  ...['redis', 'valkey'].map(at(6379)),
  ['memcached', 11211],
])
/** An image can have a site beside its database. */
const WEB_PORTS = [80, 443]

/** Returns the database that answers on the port, as far as its number and its container tell. */
export function findPortDatabase(
  container: ContainerSpec | undefined,
  port: PortConfig,
): string | undefined {
  const { targetPort, publishedPort, protocol } = port
  if (isOnLoopback(port)) return undefined
  // Of these servers, only Memcached speaks UDP.
  if (protocol !== 'tcp') return targetPort === 11211 ? DATABASE_PORTS.get(targetPort) : undefined
  const known = DATABASE_PORTS.get(targetPort) ?? DATABASE_PORTS.get(publishedPort)
  if (known !== undefined || container === undefined || WEB_PORTS.includes(targetPort)) return known
  const [name = ''] = container.image.slice(container.image.lastIndexOf('/') + 1).split(/[:@]/, 1)
  return (
    DATABASE_PORTS.get(IMAGES.get(name) ?? 0) ??
    container.mounts
      .map(({ target }) => findDatabaseAt(container, target.replace(/\/$/, '')))
      .find(Boolean)
  )
}

/** Returns whether a database answers on this port of the container. 0 is the image's only port. */
export function isDatabasePort(spec: ServiceSpec | undefined, targetPort: number): boolean {
  const published = (spec?.endpoint?.ports ?? []).filter((port) =>
    [0, port.targetPort].includes(targetPort),
  )
  return [{ ...emptyPortConfig, targetPort }, ...published].some(
    (port) => findPortDatabase(spec?.task?.container, port) !== undefined,
  )
}

export function isOnLoopback({ address, interface: name }: PortConfig): boolean {
  return name === 'lo' || address === '::1' || address.startsWith('127.')
}

/** Marks the private ports of `spec`. Only the label of public ports opens one that is private. */
export function withPrivatePorts(
  view: View,
  before: ServiceSpec | undefined,
  spec: ServiceSpec,
): ServiceSpec {
  const { endpoint, task } = spec
  if (endpoint === undefined || endpoint.ports.length === 0) return spec
  const named = findPublicPorts(spec.annotations?.labels)
  const closed = new Set(before?.endpoint?.ports.filter((port) => port.isPrivate).map(keyOf))
  const isStated = (named ?? findPublicPorts(before?.annotations?.labels)) !== undefined
  const inherited = new Set(isStated ? [] : listOpenDatabasePorts(before).map(placeOf))
  // A manager of the previous release would drop the mark with the next change.
  const isHeld = !isStated && isHeldBack(view, 'private-ports')
  const isPrivate = (port: PortConfig): boolean => {
    if (isOnHostNetwork(spec) || named?.includes(port.targetPort)) return false
    if (port.isPrivate || closed.has(keyOf(port))) return true
    const isDatabase = findPortDatabase(task?.container, port) !== undefined
    return isDatabase && !isHeld && !inherited.has(placeOf(port))
  }
  const ports = endpoint.ports.map((port) => {
    const wanted = isPrivate(port)
    return wanted === port.isPrivate ? port : { ...port, isPrivate: wanted }
  })
  return ports.every((port, index) => port === endpoint.ports[index])
    ? spec
    : { ...spec, endpoint: { ...endpoint, ports } }
}

/** Returns the ports of a database's container that the label opens to the internet. */
export function listPublicPorts(spec: ServiceSpec | undefined): readonly number[] {
  const named = findPublicPorts(spec?.annotations?.labels)
  if (named === undefined) return []
  return listOpenDatabasePorts(spec)
    .map(({ targetPort }) => targetPort)
    .filter((number) => named.includes(number))
}

/** A preview is made from production's file, whose public ports were not meant for it. */
export function withoutPublicPorts(spec: ServiceSpec): ServiceSpec {
  const { annotations } = spec
  if (!annotations?.labels.has(PUBLIC_PORTS_LABEL)) return spec
  const labels = new Map([...annotations.labels].filter(([key]) => key !== PUBLIC_PORTS_LABEL))
  return { ...spec, annotations: { ...annotations, labels } }
}

export function hasPrivatePort(spec: ServiceSpec | undefined): boolean {
  return spec?.endpoint?.ports.some((port) => port.isPrivate) === true
}

/** Returns the published ports of databases that the internet can reach. */
export function listOpenDatabasePorts(spec: ServiceSpec | undefined): readonly PortConfig[] {
  if (spec === undefined || isOnHostNetwork(spec)) return []
  return (spec.endpoint?.ports ?? []).filter(
    (port) => !port.isPrivate && findPortDatabase(spec.task?.container, port) !== undefined,
  )
}

/** Returns the names of the nodes whose release leaves private ports open. */
export function listOpenNodes(view: View): readonly string[] {
  return [...view.nodes.list()].filter((node) => !closesPrivatePorts(node)).map(nameOfNode)
}

/** Such a task binds its ports itself, so its node does not know them. */
export function isOnHostNetwork(spec: ServiceSpec | undefined): boolean {
  return spec?.task?.networks.some(({ target }) => target === HOST_NETWORK) === true
}

function keyOf({ targetPort, protocol }: PortConfig): string {
  return `${targetPort}/${protocol}`
}

function placeOf(port: PortConfig): string {
  return `${keyOf(port)} ${port.address} ${port.interface}`
}

function at(port: number): (image: string) => readonly [string, number] {
  return (image) => [image, port]
}
