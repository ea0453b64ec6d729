/** Starts a small program several times, and checks when it runs from its pack and when it does not. */
import { execFileSync } from 'node:child_process'
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { stripSource } from '../../cli/start-cache.ts'

const OWN = stripSource(readFileSync(new URL('./module-pack.ts', import.meta.url), 'utf8'))
let root: string
let pack: string

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'tsswarm-module-pack-'))
  pack = join(root, 'compiled', 'cli-main.js.pack')
  mkdirSync(dirname(pack))
  put('lib/io/module-pack.js', OWN)
  put('cli/main.js', "require('../lib/io/module-pack.js'); eval(process.argv[2])")
  put('cli/word.js', "module.exports = require('library') + require('./mark.json').mark")
  put('cli/mark.json', '{"mark": "…"}')
  put('node_modules/library/index.js', "module.exports = 'first'")
})

afterEach(() => rmSync(root, { recursive: true }))

function put(path: string, text: string): void {
  mkdirSync(dirname(join(root, path)), { recursive: true })
  writeFileSync(join(root, path), text)
}

function run(script = "console.log(require('./word.js'))", ...flags: readonly string[]): string {
  const env = { NODE_COMPILE_CACHE: dirname(pack) }
  const args = [...flags, join(root, 'cli/main.js'), script]
  return execFileSync(process.execPath, args, { env, encoding: 'utf8', stdio: 'pipe' }).trim()
}

test('the second start reads only the pack, until npm changes the libraries', () => {
  expect(run()).toBe('first…')
  const { ino } = statSync(pack)
  put('node_modules/library/index.js', "module.exports = 'other'")

  expect(run()).toBe('first…')
  expect(statSync(pack).ino).toBe(ino)
  put('node_modules/.package-lock.json', '{}')
  expect(run()).toBe('other…')
})

test('a program that is unpacked over the old one does not run the old modules', () => {
  run()
  put('cli/word.js', "module.exports = 'new'")
  put('cli/main.js', readFileSync(join(root, 'cli/main.js'), 'utf8'))

  expect(run()).toBe('new')
})

test('the pack keeps the modules of other commands', () => {
  put('cli/other.js', 'console.log(1)')
  run()
  run("require('./other.js')")
  for (const name of ['word', 'other']) rmSync(join(root, `cli/${name}.js`))

  expect([run(), run("require('./other.js')")]).toEqual(['first…', '1'])
})

test('a module runs once, also if the program asks for it again after its start', () => {
  put('cli/loud.js', "console.log('ran'); exports.later = () => require('./word.js')")
  const script = `const { later } = require('./loud.js')
    setTimeout(() => console.log(require('./loud.js').later === later, later()), 1_001)`

  expect([run(script), run(script)]).toEqual(Array(2).fill('ran\ntrue first…'))
})

test('errors name their file and line, and a library can be an ES module', () => {
  put('cli/bad.js', "\n\nthrow new Error(require('./modern.mjs').word)")
  put('cli/modern.mjs', "export const word = 'no'")

  for (const _ of [1, 2])
    expect(() => run("require('./bad.js')")).toThrow(/Error: no\n.*cli\/bad\.js:3:7/)
})

test('other flags of V8 get a new pack, but a flag that is set later gets none', () => {
  run()
  const { ino } = statSync(pack)

  run("require('node:v8').setFlagsFromString('--expose-gc'); require('./word.js')")
  expect(statSync(pack).ino).toBe(ino)
  expect(run(undefined, '--expose-gc')).toBe('first…')
  expect(statSync(pack).ino).not.toBe(ino)
})

test.each([0, 100])('a pack that is cut off after %i bytes is replaced', (length) => {
  run()
  writeFileSync(pack, readFileSync(pack).subarray(0, length))

  expect(run()).toBe('first…')
  expect(statSync(pack).size).toBeGreaterThan(length)
})

test('a pack that cannot be written leaves nothing behind', () => {
  mkdirSync(pack)

  expect(run()).toBe('first…')
  expect(readdirSync(dirname(pack)).filter((name) => name.includes('.pack.'))).toEqual([])
})
