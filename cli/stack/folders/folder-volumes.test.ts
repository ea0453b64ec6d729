/** Tests which folders of a Compose project become volumes, and when their files are uploaded. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import {
  chmodSync,
  linkSync,
  mkdirSync,
  openSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { homedir } from 'node:os'
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { defined } from '../../../lib/assert.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { newSeededRandom } from '../../../lib/random.ts'
import { findVolume } from '../../../manager/model/volumes/homes.ts'
import { removeVolume } from '../../../manager/volumes/removal.ts'
import { type CliResult, runCli } from '../../../test/cli-world.ts'
import { FolderNode } from '../../../test/folder-node.ts'
import { StackSwarm } from '../../../test/stack-swarm.ts'
import { reportJobs } from '../../../test/volume-world.ts'
import { nameOfVolume } from './folder-volumes.ts'

type Files = Readonly<Record<string, string>>

let swarm: StackSwarm
let node: FolderNode
let uploads: string[][]
afterEach(() => swarm.close())

async function start(files: Files = {}, nodes = 3): Promise<void> {
  swarm = await StackSwarm.start({ files, nodes })
  node = new FolderNode(swarm)
  uploads = node.uploads
}

function run(...args: readonly string[]): Promise<CliResult> {
  return runCli(swarm.cli.host, args, {
    env: { HOME: homedir() },
    onSleep: () => reportJobs(swarm.cli.backend),
  })
}

/** Deploys a service for each key, with these mounts. */
function deploy(mounts: Files, ...flags: readonly string[]): Promise<CliResult> {
  const lines = Object.entries(mounts).map(
    ([key, text]) => `  ${key}: { image: x, volumes: [${text}] }`,
  )
  swarm.write({ 'compose.yaml': ['services:', ...lines].join('\n') })
  const usual = ['--resolve-image', 'never', '--detach', '--file', swarm.pathOf('compose.yaml')]
  return run('stack', 'deploy', ...usual, ...flags, 'shop')
}

function mountsOf(key = 'web'): readonly string[] {
  return (swarm.getService(key).spec?.task?.container?.mounts ?? []).map(
    ({ type, source, volumeSubpath, target, readOnly }) =>
      `${source || type}${volumeSubpath && `/${volumeSubpath}`}:${target}${readOnly ? ':ro' : ''}`,
  )
}

const MANY = Object.fromEntries(Array.from({ length: 101 }, (_, at) => [`d/${at}`, 'x']))

test.each<readonly [string, Files, string, number]>([
  ['./d:/x', {}, 'shop_dir.d:/x', 0],
  ['./a/b.c:/x', {}, `${nameOfVolume('shop', 'a/b.c')}:/x`, 0],
  ['"$SOURCE_OF_TEST:/x"', { '.env': 'SOURCE_OF_TEST=./a/b' }, 'shop_dir.a.b:/x', 0],
  ['./d:/x', { 'd/.gitkeep': '\n' }, 'shop_dir.d:/x', 0],
  ['./d:/x', { 'd/a/.gitkeep': '' }, 'shop_dir.d:/x', 1],
  ['./d:/x', { 'd/PG_VERSION': '17' }, 'shop_dir.d:/x', 1],
  ['./d:/etc/x', { 'd/a.yaml': 'x', 'd/app.db': 'x' }, 'shop_dir.d:/etc/x', 1],
  ['./uploads:/x', { 'uploads/a.png': 'x' }, 'shop_dir.uploads:/x', 1],
  ['./wp-content:/x', { 'wp-content/index.php': 'x' }, 'shop_dir.wp-content:/x', 1],
  ['./d:/config', { 'd/a.yaml': 'x' }, 'shop_dir.d:/config', 1],
  ['./d:/x', { 'd/README.md': 'x' }, 'shop_dir.d:/x', 1],
  ['./d:/x', MANY, 'shop_dir.d:/x', 1],
  ['./acme.json:/x', { 'acme.json': '{}' }, `${nameOfVolume('shop', 'acme.json')}/acme.json:/x`, 1],
  ['./d:/x', { 'd/a.conf': 'x' }, 'shop_dir.d:/x', 1],
  ['./data/nginx:/etc/nginx', { 'data/nginx/a.conf': 'x' }, 'shop_dir.data.nginx:/etc/nginx', 1],
  [
    './db:/docker-entrypoint-initdb.d',
    { 'db/a.sql': 'x' },
    'tmpfs:/docker-entrypoint-initdb.d:ro',
    0,
  ],
  ['./uploads:/x:ro', { 'uploads/a.png': 'x' }, 'tmpfs:/x:ro', 0],
  ['./d:/etc/nginx/conf.d', { 'd/a.conf.template': 'x' }, 'tmpfs:/etc/nginx/conf.d', 0],
  ['./d/:/x/', {}, 'shop_dir.d:/x', 0],
  ['~/no-such-photos:/x', {}, `${nameOfVolume('shop', '~/no-such-photos')}:/x`, 0],
  ['./dist:/usr/share/nginx/html', {}, 'tmpfs:/usr/share/nginx/html:ro', 0],
  ['./certs:/x:ro', {}, 'tmpfs:/x:ro', 0],
])('%s is mounted as expected (case %#)', async (mount, files, expected, count) => {
  await start(files)

  expect(await deploy({ web: mount })).toMatchObject({ code: 0 })
  expect([mountsOf(), uploads.length]).toEqual([[expected], count])
  expect((await deploy({ web: mount })).out).toContain('nothing has changed')
})

