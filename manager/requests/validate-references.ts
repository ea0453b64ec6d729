/**
 * Validates a service's secrets and configs. They must exist, and each needs its own path in the
 * container. A secret or config in use by a service cannot be removed. Error messages match Docker
 * Swarm's where it has an equivalent.
 */
import { refusal } from '../../lib/errors.ts'
import type { Service } from '../../proto/gen/objects.ts'
import type { ContainerSpec, FileReference, ServiceSpec } from '../../proto/gen/specs.ts'
import { type FileKind, locateFile } from '../../rules/file-target.ts'
import {
  listMissingReferences,
  listReferences,
  REFERENCE_TABLES as TABLES,
} from '../model/references.ts'
import { newDerived } from '../store/derived.ts'
import type { View } from '../store/view.ts'
import { ConflictError } from './hidden-services.ts'

const FIELDS = { secret: 'Secrets', config: 'Configs' } as const
const MODE_MAX = 0o7777
/** The removal of a stack asks about each of its secrets and configs. */
const getUsedIds = newDerived(['services'], (view) => {
  const of = (kind: FileKind): ReadonlySet<string> =>
    new Set([...view.services.list()].flatMap((service) => listUsedIds(service, kind)))
  return { secret: of('secret'), config: of('config') }
})

/**
 * Validates a container's secret and config references. Whether the referenced objects exist is
 * checked later. Throws SwarmError `invalid-argument` with the name of the invalid field.
 */
export function checkReferences({ secrets, configs }: ContainerSpec): void {
  const targets = new Map<string, FileReference>()
  for (const [kind, references] of [
    ['secret', secrets],
    ['config', configs],
  ] as const)
    for (const reference of references) {
      const target = checkReference(kind, reference)
      const other = targets.get(target)
      if (other !== undefined)
        throw refusal(
          `${kind} references '${other.name}' and '${reference.name}' have a conflicting target: '${reference.target}'`,
        )
      targets.set(target, reference)
    }
}

/** Validates one secret or config reference, and returns its file path in the container. */
function checkReference(kind: FileKind, { id, name, target, mode }: FileReference): string {
  const field = `ContainerSpec.${FIELDS[kind]}`
  if (id === '' || name === '')
    throw refusal(`malformed ${kind} reference: ${field} has no id or name`)
  if (target === '' || target.includes('\0') || target.endsWith('/'))
    throw refusal(`malformed ${kind} reference, no target provided: ${field}.File.Name of ${name}`)
  if (mode > MODE_MAX)
    throw refusal(
      `${field}.File.Mode: 0${mode.toString(8)} of ${name} has bits other than permission bits`,
    )
  const path = locateFile(kind, { target })
  if (path === '/')
    throw refusal(`${field}.File.Name: "${target}" of ${name} is not a valid file name`)
  return path
}

/**
 * Checks that a service's secrets and configs exist. Throws SwarmError `invalid-argument` listing
 * the missing ones.
 */
export function checkReferenced(view: View, spec: Pick<ServiceSpec, 'task'>): void {
  for (const kind of ['secret', 'config'] as const) {
    const missing = listMissingReferences(view, kind, spec)
    if (missing.length > 0)
      throw refusal(`${kind}${missing.length > 1 ? 's' : ''} not found: ${missing.join(', ')}`)
  }
}

/**
 * Throws SwarmError `invalid-argument` if a service uses the secret or config. The error names
 * these services. `ids` contains the IDs of all versions of the secret or config.
 */
export function checkUnused(view: View, kind: FileKind, ids: readonly string[]): void {
  if (!ids.some((id) => getUsedIds(view)[kind].has(id))) return
  const users = [...view.services.list()]
    .filter((service) => listUsedIds(service, kind).some((id) => ids.includes(id)))
    .map(({ spec }) => spec?.annotations)
  const id = ids[0] ?? ''
  const name = view[TABLES[kind]].get(id)?.spec?.annotations?.name ?? id
  const which = users.length > 1 ? 'services' : 'service'
  const names = users.map((user) => user?.name).join(', ')
  throw new ConflictError('invalid-argument', {
    named: `${kind} '${name}' is in use by the following ${which}: ${names}`,
    unnamed: `${kind} '${name}' is in use by another service`,
    services: users,
  })
}

/** During a canary, the previous spec still gets new tasks. */
function listUsedIds({ spec, previousSpec, canary }: Service, kind: FileKind): readonly string[] {
  return [spec, canary && previousSpec].flatMap((each) =>
    listReferences(each, kind).map(({ id }) => id),
  )
}
