/** Tests what becomes of bind mounts whose source is a file or folder of the Compose project. */
import { chmodSync, mkdirSync, symlinkSync } from 'node:fs'
import { basename, relative } from 'node:path'
import { afterEach, describe, expect, test } from 'vitest'
import { listFiles } from '../../../engine/runtime/container-files.ts'
import { emptyContainerSpec, type Mount } from '../../../proto/gen/specs.ts'
import { task } from '../../../test/build.ts'
import { StackSwarm } from '../../../test/stack-swarm.ts'

let swarm: StackSwarm
afterEach(() => swarm.close())

function fileOf(volumes: string, more = ''): string {
  return `services:\n  web:\n    image: x\n    volumes: [${volumes}]\n    ${more}\nvolumes: { named: }\n`
}

function mountsOf(key = 'web'): readonly Mount[] {
  return swarm.getService(key).spec?.task?.container?.mounts ?? []
}

/** Returns the files that a node gives the service's containers, as `PATH MODE TEXT`. */
function filesOf(key = 'web'): readonly string[] {
  const { secrets, configs } = swarm.view()
  const contents = [...secrets.list(), ...configs.list()].map(
    ({ id, spec }) =>
      [id, { data: spec?.data ?? new Uint8Array(), isTemplate: !!spec?.template }] as const,
  )
  const container = swarm.getService(key).spec?.task?.container ?? emptyContainerSpec
  const host = { hostname: 'h1', platform: { os: 'linux', architecture: 'x86_64' } }
  return listFiles(task(), container, host, new Map(contents))
    .map(({ target, mode, data }) => `${target} ${mode.toString(8)} ${Buffer.from(data)}`)
    .sort()
}

describe('a file', () => {
  test('is sent, updates its service and its hook when it changes, and is rolled back', async () => {
    swarm = await StackSwarm.start({ files: { 'app.conf': '{{one}}' } })
    const file = fileOf('./app.conf:/etc/app.conf:ro', 'pre_start: [{ command: check }]')

    expect(await swarm.deploy(file)).toMatchObject({ code: 0, err: '' })
    expect([mountsOf(), filesOf()]).toEqual([[], ['/etc/app.conf 444 {{one}}']])
    expect(filesOf('web-pre-start-1')).toEqual(filesOf())
    chmodSync(swarm.pathOf('app.conf'), 0o664)
    expect((await swarm.deploy()).out).toContain('nothing has changed')
    swarm.write({ 'app.conf': 'two' })
    expect((await swarm.deploy()).out).toContain('service shop_web: updated')
    expect(filesOf()).toEqual(['/etc/app.conf 444 two'])
    await swarm.cli.run('stack', 'rollback', '--detach', 'shop')
    expect(filesOf()).toEqual(['/etc/app.conf 444 {{one}}'])
    await swarm.cli.run('stack', 'rm', 'shop')
    expect(swarm.view().configs.size).toBe(0)
  })

  test.each([
    '../FOLDER/a:/a',
    '{ type: bind, source: a, target: /a }',
    '"$PWD/UP/a:/a"',
    // biome-ignore lint/suspicious/noTemplateCurlyInString: This is a variable of Compose.
    '{ type: bind, source: "${PWD}/UP/a", target: /a }',
  ])('is sent if it is written as %s, with a note because it is writable', async (volume) => {
    swarm = await StackSwarm.start({ files: { a: 'text' } })
    const folder = swarm.pathOf('')
    const written = volume.replace(/FOLDER|UP/, (word) =>
      word === 'UP' ? relative('', folder) : basename(folder),
    )

    expect((await swarm.deploy(fileOf(written))).err).toBe(
      'note: web: ./a is sent along with the stack, so writes to it fail: for data, use a named volume, or else add :ro\n',
    )
    expect(filesOf()).toEqual(['/a 444 text'])
  })

  test('is sent if a service from another folder names it', async () => {
    const base = 'services: { base: { image: x, volumes: ["./a:/a:ro"] } }'
    swarm = await StackSwarm.start({ files: { 'sub/a': 'text', 'sub/base.yaml': base } })
    await swarm.deploy('services: { web: { extends: { file: sub/base.yaml, service: base } } }')

    expect(filesOf()).toEqual(['/a 444 text'])
  })

  test('stays a bind mount if its path is absolute', async () => {
    swarm = await StackSwarm.start({ files: { a: 'text' } })
    await swarm.deploy(fileOf(`${swarm.pathOf('a')}:/a:ro`))

    expect(mountsOf()).toMatchObject([{ type: 'bind', bindCreateSource: true }])
  })
})

