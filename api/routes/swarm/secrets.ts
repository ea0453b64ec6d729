/**
 * Lists, creates, updates and removes secrets and configs (`/secrets` and `/configs`). Both work
 * the same way, except that replies never include a secret's data.
 */
import { equalBytes } from '../../../lib/crypto.ts'
import { isNewest, REFERENCE_TABLES } from '../../../manager/model/references.ts'
import type { View } from '../../../manager/store/view.ts'
import type { SecretUpdate, WriteRequest } from '../../../proto/gen/control.ts'
import type { Config, Secret } from '../../../proto/gen/objects.ts'
import type { SecretSpec } from '../../../proto/gen/specs.ts'
import type { FileKind } from '../../../rules/file-target.ts'
import {
  type Filters,
  findObject,
  getFilters,
  getVersion,
  isSet,
  passes,
  passesLabels,
} from '../../query.ts'
import type { ApiRequest } from '../../request.ts'
import { type Answer, done, json, jsonText, type Route, readView } from '../../route.ts'
import { configToJson, secretToJson } from '../../shape/objects.ts'
import type { Shape } from '../../shape/shape.ts'
import { configSpec, secretSpec } from '../../shape/specs.ts'
import { JsonCache } from '../../swarm/json-cache.ts'

/**
 * The supported list filters. Lists normally contain only the newest version of each secret or
 * config. The tsswarm-specific `replaced` filter includes older versions too.
 */
const FILTERS = ['id', 'name', 'names', 'label', 'replaced']

type File = Secret | Config

type FileRoutes = {
  readonly kind: FileKind
  readonly cache: JsonCache<File>
  readonly spec: Shape<SecretSpec>
  readonly create: (spec: SecretSpec) => WriteBody
  readonly update: (update: SecretUpdate) => WriteBody
  readonly remove: (id: string) => WriteBody
}
type WriteBody = NonNullable<WriteRequest['body']>

export const secretRoutes: readonly Route[] = [
  ...routesOf({
    kind: 'secret',
    cache: new JsonCache<File>(secretToJson),
    spec: secretSpec,
    create: (spec) => ({ kind: 'secretCreate', secretCreate: { spec } }),
    update: (secretUpdate) => ({ kind: 'secretUpdate', secretUpdate }),
    remove: (id) => ({ kind: 'secretRemove', secretRemove: { id } }),
  }),
  ...routesOf({
    kind: 'config',
    cache: new JsonCache<File>(configToJson),
    spec: configSpec,
    create: (spec) => ({ kind: 'configCreate', configCreate: { spec } }),
    update: (configUpdate) => ({ kind: 'configUpdate', configUpdate }),
    remove: (id) => ({ kind: 'configRemove', configRemove: { id } }),
  }),
]

function routesOf(of: FileRoutes): readonly Route[] {
  const { kind, cache } = of
  const list: Route['answer'] = async (api, ask) => {
    const filters = getFilters(ask.query, FILTERS)
    const view = await readView(api, ask)
    const files: readonly File[] = [...view[REFERENCE_TABLES[kind]].list()]
    const shown = files.filter(
      (file) => isWanted(filters, file) && isListed(view, kind, file, filters),
    )
    return jsonText(cache.list(shown))
  }
  const create: Route['answer'] = async (api, ask) => {
    const { id } = await api.backend.write(of.create(of.spec.read(ask.body ?? {}, '')))
    return createdId(id)
  }
  const inspect: Route['answer'] = async (api, ask) =>
    jsonText(cache.text(findFile(await readView(api, ask), kind, ask)))
  const update: Route['answer'] = async (api, ask) => {
    const version = getVersion(ask.query)
    const spec = of.spec.read(ask.body ?? {}, '')
    const file = findFile(await readView(api, ask), kind, ask)
    const replaceData = isSet(ask.query, 'replaceData') || hasNewData(file.spec, spec)
    const reply = await api.backend.write(of.update({ id: file.id, version, spec, replaceData }))
    return replaceData ? createdId(reply.id, 200) : done()
  }
  const remove: Route['answer'] = async (api, ask) => {
    const { id } = findFile(await readView(api, ask), kind, ask)
    await api.backend.write(of.remove(id))
    return done(204)
  }
  const path = `/${REFERENCE_TABLES[kind]}`
  return [
    { method: 'GET', path, answer: list },
    { method: 'POST', path: `${path}/create`, answer: create },
    { method: 'GET', path: `${path}/:id`, answer: inspect },
    { method: 'POST', path: `${path}/:id/update`, answer: update },
    { method: 'DELETE', path: `${path}/:id`, answer: remove },
  ]
}

/**
 * Returns whether an update changes the data of a secret or config. Unlike Docker, tsswarm accepts
 * such an update, and switches the services to the new data. `docker stack deploy` therefore
 * succeeds.
 */
function hasNewData(present: SecretSpec | undefined, asked: SecretSpec): boolean {
  return asked.data.length > 0 && !equalBytes(asked.data, present?.data ?? asked.data)
}

/**
 * Returns the reply for a newly created secret or config. The reply has the ID under two names.
 * Docker's API definition says `Id`, but Docker actually sends `ID`, and clients rely on that.
 */
function createdId(id: string, status = 201): Answer {
  return json({ ID: id, Id: id }, status)
}

function findFile(view: View, kind: FileKind, ask: ApiRequest): File {
  const table = view[REFERENCE_TABLES[kind]]
  return findObject<File>(
    {
      kind,
      get: (id) => table.get(id),
      list: () => [...table.list()].filter((file) => isNewest(view, kind, file)),
      hasName: ({ spec }, name) => spec?.annotations?.name === name,
    },
    ask.params['id'] ?? '',
  )
}

function isWanted(filters: Filters, { id, spec }: File): boolean {
  const name = spec?.annotations?.name ?? ''
  return (
    passes(filters, 'id', (value) => id.startsWith(value)) &&
    passes(filters, 'name', (value) => name.toLowerCase().startsWith(value.toLowerCase())) &&
    passes(filters, 'names', (value) => name === value) &&
    passesLabels(filters, 'label', spec?.annotations?.labels)
  )
}

function isListed(view: View, kind: FileKind, file: File, filters: Filters): boolean {
  const isReplaced = !isNewest(view, kind, file)
  return filters.has('replaced')
    ? passes(filters, 'replaced', (value) => (value === 'true' || value === '1') === isReplaced)
    : !isReplaced
}
