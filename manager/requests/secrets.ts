/**
 * Handles requests to create, update and remove secrets and configs. Their stored data is
 * immutable. Replacing the data creates a new version, which is a second object with the same name.
 * The services are then switched over to the new version. Secrets and configs in use by a service
 * cannot be removed.
 */
import { equalBytes } from '../../lib/crypto.ts'
import { CONFIG_BYTES_MAX, SECRET_BYTES_MAX } from '../../lib/docker/limits.ts'
import { isEqual } from '../../lib/equal.ts'
import { SwarmError } from '../../lib/errors.ts'
import { newId } from '../../lib/id.ts'
import { decodeCharacters } from '../../lib/text-file.ts'
import type {
  ConfigCreate,
  ConfigRemove,
  ConfigUpdate,
  SecretCreate,
  SecretRemove,
  SecretUpdate,
} from '../../proto/gen/control.ts'
import { type Config, emptyConfig, emptySecret, type Secret } from '../../proto/gen/objects.ts'
import {
  type Annotations,
  emptyAnnotations,
  emptyConfigSpec,
  emptySecretSpec,
  encodeAnnotations,
  type SecretSpec,
} from '../../proto/gen/specs.ts'
import type { FileKind } from '../../rules/file-target.ts'
import { checkContents } from '../../rules/task-template.ts'
import { checkTakeover } from '../model/access/ownership.ts'
import { checkSecretName } from '../model/naming.ts'
import { isNewest, listVersions, REFERENCE_TABLES as TABLES } from '../model/references.ts'
import { type Change, requireVersion } from '../store/change.ts'
import type { Handle, Handled, HandlerContext } from '../store/handler.ts'
import { nameKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { referToVersions, withDependents } from './services.ts'
import { ANNOTATIONS_BYTES_MAX, checkAnnotations, checkSize } from './validate.ts'
import { checkUnused } from './validate-references.ts'
import {
  checkRemovablePassword,
  checkReplaceablePassword,
  checkUnusedByBackups,
} from './validate-volumes.ts'

type Version = Secret & { readonly spec: SecretSpec }
/** The newest version of a secret or config, and the spec that is to follow it. */
type Replacement = { readonly object: Secret; readonly spec: SecretSpec }

const DATA_BYTES_MAX: Readonly<Record<FileKind, number>> = {
  secret: SECRET_BYTES_MAX,
  config: CONFIG_BYTES_MAX,
}

export const handleSecretCreate: Handle<SecretCreate> = (view, request, { random }) => {
  const spec = request.spec ?? emptySecretSpec
  checkNew(view, 'secret', spec)
  const object: Secret = { ...emptySecret, id: newId(random), spec }
  return { changes: [{ kind: 'create', table: 'secrets', object }], reply: { id: object.id } }
}

export const handleConfigCreate: Handle<ConfigCreate> = (view, request, { random }) => {
  const spec = request.spec ?? emptyConfigSpec
  checkNew(view, 'config', spec)
  const object: Config = { ...emptyConfig, id: newId(random), spec }
  return { changes: [{ kind: 'create', table: 'configs', object }], reply: { id: object.id } }
}

/**
 * Updates a secret. If the request sets `replaceData`, the data is stored as a new version of the
 * secret, and all services that use the secret switch to that version. Otherwise only the labels
 * can change. The name never changes.
 */
export const handleSecretUpdate: Handle<SecretUpdate> = (view, request, context) =>
  update(view, 'secret', request, context)

export const handleConfigUpdate: Handle<ConfigUpdate> = (view, request, context) =>
  update(view, 'config', request, context)

/** Removes all versions of a secret. `id` can be the ID of any of these versions. */
export const handleSecretRemove: Handle<SecretRemove> = (view, { id }) => remove(view, 'secret', id)

export const handleConfigRemove: Handle<ConfigRemove> = (view, { id }) => remove(view, 'config', id)

function update(
  view: View,
  kind: FileKind,
  request: SecretUpdate | ConfigUpdate,
  context: HandlerContext,
): Handled {
  const object = getObject(view, kind, request.id)
  if (!isNewest(view, kind, object))
    throw new SwarmError('aborted', `update out of sequence: ${kind} ${object.id} was replaced`)
  requireVersion(object, request.version)
  // Docker's client deploys a stack with such updates. One without data only hands the object over.
  if (request.spec?.data.length) checkTakeover(view, kind, object, request.spec.annotations)
  if (request.replaceData)
    return replace(view, kind, { object, spec: request.spec ?? emptySecretSpec }, context)
  const before = object.spec ?? emptySecretSpec
  const annotations = takeLabels(before, request.spec)
  // Store nothing if the data and labels are unchanged, which is common when a stack is redeployed.
  if (isEqual(annotations, before.annotations)) return { changes: [], reply: { id: object.id } }
  const changed = { ...object, spec: { ...before, annotations } }
  return {
    changes: [{ kind: 'update', table: TABLES[kind], object: changed }],
    reply: { id: object.id },
  }
}

/**
 * Creates a secret or config, or a new version of it if the name already exists. Services keep
 * using the old version until they are updated.
 */
export function putVersion(
  view: View,
  kind: FileKind,
  spec: SecretSpec,
  context: HandlerContext,
): {
  readonly changes: readonly Change[]
  readonly object: Version
  readonly action: 'none' | 'create' | 'update'
} {
  const versions = listVersions(view, kind, spec.annotations?.name ?? '')
  const object = versions.at(-1)
  if (object === undefined) {
    checkNew(view, kind, spec)
    const created = { ...emptySecret, id: newId(context.random), spec }
    const changes: readonly Change[] = [{ kind: 'create', table: TABLES[kind], object: created }]
    return { changes, object: created, action: 'create' }
  }
  if (isEqual(object.spec, spec))
    return { changes: [], object: { ...object, spec }, action: 'none' }
  const [change, newest] = newVersion(kind, { object, spec }, versions, context)
  return { changes: [change], object: newest, action: 'update' }
}

/**
 * Stores the data as the newest version of a secret or config, and switches all services that use
 * the object to that version. Services are switched even if the data is unchanged, because a
 * rollback can leave some on older data.
 */
function replace(
  view: View,
  kind: FileKind,
  { object, spec }: Replacement,
  context: HandlerContext,
): Handled {
  const [change, newest] = newVersion(kind, { object, spec }, [object], context)
  if (kind === 'secret' && newest.id !== object.id)
    checkReplaceablePassword(view, spec.annotations?.name ?? '')
  const users = referToVersions(view, [{ kind, object: newest }], context.now)
  return {
    changes: withDependents(view, [change, ...users], context.now),
    reply: { id: newest.id },
  }
}

/**
 * Makes `spec` the newest version of a secret or config. Returns the state change and the resulting
 * object. If an older version has the same data, that version is reused and keeps its ID. Services
 * that already use it, for example after a rollback, then do not have to restart.
 */
function newVersion(
  kind: FileKind,
  { object, spec }: Replacement,
  versions: readonly Secret[],
  { random }: HandlerContext,
): readonly [Change, Version] {
  const name = object.spec?.annotations?.name ?? ''
  if (spec.annotations?.name !== name)
    throw new SwarmError('invalid-argument', `renaming ${kind} "${name}" is not supported`)
  checkContent(kind, spec)
  const same = versions.findLast(
    (version) =>
      spec.template === version.spec?.template && equalBytes(spec.data, version.spec.data),
  )
  const generation = same?.id === object.id ? object.generation : object.generation + 1
  const newest: Version =
    same === undefined
      ? { ...emptySecret, id: newId(random), generation, spec }
      : { ...same, generation, spec }
  return [{ kind: same ? 'update' : 'create', table: TABLES[kind], object: newest }, newest]
}

function remove(view: View, kind: FileKind, id: string): Handled {
  const { spec } = getObject(view, kind, id)
  const name = spec?.annotations?.name ?? ''
  const ids = listVersions(view, kind, name).map((version) => version.id)
  checkUnused(view, kind, ids)
  if (kind === 'secret') {
    checkUnusedByBackups(view, name)
    checkRemovablePassword(view, name)
  }
  return {
    changes: ids.map((each) => ({ kind: 'remove', table: TABLES[kind], id: each })),
    reply: { id },
  }
}

function getObject(view: View, kind: FileKind, id: string): Secret | Config {
  const object = view[TABLES[kind]].get(id)
  if (object === undefined) throw new SwarmError('not-found', `${kind} ${id} not found`)
  return object
}

function checkNew(view: View, kind: FileKind, content: SecretSpec): void {
  const name = content.annotations?.name ?? ''
  checkSecretName(name)
  checkContent(kind, content)
  const [taken] = view[TABLES[kind]].by('name', nameKey(name))
  if (taken !== undefined)
    throw new SwarmError('already-exists', `${kind} ${name} already exists`, { facts: { name } })
}

function checkContent(kind: FileKind, { annotations, data, template }: SecretSpec): void {
  checkLabels(kind, annotations)
  const max = DATA_BYTES_MAX[kind]
  if (data.length < 1 || data.length >= max)
    throw new SwarmError(
      'invalid-argument',
      `${kind} data must be larger than 0 and less than ${max} bytes`,
      { facts: { name: annotations?.name, bytes: data.length } },
    )
  if (template) checkContents(decodeCharacters(data, `${kind} ${annotations?.name ?? ''}`))
}

/**
 * Returns the name and labels to store when a secret or config is updated. Throws if the update
 * changes anything but the labels.
 */
function takeLabels(before: SecretSpec, asked: SecretSpec | undefined): Annotations {
  const annotations = asked?.annotations ?? emptyAnnotations
  const data = asked?.data ?? before.data
  const isSame = data.length === 0 || equalBytes(data, before.data)
  const isOther = asked?.template === true && !before.template
  if (annotations.name !== before.annotations?.name || !isSame || isOther)
    throw new SwarmError('invalid-argument', 'only updates to Labels are allowed')
  checkLabels('labels', annotations)
  return annotations
}

function checkLabels(what: string, annotations: Annotations | undefined): void {
  checkAnnotations(annotations)
  checkSize(what, encodeAnnotations(annotations ?? emptyAnnotations), ANNOTATIONS_BYTES_MAX)
}