test.each<readonly [string, string, string, boolean]>([
  ['preview', './config:/config', 'config/app.yml', true],
  ['preview', './content:/x', 'content/a.md', true],
  ['preview', './config:/config', 'config/app.db', false],
  ['preview', './uploads:/x', 'uploads/a.png', false],
  ['preview', './d:/var/lib/app', 'd/a', false],
  ['preview', './wp-content:/x', 'wp-content/uploads/a.png', false],
  ['global', './config:/config', 'config/app.yml', true],
])('in the case "%s", %s with %s is sent: %s', async (kind, mount, file, isSent) => {
  await start({ [file]: 'x' })
  const mode = kind === 'global' ? 'global' : 'replicated'
  const text = `services: { web: { image: x, volumes: ["${mount}"], deploy: { mode: ${mode} } } }`
  swarm.write({ 'compose.yaml': text })
  const usual = ['--resolve-image', 'never', '--detach', '--file', swarm.pathOf('compose.yaml')]
  const expiry = kind.includes('preview') ? ['--expires', '1h'] : []

  const { code, err } = await run('stack', 'deploy', ...usual, ...expiry, 'shop')

  expect([code, swarm.view().configs.size], err).toEqual([0, Number(isSent)])
  expect(mountsOf()).toEqual([expect.stringMatching(isSent ? /^tmpfs:/ : /^shop_dir\./)])
})

describe('a hidden folder of the home', () => {
  const VOLUME = nameOfVolume('shop', '~/.app/state')

  async function startInHome(files: Files, nodes?: number): Promise<void> {
    await start(files, nodes)
    vi.stubEnv('HOME', swarm.pathOf('home'))
    onTestFinished(() => void vi.unstubAllEnvs())
  }

  test.each([1, 3])('without files becomes an empty volume on %d nodes', async (nodes) => {
    await startInHome({}, nodes)
    mkdirSync(swarm.pathOf('home/.app/state/cache'), { recursive: true })
    const web = '~/.app/state:/s, ~/.app/state/ca:/ca:ro, ~/.app/new:/n, ~/.app/none:/none:ro'

    expect(await deploy({ web })).toMatchObject({ code: 0 })
    expect([mountsOf(), uploads]).toEqual([
      [
        `${VOLUME}:/s`,
        `${VOLUME}/ca:/ca:ro`,
        `${nameOfVolume('shop', '~/.app/new')}:/n`,
        'tmpfs:/none:ro',
      ],
      [],
    ])
  })

  test.each(['~/.app:/s', '~/.app:/s:ro', '~/.app/state/key:/key'])(
    'with a file is refused in %s',
    async (web) => {
      await startInHome({ 'home/.app/state/key': 'x' })

      expect((await deploy({ web })).err).toContain('is in your home folder')
      expect([swarm.view().services.size, uploads]).toEqual([0, []])
    },
  )

  test.each(['~/.app/state', '~/.app/state/inner'])(
    'keeps its volume and sends nothing when %s gets a file',
    async (source) => {
      await startInHome({}, 1)
      await deploy({ web: '~/.app/state:/s' })
      swarm.write({ 'home/.app/state/inner/key': 'x' })
      const steps: string[] = []
      node.onRequest = (step) => void steps.push(step)

      const { code, err } = await deploy({ web: `~/.app/state:/s, ${source}:/t` })

      expect([code, steps, mountsOf()]).toEqual([
        0,
        [],
        [`${VOLUME}:/s`, `${source.replace('~/.app/state', VOLUME)}:/t`],
      ])
      expect(err).toContain('warning: ~/.app/state has files')
    },
  )
})

