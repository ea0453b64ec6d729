/** Tests what the commands for previews say. */
import { expect, onTestFinished, test } from 'vitest'
import { PREVIEW_LABEL } from '../../lib/docker/labels.ts'
import { cluster } from '../../test/build.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'

const FILE = `
x-tsswarm: { follow: { repository: "https://git.example.com/shop" } }
services: { db: { image: "db:1", volumes: ["data:/data", "files:/files", "nfs:/nfs"] } }
volumes:
  data: { x-tsswarm: { standbys: 1 } }
  files: { name: files }
  nfs: { driver_opts: { type: nfs, device: ":/shop", o: addr=192.0.2.1 } }
`
const WEB = 'services: { web: { image: "web:1" } }'

async function start(): Promise<StackSwarm> {
  const swarm = await StackSwarm.start()
  onTestFinished(() => swarm.close())
  return swarm
}

test.each([[[]], [['--plan']]])('a deployment %o says what goes and what stays', async (flags) => {
  const swarm = await start()

  const { err } = await swarm.deploy(FILE, '--expires', '3d', ...flags)

  expect(err).toMatch(
    /note: stack shop expires in 3d \(.* UTC\), and the data in volumes shop_data, shop_files is deleted/,
  )
  expect(err).toContain('note: the expiry does not delete volume shop_nfs')
  expect(err).toContain('note: the preview gets its own volume shop_files in place of files')
  expect(err).toContain('get no mirrors, standbys or backups')
  expect(err).toContain('does not follow the branch')
  expect(swarm.view().branches.size).toBe(0)
})

test('a preview is refused until each variable has a value', async () => {
  const swarm = await start()
  const file = 'services: { db: { image: "db:1", environment: [PASSWORD=$PASSWORD] } }'

  const { code, err } = await swarm.deploy(file, '--expires', '3d')

  expect([code, swarm.view().services.size]).toEqual([1, 0])
  expect(err).toContain('preview shop has no value for PASSWORD')
  swarm.write({ '.env': 'PASSWORD=' })
  expect(await swarm.deploy(file, '--expires', '3d')).toMatchObject({ code: 0 })
})

test('a preview leaves out an optional variable, which is listed only by its name', async () => {
  const swarm = await start()
  const file = 'services: { db: { image: "db:1", environment: [LEVEL] } }'

  expect(await swarm.deploy(file, '--expires', '3d')).toMatchObject({ code: 0 })
  expect(swarm.getService('db').spec?.task?.container?.env).toEqual(['LEVEL'])
})

test('a deployment without the flag warns, and the export has no mark', async () => {
  const swarm = await start()
  await swarm.deploy(FILE, '--expires', '3d')

  const { err, code } = await swarm.deploy()

  expect([code, err]).toEqual([
    0,
    expect.stringMatching(/warning: stack shop expires in 3d.*stack keep shop/),
  ])
  expect((await swarm.cli.run('stack', 'export', 'shop')).out).not.toContain(PREVIEW_LABEL)
})

test('ls shows the expiry until keep ends it', async () => {
  const swarm = await start()
  await swarm.deploy(WEB, '--expires', '3d')
  expect((await swarm.cli.run('stack', 'ls')).out).toMatch(/EXPIRES\nshop +1 +1 +(in|soon)/)

  expect((await swarm.cli.run('stack', 'keep', 'shop')).out).toBe('stack shop: does not expire\n')

  expect((await swarm.cli.run('stack', 'ls')).out).not.toContain('EXPIRES')
  expect((await swarm.cli.run('stack', 'expire', 'shop')).err).toMatch(/^Error.* is no preview/)
  expect((await swarm.cli.run('stack', 'keep', 'shpo')).err).toContain('no such stack: shpo')
})

test('keep says that new mirrors stop the tasks', async () => {
  const swarm = await start()
  const [known] = swarm.view().clusters.list()
  const object = cluster({ ...known, production: { isOn: true } })
  swarm.cli.backend.commit([{ kind: 'update', table: 'clusters', object }])
  await swarm.deploy(FILE, '--expires', '3d')

  const { err } = await swarm.cli.run('stack', 'keep', 'shop')

  expect(err).toContain('apply to volumes shop_data, shop_files, which stops the tasks once')
})

test('expire can be repeated', async () => {
  const swarm = await start()
  await swarm.deploy(WEB, '--expires', '3d')

  expect(await swarm.cli.run('stack', 'expire', 'shop')).toMatchObject({
    code: 0,
    out: 'stack shop: removed\n',
  })
  expect(await swarm.cli.run('stack', 'expire', 'shop')).toMatchObject({
    code: 0,
    out: 'stack shop: nothing to remove\n',
  })
})

test.each([
  [['--expires', '0'], 'must be a duration'],
  [['--expires', 'never'], 'stack keep'],
  [['--expires', '366d'], '1s to 365d'],
  [['--make-preview'], 'needs --expires'],
])('the flags %o are refused', async (flags, message) => {
  expect((await (await start()).deploy(WEB, ...flags)).err).toContain(message)
})

test('--expires needs a name', async () => {
  const { err } = await (await start()).cli.run('stack', 'deploy', '--expires', '3d')

  expect(err).toContain('needs the name of the preview')
})
