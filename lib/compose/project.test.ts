/**
 * Tests the parts of the Compose loader that cannot be compared with Docker Compose: error
 * locations, the text encodings that editors produce, and files that would take too much time or
 * memory.
 */
import { describe, expect, test } from 'vitest'
import { readCpuMs } from '../../test/cpu-time.ts'
import { FILE_BYTES_MAX } from './budget.ts'
import { at } from './consistency.ts'
import { loadProject, type Project, type ProjectRequest } from './project.ts'

type Files = Readonly<Record<string, string | Uint8Array>>

function load(files: Files, request: Partial<ProjectRequest> = {}): Project {
  const known = new Map(Object.entries(files).map(([path, text]) => [`/p/${path}`, text]))
  return loadProject(
    {
      folder: '/p',
      files: [],
      variableFiles: [],
      profiles: [],
      name: undefined,
      environment: new Map(),
      ...request,
    },
    (path) => {
      const content = known.get(path)
      return typeof content === 'string' ? new TextEncoder().encode(content) : content
    },
  )
}

const WEB = 'services:\n  web:\n    image: nginx\n'

describe('errors name the file, the line and the cause', () => {
  test.each([
    [
      'an unknown key',
      `${WEB}    port: [80]\n`,
      /^compose\.yaml:4: services\.web: unknown key "port": did you mean "ports"\?/,
    ],
    [
      'a wrong type',
      `${WEB}    privileged: [1]\n`,
      /^compose\.yaml:4: services\.web\.privileged: must be a boolean or a string, not a list$/,
    ],
    [
      'an invalid port',
      `${WEB}    ports:\n      - "80:80"\n      - "a:1"\n`,
      /^compose\.yaml:6: services\.web\.ports\[1\]: invalid port "a:1"/,
    ],
    ['a tab', `${WEB}\tports: [80]\n`, /^compose\.yaml:4: invalid YAML: .*tab/],
    [
      'a missing variable',
      `${WEB}    user: \${WHO:?set it}\n`,
      /^compose\.yaml:4: services\.web\.user: the required variable WHO is missing a value: set it/,
    ],
    [
      'an undefined volume',
      `${WEB}    volumes:\n      - data:/d\n`,
      /^compose\.yaml:5: services\.web\.volumes\[0\]: "data" is not defined in volumes/,
    ],
    [
      'an invalid duration',
      `${WEB}    stop_grace_period: "5"\n`,
      /^compose\.yaml:4: .*invalid duration "5"/,
    ],
    [
      'a key of our own',
      `${WEB}    x-tsswarm:\n      max_unavailable: 0\n`,
      /^compose\.yaml:5: services\.web\.x-tsswarm\.max_unavailable: must be greater/,
    ],
    ['an unknown key of our own', `${WEB}    x-tsswarm: { max: 1 }\n`, /unknown key "max"/],
  ])('%s', (_, text, message) => {
    expect(() => load({ 'compose.yaml': text })).toThrow(message)
  })

  test('an error in a later file names that file', () => {
    const files = { 'compose.yaml': WEB, 'b/two.yaml': 'services:\n  web:\n    cpus: many\n' }
    const request = { files: ['compose.yaml', 'b/two.yaml'] }

    expect(() => load(files, request)).toThrow(/^b\/two\.yaml:3: services\.web\.cpus: "many"/)
  })

  test('a variable that is not set causes a notice', () => {
    const { notices } = load({ 'compose.yaml': `${WEB}    user: \${NOBODY}\n` })

    expect(notices).toEqual(['the variable NOBODY is not set: using an empty string'])
  })
})

describe('files as editors save them', () => {
  const text = `${WEB}    environment: { A: yes, B: "ü" }\n    init: yes\n`
  const expected = { A: 'yes', B: 'ü' }

  test.each([
    ['with a byte-order mark', new TextEncoder().encode(`\ufeff${text}`)],
    ['with Windows line endings', new TextEncoder().encode(text.replaceAll('\n', '\r\n'))],
    ['in UTF-16', new Uint8Array(Buffer.from(`\ufeff${text}`, 'utf16le'))],
    [
      'in UTF-16 with the other byte order',
      new Uint8Array(Buffer.from(`\ufeff${text}`, 'utf16le').swap16()),
    ],
  ])('%s have the same result', (_, bytes) => {
    const { model } = load({ 'compose.yaml': bytes })

    expect(at(model, 'services', 'web', 'environment')).toEqual(expected)
    expect(at(model, 'services', 'web', 'init')).toBe(true)
  })

  test('in another encoding are refused with the line', () => {
    const latin = new Uint8Array(Buffer.from(`${WEB}    user: ü\n`, 'latin1'))

    expect(() => load({ 'compose.yaml': latin })).toThrow(/compose\.yaml: invalid UTF-8 in line 4/)
  })
})