test('no two paths get the same volume', async () => {
  await start()
  const paths = ['a/b', 'a.b', 'a-b', 'a b', 'a_b', '../a/b', 'A/b', 'ä/b', 'ö/b', 'x'.repeat(300)]
  const names = paths.map((path) => nameOfVolume('shop', path))

  expect(new Set(names).size).toBe(paths.length)
  for (const name of names) expect(name).toMatch(/^shop_dir\.[\w.-]{1,70}$/)
})

test('a database is uploaded once with its modes and links, and a later change gets a warning', async () => {
  await start({ 'db/PG_VERSION': '17', 'db/base/1': 'rows' })
  mkdirSync(swarm.pathOf('db/global'), 0o700)
  for (const [name, mode] of [
    ['db', 0o700],
    ['db/base', 0o750],
    ['db/PG_VERSION', 0o600],
    ['db/base/1', 0o640],
  ] as const)
    chmodSync(swarm.pathOf(name), mode)
  linkSync(swarm.pathOf('db/base/1'), swarm.pathOf('db/base/2'))
  symlinkSync('/elsewhere', swarm.pathOf('db/link'))
  const first = await deploy({ web: './db:/x' })
  const second = await deploy({ web: './db:/x' })
  swarm.write({ 'db/base/1': 'ROWS' })
  const third = await deploy({ web: './db:/x' })
  rmSync(swarm.pathOf('db'), { recursive: true })
  const fourth = await deploy({ web: './db:/x' })

  expect(uploads).toEqual([
    [
      '. 700',
      './PG_VERSION 600 17',
      './base 750',
      './global 700',
      './link 777 /elsewhere',
      './base/1 640 rows',
      './base/2 640 ./base/1',
    ],
  ])
  expect(first.out).toContain('./db: uploading to shop_dir.db')
  expect(first.err).toContain("gets it out with 'tsswarm volume look shop_dir.db -o FILE.tar'")
  expect(second.err).toContain('web: ./db is kept in volume shop_dir.db')
  expect(
    [second, third, fourth].map(({ err }) => err.includes('warning: ./db has other data')),
  ).toEqual([false, true, false])
  expect(mountsOf()).toEqual(['shop_dir.db:/x'])
})

test('a database that has changed since an upload that no service uses is refused', async () => {
  await start({ 'data/app.db': 'monday' })
  await deploy({ web: './data:/d' })
  await run('stack', 'rm', 'shop')
  swarm.write({ 'data/app.db': 'monday friday' })

  const refused = await deploy({ web: './data:/d' })

  expect([refused.code, swarm.view().services.size]).toEqual([1, 0])
  expect(refused.err).toMatch(
    /has changed since its upload.*--replace.*--accept-loss shop_dir.data/,
  )
  expect(await deploy({ web: './data:/d' }, '--accept-loss', 'shop_dir.data')).toMatchObject({
    code: 0,
  })
})

