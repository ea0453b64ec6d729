/**
 * Resolves the links of a container (`docker run --link db:alias`) when it starts. As in Docker,
 * the linked containers must be running, and their names are added to the container's /etc/hosts.
 * When the daemon restarts containers, it therefore starts the linked ones first.
 */

import { SHORT_ID_LENGTH } from '../../../lib/docker/short-id.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { objectAt, parseJson, textsAt } from '../../../lib/json/json.ts'
import { emptyTask, type Task } from '../../../proto/gen/objects.ts'
import {
  emptyStandaloneOptions,
  type StandaloneContainer,
  type StandaloneLink,
} from '../../../proto/gen/standalone.ts'
import { isAlive, statusOf } from './container-state.ts'

/**
 * Returns the container's `Task`, the specification for the runtime. The names and addresses of the
 * container's `--link` targets are added as /etc/hosts entries and environment variables.
 * `containers` lists all containers on this node.
 */
export function withLinks(
  container: StandaloneContainer,
  containers: readonly StandaloneContainer[],
): Task {
  const { task = emptyTask, options } = container
  const links = options?.links ?? []
  const { spec } = task
  if (links.length === 0 || spec?.container === undefined) return task
  const lines = links.map((link) => formatLink(link, container, containers))
  const hosts = [...spec.container.hosts, ...lines]
  const env = [
    ...links.flatMap((link) => listVariables(link, container, containers)),
    ...spec.container.env,
  ]
  return { ...task, spec: { ...spec, container: { ...spec.container, hosts, env } } }
}

/**
 * Like `withLinks`, adds the names and addresses of the `--link` targets to a container's
 * specification. If a target has exited, this function skips it and does not throw.
 */
export function withLiveLinks(
  container: StandaloneContainer,
  containers: readonly StandaloneContainer[],
): Task {
  const alive = new Set(containers.filter((each) => isAlive(statusOf(each))).map(({ id }) => id))
  const { options } = container
  const links = options?.links.filter(({ containerId }) => alive.has(containerId)) ?? []
  return withLinks({ ...container, options: options && { ...options, links } }, containers)
}

function formatLink(
  { containerId, alias }: StandaloneLink,
  container: StandaloneContainer,
  containers: readonly StandaloneContainer[],
): string {
  const other = containers.find(({ id }) => id === containerId)
  if (other === undefined || !isAlive(statusOf(other)))
    throw new SwarmError(
      'already-exists',
      `Cannot link to a non running container: /${other?.name ?? containerId} AS /${container.name}/${alias}`,
    )
  const names = new Set([alias, other.name, containerId.slice(0, SHORT_ID_LENGTH)])
  return `${findAddress(container, other)}\t${[...names].join(' ')}`
}

/**
 * Returns the environment variables that expose a linked container's ports and environment. As in
 * Docker, they are set only for links on the default network.
 */
function listVariables(
  { containerId, alias }: StandaloneLink,
  container: StandaloneContainer,
  containers: readonly StandaloneContainer[],
): readonly string[] {
  const other = containers.find(({ id }) => id === containerId)
  if (other === undefined || (container.task?.networks.length ?? 0) > 0) return []
  const prefix = formatPrefix(alias)
  const address = findAddress(container, other)
  const config = parseJson(other.config)
  const ports = Object.keys(objectAt(config, 'ExposedPorts'))
    .map((port) => port.split('/'))
    .map(([number = '', protocol = 'tcp']) => ({ number, protocol }))
    .toSorted((a, b) => Number(a.number) - Number(b.number))
  const [first] = ports
  const urlOf = ({ number, protocol }: (typeof ports)[number]): string =>
    `${protocol}://${address}:${number}`
  return [
    `${prefix}_NAME=/${container.name}/${alias}`,
    ...(first === undefined ? [] : [`${prefix}_PORT=${urlOf(first)}`]),
    ...ports.flatMap((port) => {
      const name = `${prefix}_PORT_${port.number}_${port.protocol.toUpperCase()}`
      return [
        ...[`${name}=${urlOf(port)}`, `${name}_ADDR=${address}`],
        ...[`${name}_PORT=${port.number}`, `${name}_PROTO=${port.protocol}`],
      ]
    }),
    ...textsAt(config, 'Env')
      .filter((entry) => !/^(?:HOME|PATH)=/.test(entry))
      .map((entry) => `${prefix}_ENV_${entry}`),
  ]
}

/**
 * Returns the environment without the variables of these links. If a link had overridden one of the
 * container's own variables, that variable is restored.
 */
export function withoutLinkVariables(
  env: readonly string[],
  links: readonly StandaloneLink[],
  container: StandaloneContainer,
): readonly string[] {
  const own = textsAt(parseJson(container.config), 'Env')
  return env.flatMap((entry) => {
    if (!links.some((link) => isLinkVariable(entry, link, container))) return [entry]
    const prefix = entry.slice(0, entry.indexOf('=') + 1)
    return own.filter((each) => each.startsWith(prefix))
  })
}

function isLinkVariable(
  entry: string,
  { alias }: StandaloneLink,
  container: StandaloneContainer,
): boolean {
  const prefix = `${formatPrefix(alias)}_`
  return (
    entry.startsWith(prefix) &&
    /^(?:NAME=|PORT=|PORT_\d+_|ENV_)/.test(entry.slice(prefix.length)) &&
    !textsAt(parseJson(container.config), 'Env').includes(entry)
  )
}

function formatPrefix(alias: string): string {
  return alias.toUpperCase().replaceAll('-', '_')
}

function findAddress(container: StandaloneContainer, other: StandaloneContainer): string {
  const own = new Set((container.task?.networks ?? []).map(({ networkId }) => networkId))
  const shared = (other.task?.networks ?? []).find(({ networkId }) => own.has(networkId))
  return shared?.addresses[0]?.split('/')[0] ?? statusOf(other).address
}

/**
 * Sorts containers into start order. A container starts after any container that it links to or
 * whose namespaces it joins.
 */
export function inStartOrder(
  containers: readonly StandaloneContainer[],
): readonly StandaloneContainer[] {
  const byId = new Map(containers.map((container) => [container.id, container]))
  const seen = new Set<string>()
  const sorted: StandaloneContainer[] = []
  const add = (id: string): void => {
    const container = byId.get(id)
    if (container === undefined || seen.has(id)) return
    seen.add(id)
    const { links, networkContainer, pidContainer, ipcContainer } =
      container.options ?? emptyStandaloneOptions
    for (const { containerId } of links) add(containerId)
    for (const other of [networkContainer, pidContainer, ipcContainer]) add(other)
    sorted.push(container)
  }
  for (const id of byId.keys()) add(id)
  return sorted
}