test.each(['/plugins:ro', '/docker-entrypoint-initdb.d'])(
  'an empty folder is mounted at %s',
  async (place) => {
    swarm = await StackSwarm.start()
    mkdirSync(swarm.pathOf('plugins'))

    expect(await swarm.deploy(fileOf(`./plugins:${place}`))).toMatchObject({ code: 0 })

    expect(mountsOf()).toMatchObject([{ type: 'tmpfs', target: place.replace(':ro', '') }])
  },
)

test('a folder is sent with its modes, links and empty parts, but not what other mounts hide', async () => {
  swarm = await StackSwarm.start({
    files: {
      'site/run.sh': 'run',
      'site/key': 'private',
      'site/sub/empty': '',
      'site/.git/HEAD': 'left out',
      'site/state/big': 'x'.repeat(2_000_000),
      'site/main.conf': 'hidden',
      'other.conf': 'other',
    },
  })
  chmodSync(swarm.pathOf('site/run.sh'), 0o775)
  chmodSync(swarm.pathOf('site/key'), 0o600)
  mkdirSync(swarm.pathOf('site/none'))
  symlinkSync('../other.conf', swarm.pathOf('site/link'))
  await swarm.deploy(fileOf('./site:/s:ro, named:/s/state, ./other.conf:/s/main.conf:ro'))

  expect(filesOf()).toEqual([
    '/s/key 400 private',
    '/s/link 444 other',
    '/s/main.conf 444 other',
    '/s/run.sh 555 run',
    '/s/sub/empty 444 ',
  ])
  expect(mountsOf().map(({ type, target }) => `${type} ${target}`)).toEqual([
    'tmpfs /s',
    'tmpfs /s/none',
    'volume /s/state',
  ])
  expect(swarm.view().secrets.size).toBe(1)
  const exported = await swarm.cli.run('stack', 'export', 'shop')
  expect((await swarm.deploy(exported.out)).out).toContain('nothing has changed')
})

test.each<readonly [string, Record<string, string>, string]>([
  ['./d.conf:/d:ro', {}, './d.conf does not exist: create it'],
  ['./d.conf:/d', {}, './d.conf does not exist: create it'],
  ['.:/app', { 'app.db': 'x' }, 'holds data: mount a folder with the data alone'],
  ['./d:/s/d:ro, named:/s', { d: 'x'.repeat(1_000_001) }, 'its target is in another mount'],
  ['~/photos:/d:ro', {}, 'is in your home folder'],
])('%s is refused (case %#)', async (volume, files, message) => {
  swarm = await StackSwarm.start({ files })
  const { err } = await swarm.deploy(fileOf(volume))

  expect(err).toContain('compose.yaml:4: services.web.volumes[0]: ')
  expect(err).toContain(message)
  expect(swarm.view().services.size).toBe(0)
})

test.each([
  ['/etc/passwd', 'a link that leaves the project'],
  ['missing', 'a broken link'],
  ['.', 'a link to a folder above it'],
])('a folder with a link to %s is refused', async (link, what) => {
  swarm = await StackSwarm.start({ files: { 'd/a': 'x' } })
  symlinkSync(link, swarm.pathOf('d/link'))

  expect((await swarm.deploy(fileOf('./d:/d:ro'))).err).toContain(
    `./d contains link, which is ${what}`,
  )
})

