/**
 * Holds what the two swarms of a migration contain at one moment, in the JSON of their APIs.
 * `docker.ts` reads the source, and `target.ts` reads the target.
 */
import { CONTAINER, PLACEMENT } from '../../lib/docker/spec-paths.ts'
import { type Json, listAt, textAt } from '../../lib/json/json.ts'
import type { VolumeStatus } from '../../rules/api/volume-status.ts'

export const CONSTRAINTS: readonly string[] = [...PLACEMENT, 'Constraints']
export const MOUNTS: readonly string[] = [...CONTAINER, 'Mounts']
export const REPLICAS: readonly string[] = ['Mode', 'Replicated', 'Replicas']
/**
 * The Docker service whose task reads secrets. The name is fixed, so that the next run removes the
 * service of a command that was killed.
 */
export const READER = 'tsswarm-migrate-secrets'

export type Swarm = {
  /** The reply of `GET /info` from the connected manager. */
  readonly info: Json
  readonly nodes: readonly Json[]
  readonly services: readonly Json[]
  readonly networks: readonly Json[]
  readonly secrets: readonly Json[]
  readonly configs: readonly Json[]
}

/** Only the socket of a Docker node reports these facts. */
export type Engine = {
  readonly containers: readonly Json[]
  readonly volumes: readonly Json[]
  readonly logDriver: string
}

export type Source = Swarm & {
  readonly tasks: readonly Json[]
  /** The nodes whose sockets the user has named, by ID. */
  readonly engines: ReadonlyMap<string, Engine>
}

export type Target = Swarm & {
  /** The status of the named volumes of all nodes. */
  readonly volumes: readonly VolumeStatus[]
}

/** Returns the name of a service, network, secret, config or volume. */
export function nameOf(object: Json): string {
  return textAt(object, 'Spec', 'Name') || textAt(object, 'Name')
}

export function idOf(object: Json): string {
  return textAt(object, 'ID') || textAt(object, 'Id')
}

export function labelOf(object: Json, key: string): string {
  return textAt(object, 'Spec', 'Labels', key) || textAt(object, 'Labels', key)
}

export function findNamed<T extends Json>(objects: readonly T[], name: string): T | undefined {
  return objects.find((each) => nameOf(each) === name)
}

export function hostnameOf(node: Json): string {
  return textAt(node, 'Description', 'Hostname') || idOf(node)
}

export function nameOfNode({ nodes }: Swarm, id: string): string {
  return hostnameOf(nodes.find((node) => idOf(node) === id)) || id
}

export function swarmIdOf({ info }: Swarm): string {
  return textAt(info, 'Swarm', 'Cluster', 'ID')
}

/** Returns the ID of the manager that the command is connected to. */
export function ownNodeOf({ info }: Swarm): string {
  return textAt(info, 'Swarm', 'NodeID')
}

export function listMounts(spec: Json, type: 'volume' | 'bind'): readonly Json[] {
  return listAt(spec, ...MOUNTS).filter(
    (mount) => textAt(mount, 'Type') === type && textAt(mount, 'Source') !== '',
  )
}

/** Returns the nodes that can get new tasks. */
export function listActiveNodes({ nodes }: Pick<Swarm, 'nodes'>): readonly Json[] {
  return nodes
    .filter((node) => textAt(node, 'Spec', 'Availability') === 'active')
    .filter((node) => textAt(node, 'Status', 'State') === 'ready')
}

export function hasEnded(task: Json): boolean {
  const state = textAt(task, 'Status', 'State')
  return ['complete', 'shutdown', 'failed', 'rejected', 'orphaned', 'remove'].includes(state)
}

export function unique<T>(items: readonly T[]): readonly T[] {
  return [...new Set(items)]
}
