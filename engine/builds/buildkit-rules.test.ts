/**
 * Tests BuildKit's rules for arguments, stages, commands and copies. Containers and images are
 * simulated, but files are really copied. Owners need root: see `test/e2e/standalone.test.ts`.
 */
import { hash } from 'node:crypto'
import {
  chmodSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir, userInfo } from 'node:os'
import { dirname, join } from 'node:path'
import { Readable } from 'node:stream'
import { gzipSync, zstdCompressSync } from 'node:zlib'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { locateDockerfile, packContext } from '../../cli/build/pack-context.ts'
import { formatTar, imageFile, imageFolder, imageLink } from '../../deploy/quickstart/image.ts'
import {
  host,
  newBuildKitInputs,
  newBuildRequest,
  openTestBuilder,
  serve,
  type TestBuilder,
} from '../../test/builder.ts'
import type { BuildRequest } from './local-builds.ts'

/** The contents of files by path. A text such as `->a` stands for a symbolic link. */
type Tree = Readonly<Record<string, string | Uint8Array>>
type Options = Partial<BuildRequest> & { readonly files?: Tree }

const CLASSIC = { buildKit: undefined }
const ARCHIVE = gzipSync(formatTar([imageFile('packed', 'p')]))
const FILES = {
  'a.txt': 'a',
  'b.txt': 'b',
  'b.md': 'm',
  'src/c.txt': 'c',
  'src/bin/d.md': 'd',
  lib: '->src',
}

let folder: string
let builder: TestBuilder
/** The container of the last RUN instruction. */
let ran: ReturnType<TestBuilder['standalone']['list']>[number] | undefined

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'build-rules-'))
  ran = undefined
  builder = await openTestBuilder(folder, () => {
    ran = builder.standalone.list()[0]
  })
})

afterEach(() => {
  vi.restoreAllMocks()
  rmSync(folder, { recursive: true })
})

function write(tree: Tree, root = mkdtempSync(join(folder, 'files-'))): string {
  for (const [name, data] of Object.entries(tree)) {
    const path = join(root, name)
    mkdirSync(dirname(path), { recursive: true })
    if (typeof data === 'string' && data.startsWith('->')) symlinkSync(data.slice(2), path)
    else {
      writeFileSync(path, data)
      chmodSync(path, 0o644)
    }
  }
  return root
}

/** Lists the files in a folder as `path=text`, and the links as `path->target`. */
function list(root: string, below = ''): string {
  const lines = readdirSync(join(root, below))
    .toSorted()
    .map((child) => {
      const [name, path] = [join(below, child), join(root, below, child)]
      if (lstatSync(path).isDirectory()) return list(root, name) || `${name}/`
      return lstatSync(path).isFile()
        ? `${name}=${readFileSync(path)}`
        : `${name}->${readlinkSync(path)}`
    })
  return lines.join(' ')
}

/** Builds an image, and returns its warnings and the word `cached` for each cached step. */
async function build(text: string, { files = FILES, ...options }: Options = {}): Promise<string[]> {
  const root = write(files)
  const context = packContext(root, locateDockerfile(root, { text }))
  const request = newBuildRequest({
    context,
    dockerfile: '.dockerfile.outside',
    buildKit: newBuildKitInputs(),
    ...options,
  })
  const said: string[] = []
  await builder.builds.build(
    request,
    async (event) => {
      if (event.kind === 'cached') said.push('cached')
      if (event.kind === 'warning') said.push(event.text)
    },
    new AbortController().signal,
  )
  return said
}

function withOwner(line: string): string {
  return `FROM base\n${line.replace(' ', ` --chown=${process.getuid?.()}:${process.getgid?.()} `)}`
}

/** Runs COPY or ADD on an image with these files, and returns the folder of the result. */
async function copy(line: string, image: Tree = {}, options: Options = {}): Promise<string> {
  const root = write(image)
  builder.building.changedRoot = root
  await build(withOwner(line), options)
  return root
}