describe('files that would grow without limit are refused quickly', () => {
  const doubling = Array.from(
    { length: 40 },
    (_, index) => `x-${index + 1}: &a${index + 1} [*a${index}, *a${index}]`,
  ).join('\n')
  const variables = Array.from(
    { length: 60 },
    (_, index) => `V${index + 1}=$V${index}$V${index}`,
  ).join('\n')
  const includes: Record<string, string> = { 'f30.yaml': 'services: {}\n' }
  for (let index = 0; index < 30; index++)
    includes[`f${index}.yaml`] = `include: [f${index + 1}.yaml, f${index + 1}.yaml]\n`

  const ranges = Array.from({ length: 200 }, (_, index) => `      - ${index + 1}-65535\n`).join('')

  const cases: readonly (readonly [string, Files, RegExp])[] = [
    ['a large file', { 'compose.yaml': `${WEB}#${'x'.repeat(5 * 2 ** 20)}` }, /too large/],
    [
      'a file at the limit',
      { 'compose.yaml': `a: [${'1,'.repeat(FILE_BYTES_MAX / 2 - 8)}1]` },
      /too large|unknown key/,
    ],
    ['anchors', { 'compose.yaml': `x-0: &a0 [1]\n${doubling}\n${WEB}` }, /too large/],
    ['variables', { 'compose.yaml': WEB, '.env': `V0=xxxxxxxx\n${variables}\n` }, /too large/],
    ['includes', { ...includes, 'compose.yaml': includes['f0.yaml'] ?? '' }, /too large/],
    ['brackets', { 'compose.yaml': '['.repeat(100_000) }, /nested too deeply|invalid YAML/],
    [
      'defaults',
      { 'compose.yaml': `${WEB}    user: "${'${A:-'.repeat(50_000)}${'}'.repeat(50_000)}"` },
      /nested too deeply/,
    ],
    ['ports', { 'compose.yaml': `${WEB}    ports:\n${ranges}` }, /too large/],
    [
      'a large file that is included many times',
      {
        'compose.yaml': `include: [${'a.yaml,'.repeat(2_000)}]`,
        'a.yaml': `x-a: [${'1,'.repeat(5_000)}]`,
      },
      /too large/,
    ],
    [
      'a file that includes itself as an override',
      { 'compose.yaml': 'include: [{path: [a.yaml, compose.yaml]}]', 'a.yaml': WEB },
      /more than 100 files include each other|cycle/,
    ],
    [
      'an include in a circle',
      { 'compose.yaml': 'include: [a.yaml]', 'a.yaml': 'include: [compose.yaml]' },
      /cycle/,
    ],
  ]

  test.each(cases)('%s', (_, files, message) => {
    const startMs = readCpuMs()
    expect(() => load(files)).toThrow(message)
    // The slowest of these projects takes about a second.
    expect(readCpuMs() - startMs).toBeLessThan(5_000)
  })
})

test('names such as constructor and __proto__ are treated as ordinary names', () => {
  const text =
    'services:\n  constructor:\n    image: a\n    environment: { __proto__: x, toString: y }\n'
  const { model } = load({ 'compose.yaml': text })

  expect(at(model, 'services', 'constructor', 'environment', '__proto__')).toBe('x')
  expect(at(model, 'services', 'constructor', 'environment', 'toString')).toBe('y')
})

test.each([
  ['a quote without end', 'KEY="hunter2\n', 'line 1: unterminated quoted value'],
  ['a key over several lines', 'KEY=-----BEGIN\nhunter2+/\n', 'line 2: unexpected character "+"'],
  ['a dollar', 'KEY=hunter2${\n', 'line 1: invalid interpolation format'],
  ['a space', 'KEY=\nhunter2 x\n', 'line 2: the name has a space'],
])('errors in files of variables do not show secrets: %s', (_, text, reason) => {
  const files = { 'compose.yaml': WEB, '.env': text }

  expect(() => load(files)).toThrow(reason)
  expect(() => load(files)).not.toThrow('hunter2')
})

test('COMPOSE_ENV_FILES names files of variables, and --env-file replaces it', () => {
  const files = {
    'compose.yaml': `${WEB}    user: $A$B\n`,
    '.env': 'A=0',
    'a.env': 'A=1',
    'b.env': 'B=2',
  }
  const environment = new Map([['COMPOSE_ENV_FILES', 'a.env,b.env']])
  const userOf = (request: Partial<ProjectRequest>): unknown =>
    at(load(files, { environment, ...request }).model, 'services', 'web', 'user')

  expect([userOf({}), userOf({ variableFiles: ['b.env'] })]).toEqual(['12', '2'])
})

test("a token's stored variable does not choose the Compose files", () => {
  const stored = new Map([['.env', new Map([['COMPOSE_FILE', '../other/compose.yaml']])]])
  const authors = new Map([['.env', new Map([['COMPOSE_FILE', 'anna']])]])
  const request = { folder: '/shop', files: [], variableFiles: [], profiles: [], name: 'shop' }
  const read = (path: string) =>
    path.endsWith('.yaml') ? Buffer.from('services: { web: { image: x } }') : undefined

  expect(() => loadProject({ ...request, environment: new Map(), stored, authors }, read)).toThrow(
    /variable COMPOSE_FILE from token anna/,
  )
})
