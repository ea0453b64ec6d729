/** Tests that an exported Compose file describes the running stack completely. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, onTestFinished, test } from 'vitest'
import { nameKeptSource, withKeptPaths } from '../../manager/model/mounts/kept-volumes.ts'
import { SMALL_WORLD, TestBackend } from '../../test/backend.ts'
import { network } from '../../test/build.ts'
import { CliSwarm } from '../../test/cli-world.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'

const NOTES = `note: web: security_opt.label has no effect: containers run without SELinux labels
note: volume shop_data is separate on each node, because shop_web has 3 replicas
note: volume shop_nfs has no home, because its driver options say where its data is
note: volume old is separate on each node, because shop_web has 3 replicas
warning: shop_web loses /anonymous, an anonymous volume, whenever a task is replaced: add "- web-anonymous:/anonymous" to its volumes, and "web-anonymous:" to the volumes of the file
`

const FILE = fileURLToPath(new URL('./testdata/many-keys.yaml', import.meta.url))

test('exports objects with similar names, and stacks with capital letters', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'stack-export-'))
  const file = join(folder, 'compose.yaml')
  const outside = network({ id: 'outside', spec: { annotations: { name: 'front' } } })
  const swarm = await CliSwarm.start(new TestBackend({ ...SMALL_WORLD, networks: [outside] }))
  const deploy = ['stack', 'deploy', '--resolve-image', 'never', '--detach', '--file', file]
  try {
    writeFileSync(
      file,
      `services:
  web: { image: x, networks: [front, out], depends_on: [db] }
  db: { image: x, networks: [front] }
networks: { front: , out: { external: true, name: front } }
`,
    )
    await swarm.run(...deploy, 'Shop')
    const exported = await swarm.run('stack', 'export', 'Shop')
    writeFileSync(file, exported.out)
    expect([exported.code, exported.err]).toEqual([0, ''])
    expect((await swarm.run(...deploy, 'Shop')).out).toContain('nothing has changed')

    await swarm.run('service', 'rm', 'Shop_db')
    const { code, err } = await swarm.run('stack', 'export', 'Shop')
    expect([code, err]).toEqual([0, expect.stringContaining('would change Dependencies')])
  } finally {
    await swarm.close()
    rmSync(folder, { recursive: true })
  }
})

test('deploying an exported stack changes nothing', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'stack-export-'))
  const networks = [
    network({ id: 'ingress', spec: { annotations: { name: 'ingress' }, ingress: true } }),
    network({ id: 'outside', spec: { annotations: { name: 'outside' } } }),
  ]
  const swarm = await CliSwarm.start(new TestBackend({ ...SMALL_WORLD, networks }))
  try {
    const deploy = ['stack', 'deploy', '--resolve-image', 'never', '--detach', '--file']
    const first = await swarm.run(...deploy, FILE, 'shop')
    const exported = await swarm.run('stack', 'export', 'shop')
    writeFileSync(join(folder, 'exported.yaml'), exported.out)
    const again = await swarm.run(...deploy, join(folder, 'exported.yaml'), 'shop')

    expect([first.code, first.err]).toEqual([0, NOTES])
    expect([exported.code, exported.err]).toEqual([0, ''])
    expect(exported.out).toContain('PRICE: 5$$')
    expect(again.out).toBe('stack shop: nothing has changed, revision 1\n')

    // Compose keeps the source for all ports of a service or for none, so the export prints a note.
    await swarm.run(
      'service',
      'update',
      '--detach',
      '--publish-add',
      'target=82,published=8282',
      '--publish-add',
      'target=81,published=8181,preserve-source=true',
      'shop_plain',
    )
    const { err } = await swarm.run('stack', 'export', 'shop')
    expect(err).toMatch(/service shop_plain completely: .*Ports/)
  } finally {
    await swarm.close()
    rmSync(folder, { recursive: true })
  }
})

test('a key with dots, a container name and the owner of a tmpfs survive an export', async () => {
  const own = await StackSwarm.start()
  onTestFinished(() => own.close())
  await own.deploy(
    'services: { a.b: { image: x, container_name: cc, tmpfs: "/d:uid=5,gid=6,ro" } }',
  )

  const { out } = await own.cli.run('stack', 'export', 'shop')

  expect(out).toContain('/d:uid=5,gid=6,ro')
  expect((await own.deploy(out)).out).toContain('nothing has changed')
})

test('after a rollback, the file has the config that the service uses', async () => {
  const own = await StackSwarm.start()
  onTestFinished(() => own.close())
  for (const content of ['good', 'broken'])
    await own.deploy(
      `{ services: { web: { image: x, configs: [app] } }, configs: { app: { content: ${content} } } }`,
    )
  await own.cli.run('stack', 'rollback', '--detach', 'shop')

  const { out } = await own.cli.run('stack', 'export', 'shop')

  expect(out).toContain('content: good')
})

test("exports the volume that keeps an image's VOLUME, and a file without it keeps it too", async () => {
  const swarm = await StackSwarm.start()
  onTestFinished(() => swarm.close())
  const file = 'services: { db: { image: x } }'
  await swarm.deploy(file)
  const service = swarm.getService('db')
  const sources = new Map([['/data', nameKeptSource(service.spec, '/data')]])
  const spec = service.spec && withKeptPaths(service.spec, sources, undefined)
  swarm.cli.backend.commit([{ kind: 'update', table: 'services', object: { ...service, spec } }])

  const exported = await swarm.cli.run('stack', 'export', 'shop')

  expect([exported.err, exported.out]).toEqual(['', expect.stringContaining('shop_db-data-')])
  for (const text of [exported.out, file]) {
    expect(await swarm.deploy(text)).toMatchObject({ code: 0 })
    expect(swarm.getService('db').spec).toEqual(spec)
  }
})