test.each([
  ['FROM base AS a\nARG V=1\nFROM a AS b\nFROM b', '1', undefined],
  ['FROM base AS a\nARG V=1\nFROM a\nARG V', '1', undefined],
  ['FROM scratch AS a\nARG V=1\nFROM base', undefined, undefined],
  ['FROM base AS a\nFROM a AS b\nARG V=1\nFROM a\nCOPY --from=b a /', undefined, undefined],
  ['FROM base\nENV V=env\nARG V=arg', 'arg', 'env'],
  ['FROM base\nENV V=env\nARG V', 'env', 'env'],
  ['FROM base\nENV V=env\nARG V=arg\nENV V=env', 'env', 'env'],
  ['FROM base AS a\nENV V=env\nARG V=arg\nFROM a', 'env', 'env'],
  ['ARG A=1 V=$A\nFROM base\nARG V', '1', '1'],
  ['ARG V=1\nFROM base', undefined, undefined],
  ['ARG TARGETARCH\nFROM base\nARG TARGETARCH V=$TARGETARCH', 'amd64', 'amd64'],
  ['FROM base AS Last\nARG TARGETSTAGE V=$TARGETSTAGE', 'last', 'last'],
  [`FROM base\nARG GIVEN=\${NONE:?} V=$GIVEN`, 'g', 'g'],
  ['FROM base\nARG V=$http_proxy', '', 'p'],
  ['FROM base AS a\nENV V=1\nFROM a AS a\nENV V=2\nFROM a', '2', '2'],
])('after %j, V is %j, and %j in the classic builder', async (text, value, classic) => {
  write({ a: '' }, folder)
  const args = new Map(Object.entries({ GIVEN: 'g', http_proxy: 'p' }))
  for (const [options, expected] of [
    [{}, value],
    [CLASSIC, classic],
  ] as const) {
    await build(`${text}\nRUN x\nLABEL v=$V`, { ...options, args })

    const env = ran?.task?.spec?.container?.env.filter((each) => each.startsWith('V='))
    expect(env).toEqual(expected === undefined ? [] : [`V=${expected}`])
    expect(builder.building.steps.at(-1)?.config['Labels']).toEqual({ v: expected ?? '' })
  }
})

test('a proxy is set in both spellings, and does not change the cache', async () => {
  await build('FROM base\nRUN x', { args: new Map([['HTTP_PROXY', 'p']]) })

  expect(ran?.task?.spec?.container?.env).toEqual(
    expect.arrayContaining(['HTTP_PROXY=p', 'http_proxy=p']),
  )
  expect(await build('FROM base\nRUN x')).toEqual(['cached'])
})

test('platforms are normalised', async () => {
  await build('FROM --platform=linux/x86_64 base', { platform: 'linux/amd64/v1' })
  builder.building.platform = { os: 'linux', architecture: 'arm64', variant: 'v8' }
  await build(
    'FROM base\nARG TARGETPLATFORM TARGETVARIANT\nLABEL p=$TARGETPLATFORM,$TARGETVARIANT',
    { platform: 'linux/aarch64' },
  )

  expect(builder.building.steps.at(-1)?.config['Labels']).toEqual({ p: 'linux/arm64,' })
  await expect(build('FROM base', { platform: 'foobar' })).rejects.toMatchObject({
    code: 'invalid-argument',
  })
})

test('only the classic builder mounts the volumes of the image', async () => {
  await build('FROM base\nVOLUME /data\nRUN x', CLASSIC)
  expect(JSON.stringify(ran)).toContain('/data')
  await build('FROM base\nVOLUME /data\nRUN x')

  expect(JSON.stringify(ran)).not.toContain('/data')
  expect(builder.building.steps.at(-1)?.config['Volumes']).toEqual({ '/data': {} })
})

test.each([
  [
    '--mount=TYPE=tmpfs,dst=/t,size=1m x',
    { mounts: [{ tmpfsExec: true, tmpfsSizeBytes: 2 ** 20 }] },
  ],
  [
    `--mount='type=cache,"target=/a,b",ro=True' x`,
    { mounts: [{ target: '/a,b', readOnly: true }] },
  ],
  ['--mount=type=secret,source=key,env=K x', { env: expect.arrayContaining(['K=word']) }],
  ['--security=sandbox x', { hostname: 'buildkitsandbox' }],
  ['<< "MY END"\n#!/bin/awk -f\nMY END', { mounts: [{ target: '/dev/pipes/MY_END' }] }],
])('RUN %s', async (text, container) => {
  await build(`FROM base\nRUN ${text}`, { buildKit: newBuildKitInputs({ key: 'word' }) })

  expect(ran?.task?.spec?.container).toMatchObject(container)
})