test('a folder that cannot be listed any more gets a note', async () => {
  await start({ 'db/PG_VERSION': '17' })
  await deploy({ web: './db:/x' })
  // Root may read every folder, but nobody can list this name.
  writeFileSync(Buffer.concat([Buffer.from(swarm.pathOf('db/a')), Buffer.of(255)]), '')

  expect(await deploy({ web: './db:/x' })).toMatchObject({
    code: 0,
    err: expect.stringContaining('note: ./db could not be compared with its upload'),
  })
})

test('nested folders and services with one source share a volume, also after the outer mount has gone', async () => {
  await start({ 'data/app.db': 'x' })
  const inner = { worker: './data/uploads:/u', proxy: './data/certs:/c:ro, ./data:/all:ro' }
  await deploy({ web: './data:/d', ...inner })
  expect(['web', 'worker', 'proxy'].flatMap(mountsOf)).toEqual([
    'shop_dir.data:/d',
    'shop_dir.data/uploads:/u',
    'shop_dir.data/certs:/c:ro',
    'shop_dir.data:/all:ro',
  ])

  await deploy({ worker: inner.worker })
  expect([mountsOf('worker'), uploads.length]).toEqual([['shop_dir.data/uploads:/u'], 1])
})

test('a later mount of an outer folder shows the volume of an inner one', async () => {
  await start({ 'app.conf': 'x' })
  await deploy({ db: './data/db:/x' })
  reportJobs(swarm.cli.backend)
  await deploy({ db: './data/db:/x', web: './data:/d', code: '.:/app' })

  expect(['db', 'web'].flatMap(mountsOf)).toEqual([
    'shop_dir.data.db:/x',
    'shop_dir.data:/d',
    'shop_dir.data.db:/d/db',
  ])
  expect(mountsOf('code').toSorted()).toEqual([
    'shop_dir.data.db:/app/data/db:ro',
    'shop_dir.data:/app/data:ro',
    'tmpfs:/app:ro',
  ])
})

test('a plan, a refused stack and a preview upload nothing', async () => {
  await start({ 'data/app.db': 'x' })
  const refused = await deploy({ web: './data:/d' }, '--expect', '7')
  const plan = await run(
    'stack',
    'plan',
    '--resolve-image',
    'never',
    '--file',
    swarm.pathOf('compose.yaml'),
    'shop',
  )
  const preview = await deploy({ web: './data:/d' }, '--expires', '1h')

  expect([refused.code, plan.code, preview.code, uploads]).toEqual([1, 2, 0, []])
  expect(plan.err).toContain('./data is uploaded')
  expect(preview.err).toContain('because a preview gets no data')
})

test('a preview that asks for data does not call its folder empty', async () => {
  await start({ 'data/app.db': 'x' })

  const { err } = await deploy({ web: './data:/d' }, '--expires', '1h', '--data-from', 'blog')

  expect(err).toContain('gets a copy if stack blog has that volume')
  expect(err).not.toContain('empty volume')
})

test.each(['postmaster.pid', 'ibtmp1', 'mongod.lock'])(
  'a database with the file %s needs consent',
  async (name) => {
    await start({ [`data/${name}`]: '1' })

    expect((await deploy({ web: './data:/d' })).err).toContain('is running or was not shut down')
    expect([swarm.view().volumes.size, swarm.view().services.size]).toEqual([0, 0])
    await run('volume', 'import', '--allow-inconsistent', 'shop_dir.data', swarm.pathOf('data'))
    const { code, err } = await deploy({ web: './data:/d' })
    expect([code, uploads.length], err).toEqual([0, 1])
  },
)

test('a folder in which a program has a file open for writing is refused, even with consent', async () => {
  await start({ 'data/app.db': 'x' })
  const child = spawn('sleep', ['1000'], {
    stdio: ['ignore', openSync(swarm.pathOf('data/app.db'), 'r+')],
  })
  onTestFinished(() => void child.kill())
  await once(child, 'spawn')
  const { err } = await run('volume', 'import', '--allow-inconsistent', 'a', swarm.pathOf('data'))

  expect(err).toMatch(/is in use by .* \(process \d+\)/)
  expect(uploads).toEqual([])
})

