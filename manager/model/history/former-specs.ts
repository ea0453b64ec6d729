/**
 * Keeps the specs of a service's earlier revisions in its history, so that a rollback can restore
 * any of them (docs/updates.md). Every write of a service carries its history into the log, so
 * the specs get little room.
 */
import { parseReference } from '../../../lib/docker/image-reference.ts'
import { SwarmError } from '../../../lib/errors.ts'
import type { Revision, Service } from '../../../proto/gen/objects.ts'
import {
  encodeServiceSpec,
  type FileReference,
  type ServiceSpec,
} from '../../../proto/gen/specs.ts'
import type { FileKind } from '../../../rules/file-target.ts'
import type { Change, Put } from '../../store/change.ts'
import { CHANGES_BYTES_MAX, sizeOf } from '../../store/entry.ts'
import type { View } from '../../store/view.ts'
import { listVersions, REFERENCE_TABLES } from '../references.ts'

export const FORMER_SPECS_BYTES_MAX: number = 32 * 1024

/** Returns the history with the specs of as many of its newest revisions as fit into `roomBytes`. */
export function limitSpecs(history: readonly Revision[], roomBytes: number): readonly Revision[] {
  let bytes = 0
  return history.map((entry) => {
    if (entry.spec === undefined) return entry
    bytes += encodeServiceSpec(entry.spec).length
    return bytes > roomBytes ? { ...entry, spec: undefined } : entry
  })
}

/**
 * Drops the former specs of the updated services if a request would not fit into one log entry with
 * them. Only a single entry is applied atomically.
 */
export function fitSpecs(before: View, changes: readonly Change[]): readonly Change[] {
  const isUpdated = (change: Change): change is Put<'services'> =>
    change.table === 'services' &&
    change.kind === 'update' &&
    change.object.specVersion !== before.services.get(change.object.id)?.specVersion
  if (changes.filter(isUpdated).length < 2 || sizeOf(changes) <= CHANGES_BYTES_MAX) return changes
  return changes.map((change) =>
    isUpdated(change)
      ? { ...change, object: { ...change.object, history: limitSpecs(change.object.history, 0) } }
      : change,
  )
}

/** Returns whether a rollback can restore this revision of the service. */
export function isRestorable(service: Service, { number, spec }: Revision): boolean {
  return spec !== undefined || number === service.previousSpecVersion
}

/**
 * Returns the spec that a rollback to the revision deploys, and what differs from that time. Throws
 * if the spec is not stored.
 */
export function getFormerSpec(
  view: View,
  service: Service,
  revision: number,
): { readonly spec: ServiceSpec; readonly warnings: readonly string[] } {
  const { previousSpec, previousSpecVersion, history } = service
  if (previousSpec !== undefined && revision === previousSpecVersion)
    return { spec: previousSpec, warnings: [] }
  const spec = history.find(({ number }) => number === revision)?.spec
  if (spec?.task?.container === undefined) throw newNotStored(service, revision)
  const { task } = spec
  const warnings = new Set<string>()
  // A history does not keep replaced secrets alive, because a user expects a rotation to end them.
  const renew = (kind: FileKind) => (reference: FileReference) => {
    const newest = listVersions(view, kind, reference.name).at(-1)
    if (newest === undefined || view[REFERENCE_TABLES[kind]].get(reference.id)) return reference
    warnings.add(
      `${kind} ${reference.name} was replaced after revision ${revision}, so the service gets its newest version`,
    )
    return { ...reference, id: newest.id }
  }
  const container = {
    ...spec.task.container,
    secrets: spec.task.container.secrets.map(renew('secret')),
    configs: spec.task.container.configs.map(renew('config')),
    registryAuth: findCredentials(service, spec),
  }
  // Another count of forced restarts would replace tasks that are otherwise up to date.
  const forceUpdate = service.spec?.task?.forceUpdate ?? 0
  return { spec: { ...spec, task: { ...task, container, forceUpdate } }, warnings: [...warnings] }
}

/** Returns the service's present credentials for the registry of the former spec, if it has any. */
function findCredentials({ spec, previousSpec }: Service, former: ServiceSpec): string {
  const registryOf = (each: ServiceSpec | undefined): string | undefined =>
    each?.task?.container && parseReference(each.task.container.image).registry
  const same = [spec, previousSpec].find((each) => registryOf(each) === registryOf(former))
  return same?.task?.container?.registryAuth ?? ''
}

function newNotStored(service: Service, revision: number): SwarmError {
  const name = service.spec?.annotations?.name
  const known = service.history.filter((entry) => isRestorable(service, entry))
  const choice =
    known.length === 0
      ? 'no earlier revision is stored'
      : `choose one of ${known.map(({ number }) => number).join(', ')}`
  const cause =
    revision === service.specVersion
      ? 'is already at revision'
      : 'has no stored settings of revision'
  return new SwarmError('failed-precondition', `service ${name} ${cause} ${revision}: ${choice}`)
}
