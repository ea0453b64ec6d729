/** Runs converted modules, and checks that every file of the program can be converted. */
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { compileFunction } from 'node:vm'
import { expect, test } from 'vitest'
import { stripSources } from '../start-cache.ts'
import { toCommonJs } from './common-js.ts'
import { readProgram } from './program-files.ts'

const PARAMETERS = ['exports', 'require', 'module', '__filename', '__dirname']

function load(source: string): Record<string, unknown> {
  const module = { exports: {} }
  const run = compileFunction(toCommonJs(source), PARAMETERS, { filename: '/a/b.js' })
  run(module.exports, createRequire(import.meta.url), module, '/a/b.js', '/a')
  return module.exports
}

test.each([
  ["import { sep, basename as base } from 'node:path'", 'base("a" + sep + "b")', 'b'],
  ["import path, { sep } from 'node:path'", 'path.sep + sep', '//'],
  ["import * as path from 'node:path'", 'path.sep', '/'],
  ["import {\n  sep,\n} from 'node:path'\n;[].length", 'sep', '/'],
  ["import 'node:path'", 'import.meta.url', 'file:///a/b.js'],
  ['', '[import.meta.dirname, import.meta.filename, import.meta.main]', ['/a', '/a/b.js', false]],
  ['', "import('node:path').then(({ sep }) => sep)", '/'],
  ['', "import('./missing.js').catch(({ code }) => code)", 'MODULE_NOT_FOUND'],
  ['', "`\nexport const a = import('node:b')\n`", "\nexport const a = import('node:b')\n"],
  ['', '(function () { return this })()', undefined],
])('after %j, the value of %j is %j', async (imports, expression, expected) => {
  expect(await load(`${imports}\nexport const value = ${expression}`)['value']).toEqual(expected)
})

test('constants, functions and classes are exported, and errors name their line', () => {
  const source = `import {\n  sep,\n} from 'node:path'
    export const a = new Error().stack
    export function b() {}
    export async function* c() {}
    export class D {}`

  expect(Object.keys(load(source))).toEqual(['a', 'b', 'c', 'D'])
  expect(load(source)['a']).toContain('/a/b.js:4:22')
})

test.each([
  'export let a = 1',
  'export default 1',
  'const a = 1; export { a }',
  "export * from 'node:path'",
  'const name = "a"; import(name)',
  "import.meta.resolve('a')",
])('%j is refused', (source) => {
  expect(() => toCommonJs(source)).toThrow(/must|no equivalent/)
})

test('every file of the program is valid as CommonJS', () => {
  const sources = readProgram(join(import.meta.dirname, '..', '..'))
  const files = stripSources(sources.filter(({ path }) => path.endsWith('.ts')))

  expect(files.length).toBeGreaterThan(1_000)
  for (const { path, text } of files) compileFunction(text, PARAMETERS, { filename: path })
}, 120_000)