test('an upload fails if the folder changes meanwhile, and the next deployment repeats it', async () => {
  await start({ 'data/a': 'x'.repeat(20_000_000) })
  node.onRequest = () => swarm.write({ 'data/b': 'late' })
  const failed = await deploy({ web: './data:/d' })
  swarm.cli.backend.play()

  expect(failed.err).toContain(
    './data was not uploaded, and no service has changed: ./data has changed while',
  )
  expect(findVolume(swarm.view(), 'shop_dir.data')).toMatchObject({
    needsRestore: true,
    nodeId: '',
  })
  node.onRequest = () => undefined
  await deploy({ web: './data:/d' })
  expect(uploads).toEqual([expect.arrayContaining([expect.stringMatching(/^\.\/b \d+ late/)])])
})

test.each([':ro', ''])(
  'a site%s that was not built does not replace the deployed one',
  async (mode) => {
    await start({ 'dist/index.html': 'x' })
    await deploy({ web: `./dist:/www${mode}` })
    rmSync(swarm.pathOf('dist'), { recursive: true })
    const missing = await deploy({ web: `./dist:/www${mode}` })
    mkdirSync(swarm.pathOf('dist'))
    const empty = await deploy({ web: `./dist:/www${mode}` })

    expect(missing.err).toContain('./dist does not exist, but the service has files from it')
    expect(empty.err).toContain('./dist has no files, but the service has files from it')
  },
)

test('a link to a disk that is not mounted does not become an empty volume', async () => {
  await start()
  symlinkSync('/no/such/disk', swarm.pathOf('disk'))

  expect((await deploy({ web: './disk/data:/d' })).err).toContain(
    './disk/data is behind a broken link',
  )
})

test('one error names every mount that is refused', async () => {
  await start({ 'db/postmaster.pid': '1' })
  const { err } = await deploy({
    web: './a.conf:/a, ./b.yaml:/b:ro, ./db:/c, { type: bind, source: d, target: /d }',
  })

  expect(err.match(/^.*\.\/(?:a\.conf|b\.yaml|db|d) /gm)).toHaveLength(4)
})

test('a stack stays on the volume into which a folder of a host was moved', async () => {
  await start()
  const mounts = { web: '/srv/data:/d, /srv/data/a:/a:ro, /srv/data2:/other' }
  await deploy(mounts)
  swarm.cli.backend.play()
  const [nodeId = ''] = swarm.listNodeIds('web')
  const moved = await runCli(
    swarm.cli.host,
    ['volume', 'import', '--yes', 'shop_data', `${nodeId}:/srv/data/`],
    {
      onSleep: () => reportJobs(swarm.cli.backend),
    },
  )
  const expected = ['shop_data:/d', 'shop_data/a:/a:ro', '/srv/data2:/other']

  expect([moved.code, mountsOf()], moved.err).toEqual([0, expected])
  expect((await deploy(mounts)).out).toContain('nothing has changed')
  expect((await deploy(mounts)).err).toContain('the folder /srv/data is kept in volume shop_data')
  await run('stack', 'rollback', '--detach', '--revision', '1', 'shop')
  expect(mountsOf()).toEqual(expected)
})

test('the services start again with their folder if its copy fails', async () => {
  await start()
  await deploy({ web: '/srv/data:/d' })
  swarm.cli.backend.play()
  const [nodeId = ''] = swarm.listNodeIds('web')
  const { err } = await runCli(
    swarm.cli.host,
    ['volume', 'import', '--yes', 'shop_data', `${nodeId}:/srv/data`],
    {
      onSleep: () =>
        reportJobs(swarm.cli.backend, () => ({ state: 'failed', error: 'the disk is full' })),
    },
  )

  expect(err).toContain('the disk is full')
  expect(mountsOf()).toEqual(['/srv/data:/d'])
  expect(swarm.getService('web').spec?.mode).toMatchObject({ replicated: { replicas: 1 } })
})

