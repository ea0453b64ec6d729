/** Writes the reference of Compose keys from the schema that checks Compose files. */
import { assert } from '../../lib/assert.ts'
import * as special from '../../lib/compose/attribute-shapes.ts'
import { Budget } from '../../lib/compose/budget.ts'
import { loadText } from '../../lib/compose/project.ts'
import { PROJECT_SHAPE } from '../../lib/compose/schema.ts'
import { command, type Form, pairs, type Shape } from '../../lib/compose/shape.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Json } from '../../lib/json/json.ts'
import { SERVICE_RULES } from '../../rules/stack/map-service.ts'
import type { Notes, Rule } from '../../rules/stack/mapping.ts'
import { formatCode, formatPage, formatTable, formatText, type Row } from '../markdown.ts'

type Key = { readonly path: string; readonly value: string }

/** The forms of the shapes that have a check of their own. */
const SPECIAL_FORMS = new Map<Shape['check'], Shape['forms']>([
  [command.check, command.forms],
  [special.deviceCount.check, ['integer', '"all"']],
  [special.extraHosts.check, ['mapping', 'list of HOST=ADDRESS']],
  [special.fileMode.check, ['octal number']],
  [special.healthTest.check, command.forms],
  [special.providerOptions.check, ['mapping']],
  [special.sshKeys.check, pairs().forms],
  [special.storageOptions.check, ['mapping']],
  [special.timeOfDay.check, ['HH:MM']],
])
/** The start of a key's path that becomes the heading of its table. */
const SECTION = /^[\w-]+(?:\.NAME|\[\])?(?:\.(?:build|deploy|x-tsswarm))?(?=\.)/
const SAMPLES: readonly Json[] = ['host', 'always', 1, true, [], ['a'], ['a:b'], {}, { a: 'b' }]

export function formatCompose(): string {
  const sections = Map.groupBy(listKeys(PROJECT_SHAPE, ''), ({ path }) => SECTION.exec(path)?.[0])
  return formatPage('Compose keys', [
    'This page lists every key that tsswarm reads. A deployment [refuses or ignores](#keys-that-a-deployment-refuses-or-ignores) some of them. [Compose files](../compose-files.md) explains what the keys of services do on a cluster, and [data of a stack](../stack-data.md) explains those of volumes.',
    '`NAME` stands for a name that you choose, and `[]` for an item of a list. A size looks like `512m`, and a duration like `1m30s`.',
    ...[...sections].flatMap(([section, keys]) => [
      `## ${section === undefined ? 'The top level' : formatCode(section)}`,
      formatTable(
        ['key', 'value'],
        keys.map(({ path, value }) => [
          formatCode(section === undefined ? path : path.slice(section.length + 1)),
          value,
        ]),
      ),
    ]),
    '## Keys that a deployment refuses or ignores',
    'These keys of a service are refused or get a note, whatever their value. Some other keys are refused for certain values, and so are some [keys of `build`](../stacks.md#building-images).',
    formatTable(['key', 'result'], listUnsupported()),
  ])
}

function getForms(shape: Shape, path: string): readonly Form[] {
  if (path.endsWith('.external')) return ['boolean']
  const forms = shape.forms ?? SPECIAL_FORMS.get(shape.check)
  assert(forms !== undefined, `the shape of ${path} needs "forms"`)
  return forms
}

function listKeys(shape: Shape, parent: string): readonly Key[] {
  return getForms(shape, parent).flatMap((form) => {
    if (typeof form === 'string') return []
    if (form.kind !== 'object')
      return listKeys(form.item, `${parent}${form.kind === 'list' ? '[]' : '.NAME'}`)
    return Object.entries(form.keys)
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .flatMap(([name, inner]) => {
        const path = parent === '' ? name : `${parent}.${name}`
        const value = `${describe(inner, path)}${form.required.includes(name) ? ', required' : ''}`
        return [{ path, value }, ...listKeys(inner, path)]
      })
  })
}

function describe(shape: Shape, path: string): string {
  return getForms(shape, path)
    .map((form) => {
      if (typeof form === 'string') return form.replaceAll('"', '`')
      if (form.kind === 'object') return 'mapping'
      const item = describe(form.item, path)
      return `${form.kind === 'list' ? 'list of' : 'mapping from NAME to'} ${item.includes(' or ') ? `(${item})` : item}`
    })
    .join(' or ')
}

/** Tries each rule with values of all types, and lists those that always give the same objection. */
function listUnsupported(): readonly Row[] {
  const project = {
    ...loadText({ name: 'shop', text: 'services: { web: { image: web } }', budget: new Budget() }),
    refuse: (_path: unknown, reason: string) => new SwarmError('unimplemented', reason),
  }
  const findObjection = (rule: Rule, value: Json): string | undefined => {
    const notes: Notes = new Map()
    try {
      rule(value, {
        project,
        notes,
        stack: 'shop',
        name: 'web',
        service: {},
        awaited: new Set(),
        linked: new Map(),
        read: () => undefined,
      })
      return [...notes.keys()].map((note) => `note: ${note}`)[0]
    } catch (error) {
      return error instanceof SwarmError ? `refused: ${error.message}` : undefined
    }
  }
  return Object.entries(SERVICE_RULES).flatMap(([key, rule]) => {
    const [first, ...others] = new Set(SAMPLES.map((value) => findObjection(rule, value)))
    return first === undefined || others.length > 0 ? [] : [[formatCode(key), formatText(first)]]
  })
}
