/**
 * Tests complete builds against simulated containers and a simulated image store. The real store is
 * tested in `test/e2e/standalone.test.ts`.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { lstat, readdir, readFile, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { packContext } from '../../cli/build/pack-context.ts'
import { formatTar, imageFile } from '../../deploy/quickstart/image.ts'
import { KeyedLock } from '../../lib/io/keyed-lock.ts'
import { sleepSync } from '../../lib/io/sleep-sync.ts'
import type { JsonObject } from '../../lib/json/json.ts'
import {
  host,
  newBuildKitInputs,
  newBuildRequest,
  openTestBuilder,
  serve,
  type TestBuilder,
} from '../../test/builder.ts'
import { newNodeImage } from '../../test/images.ts'
import { copySources } from './copy.ts'
import type { BuildEvent, BuildRequest } from './local-builds.ts'
import { withMounts } from './run-mounts.ts'
import { findSources } from './sources.ts'

let folder: string
let builder: TestBuilder

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'builds-'))
  builder = await openTestBuilder(folder)
})

afterEach(() => rmSync(folder, { recursive: true }))

/** Writes these files to a new folder and returns its path. */
function write(files: Readonly<Record<string, string>>): string {
  const context = mkdtempSync(join(folder, 'files-'))
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(join(context, name, '..'), { recursive: true })
    writeFileSync(join(context, name), text)
  }
  return context
}

type Options = Partial<BuildRequest> & {
  readonly files?: Readonly<Record<string, string>>
  readonly leaving?: AbortController
  /** The simulated client disconnects as soon as the build output contains this text. */
  readonly last?: string
}

/** Builds an image and returns the build output. All commands are no-ops that succeed. */
async function build(
  text: string,
  { files = {}, leaving = new AbortController(), last, ...options }: Options = {},
): Promise<string> {
  const request = newBuildRequest({
    context: packContext(write({ ...files, Dockerfile: text }), { dockerfile: 'Dockerfile' }),
    ...options,
  })
  let output = ''
  const report = async (event: BuildEvent) => {
    if (event.kind === 'cached') output += 'Using cache'
    if (event.kind === 'text') output += event.text
    if (last !== undefined && output.includes(last)) leaving.abort()
  }
  await builder.builds.build(request, report, leaving.signal)
  return output
}

test.each([
  ['the name of a file', 'COPY a /d/', 'COPY b /d/'],
  ['the words of a command', 'RUN ["echo", "a b"]', 'RUN ["echo", "a", "b"]'],
  ['the place of a mount', 'RUN --mount=source=a,target=/a x', 'RUN --mount=source=a,target=/b x'],
  [
    'the source in an image',
    'RUN --mount=from=base,source=a,target=/m x',
    'RUN --mount=from=base,source=b,target=/m x',
  ],
  ['the network', 'RUN x', 'RUN --network=none x'],
])('a step runs again if this has changed: %s', async (_, first, second) => {
  const files = { a: 'same', b: 'same' }
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text)
  await build(`FROM base\n${first}`, { files })

  expect(await build(`FROM base\n${first}`, { files })).toContain('Using cache')
  expect(await build(`FROM base\n${second}`, { files })).not.toContain('Using cache')
})

test('the cache returns the latest result, unless it was removed', async () => {
  await build('FROM base\nRUN x')
  await build('FROM base\nRUN x', { usesCache: false })
  await build('FROM base\nRUN x\nRUN y')
  const [, latest, next] = builder.building.steps

  expect(next?.parent?.id).toBe(latest?.id)
  builder.building.removed.add(latest?.id ?? '')
  expect(await build('FROM base\nRUN x')).not.toContain('Using cache')
})

test('a Dockerfile outside of the context is not copied and does not change the cache', async () => {
  const pack = (text: string) =>
    packContext(write({ a: '1' }), { dockerfile: '.other', extra: { name: '.other', text } })
  const text = 'FROM base\nCOPY . /'
  await build('', { context: pack(text), dockerfile: '.other' })

  const again = { context: pack(`${text}\nLABEL a=b`), dockerfile: '.other' }
  expect(await build('', again)).toContain('Using cache')
})

test('a command gets the declared arguments, and the others are reported', async () => {
  const args = new Map(Object.entries({ A: '1', OLD: '2', HTTP_PROXY: 'p' }))
  const text = 'ARG V=7\nFROM base$A\nENV V=own\nARG A=default V TARGETARCH\nRUN x'

  expect(await build(text, { args })).toContain('build-args [OLD] were not consumed')
  expect(builder.building.steps.at(-1)?.createdBy).toBe('|2 A=1 TARGETARCH=amd64 /bin/sh -c x')
})

test.each([
  ['COPY ../a /', 'forbidden path'],
  ['COPY a a /d', 'must be a directory and end with a /'],
])('the classic builder refuses %s', async (line, reason) => {
  await expect(build(`FROM base\n${line}`, { files: { a: '' } })).rejects.toThrow(reason)
})