test.each([
  ['failed', 8, /the disk is full\n$/, 1],
  [
    'failed',
    Infinity,
    /the disk is full\n.*shop_a .*"tsswarm service update --replicas 1 shop_a"/,
    0,
  ],
  [
    'done',
    Infinity,
    /--mount-add 'type=volume,source=shop_data,target=\/d\S*' --replicas 1 shop_a"/,
    0,
  ],
])(
  'after a copy that is %s, %d refusals stop no other service',
  async (end, count, text, replicas) => {
    await start({}, 1)
    await deploy({ a: '/srv/data:/d', b: '/srv/data:/d' })
    const { backend } = swarm.cli
    backend.play()
    const write = backend.write.bind(backend)
    let refusals = 0
    vi.spyOn(backend, 'write').mockImplementation(async (request) => {
      const isStart = /"shop_a".*"replicas":1/.test(JSON.stringify(request))
      if (isStart && refusals++ < count) throw new SwarmError('unavailable', 'no leader')
      return write(request)
    })
    const fail = () => ({ state: 'failed', error: 'the disk is full' }) as const

    const { err } = await runCli(
      swarm.cli.host,
      ['volume', 'import', '--yes', 'shop_data', 'h1:/srv/data'],
      {
        onSleep: () => reportJobs(backend, end === 'failed' ? fail : undefined),
      },
    )

    expect(err).toMatch(text)
    expect(['a', 'b'].map((key) => swarm.getService(key).spec?.mode)).toMatchObject([
      { replicated: { replicas } },
      { replicated: { replicas: 1 } },
    ])
  },
)

test('nothing is uploaded for a deployment that the token may not make', async () => {
  await start({
    'd/PG_VERSION': '17',
    'compose.yaml': 'services: { web: { image: x, privileged: true, volumes: [./d:/x] } }',
  })
  const token = await run('token', 'create', 'ci', '--role', 'deploy', '--stack', 'shop')
  const flags = ['--resolve-image', 'never', '--detach', '--file', swarm.pathOf('compose.yaml')]

  const { code, err } = await runCli(swarm.cli.host, ['stack', 'deploy', ...flags, 'shop'], {
    env: { TSSWARM_TOKEN: token.out },
    onSleep: () => reportJobs(swarm.cli.backend),
  })

  expect([code, err, uploads]).toEqual([1, expect.stringContaining('--grant privileged'), []])
})

test.each(['--stack=shop', '--label=com.docker.stack.namespace=shop'])(
  'a token with %s uploads the same folder as an administrator',
  async (scope) => {
    await start({
      'data/seed.json': '{}',
      'compose.yaml': 'services: { web: { image: x, volumes: [./data:/x] } }',
    })
    const token = await run(
      'token',
      'create',
      'ci',
      '--role=deploy',
      scope,
      '--grant=volume=shop_*',
    )
    const flags = ['--resolve-image', 'never', '--detach', '--file', swarm.pathOf('compose.yaml')]

    const { code, err } = await runCli(swarm.cli.host, ['stack', 'deploy', ...flags, 'shop'], {
      env: { TSSWARM_TOKEN: token.out },
      onSleep: () => reportJobs(swarm.cli.backend),
    })

    expect(code, err).toBe(0)
    expect([mountsOf(), uploads.length]).toEqual([['shop_dir.data:/x'], 1])
  },
)

test('a folder is uploaded again after its volume was removed', async () => {
  await start({ 'd/PG_VERSION': '17' })
  await deploy({ web: './d:/x' })
  await run('stack', 'rm', '--detach', 'shop')
  const { backend } = swarm.cli
  reportJobs(backend)
  const view = backend.store.view()
  const moment = { view, now: view.timeMs, wallMs: Date.now(), random: newSeededRandom(1) }
  const stored = defined(findVolume(view, 'shop_dir.d'), 'it is stored')
  const object = removeVolume(moment, { ...stored, users: [] })
  backend.commit([{ kind: 'update', table: 'volumes', object }])

  const { code, err } = await deploy({ web: './d:/x' })

  expect([code, uploads.length], err).toEqual([0, 2])
})