test('--network=default is the network of the build', async () => {
  await build('FROM base\nRUN --network=default x', { hostConfig: { NetworkMode: 'none' } })

  expect(ran?.hostConfig).toContain('"NetworkMode":"none"')
})

test('a step runs again when it gets a missing secret, but not for a new value', async () => {
  const text = 'FROM base\nRUN --mount=type=secret,id=a,env=A x'
  await build(text)

  expect(await build(text, { buildKit: newBuildKitInputs({ a: '1' }) })).toEqual([])
  expect(await build(text, { buildKit: newBuildKitInputs({ a: '2' }) })).toEqual(['cached'])
})

test.each([
  ['FROM base\nRUN --mount=type=ssh x', 'docker buildx create'],
  ['ARG SOURCE_DATE_EPOCH=1\nFROM base', 'SOURCE_DATE_EPOCH'],
])('%j is built with a warning', async (text, warning) => {
  expect(await build(text)).toEqual([expect.stringContaining(warning)])
})

test.each([
  'FROM scratch',
  'FROM scratch AS none\nFROM none\nLABEL a=b',
  'FROM scratch AS none\nFROM base\nCOPY --from=none none* /',
  'FROM missing AS a\nFROM base AS a\nFROM a\nLABEL a=b',
  'FROM missing AS named\nRUN x\nFROM named\nLABEL a=b',
  'FROM docker.io/library/named:latest\nLABEL a=b',
])('%j needs one step and no pull', async (text) => {
  const contexts = new Map([['named', { kind: 'image', reference: 'base' } as const]])
  await build(text, { buildKit: { ...newBuildKitInputs(), contexts } })

  expect([builder.building.steps.length, builder.images.pulls]).toEqual([1, []])
})

test.each([
  ['COPY --from=later a /\nFROM base AS later', 'move it above'],
  ['COPY --from=first a /', 'move it above'],
  ['COPY --from=$NONE a.txt /', '--from is empty'],
  ['COPY --from=7 a /', 'no earlier stage'],
  ['COPY --from=base none /', 'not found in base'],
  ['COPY --parents src/none /', 'file not found'],
  ['COPY --chmod=u+q a.txt /', 'invalid chmod'],
  ['COPY --exclude=[z-a] . /', '--exclude: syntax error'],
  ['COPY a.txt <<E\nE', 'cannot be a here-document'],
  ['COPY http://127.0.0.1:0/a /', 'use ADD'],
  [`ADD --checksum=sha256:${'0'.repeat(64)} a.txt /`, 'exactly one URL'],
  ['ADD --checksum=md5:0 http://127.0.0.1:0/a /', 'invalid checksum'],
  ['ADD http://127.0.0.1:0/a.git#v1 /', 'docker buildx create'],
  ['ADD --keep-git-dir git@host.invalid:a/b /', 'docker buildx create'],
  ['RUN --mount=type=ssh,required x', 'docker buildx create'],
  ['RUN --security=insecure x', 'docker buildx create'],
  ['RUN --device=gpu x', 'docker buildx create'],
  ['FROM --platform=linux/s390x base AS first', 'docker buildx create'],
  ['RUN --mount=type=cash,target=/c x', 'invalid value "cash" for type'],
  ['RUN --mount=type=cache,target=/c,sharing=no x', 'invalid value "no" for sharing'],
  ['RUN --mount=target=/c,rw=yes x', 'invalid value "yes" for rw'],
  ['RUN --mount=target=/c,size=1 x', 'the option size'],
  ['RUN --mount=target=. x', 'the root folder'],
  ['HEALTHCHECK --interval=5ns CMD x', 'less than 1ms'],
  ['HEALTHCHECK CMD []', 'a command'],
  ['EXPOSE web:80', 'invalid containerPort'],
])('%j is refused', async (text, reason) => {
  await expect(build(`FROM base AS first\n${text}`, { target: 'first' })).rejects.toThrow(reason)
})