test('settings follow the rules of Docker', async () => {
  await build('FROM base\nLABEL a=b\\\\\nLABEL c=d\nHEALTHCHECK CMD x')

  expect(builder.building.steps.at(-1)?.config).toMatchObject({ Labels: { a: 'b\\', c: 'd' } })
  expect(builder.building.steps.at(-1)?.config['Healthcheck']).toEqual({ Test: ['CMD-SHELL', 'x'] })
})

test('with --cache-from, only steps of the listed images are used as cache', async () => {
  const text = 'FROM base\nLABEL a=b\nLABEL c=d'
  await build(text)
  const [first = '', last = ''] = builder.building.steps.map(({ id }) => id)
  const image = newNodeImage('1', ['docker.io/library/old:latest'], { id: last, parentId: first })
  builder.images.known = [image]

  expect(await build(text, { cacheSources: ['none', 'old'] })).toMatch(/(?:Using cache.*){2}/s)
  expect(await build(text, { cacheSources: ['none'] })).not.toContain('Using cache')
})

test('a pattern may match no file if another source exists', async () => {
  const files = { a: '1' }

  await expect(build('FROM base\nCOPY a b* /d/', { files })).resolves.toContain('--->')
  await expect(build('FROM base\nCOPY b* /d/', { files })).rejects.toThrow('no source files')
})

test('ADD follows a redirect, and uses the cache until the download changes', async () => {
  let content = 'first'
  const url = await serve((request, response) => {
    if (request.url === '/moved') response.end(content)
    else response.writeHead(302, { location: '/moved' }).end()
  })
  const text = `FROM base\nADD ${url}/a /d/`
  await build(text)

  expect(await build(text)).toContain('Using cache')
  content = 'other'
  expect(await build(text)).not.toContain('Using cache')
})

test.each([
  ['URL/missing', 'missing answered with 404'],
  ['URL/half', 'the download of URL/half was interrupted'],
  ['URL/', 'cannot determine filename'],
  ['URL/?..', 'cannot determine filename'],
  ['http://', 'ADD failed: http:// is not a valid URL'],
])('ADD %s fails', async (source, reason) => {
  const url = await serve(({ url: path = '' }, response) => {
    const [, name] = path.split('?')
    if (name !== undefined) response.setHeader('content-disposition', `inline; filename=${name}`)
    if (path === '/half') response.write('a', () => response.destroy())
    else response.writeHead(path === '/missing' ? 404 : 200).end()
  })

  await expect(build(`FROM base\nADD ${source.replace('URL', url)} /d/`)).rejects.toThrow(
    reason.replace('URL/', `${url}/`),
  )
})

test('the context can be the URL of an archive or of a Dockerfile', async () => {
  const files = [imageFile('sub/Other', 'FROM base\nCOPY a /\nLABEL of=tar'), imageFile('a', '1')]
  const url = await serve((request, response) =>
    response.end(request.url === '/all' ? gzipSync(formatTar(files)) : 'FROM base\nLABEL of=text'),
  )
  for (const [path, dockerfile, of] of [
    ['all', 'sub/Other', 'tar'],
    ['one', 'Dockerfile', 'text'],
    ['one', 'sub/Other', 'text'],
  ] as const) {
    await build('', { context: new URL(`${url}/${path}`), dockerfile, usesCache: false })
    expect(builder.building.steps.at(-1)?.config['Labels']).toEqual({ of })
  }
})

test('a trigger runs in the next build only, with its here-document', async () => {
  await build('FROM base\nONBUILD ENV A=1\nONBUILD RUN cat <<END\n# a\n\nb\nEND')
  const parent = builder.building.steps.at(-1)
  expect(parent?.config['OnBuild']).toEqual(['ENV A=1', 'RUN cat <<END\n# a\n\nb\nEND'])

  expect(await build(`FROM ${parent?.name}`)).toContain('# Executing 2 build triggers')
  expect(builder.building.steps.at(-1)).toMatchObject({
    createdBy: '/bin/sh -c cat <<END\n# a\n\nb\nEND',
    config: { OnBuild: null, Env: expect.arrayContaining(['A=1']) },
  })
})

test('buildx builds a stage that only a trigger of the base image uses', async () => {
  await build('FROM base\nONBUILD COPY --from=tools /a /a')
  const parent = builder.building.steps.at(-1)?.name
  const text = `FROM base AS tools\nRUN used\nFROM base\nRUN unused\nFROM ${parent}`
  writeFileSync(join(folder, 'a'), '')
  await build(text, { buildKit: newBuildKitInputs() })

  expect(builder.building.steps.slice(1).map(({ createdBy }) => createdBy)).toEqual([
    '/bin/sh -c used',
    expect.stringContaining('COPY --from=tools'),
  ])
})

test('no container and no file is left if the client leaves before a command runs', async () => {
  await expect(build('FROM base\nRUN x', { last: 'Running in' })).rejects.toThrow('abort')

  expect(builder.standalone.list()).toEqual([])
  expect(await readdir(join(folder, 'loading'))).toEqual([])
})

test('a command can mount the same locked cache twice', async () => {
  const mount = { key: '', lock: 'a', use: <T>(run: (mount: JsonObject) => Promise<T>) => run({}) }

  expect(await withMounts([mount, mount], new KeyedLock(), async ({ length }) => length)).toBe(2)
})

