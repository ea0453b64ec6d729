/** Tests the Compose loader and the conversion to a stack with generated input. */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { mapText } from '../../rules/stack/map-text.ts'
import {
  formatRecipe,
  mutationOf,
  nestingOf,
  parseOrRefuse,
  type Recipe,
  runOf,
  sequenceOf,
} from '../../test/odd-input.ts'
import { Budget } from './budget.ts'
import { loadProject } from './project.ts'
import { SERVICE_KEYS } from './schema.ts'

/** The limits of a manager, which parses a text on its main thread. */
const LENGTH_MAX = 256 * 1024
const BUDGET_CHARACTERS = 800_000
const OUTPUT_LENGTH_MAX = 16 * 1024 * 1024

const VALID = `x-base: &base
  image: "nginx:\${TAG:-1}"
  labels: {a: b}
services:
  web:
    <<: *base
    command: sh -c "a b"
    ports: ["127.0.0.1:80-81:80-81/udp", {target: 1}]
    volumes: [data:/d:ro, {type: tmpfs, target: /t, tmpfs: {size: 1m}}]
    extra_hosts: ["a=1.2.3.4"]
    depends_on: [db]
    pre_start: [{command: a}]
    configs: [c]
    gpus: [{count: 1}]
    deploy: {replicas: 2, update_config: {delay: 1m30s}}
  db: {extends: {service: base}, environment: [A=1]}
  base: *base
volumes: {data: {labels: [a=b]}}
configs: {c: {content: a}}
networks: {default: {ipam: {config: [{subnet: 10.0.0.0/24}]}}}
---
services: {web: {labels: !override [c=d], ports: !reset []}}
`
const SYNTAX = [
  ...[' ', '\n', '\t', '\r', '- ', '? ', ': ', 'a: ', '[', ']', '{', '}', ',', '"', "'", '\\', '#'],
  ...['&a ', '*base', '*base,', '!a ', '!!binary ', '|\n', '>', '<<: ', '---\n', '...\n', '%A\n'],
  ...['$', '${A:-', '$$', '9', 'a', 'a§,', 'a§: b,', '/', ':', 'ü', '\0', '@'],
]
const SCALARS = [
  ...[
    'a',
    '1',
    '9',
    '-1',
    '0.5',
    '1e99',
    '.nan',
    'true',
    '~',
    '""',
    '1s',
    '1m',
    '/a',
    'a=b',
    'a:/b',
  ],
  ...['1-999', '$A', 'web', 'data', 'host', 'all', 'bind', 'volume', '__proto__', 'constructor'],
]
const INNER_KEYS = [
  ...['type', 'source', 'target', 'published', 'count', 'soft', 'hard', 'test', 'interval', 'mode'],
  ...['replicas', 'resources', 'limits', 'cpus', 'service', 'condition', 'default', 'aliases'],
  ...['driver', 'options', 'command', 'name', 'external', 'labels', 'content', 'web', '__proto__'],
]
const ITEMS = ['a§,', '§,', '{},', '*big,', 'a§=b,', 'data:/§,', '{count: 99},', '{target: §},']
const LINES = [
  ...['  s§: {image: a}\n', '  s§: {extends: web}\n', '  s§: {extends: s§+}\n', '---\n{}\n'],
  ...['  s§: {image: a, depends_on: [s§+]}\n', '  s§: {image: a, labels: *big}\n'],
  ...['  s§: {image: a, ports: [1-99]}\n', '---\nservices: {web: {dns: [a§]}}\n'],
]

const single = (pieces: readonly string[]) => runOf(pieces).map((run): Recipe => [run])
const oneOf = (pieces: readonly string[]) =>
  fc.constantFrom(...pieces).map((piece): Recipe => [[piece, 1]])