test('EXPOSE ignores the host part of a port', async () => {
  await build('FROM base\nEXPOSE 8080:80 127.0.0.1::53/UDP [::1]:1-2:3-4 5/ "$NONE"')

  expect(Object.keys(builder.building.steps[0]?.config['ExposedPorts'] ?? {}).join()).toBe(
    '80/tcp,53/udp,3/tcp,4/tcp,5/tcp',
  )
})

test.each<[string, Tree, string]>([
  ['COPY *.txt /app', { 'app/x': 'x' }, 'app/a.txt=a app/b.txt=b app/x=x'],
  ['COPY *.txt /app', {}, 'app=b'],
  ['COPY src/bin a.txt /app', {}, 'app/a.txt=a app/d.md=d'],
  ['COPY ../a.txt /a', {}, 'a=a'],
  ['COPY lib/*.txt /', {}, 'c.txt=c'],
  ['COPY a.txt /l', { l: '->/t', t: 'old' }, 'l->/t t=a'],
  ['COPY a.txt /l/', { l: '->../new' }, 'l->../new new/a.txt=a'],
  ['COPY --link a.txt /l', { l: '->t', t: 'old' }, 'l=a t=old'],
  ['COPY --link src /', { bin: 'file', 'c.txt/x': 'x' }, 'bin/d.md=d c.txt=c'],
  ['COPY --exclude=*.txt --exclude=lib . /', {}, 'b.md=m src/bin/d.md=d src/c.txt=c'],
  ['COPY --exclude=**/*.md src /', {}, 'bin/ c.txt=c'],
  ['ADD --exclude=* --exclude=!bin/d.md src /', {}, 'bin/d.md=d'],
  ['COPY --exclude=*.txt b* /', {}, 'b.md=m'],
  ['COPY --parents a.txt ./src/bin/ /p', {}, 'p/a.txt=a p/src/bin/d.md=d'],
  ['COPY --parents **/*.md /', {}, 'b.md=m src/bin/d.md=d'],
  ['COPY --parents s*/./*/d.md none* /', {}, 'bin/d.md=d'],
  ['COPY --parents --exclude=src/bin src lib /', {}, 'lib->src src/c.txt=c'],
  ['COPY --parents=false src/c.txt /', {}, 'c.txt=c'],
  [`COPY << A <<'../B' /\n"\${X:-\\$}"\nA\n$X\n../B`, {}, 'A="$"\n B=$X\n'],
])('%j on %j', async (line, image, expected) => {
  expect(list(await copy(line, image))).toBe(expected)
})

test.each<[string, Tree, string]>([
  ['COPY src/ /', { bin: '->usr/bin', 'usr/bin/sh': '' }, 'cannot copy to non-directory: /bin'],
  ['COPY --parents src/c.txt /', { src: '->usr' }, 'cannot copy to non-directory: /src'],
  ['COPY src /', { 'c.txt/x': '' }, 'cannot replace the folder /c.txt'],
  ['COPY a.txt /l', { l: '->l' }, 'too many links'],
])('%j on %j fails', async (line, image, reason) => {
  await expect(copy(line, image)).rejects.toThrow(reason)
})

test.each([
  ['+x a.txt /d/c.txt', '755 755'],
  ['u=rwX,go= src /d', '755 600'],
  ['0770 src /d', '770 770'],
  ['640 src/c.txt /d/', '750 640'],
])('COPY --chmod=%s gives the folder and the file the modes %s', async (text, modes) => {
  const root = await copy(`COPY --chmod=${text}`)
  const modeOf = (name: string) => (lstatSync(join(root, name)).mode & 0o7777).toString(8)

  expect(['d', 'd/c.txt'].map(modeOf).join(' ')).toBe(modes)
})

