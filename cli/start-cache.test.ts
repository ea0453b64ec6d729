/**
 * Tests the start-up cache, which contains the program's sources with their types stripped. Each
 * version of the sources must get its own folder, and several processes may create the cache at the
 * same time.
 */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { readProgram } from './release/program-files.ts'
import { refreshStartCache, stripSource, stripSources } from './start-cache.ts'

const CHECKOUT = join(import.meta.dirname, '..')

describe('start-up cache', () => {
  let root: string
  let cache: string

  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), 'tsswarm-start-cache-'))
    cache = join(root, '.cache', 'start')
    for (const folder of [
      'lib',
      'proto',
      'rules',
      'migrations',
      'manager',
      'engine',
      'agent',
      'api',
      'node',
      'cli',
      'ui',
    ])
      mkdirSync(join(root, folder))
    mkdirSync(cache, { recursive: true })
    put('package.json', '{"type":"module","version":"1.2.3"}')
    put('lib/greeting.ts', 'export const greeting: string = "hello"')
    put('lib/greeting.test.ts', 'throw new Error("a test is no part of it")')
    put(
      'cli/main.ts',
      "import manifest from '../package.json' with { type: 'json' }\n" +
        "import { greeting } from '../lib/greeting.ts'\n" +
        'const number = manifest.version.split("+").pop().slice(0, 5).replaceAll("-", ".")\n' +
        'console.log(greeting, number, ...process.argv.slice(2))',
    )
    put('node/main.ts', 'console.log("daemon", ...process.argv.slice(2))')
  })

  afterEach(() => {
    rmSync(root, { recursive: true, force: true })
  })

  function put(path: string, text: string): void {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    writeFileSync(join(root, path), text)
  }

  function generations(): readonly string[] {
    return readdirSync(cache).filter((name) => /^[0-9a-f]{16}$/.test(name))
  }

  function current(): string {
    return readFileSync(join(cache, 'current'), 'utf8').trim()
  }

  test('stripSource() keeps line numbers and imports .js files', () => {
    const text = [
      "import type { A } from './a.ts'",
      "import { b } from '../b.ts'",
      "const url = new URL('./worker.ts', import.meta.url)",
      "const c = await import('./c.ts') as unknown",
      "const name: string = 'x.ts'",
    ].join('\n')

    expect(
      stripSource(text)
        .split('\n')
        .map((line) => line.replaceAll(/ +/g, ' ').trim()),
    ).toEqual([
      "'use strict';(async () => {",
      'const { b } = require("../b.js");',
      "const url = new URL('./worker.js', require('node:url').pathToFileURL(__filename).href)",
      'const c = await Promise.resolve().then(() => require("./c.js"))',
      "const name = 'x.ts'",
      '})()',
      '',
    ])
  })

  test('stripSources() omits tests and includes package.json', () => {
    expect(stripSources(readProgram(root)).map(({ path }) => path)).toEqual([
      'cli/main.js',
      'lib/greeting.js',
      'node/main.js',
      'package.json',
    ])
  })

  test('refreshStartCache() creates one generation per content', () => {
    refreshStartCache(root, cache)
    const first = current()
    refreshStartCache(root, cache)
    expect([current(), generations()]).toEqual([first, [first]])

    put('lib/greeting.ts', 'export const greeting: string = "goodbye"')
    refreshStartCache(root, cache)

    expect(current()).not.toBe(first)
    expect(generations()).toHaveLength(2)
    expect(execFileSync(process.execPath, [join(cache, current(), 'cli/main.js')]).toString()).toBe(
      'goodbye 1.2.3\n',
    )
  })

  test('refreshStartCache() removes old generations, except used ones', async () => {
    refreshStartCache(root, cache)
    const used = current()
    const script = join(cache, used, 'sleep.js')
    writeFileSync(script, 'console.log("started"); setInterval(() => {}, 1000)')
    const child = spawn(process.execPath, [script])
    // Until the child runs, its command line does not name the generation.
    await once(child.stdout, 'data')
    put('lib/greeting.ts', 'export const greeting = "unused"')
    refreshStartCache(root, cache)
    const unused = current()
    put('lib/greeting.ts', 'export const greeting = "before"')
    refreshStartCache(root, cache)
    const before = current()
    const longAgo = new Date(Date.now() - 7_200_000)
    for (const name of [used, unused, before]) utimesSync(join(cache, name), longAgo, longAgo)

    try {
      put('lib/greeting.ts', 'export const greeting = "newest"')
      refreshStartCache(root, cache)

      expect(new Set(generations())).toEqual(new Set([used, before, current()]))
    } finally {
      child.kill()
    }
  })

  describe('launcher', () => {
    beforeEach(() => {
      writeFileSync(join(root, 'cli/tsswarm'), readFileSync(join(CHECKOUT, 'cli/tsswarm')), {
        mode: 0o755,
      })
      for (const path of [
        'cli/start-cache.ts',
        'cli/release/common-js.ts',
        'cli/release/program-files.ts',
        'lib/docker/engine-version.ts',
        'proto/generate.ts',
        'proto/emit.ts',
      ])
        put(path, readFileSync(join(CHECKOUT, path), 'utf8'))
      put('proto/proto-file.ts', readFileSync(join(CHECKOUT, 'proto/proto-file.ts'), 'utf8'))
      put('proto/wire.ts', 'export {}')
      symlinkSync(join(CHECKOUT, 'node_modules'), join(root, 'node_modules'))
    })

    function run(...args: readonly string[]): string {
      return execFileSync(join(root, 'cli/tsswarm'), args).toString()
    }

    test('starts the command line or the daemon from the cache, through a link too', () => {
      symlinkSync('cli/tsswarm', join(root, 'link'))

      expect(run('node', 'ls')).toBe('hello 1.2.3 node ls\n')
      expect(run('daemon', '--state-dir', '/x y')).toBe('daemon --state-dir /x y\n')
      expect(run('daemon', '--help')).toBe('hello 1.2.3 daemon --help\n')
      expect(execFileSync(join(root, 'link'), ['a']).toString()).toBe('hello 1.2.3 a\n')
      expect(generations()).toHaveLength(1)
    })

    test('detects changed, added and removed sources', () => {
      run()
      put('lib/greeting.ts', 'export const greeting: string = "changed"')
      expect(run()).toBe('changed 1.2.3\n')
      put('lib/name.ts', 'export const name: string = "new"')
      put('lib/greeting.ts', "import { name } from './name.ts'\nexport const greeting = name")
      expect(run()).toBe('new 1.2.3\n')
      rmSync(join(root, 'lib/name.ts'))

      expect(() => execFileSync(join(root, 'cli/tsswarm'), { stdio: 'pipe' })).toThrow(
        /Cannot find module/,
      )
    })

    test('gives the program a new version when any of its files changes', () => {
      put(
        'cli/main.ts',
        "import m from '../package.json' with { type: 'json' }\nconsole.log(m.version)",
      )
      const first = run()
      put('deploy/install.sh', 'changed')

      expect(first).toMatch(/^29\.0\.0\+1-2-3\.[\da-f]{8}\n$/)
      expect(run()).not.toBe(first)
    })

    test('concurrent starts without a cache all run', async () => {
      const starts = Array.from(
        { length: 6 },
        () =>
          new Promise<string>((resolve) => {
            const child = spawn(join(root, 'cli/tsswarm'), ['at', 'once'])
            let output = ''
            for (const stream of [child.stdout, child.stderr])
              stream.on('data', (chunk) => {
                output += String(chunk)
              })
            child.on('close', () => resolve(output))
          }),
      )

      expect(new Set(await Promise.all(starts))).toEqual(new Set(['hello 1.2.3 at once\n']))
      expect(generations()).toHaveLength(1)
    })

    test('runs the sources if one cannot be stripped', () => {
      put('agent/broken.ts', 'enum A { B }')

      expect(run('x')).toBe('hello 1.2.3 x\n')
    })

    test('runs a stripped tree unchanged', () => {
      rmSync(join(root, 'cli/main.ts'))
      put('cli/main.js', 'console.log("release")')

      expect(run()).toBe('release\n')
      expect(generations()).toEqual([])
    })
  })
})
