/**
 * Merges a client's service update with changes that other clients made after it read the service.
 * This is a three-way merge, which fails only if both sides changed the same value. The error is
 * then "update out of sequence", which Docker clients recognize as a conflict.
 */

import { parseReference } from '../../lib/docker/image-reference.ts'
import { SwarmError } from '../../lib/errors.ts'
import { type KeyOf, merge } from '../../lib/merge.ts'
import type { ServiceSpec } from '../../proto/gen/specs.ts'
import { withoutCredentials } from '../model/stacks.ts'

type Item = Readonly<Record<string, unknown>>

/**
 * When two updates of a spec are merged, the lists named here are merged item by item. Each name
 * maps to a function that returns an item's identifying key. Other lists, such as command
 * arguments, are treated as a single value.
 */
const KEYS: Readonly<Record<string, (item: Item) => unknown>> = {
  mounts: ({ target }) => target,
  secrets: ({ name, target }) => [name, target],
  configs: ({ name, target }) => [name, target],
  networks: ({ target }) => target,
  ports: ({ protocol, targetPort, publishedPort }) => [protocol, targetPort, publishedPort],
  ulimits: ({ name }) => name,
  volumes: ({ source }) => source,
  dependencies: ({ service }) => service,
  devices: ({ pathOnHost, pathInContainer }) => [pathOnHost, pathInContainer],
}
const WORDS = ['constraints', 'capabilityAdd', 'capabilityDrop', 'groups', 'hosts']

const keyOf: KeyOf = (member) => {
  if (member === 'env') return (entry) => String(entry).split('=', 1)[0] ?? ''
  if (WORDS.includes(member)) return String
  const key = Object.hasOwn(KEYS, member) ? KEYS[member] : undefined
  return key && ((item) => JSON.stringify(key(Object(item))))
}

/**
 * Applies the client's changes to the current spec and returns the result. Throws SwarmError
 * `aborted` if another user changed the same value concurrently.
 */
export function mergeSpecs(specs: {
  readonly read: ServiceSpec
  readonly asked: ServiceSpec
  readonly present: ServiceSpec
}): ServiceSpec {
  // Clients never see stored registry credentials, so those take no part in the merge. The leader
  // must be able to tell the client's own credentials from stored ones (`restricted-write.ts`).
  const [base, theirs] = [withoutCredentials(specs.read), withoutCredentials(specs.present)]
  const merged = merge({ base, mine: specs.asked, theirs }, keyOf)
  if (!('value' in merged)) throw newConflict(merged.conflict)
  // The client's credentials are meant for its own registry, not for one that somebody else chose.
  if (findLogin(merged.value) !== findLogin(specs.asked)) throw newConflict('task.container.image')
  return merged.value
}

/** Returns the registry that gets the spec's credentials, or undefined if the spec has none. */
function findLogin({ task }: ServiceSpec): string | undefined {
  const { image = '', registryAuth = '' } = task?.container ?? {}
  return registryAuth === '' ? undefined : parseReference(image).registry
}

function newConflict(field: string): SwarmError {
  return new SwarmError('aborted', 'update out of sequence', { facts: { field } })
}

/** Returns the spec with these registry credentials, unless it already has some. */
export function withRegistryAuth(spec: ServiceSpec, registryAuth: string): ServiceSpec {
  const { task } = spec
  if (task?.container === undefined || task.container.registryAuth !== '') return spec
  return { ...spec, task: { ...task, container: { ...task.container, registryAuth } } }
}

/** Returns `spec` with the number of replicas that `present` has, if both have one. */
export function withScaleOf(present: ServiceSpec | undefined, spec: ServiceSpec): ServiceSpec {
  const mode = present?.mode
  return mode?.kind === 'replicated' && spec.mode?.kind === mode.kind ? { ...spec, mode } : spec
}
