/**
 * Enforces the rules in STYLE.md: the homes of libraries, restrictions on pure code, file headers,
 * unused files and file names. Each rule is first tested on a small example that it must reject.
 * `tidy-imports.test.ts` checks the imports between files.
 */
import { existsSync } from 'node:fs'
import { join, posix } from 'node:path'
import { describe, expect, test } from 'vitest'
import {
  importsOf,
  isUnder,
  listDashboardSources,
  listPages,
  listSources,
  ROOT,
  type Source,
  TOP,
} from './source-files.ts'

/** Maps each restricted library to the files and folders that may import it. */
const HOMES: Readonly<Record<string, readonly string[]>> = {
  valibot: ['rules/api/schema.ts'],
  '@valibot/to-json-schema': ['rules/api/openapi.ts'],
  protobufjs: [
    'proto/generate.ts',
    'proto/wire.ts',
    'proto/generate.test.ts',
    'proto/released-fields.test.ts',
    'bench/',
  ],
  '@grpc/grpc-js': ['proto/grpc.ts', 'proto/grpc.test.ts', 'bench/'],
  fastify: ['api/server/server.ts'],
  ws: ['api/server/websocket.ts', 'test/websocket-client.ts'],
  croner: ['manager/model/schedules/cron.ts'],
  commander: ['cli/'],
  '@modelcontextprotocol/server': ['cli/mcp/server.ts', 'test/mcp-agent.ts'],
  '@modelcontextprotocol/client': ['test/'],
  'es-module-lexer': ['cli/release/common-js.ts'],
  'acme-client': ['node/certificates/acme.ts'],
  nodemailer: ['node/notify/email.ts'],
  scslre: ['*.test.ts'],
  'smtp-server': ['*.test.ts'],
  jose: ['api/access/identity-checker.ts'],
  'openid-client': ['api/people/provider.ts'],
  pino: ['node/io/log.ts'],
  '@peculiar/x509': ['node/io/signer.ts', 'test/', 'proto/grpc.test.ts'],
  'reflect-metadata': ['node/io/signer.ts', 'test/', 'proto/grpc.test.ts'],
  'fast-check': ['*.test.ts', 'test/'],
  vitest: ['*.test.ts', 'test/', 'vitest.config.ts'],
  'modern-tar': ['lib/io/tar.ts'],
  'dns-packet': ['*.test.ts', 'test/'],
  ajv: ['test/'],
  'oidc-provider': ['test/oidc-provider.ts'],
  'playwright-core': ['test/', 'bench/'],
  yaml: ['engine/containers/host/cdi.ts', 'lib/compose/parse-yaml.ts', 'cli/stack/', 'test/'],
  semver: ['manager/model/following/tag-versions.ts', 'cli/upgrade/own-version.ts'],
  'smol-toml': ['engine/images/registry/host-config.ts'],
}

const NODE_MODULES_ALLOWED = [
  'node/',
  'cli/',
  'api/',
  'engine/',
  'lib/io/',
  'migrations/host/',
  'test/',
  'bench/',
  'deploy/',
  'site/',
  'proto/generate.ts',
  'proto/grpc.ts',
  'lib/crypto.ts',
  'lib/linear-regexp.ts',
  'vitest.config.ts',
]

/**
 * The files and folders that may spawn processes. Spawning briefly blocks the thread, so the daemon
 * delegates it to the keeper, its helper process (`node/keeper/`).
 */
const SPAWN_ALLOWED = [
  'node/keeper/',
  // `unix-datagrams.ts` spawns from a separate thread, so it does not block the event loop.
  'engine/logs/drivers/unix-datagrams.ts',
  // This file runs in the syncer, which is a process of its own.
  'engine/volumes/blocks/volume-sync.ts',
  'cli/',
  'test/',
  'bench/',
  'deploy/',
  'site/',
]