test('a pipe is not copied, because reading it might never end', async () => {
  await host.run(['mkfifo', join(folder, 'pipe')])

  await expect(findSources(folder, 'pipe', { unpacks: true, name: 'ADD' })).rejects.toThrow(
    'pipe is not a file or folder',
  )
})

test('the sources of one instruction share a limit, however often it names them', async () => {
  const deep = `${'d'.repeat(240)}/`.repeat(14)
  const files = Object.fromEntries(Array.from({ length: 100 }, (_, at) => [`${deep}${at}`, '']))

  await expect(build(`FROM scratch\nCOPY ${'. '.repeat(200)}/`, { files })).rejects.toThrow(
    'COPY has more than 500000 files, or their paths have more than 64 MiB',
  )
})

test('slow patterns leave most of the thread to other work', async () => {
  const from = write({ a: '', b: '', c: '' })
  const excludes = (): boolean => {
    sleepSync(30)
    return false
  }
  const before = performance.eventLoopUtilization()

  await findSources(from, '.', { name: 'COPY', excluded: { excludes, mayInclude: () => true } })

  expect(performance.eventLoopUtilization(before).idle).toBeGreaterThan(150)
})

test('files of an image keep their owner, mode and name', async () => {
  const from = write({ '-a b': 'program', 'sub/c': 'text' })
  const root = write({ 'bin/old': 'old' })
  await host.run(['chmod', '4755', join(from, '-a b')])
  await symlink('/etc/passwd', join(root, 'bin', '-a b'))
  const target = {
    path: '/bin/',
    directory: '/',
    owner: undefined,
    mode: undefined,
    rules: 'classic',
  } as const
  const sources = await findSources(from, '*', { name: 'COPY' })
  await copySources(
    root,
    sources,
    { ...target, isOfImage: true, mayHaveCapabilities: true },
    { host, folder, warn: vi.fn() },
  )

  expect((await readdir(join(root, 'bin'))).toSorted()).toEqual(['-a b', 'c', 'old'])
  const copied = await lstat(join(root, 'bin', '-a b'))
  expect([copied.mode & 0o7777, copied.uid]).toEqual([0o4755, process.getuid?.()])
  expect(await readFile(join(root, 'bin', '-a b'), 'utf8')).toBe('program')
})

test.each([
  ['/gone/', '/gone is a symbolic link that leads to no folder'],
  ['/gone/deep/a', '/gone is a symbolic link that leads to no folder'],
  ['/loop/a', '/loop is a symbolic link that leads to no folder'],
  [`/${'n'.repeat(300)}/`, 'is too long: it can have 4095 characters, and each name in it 255'],
  [`/${'n'.repeat(300)}`, 'is too long: it can have 4095 characters, and each name in it 255'],
  ['/a\0/', 'a path must not contain a NUL character'],
  ['/a\0', 'a path must not contain a NUL character'],
])('a destination that cannot be created is refused (%#)', async (path, reason) => {
  const root = write({})
  await symlink('/nowhere', join(root, 'gone'))
  await symlink('loop', join(root, 'loop'))
  const sources = await findSources(write({ a: '' }), 'a', { name: 'COPY' })
  const target = {
    path,
    directory: '/',
    owner: undefined,
    mode: undefined,
    rules: 'classic',
  } as const

  await expect(
    copySources(root, sources, target, { host, folder, warn: vi.fn() }),
  ).rejects.toMatchObject({
    code: 'invalid-argument',
    message: expect.stringContaining(reason),
  })
})

test.each([
  ['a large Dockerfile', `FROM base\n#${'x'.repeat(2 ** 20)}`, 'Dockerfile is larger than'],
  ['a doubling ARG', `FROM base\nARG A=x\n${'ARG A=$A$A\n'.repeat(40)}`, 'expand to more than'],
  ['a doubling ENV', `FROM base\nENV A=x\n${'ENV A=$A$A\n'.repeat(40)}`, 'expand to more than'],
  ['a doubling global ARG', `ARG A=x\n${'ARG A=$A$A\n'.repeat(40)}FROM base`, 'expand to more'],
  [
    'many copies of a large value',
    `FROM base\nARG A=${'x'.repeat(500_000)}\n${'LABEL a=$A\n'.repeat(40)}`,
    'characters in total',
  ],
  [
    'a large value in a here-document',
    `FROM base\nARG A=${'x'.repeat(100_000)}\nCOPY <<E /a\n${'$A'.repeat(10_000)}\nE`,
    'expand to more than',
  ],
  [
    'triggers that run in many stages',
    `FROM base AS a\n${'ONBUILD USER a\n'.repeat(100)}${'FROM a\n'.repeat(4_700)}`,
    'more than 5000 instructions',
  ],
  [
    'a long folder name',
    `FROM base\nWORKDIR ${'x'.repeat(300)}`,
    'is too long: it can have 4095 characters, and each name in it 255',
  ],
  ['a NUL in a path', 'FROM base\nCOPY ["a\\u0000", "/"]', 'NUL character'],
])('%s is refused', async (_, text, reason) => {
  await expect(build(text)).rejects.toThrow(reason)
})