test.each(['', ':ro'])('a sent folder%s is read-only, so no write is lost', async (mode) => {
  swarm = await StackSwarm.start({ files: { 'theme/sample': 'x' } })
  mkdirSync(swarm.pathOf('theme/new'))
  const { err } = await swarm.deploy(fileOf(`./theme:/u${mode}`, 'deploy: { replicas: 2 }'))

  expect(err.includes('writes to it fail')).toBe(mode === '')
  expect(mountsOf()).toMatchObject([
    { target: '/u', readOnly: true },
    { target: '/u/new', readOnly: true },
  ])
})

describe('a folder with data', () => {
  test('is refused if the service has its data in the folder of another checkout', async () => {
    swarm = await StackSwarm.start({ nodes: 1 })
    await swarm.deploy(fileOf('/home/ann/shop/data:/d'))

    const { err } = await swarm.deploy(fileOf('./data:/d'))

    expect(err).toContain("'tsswarm volume import shop_dir.data NODE:/home/ann/shop/data'")
    expect(mountsOf()).toMatchObject([{ type: 'bind', source: '/home/ann/shop/data' }])
    await swarm.cli.run('service', 'update', '--detach', '--mount-rm', '/d', 'shop_web')
    await swarm.deploy()
    expect(mountsOf()).toMatchObject([{ type: 'volume', source: 'shop_dir.data' }])
  })

  test('becomes a volume even if only this host can run the service', async () => {
    swarm = await StackSwarm.start({ nodes: 1, files: { 'data/.gitkeep': '' } })

    await swarm.deploy(fileOf('./data:/d'))

    expect(mountsOf()).toMatchObject([{ type: 'volume', source: 'shop_dir.data' }])
  })

  test('stays a bind mount after an upgrade, restarts nothing, and is not created again', async () => {
    swarm = await StackSwarm.start({ files: { 'a.conf': 'x' } })
    // Released versions sent the absolute paths.
    await swarm.deploy(fileOf(`${swarm.pathOf('data')}:/d, ${swarm.pathOf('a.conf')}:/a:ro`))
    const tasks = swarm.listTaskIds()
    const volumes = './data:/d, ./a.conf:/a:ro'
    const { out, err } = await swarm.deploy(fileOf(volumes))

    expect(out).toContain('nothing has changed')
    expect(err).toContain(
      `note: web: ./data stays a bind mount of ${swarm.pathOf('data')} on the node`,
    )
    expect(swarm.listTaskIds()).toEqual(tasks)
    // The hook never ends in this swarm, so the managers would roll the change back.
    const stays = 'deploy: { update_config: { failure_action: pause } }'
    await swarm.deploy(fileOf(volumes, `pre_start: [{ command: a }]\n    init: true\n    ${stays}`))
    const kept = { type: 'bind', bindCreateSource: false }
    expect(mountsOf()).toMatchObject([{ ...kept, source: swarm.pathOf('data') }, kept])
    expect(mountsOf('web-pre-start-1')).toMatchObject([{ ...kept, target: '/d' }])

    await swarm.cli.run('service', 'update', '--detach', '--mount-rm', '/a', 'shop_web')
    await swarm.deploy()
    expect(filesOf()).toEqual(['/a 444 x'])
  })

  test.each(['deploy: { mode: global }', 'x-tsswarm: { autoscale: { max: 3, cpu: 1 } }'])(
    'of a service with %s is still created on each node after an upgrade',
    async (spread) => {
      swarm = await StackSwarm.start()
      await swarm.deploy(fileOf(`${swarm.pathOf('logs')}:/d`, spread))
      await swarm.deploy(fileOf('./logs:/d', `${spread}\n    init: true`))

      expect(swarm.getService('web').spec?.task?.container).toMatchObject({
        init: true,
        mounts: [{ bindCreateSource: true }],
      })
    },
  )
})