const { value } = fc.letrec<{ value: Recipe }>((tie) => ({
  value: fc.oneof(
    { maxDepth: 3 },
    oneOf(SCALARS),
    single(SCALARS),
    sequenceOf(oneOf(['!reset ', '!override ']), oneOf(SCALARS)),
    sequenceOf('[', single(ITEMS), ']'),
    sequenceOf('{', single(['a§: b,', 'a§: *big,', 'a§: {},']), '}'),
    sequenceOf('[', tie('value'), ']'),
    sequenceOf('{', oneOf(INNER_KEYS), ': ', tie('value'), '}'),
    sequenceOf(
      '{',
      oneOf(INNER_KEYS),
      ': ',
      tie('value'),
      ', ',
      oneOf(INNER_KEYS),
      ': ',
      tie('value'),
      '}',
    ),
    nestingOf(
      [
        ['[', ']'],
        ['{a: ', '}'],
        ['{<<: ', '}'],
      ],
      oneOf(['{}', '*big']),
    ),
  ),
}))
const setting = sequenceOf('    ', oneOf(Object.keys(SERVICE_KEYS)), ': ', value, '\n')
const big = fc.oneof(single(['a']), sequenceOf('{', single(['a§: b,']), '}'))
const sections = oneOf(['networks', 'volumes', 'configs', 'secrets', 'models'])
const project = sequenceOf(
  ...['x-big: &big ', big, '\nvolumes: {data: {labels: {a: b}}}\n'],
  ...['services:\n  web:\n    image: a\n', setting],
  fc.oneof(
    oneOf(['']),
    setting,
    single(LINES),
    sequenceOf('---\nservices:\n  web:\n', setting),
    sequenceOf('---\n', sections, ': {default: ', value, '}\n'),
  ),
)

function checkText(recipe: Recipe): void {
  const text = formatRecipe(recipe, LENGTH_MAX)
  const result = parseOrRefuse(() => mapText('s', text, new Budget(BUDGET_CHARACTERS)))
  expect(JSON.stringify(result).length).toBeLessThan(OUTPUT_LENGTH_MAX)
}

test('the text that the other tests change is valid', () => {
  expect(mapText('s', VALID).objects['Services']).toHaveLength(4)
})

test('any values under the keys of a project are converted or refused', async () => {
  await fc.assert(fc.property(project, checkText), { numRuns: 150 })
})

test('any change of a valid text is converted or refused', async () => {
  await fc.assert(fc.property(mutationOf(VALID, SYNTAX), checkText), { numRuns: 100 })
})

test('any env file is read or refused, also through includes and other files', async () => {
  const pieces = [
    ...['A=', 'A', '$A', '${A:-', '${A:?', '}', '{', '"', "'", '\\', '\\0', ' ', ' #', '\n', '='],
    ...['export ', 'A=x$A$A\n', 'A§+=x$A§$A§\n', 'A§=b\n', 'COMPOSE_FILE=a.yaml:\n'],
  ]
  const texts = [
    'services: {a: {image: a, env_file: .env, label_file: .env}}',
    'services: {a: {image: a, env_file: [{path: .env, format: raw}]}}',
    'services: {b: {extends: {file: a.yaml, service: a}}}',
    'services: {a: {extends: {file: compose.yaml, service: b}}}',
    'include: [a.yaml, {path: a.yaml, env_file: .env}]',
    'include: [{path: [a.yaml, compose.yaml]}]',
  ]
  const text = fc.constantFrom(...texts)

  await fc.assert(
    fc.property(fc.array(runOf(pieces), { maxLength: 4 }), text, text, (recipe, main, other) => {
      const files = new Map([
        ['/.env', Buffer.from(formatRecipe(recipe, LENGTH_MAX / 4))],
        ['/compose.yaml', Buffer.from(main)],
        ['/a.yaml', Buffer.from(other)],
      ])
      const request = { folder: '/', files: [], variableFiles: [], profiles: [], name: 's' }
      parseOrRefuse(() =>
        loadProject({ ...request, environment: new Map() }, (path) => files.get(path)),
      )
    }),
    { numRuns: 100 },
  )
})