const BANNED_IN_PURE: readonly (readonly [RegExp, string])[] = [
  [/\bnew Date\b|\bDate\.now\b/, 'Date'],
  [/\bperformance\.now\b/, 'performance'],
  [/\bset(?:Timeout|Interval|Immediate)\(/, 'timers'],
  [/\bqueueMicrotask\(/, 'queueMicrotask'],
  [/\bMath\.random\b/, 'Math.random'],
  [/\bcrypto\.(?:random|subtle)/, 'crypto'],
  [/\bprocess\.(?!ts\b)[a-z]/, 'process'],
  [/\bconsole\./, 'console'],
  [/\bfetch\(/, 'fetch'],
  // Do not match `async` when it is part of a hyphenated name.
  [/(?<!-)\basync\b|\bawait\b|\bPromise\b/, 'async'],
  [/from 'node:/, 'node:*'],
  [/from '[./]+(?:lib\/)?io\//, 'lib/io'],
  [/\.localeCompare\(|\bIntl\.|\.toLocale[A-Z]/, 'locale'],
  [/\bWeakRef\b|\bFinalizationRegistry\b/, 'weak references'],
]

/** Files with side effects in folders that otherwise contain only pure code. */
const IMPURE = [
  'lib/io/',
  'lib/crypto.ts',
  'lib/linear-regexp.ts',
  'proto/generate.ts',
  'proto/grpc.ts',
  'proto/rpc.ts',
  'proto/rpc-stream.ts',
  'engine/network/kernel.ts',
  // croner takes its times as Date objects.
  'manager/model/schedules/cron.ts',
]

const PURE = [
  'lib/',
  'proto/',
  'rules/',
  'manager/',
  'migrations/store/',
  'agent/',
  'engine/network/',
  'engine/router/',
  'engine/runtime/health.ts',
  'engine/standalone/model/',
  'engine/standalone/lifecycle/',
]

/**
 * Pairs of files: the real implementation of an interface, and the simulator's implementation of
 * the same interface.
 */
const TWINS: readonly (readonly [string, string])[] = [
  ['node/io/disk.ts', 'test/sim/disk.ts'],
  ['node/host/kernel.ts', 'test/sim/kernel.ts'],
]

const NAMES_FORBIDDEN = /^(?:utils?|types|index|helpers|common|misc)\.ts$/

/** Entry points: files that are run as programs rather than imported. */
const ENTRY =
  /^proto\/wire\.ts$|\.test\.ts$|(?:^|\/)main\.ts$|^bench\/|^deploy\/|^proto\/generate\.ts$|-thread\.ts$|-worker\.ts$|\.config\.ts$|^site\/\.vitepress\/|^test\/(?:compile-cache|e2e\/pacing|patience|seeded-fast-check|sequencer|shared-process|summary-reporter)\.ts$|^test\/sim\/mutants\//

describe('house rules', () => {
  const sources = listSources()
  const pages = listPages()
  const clients = [...sources, ...listDashboardSources()].filter(
    ({ path }) => /^(?:cli|ui|lib)\//.test(path) && !path.includes('.test.'),
  )

  test('the source files are found', () => {
    expect(sources.length).toBeGreaterThan(10)
  })

  test('nothing refers to papers outside the repository', () => {
    const outside =
      /\bDESIGN(?:\.md)? section|\b(?:swarm-mode|host|peers|models)\.md\b|STYLE(?:\.md)? section/
    for (const name of ['swarm-mode', 'host', 'peers', 'models'])
      expect(outside.test(`see ${name}.md 3`)).toBe(true)

    const found = [...sources, ...pages].filter(({ path, text }) => {
      return path !== 'test/tidy.test.ts' && outside.test(text)
    })
    expect(found.map(({ path }) => path)).toEqual([])
  })

  test('every link between pages has a target', () => {
    expect(linkErrors('docs/x.md', 'see [y](nowhere.md)')).toHaveLength(1)

    expect(pages.flatMap(({ path, text }) => linkErrors(path, text))).toEqual([])
  })

  test('every file that a comment or a page names exists', () => {
    const paths = [...sources.map(({ path }) => path), 'vitest.config.ts']
    expect(
      mentionErrors([{ path: 'x.md', text: '`raft/log.ts`, `raft/y.ts`' }], paths),
    ).toHaveLength(1)

    const others = sources.filter(({ path }) => !path.startsWith('test/tidy'))
    expect(mentionErrors([...others, ...pages], paths)).toEqual([])
  })

  test('library imports follow the allowlist', () => {
    expect(homeErrors([{ path: 'manager/x.ts', text: "import pino from 'pino'" }])).toHaveLength(1)

    expect(homeErrors(sources)).toEqual([])
  })

  test('Node.js modules and spawning are used only in the I/O layer', () => {
    expect(nodeErrors([{ path: 'manager/x.ts', text: "import fs from 'node:fs'" }])).toHaveLength(1)
    expect(
      nodeErrors([{ path: 'node/x.ts', text: "import { spawn } from 'node:child_process'" }]),
    ).toHaveLength(1)

    expect(nodeErrors(sources)).toEqual([])
  })

  test('pure folders use no clock, randomness, input or output', () => {
    for (const text of ['const a = Date.now()', 'setTimeout(f, 1)', 'async function f() {}'])
      expect(purityErrors([{ path: 'manager/x.ts', text }])).toHaveLength(1)
    expect(purityErrors([{ path: 'manager/x.ts', text: '// no Date.now() here' }])).toEqual([])

    expect(purityErrors(sources)).toEqual([])
  })

  test('clients call the declared operations, and import only their types', () => {
    const untyped =
      /\.(?:get|post|delete|stream|upload)\(\s*['`]\/tsswarm\/|\b(?:ask|send)\(\s*['`]\w+ \/tsswarm\//
    const loaded = /^import (?!type )[^']*'[./]*rules\/api\//m

    expect("client.get('/tsswarm/v1/routes')").toMatch(untyped)
    expect("import { parse } from '../rules/api/schema.ts'").toMatch(loaded)
    // The tools for agents publish the schemas. Only a run of `tsswarm mcp` loads them.
    const mayLoad = (path: string): boolean => /^cli\/mcp\/(?!command\.ts)/.test(path)
    expect(
      clients
        .filter(({ path, text }) => untyped.test(text) || (loaded.test(text) && !mayLoad(path)))
        .map(({ path }) => path),
    ).toEqual([])
  })

  test('clients do not decide by the words of a message', () => {
    const message = /(?:\b(?:[mM]essage|Err|Error)\b'?\)?|\.error\b|messageOf\(\w+\))/.source
    const reading = new RegExp(
      `${message}\\??\\.(?:includes|startsWith|endsWith|match|search)\\(|${message} [!=]== '\\w+ |\\.(?:test|exec)\\([\\w.?]*${message}|\\bfind(?:Reason|Subject)\\(`,
    )
    // The first file serves released daemons. The second reads the errors of the library that parses flags.
    const readers = ['cli/daemon-refusal.ts', 'cli/usage-hint.ts']

    for (const text of [
      "error.message.includes('x')",
      '/x/.test(messageOf(cause))',
      "Message === 'a b'",
    ])
      expect(text).toMatch(reading)
    expect(
      clients
        .filter(({ path, text }) => !path.startsWith('lib/') && reading.test(text))
        .map(({ path }) => path),
    ).toEqual(readers)
  })

  test('every exported function states its result', () => {
    const inferred = /\) \{$/
    const typed = sources.filter(({ path }) => path.endsWith('.ts'))
    const heads = (text: string): readonly string[] =>
      text.match(/^export (?:async )?function(?:.*\(\n(?: .*\n)*)?.*/gm) ?? []

    expect(heads('export function f(\n  a,\n) {\n')[0]).toMatch(inferred)
    expect(typed.flatMap(({ text }) => heads(text)).filter((head) => inferred.test(head))).toEqual(
      [],
    )
  })

  test('every file has a header', () => {
    expect(headerErrors([{ path: 'lib/x.ts', text: 'export const a = 1' }])).toHaveLength(1)

    expect(headerErrors(sources)).toEqual([])
  })

  test('no file has a meaningless name', () => {
    expect(nameErrors([{ path: 'lib/utils.ts', text: '' }])).toHaveLength(1)

    expect(nameErrors(sources)).toEqual([])
  })

  test('every file is used', () => {
    expect(deadErrors([{ path: 'lib/x.ts', text: '' }])).toHaveLength(1)

    expect(deadErrors(sources)).toEqual([])
  })

  test('every port has a simulated implementation', () => {
    const paths = new Set(sources.map((source) => source.path))

    for (const [real, twin] of TWINS)
      expect([real, paths.has(real), paths.has(twin)]).toEqual([real, true, true])
  })

  test('there are no disabled checks, TODO comments or spreads of literals', () => {
    const marker = ['TO', 'DO'].join('')
    expect(leftoverErrors([{ path: 'lib/x.ts', text: `// ${marker}: later` }])).toHaveLength(1)
    expect(leftoverErrors([{ path: 'lib/x.test.ts', text: "test.skip('x')" }])).toHaveLength(1)
    expect(leftoverErrors([{ path: 'lib/x.ts', text: 'f({ ...{ a } })' }])).toHaveLength(1)

    expect(leftoverErrors(sources)).toEqual([])
  })
})

function homeErrors(sources: readonly Source[]): readonly string[] {
  return sources.flatMap((source) =>
    importsOf(source)
      .filter((target) => !target.startsWith('node:') && !TOP.some((top) => isUnder(target, top)))
      .filter((target) => target !== 'package.json')
      .flatMap((target) => {
        const library = target.startsWith('@')
          ? target.split('/').slice(0, 2).join('/')
          : (target.split('/')[0] ?? target)
        const homes = HOMES[library]
        if (homes === undefined) return [`${source.path}: library ${library} has no entry in HOMES`]
        return homes.some((home) => isUnder(source.path, home))
          ? []
          : [`${source.path} may not import ${library}; its home is ${homes.join(', ')}`]
      }),
  )
}

function nodeErrors(sources: readonly Source[]): readonly string[] {
  return sources.flatMap((source) =>
    importsOf(source)
      .filter((target) => target.startsWith('node:'))
      .filter((target) => {
        if (source.path.endsWith('.test.ts')) return false
        if (target === 'node:child_process')
          return !SPAWN_ALLOWED.some((home) => isUnder(source.path, home))
        return !NODE_MODULES_ALLOWED.some((home) => isUnder(source.path, home))
      })
      .map((target) => `${source.path} may not import ${target}`),
  )
}

function purityErrors(sources: readonly Source[]): readonly string[] {
  return sources
    .filter((source) => PURE.some((folder) => isUnder(source.path, folder)))
    .filter((source) => !IMPURE.some((place) => isUnder(source.path, place)))
    .filter((source) => !source.path.endsWith('.test.ts'))
    .flatMap((source) => {
      const code = withoutCommentsAndTexts(source.text)
      return BANNED_IN_PURE.filter(([pattern]) => pattern.test(code)).map(
        ([, name]) => `${source.path} uses ${name}, which pure folders must not use`,
      )
    })
}

function withoutCommentsAndTexts(text: string): string {
  return text
    .replaceAll(/\/\*[\s\S]*?\*\//g, '')
    .replaceAll(/(^|[^:'"`])\/\/.*$/gm, '$1')
    .replaceAll(/(?<!from )'(?:[^'\\\n]|\\.)*'/g, "''")
    .replaceAll(/`(?:[^`\\$]|\\.|\$(?!\{))*`/g, '``')
}

function headerErrors(sources: readonly Source[]): readonly string[] {
  return sources
    .filter((source) => !/^(?:#!.*\n)?\/\*\*[\s\S]{20,}?\*\//.test(source.text))
    .map(
      (source) =>
        `${source.path} has no header: begin it with one /** */ block that describes the file`,
    )
}

function nameErrors(sources: readonly Source[]): readonly string[] {
  return sources
    .filter((source) => NAMES_FORBIDDEN.test(posix.basename(source.path)))
    .map((source) => `${source.path}: name a file after the one thing in it`)
}

function deadErrors(sources: readonly Source[]): readonly string[] {
  const imported = new Set(sources.flatMap((source) => importsOf(source)))
  return sources
    .filter((source) => !ENTRY.test(source.path) && !imported.has(source.path))
    .map((source) => `${source.path} is not imported anywhere`)
}

function linkErrors(path: string, text: string): readonly string[] {
  return [...text.matchAll(/\]\((?!https?:|#)([^)#\s]+)/g)]
    .map(([, target = '']) => posix.join(posix.dirname(path), target))
    .filter((target) => !existsSync(join(ROOT, target)))
    .map((target) => `${path} links to ${target}, which does not exist`)
}

function mentionErrors(texts: readonly Source[], paths: readonly string[]): readonly string[] {
  const endings = new Set(
    paths.flatMap((path) => path.split('/').map((_, at, parts) => parts.slice(at).join('/'))),
  )
  return texts.flatMap(({ path, text }) =>
    [...text.matchAll(/`(?:\.\.\/)*([a-z][a-z\d./-]*\.ts)`/g)]
      .filter(([, name = '']) => !endings.has(name) && !name.includes('gen/'))
      .map(([, name]) => `${path} names ${name}, which does not exist`),
  )
}

function leftoverErrors(sources: readonly Source[]): readonly string[] {
  return sources
    .filter((source) => source.path !== 'test/tidy.test.ts' || source.text.length < 100)
    .flatMap((source) =>
      [
        [/\b(?:TODO|FIXME|XXX|HACK)\b/, 'a note about unfinished work'],
        [/\b(?:test|describe|it)\.(?:skip|only|todo|fails)\b/, 'a disabled test'],
        [/\.\.\.\(?\{/, 'a spread of an object literal'],
        [/@ts-ignore|@ts-expect-error|@ts-nocheck/, 'a disabled type check'],
      ].flatMap(([pattern, what]) =>
        pattern instanceof RegExp && pattern.test(source.text)
          ? [`${source.path} contains ${String(what)}`]
          : [],
      ),
    )
}
