/** Writes the reference of the API from an OpenAPI document whose schemas are inline. */
import { at, type Json, listAt, objectAt, textAt, textsAt } from '../../lib/json/json.ts'
import {
  formatAnchor,
  formatCode,
  formatPage,
  formatTable,
  formatText,
  type Pages,
  type Row,
} from '../markdown.ts'

type Part = Json | undefined

/** Returns an overview, and a page for each word that follows `/tsswarm/v1/`. */
export function formatApi(document: Json): Pages {
  const operations = Object.keys(objectAt(document, 'paths'))
    .sort()
    .flatMap((path) =>
      Object.entries(objectAt(document, 'paths', path)).map(([method, operation]) => ({
        subject: path.split(/[/.]/)[3],
        title: formatCode(`${method.toUpperCase()} ${path}`),
        operation,
      })),
    )
  const rows = operations.map(({ subject, title, operation }) => [
    `[${title}](api/${subject}.md#${formatAnchor(title)})`,
    formatText(textAt(operation, 'summary')),
  ])
  const overview = formatPage('API reference', [
    "These operations extend the [Docker Engine API](../docker-api.md). [tsswarm's own API](../api.md) explains how to use them, and a table shows [who may call what](../access-table.md). A refusal is a JSON object with a `message`. Some also have a code in `reason`, such as `stale-version` or `no-manager`. The refusal of a stack can name its `service` or `serviceIndex`, its `volume` and the `fault`, or the `line` of its Compose file.",
    "In a field's path, `[]` stands for an item of an array, and `*` for any key.",
    formatTable(['operation', 'purpose'], rows),
  ])
  const pages = new Map([['api.md', overview]])
  for (const [subject, group] of Map.groupBy(operations, ({ subject }) => subject)) {
    const blocks = group.flatMap(({ title, operation }) => [
      `## ${title}`,
      ...formatOperation(operation),
    ])
    pages.set(`api/${subject}.md`, formatPage(`API: ${subject}`, blocks))
  }
  return pages
}

function formatOperation(operation: Part): readonly string[] {
  const parameters = listAt(operation, 'parameters').map((parameter) => [
    formatCode(textAt(parameter, 'name')),
    textAt(parameter, 'in'),
    formatType(at(parameter, 'schema'), at(parameter, 'required') === true),
    describe(parameter) || describe(at(parameter, 'schema')),
  ])
  const replies = Object.entries(objectAt(operation, 'responses')).filter(
    ([status]) => status !== 'default',
  )
  return [
    formatText(textAt(operation, 'summary')),
    describe(operation),
    formatTable(['parameter', 'in', 'type', 'meaning'], parameters),
    ...formatBody('Request', at(operation, 'requestBody')),
    formatTable(
      ['status', 'meaning'],
      replies.map(([status, reply]) => [status, describe(reply)]),
    ),
    ...replies.flatMap(([status, reply]) =>
      Number(status) < 400 ? formatBody('Reply', reply) : [],
    ),
  ]
}

function formatBody(title: string, body: Part): readonly string[] {
  return Object.entries(objectAt(body, 'content')).flatMap(([type, content]) => {
    const schema = at(content, 'schema')
    const forms = listBranches(schema).length > 0 ? listBranches(schema) : [schema]
    return [
      `**${title}** (${formatCode(type)}): ${formatType(schema)}`,
      describe(schema),
      ...forms.flatMap((form, place) => [
        place > 0 ? 'or' : '',
        formatTable(['field', 'type', 'meaning'], listFields(form, '')),
      ]),
    ]
  })
}

function listFields(schema: Part, path: string): readonly Row[] {
  if (schema === undefined) return []
  const anyKey = [
    ...Object.values(objectAt(schema, 'patternProperties')),
    at(schema, 'additionalProperties'),
  ]
    .filter((inner) => typeof inner === 'object')
    .map((inner) => ['*', inner] as const)
  return [
    ...[...Object.entries(objectAt(schema, 'properties')), ...anyKey].flatMap(([name, inner]) => {
      const field = path === '' ? name : `${path}.${name}`
      const type = formatType(inner, textsAt(schema, 'required').includes(name))
      return [[formatCode(field), type, describe(inner)], ...listFields(inner, field)]
    }),
    ...listFields(at(schema, 'items'), `${path}[]`),
    ...listBranches(schema).flatMap((branch) => listFields(branch, path)),
  ]
}

function formatType(schema: Part, isRequired = false): string {
  return `${[...new Set(listTypes(schema))].join(' or ')}${isRequired ? ', required' : ''}`
}

function listTypes(schema: Part): readonly string[] {
  const constant = at(schema, 'const')
  const values = constant === undefined ? listAt(schema, 'enum') : [constant]
  if (values.length > 0) return values.map((value) => formatCode(JSON.stringify(value)))
  const branches = listBranches(schema)
  if (branches.length > 0) return branches.flatMap(listTypes)
  return [at(schema, 'format') ?? at(schema, 'type') ?? 'any'].flat().map((type) => {
    if (type !== 'array') return String(type)
    const item = formatType(at(schema, 'items'))
    return `array of ${item.includes(' or ') ? `(${item})` : item}`
  })
}

function listBranches(schema: Part): readonly Json[] {
  return ['anyOf', 'oneOf', 'allOf'].flatMap((key) => listAt(schema, key))
}

function describe(part: Part): string {
  return formatText(textAt(part, 'description'))
}