test.each(['--exclude=**/*.md .', '--parents **/*.txt'])(
  'the cache of COPY %s compares only the copied files',
  async (text) => {
    const run = (files: Tree) =>
      build(`FROM base\nCOPY ${text} /`, { files: { ...FILES, ...files } })
    await run({})

    expect(await run({ 'src/bin/d.md': 'new' })).toEqual(['cached'])
    expect(await run({ 'src/c.txt': 'new' })).toEqual([])
  },
)

test.each(['COPY --from=a /out /', 'RUN --mount=from=a,src=out,dst=/m x'])(
  'the cache of %s compares the content',
  async (line) => {
    const run = (version: number) => build(`FROM base AS a\nRUN ${version}\nFROM base\n${line}`)
    write({ 'out/recipe': '1' }, folder)
    await run(1)
    utimesSync(join(folder, 'out/recipe'), 1, 1)
    expect(await run(2)).toEqual(['cached'])
    write({ 'out/recipe': '2' }, folder)
    expect(await run(3)).toEqual([])
    chmodSync(join(folder, 'out/recipe'), 0o755)
    expect(await run(4)).toEqual([])
  },
)

test('a name that is not UTF-8 is copied', async () => {
  mkdirSync(join(folder, 'out'))
  writeFileSync(Buffer.from(join(folder, 'out', 'é'), 'latin1'), '')

  expect(readdirSync(await copy('COPY --from=base --chmod=+x out /'), 'latin1')).toEqual(['é'])
})

test('ADD unpacks only archives, and --unpack overrides the default', async () => {
  const url = await serve((_, response) => response.end(ARCHIVE))
  const files = { 'a.tgz': ARCHIVE, 'text.gz': gzipSync('short') }
  const add = async (text: string) => readdirSync(await copy(`ADD ${text} /`, {}, { files })).join()

  expect(await add('a.tgz text.gz')).toBe('packed,text.gz')
  expect(await add('--unpack=false a.tgz')).toBe('a.tgz')
  expect(await add(`--unpack ${url}/a.tgz`)).toBe('packed')
  expect(await add(`${url} ${url}/folder/`)).toBe('__unnamed__,folder')
})

test('ADD keeps the links to folders in the image, and follows them inside of it', async () => {
  const archive = formatTar([
    imageFolder('bin'),
    imageFile('bin/a', 'a'),
    imageFile('out/sub/b', 'b'),
    imageFile('file/c', 'c'),
    imageLink('old', 'bin'),
  ])
  const image = { bin: '->usr/bin', 'usr/bin/sh': '', out: '->../up', file: '', 'old/x': '' }

  expect(list(await copy('ADD a.tar /', image, { files: { 'a.tar': archive } }))).toBe(
    'bin->usr/bin file/c=c old->bin out->../up up/sub/b=b usr/bin/a=a usr/bin/sh=',
  )
})

test('ADD sets the mode of the folders in the archive, but not of the others', async () => {
  const archive = formatTar([
    imageFolder('.', 0o700),
    imageFolder('./a', 0o750),
    imageFile('./b/c', ''),
  ])
  const root = write({ 'a/x': '', 'b/x': '' })
  for (const name of ['', 'a', 'b']) chmodSync(join(root, name), 0o711)
  builder.building.changedRoot = root
  await build(withOwner('ADD a.tar /'), { files: { 'a.tar': archive } })

  expect(['', 'a', 'b'].map((name) => lstatSync(join(root, name)).mode & 0o777)).toEqual([
    0o711, 0o750, 0o711,
  ])
})

test('ADD into an empty image leaves the mode of the destination', async () => {
  const entry = { ...imageFolder('.', 0o700), uid: userInfo().uid, gid: userInfo().gid }
  const root = write({})
  chmodSync(root, 0o755)
  builder.building.changedRoot = root
  await build('FROM scratch\nADD a.tar /', { files: { 'a.tar': formatTar([entry]) } })

  expect(lstatSync(root).mode & 0o777).toBe(0o755)
})

test('ADD fails if an archive is cut off', async () => {
  const archive = formatTar([imageFile('a', new Uint8Array(50_000))]).subarray(0, 20_480)

  await expect(copy('ADD a.tar /', {}, { files: { 'a.tar': archive } })).rejects.toThrow(
    'the archive a.tar is damaged',
  )
})

