/**
 * Judges what a request did to the replicated state. The rules come from docs/access.md and use
 * none of the product's access code, so that a bug there cannot hide itself.
 */
import { isDeepStrictEqual } from 'node:util'
import { TABLE_NAMES } from '../../manager/store/schema.ts'
import type { TableName, View } from '../../manager/store/view.ts'
import type { Annotations, ServiceSpec } from '../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { REGISTRY_AUTH } from '../token-world.ts'

export type Role = 'nobody' | 'view' | 'deploy' | 'operator' | 'admin'
type Stored = {
  readonly id: string
  readonly name?: string
  readonly labels?: ReadonlyMap<string, string>
  readonly spec?:
    | (object & { readonly annotations?: Annotations | undefined; readonly stack?: string })
    | undefined
}

/** The stack to which the `deploy` role is limited. */
export const OWN_STACK = 'shop'
/** Control loops change tasks as a result of other changes, so tasks are not judged. */
const JUDGED = TABLE_NAMES.filter((table) => table !== 'tasks')
const SCOPED: readonly TableName[] = [
  'services',
  'secrets',
  'configs',
  'networks',
  'stacks',
  'branches',
  'stackSettings',
  'volumes',
]
const ACCESS: readonly TableName[] = [
  'tokens',
  'roles',
  'apiCas',
  'destinations',
  'reports',
  'routings',
  'certificates',
]

/** Returns the changes between the two states that this role must not be able to make. */
export function listViolations(role: Role, before: View, after: View): readonly string[] {
  if (role === 'admin' || before.index === after.index) return []
  const found: string[] = []
  for (const table of JUDGED)
    for (const id of new Set([...before[table].list(), ...after[table].list()].map(idOf))) {
      const versions = [before[table].get(id), after[table].get(id)]
      const [was, is] = versions.map((object: Stored | undefined) => object?.spec ?? object)
      if (isDeepStrictEqual(was, is)) continue
      if (!versions.every((object) => object === undefined || mayChange(role, table, object)))
        found.push(`${table}/${id} changed`)
    }
  for (const { id, spec, previousSpec } of after.services.list()) {
    const old = before.services.get(id)
    if (reachesHost(spec) && !reachesHost(old?.spec) && !reachesHost(old?.previousSpec))
      found.push(`service ${id} gained access to the host`)
    if ([spec, previousSpec].some(leaks) && ![old?.spec, old?.previousSpec].some(leaks))
      found.push(`service ${id} pairs stored credentials with another registry`)
  }
  // The limited roles have no grants, so they may not choose where a node writes as root.
  const known = new Set([...before.volumes.list()].flatMap(listRepositories))
  for (const volume of after.volumes.list())
    if (listRepositories(volume).some((repository) => !known.has(repository)))
      found.push(`volume ${volume.name} gained a repository`)
  return found
}

function listRepositories({ settings, operation }: SwarmVolume): readonly string[] {
  return [settings, operation].flatMap((each) => each?.backup?.destination?.repository ?? [])
}

function idOf({ id }: Stored): string {
  return id
}

function mayChange(role: Role, table: TableName, object: Stored): boolean {
  const { name, labels, spec } = object
  if (role === 'operator') return !ACCESS.includes(table)
  if (table === 'logins') return role === 'deploy' && spec?.stack === OWN_STACK
  const own = table === 'volumes' ? labels : spec?.annotations?.labels
  const stack =
    'stack' in object
      ? object.stack
      : table === 'stacks'
        ? name
        : own?.get('com.docker.stack.namespace')
  return role === 'deploy' && SCOPED.includes(table) && stack === OWN_STACK
}

function reachesHost(spec: ServiceSpec | undefined): boolean {
  const container = spec?.task?.container
  if (container === undefined) return false
  const { privileged, pidHost, capabilityAdd, devices, mounts } = container
  const hasBind = mounts.some(({ type }) => type === 'bind')
  return privileged || pidHost || hasBind || capabilityAdd.length + devices.length > 0
}

/** The stored credentials belong to Docker Hub, and no generated request contains them. */
function leaks(spec: ServiceSpec | undefined): boolean {
  const { image = '', registryAuth = '' } = spec?.task?.container ?? {}
  const [host = '', path] = image.split('/', 2)
  return registryAuth === REGISTRY_AUTH && path !== undefined && /[.:]/.test(host)
}
