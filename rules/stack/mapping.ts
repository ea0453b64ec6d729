/**
 * Helpers for converting a Compose project to API specs. They set fields in a spec, record notes
 * about keys that have no effect on a cluster, and create errors that give the file and line.
 */

import { findNanoseconds } from '../../lib/compose/amounts.ts'
import type { Project } from '../../lib/compose/project.ts'
import type { FileReader } from '../../lib/compose/read-file.ts'
import { formatServiceName } from '../../lib/docker/names.ts'
import type { SwarmError } from '../../lib/errors.ts'
import { at, type Json, type JsonObject, numberAt, objectAt, setAt } from '../../lib/json/json.ts'

/** A field to set in a service's spec: its path and its value. */
export type Setting = readonly [path: readonly string[], value: Json]

/**
 * A map from each warning about an ignored Compose key to the places in the Compose file where the
 * key occurs.
 */
export type Notes = Map<string, Set<string>>

export type StackContext = {
  readonly project: Project
  /** The stack's name, which prefixes the names of its services, networks, secrets and configs. */
  readonly stack: string
  readonly notes: Notes
  readonly read: FileReader
  /** If a manager deploys a commit: the folder with its files. Nothing outside it may be read. */
  readonly repository?: string | undefined
}

export type ServiceContext = StackContext & {
  /** The key of the service in the Compose file. */
  readonly name: string
  readonly service: Json
  /**
   * The names of the Compose services that another service waits for with
   * `service_completed_successfully`.
   */
  readonly awaited: ReadonlySet<string>
  /** The services that each alias in the `links` of any service stands for. */
  readonly linked: ReadonlyMap<string, ReadonlySet<string>>
}

/** Converts the value of one Compose key to settings in the service's spec. */
export type Rule = (value: Json, context: ServiceContext) => readonly Setting[]

/**
 * The label that marks a service whose image was built by `stack deploy`
 * (`cli/stack/build-images.ts`).
 */
export const BUILD_LABEL = 'tsswarm.build'

/** A note names at most this many services. */
const NAMES_MAX = 8

/** The placeholder digest that `stack plan` uses for images that a real deployment would build. */
export const PLANNED_DIGEST: string = `sha256:${'0'.repeat(64)}`

/**
 * Returns an error that rejects the service's Compose setting at `path`, citing its file and line.
 */
export function refuse(
  { project, name }: ServiceContext,
  path: readonly string[],
  reason: string,
): SwarmError {
  return project.refuse(['services', name, ...path], reason)
}

/**
 * Adds a note that one of the service's keys has no effect. Identical notes are printed only once.
 */
export function note(
  { notes, name }: Pick<ServiceContext, 'notes' | 'name'>,
  key: string,
  reason: string,
): void {
  const text = `${key} ${reason}`
  notes.set(text, (notes.get(text) ?? new Set()).add(name))
}

export function formatNotes(notes: Notes): readonly string[] {
  return [...notes].map(([text, services]) => {
    const names = [...services]
    const rest = names.length > NAMES_MAX ? names.splice(NAMES_MAX - 1).length : 0
    return `${names.join(', ')}${rest > 0 ? ` and ${rest} more` : ''}: ${text}`
  })
}

/** Returns the spec with the given settings. Settings whose value is undefined are omitted. */
export function applyAll(spec: Json, settings: readonly Setting[]): Json {
  return settings.reduce(
    (changed, [path, value]) => (value === undefined ? changed : setAt(changed, path, value)),
    spec,
  )
}

/** Returns undefined for an empty list or object, so that the spec omits it. */
export function unlessEmpty<T extends readonly Json[] | JsonObject>(value: T): T | undefined {
  return Object.keys(value).length === 0 ? undefined : value
}

/** Returns the cluster-wide name of a Compose network, volume, secret or config. */
export function nameOfObject(
  { project }: StackContext,
  section: 'networks' | 'volumes' | 'secrets' | 'configs',
  key: string,
): string {
  const name = at(project.model, section, key, 'name')
  return typeof name === 'string' ? name : key
}

/** Returns the key of the Compose service that a service of the stack, or a hook's job, comes from. */
export function findServiceKey(project: Project, stack: string, name: string): string | undefined {
  const keys = Object.keys(objectAt(project.model, 'services'))
  const [hook = ''] = /-pre-start-\d{1,9}$/.exec(name) ?? []
  const find = (suffix: string): string | undefined =>
    keys.find((key) => formatServiceName(stack, key + suffix) === name)
  return find('') ?? find(hook)
}

/** Converts a Compose duration, such as `1m30s`, to nanoseconds. */
export function nanoseconds(value: Json): number | undefined {
  return value === undefined ? undefined : findNanoseconds(String(value))
}

/** Converts the `ulimits` of a service or a build to the API's format. */
export function toUlimits(value: Json): readonly JsonObject[] {
  return Object.entries(objectAt(value)).map(([name, limit]) => ({
    Name: name,
    Soft: typeof limit === 'number' ? limit : numberAt(limit, 'soft'),
    Hard: typeof limit === 'number' ? limit : numberAt(limit, 'hard'),
  }))
}