test('ADD never copies an archive as a file because the node lacks a program', async () => {
  const { run } = host
  const tar = (await run(['sh', '-c', 'command -v tar'])).stdout.trim()
  const without = (word: string): readonly string[] =>
    word === 'tar'
      ? ['env', 'PATH=/none', tar]
      : [word.replace(/(?<!\.)\bxz\b/g, 'no-such-program')]
  vi.spyOn(host, 'run').mockImplementation((argv) => run(argv.flatMap(without)))
  const files = {
    'a.zst': zstdCompressSync(formatTar([imageFile('packed', 'p')])),
    'a.xz': Buffer.from('fd377a585a00', 'hex'),
  }

  expect(list(await copy('ADD a.zst /', {}, { files }))).toBe('packed=p')
  await expect(copy('ADD a.xz /', {}, { files })).rejects.toThrow('install the package xz-utils')
})

test('ADD --checksum checks the download, and needs none for a cached step', async () => {
  let count = 0
  const url = await serve((_, response) => response.end(String(++count)))
  const line = `ADD --checksum=sha256:${hash('sha256', '1')} ${url}/a /`

  expect(list(await copy(line))).toBe('a=1')
  expect([await build(withOwner(line)), count]).toEqual([['cached'], 1])
  await expect(copy(line, {}, { usesCache: false })).rejects.toThrow(
    `sha256:${hash('sha256', '2')}`,
  )
})

test('ADD sends a token to its own server, but not after a redirect', async () => {
  const other = await serve(({ headers }, response) => response.end(headers.authorization))
  const url = await serve(({ url: path, headers }, response) => {
    if (path === '/moved') response.writeHead(302, { location: other })
    response.end(headers.authorization)
  })
  const buildKit = newBuildKitInputs({ 'HTTP_AUTH_TOKEN_127.0.0.1': 'word\n' })

  expect(list(await copy(`ADD ${url}/a ${url}/moved /`, {}, { buildKit }))).toBe(
    'a=Bearer word moved=',
  )
})

test('the names in the archive of a context are cleaned', async () => {
  const files = [
    imageFile('D', withOwner('COPY a b /')),
    imageFile('../a', '1'),
    imageFile('/b', '2'),
  ]
  const context = Readable.from([gzipSync(formatTar(files))])

  expect(list(await copy('', {}, { context, dockerfile: 'D' }))).toBe('a=1 b=2')
})

test.each(['app/D', 'D'])('%s.dockerignore replaces .dockerignore', async (name) => {
  const root = write({
    [name]: withOwner('COPY . /'),
    [`${name}.dockerignore`]: 'b\nD*',
    'app/.dockerignore': 'a',
    'app/a': '1',
    'app/b': '2',
  })
  const files = locateDockerfile(join(root, 'app'), { path: join(root, name) })
  const options = { context: packContext(join(root, 'app'), files), dockerfile: files.dockerfile }

  expect(list(await copy('', {}, options))).toBe('.dockerignore=a a=1')
})

test('an ignored folder keeps its mode if a file in it is included, and is otherwise left out', async () => {
  const root = write({
    '.dockerignore': '*\n!keys/a',
    'docker/app/D': withOwner('COPY . /'),
    'keys/a': '1',
  })
  chmodSync(join(root, 'keys'), 0o700)
  const dockerfile = 'docker/app/D'
  const image = await copy('', {}, { context: packContext(root, { dockerfile }), dockerfile })

  expect([list(image), lstatSync(join(image, 'keys')).mode & 0o777]).toEqual(['keys/a=1', 0o700])
})

test.each([
  ['alone', Buffer.from('FROM base\nUSER a')],
  ['with a lowercase name', formatTar([imageFile('dockerfile', 'FROM base\nUSER a')])],
])('a Dockerfile can be sent %s', async (_, bytes) => {
  await build('', { context: Readable.from([bytes]), dockerfile: 'Dockerfile' })

  expect(builder.building.steps[0]?.config['User']).toBe('a')
})
