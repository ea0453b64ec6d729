/** Tests what plans and deployments say about data, for stacks and for single services. */
import { afterEach, describe, expect, test } from 'vitest'
import { describeData } from '../../api/stacks/data-notes.ts'
import { ADMIN, type Permission } from '../../manager/model/access/access.ts'
import { emptyLoadedImage } from '../../proto/gen/objects.ts'
import { node } from '../../test/build.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'

let swarm: StackSwarm
afterEach(() => swarm.close())

const CREATE = ['service', 'create', '--detach', '--no-resolve-image', '--name', 'db']

const SPREAD = 'placement: { max_replicas_per_node: 1 }'

function fileOf(db: string, others = ''): string {
  return `services:\n  db: { image: x, ${db} }\n${others}volumes: { data: , more: }\n`
}

function on(hostname: string, more = ''): string {
  return `deploy: { placement: { constraints: [node.hostname==${hostname}] }${more} }`
}

/** Returns the messages of the plan and of the deployment. */
async function planAndDeploy(file: string): Promise<readonly string[]> {
  return [(await swarm.deploy(file, '--plan')).err, (await swarm.deploy(file)).err]
}

describe('a named volume', () => {
  test('gets a home, keeps it, and moves if a constraint asks for it', async () => {
    swarm = await StackSwarm.start()

    expect(await planAndDeploy(fileOf(`volumes: [data:/d], ${on('h2')}`))).toEqual([
      'note: volume shop_data will live on h2\n',
      'note: volume shop_data lives on h2\n',
    ])
    expect((await swarm.deploy(fileOf(`volumes: [data:/d], ${on('h9')}`), '--plan')).err).toMatch(
      /^warning: volume shop_data lives on h2 and cannot move: the constraints of shop_db exclude h2/,
    )
    // These nodes move no volume, so the managers would roll the update back.
    const moved = on('h3', ', update_config: { failure_action: pause }')
    for (const err of await planAndDeploy(fileOf(`volumes: [data:/d], ${moved}`)))
      expect(err).toMatch(
        /^note: volume shop_data will move from h2 to .*, because the constraints of shop_db exclude h2\n$/,
      )
  })

  test.each([
    [
      `deploy: { replicas: 3, ${SPREAD} }`,
      '',
      'is separate on each node, because shop_db has 3 replicas',
    ],
    ['deploy: { mode: global }', '', 'is separate on each node, because shop_db is global'],
    ['init: true', 'x-tsswarm: { per_node: true }', 'because it has the setting per-node'],
    [
      'init: true',
      'name: "d-{{.Node.ID}}"',
      'd-{{.Node.ID}} is separate on each node, because its name',
    ],
    [
      'init: true',
      'driver_opts: { type: tmpfs, device: tmpfs }',
      'has no home, because its driver',
    ],
  ])('with %s and %s has no home', async (db, volume, text) => {
    swarm = await StackSwarm.start()
    const file = fileOf(`volumes: [data:/d], ${db}`).replace('data: ,', `data: { ${volume} },`)

    for (const err of await planAndDeploy(file)) {
      expect(err).toMatch(/^note: volume [^\n]*\n$/)
      expect(err).toContain(text)
    }
  })

  test('with a name per slot gets a note for each slot', async () => {
    swarm = await StackSwarm.start()
    const file = fileOf(`volumes: [data:/d], ${on('h1', ', replicas: 2')}`)

    expect(
      (await swarm.deploy(file.replace('data: ,', 'data: { name: "d{{.Task.Slot}}" },'))).err,
    ).toBe('note: volume d1 lives on h1\nnote: volume d2 lives on h1\n')
  })

  test('that loses its home to more readers gets a warning', async () => {
    swarm = await StackSwarm.start()
    await swarm.deploy(fileOf(`volumes: ['data:/d:ro'], ${on('h2')}`))

    for (const err of await planAndDeploy(fileOf("volumes: ['data:/d:ro'], scale: 2")))
      expect(err).toMatch(
        /^warning: the data of volume shop_data is on h2, but shop_db has 2 replicas/,
      )
  })

  test('that loses its home to service scale gets a warning', async () => {
    swarm = await StackSwarm.start()
    await swarm.deploy(fileOf("volumes: ['data:/d:ro']"))

    expect((await swarm.cli.run('service', 'scale', '--detach', 'shop_db=2')).err).toMatch(
      /^the data of volume shop_data is on h., but shop_db has 2 replicas/,
    )
  })

  test('is described only to a caller who may read data', async () => {
    swarm = await StackSwarm.start()
    await swarm.deploy(fileOf('volumes: [data:/d]'))
    const views = { now: swarm.view(), later: swarm.view() }
    const countFor = (permission: Permission): number => {
      const caller = { ...ADMIN, isAdmin: false, allowed: new Set([permission]) }
      return describeData({ caller }, views, new Map([['shop_db', []]])).Notes.length
    }

    expect([countFor('data:read'), countFor('service:update')]).toEqual([1, 0])
  })

  test('that constraints keep from one of its services gets a warning', async () => {
    swarm = await StackSwarm.start()
    const reader = `  reader: { image: x, volumes: ["data:/d:ro"], ${on('h3')} }\n`

    for (const err of await planAndDeploy(fileOf(`volumes: [data:/d], ${on('h2')}`, reader)))
      expect(err).toContain('warning: shop_db and shop_reader do not share volume shop_data')
  })
})

describe('the VOLUME of an image', () => {
  test.each([
    ['init: true', false],
    ['deploy: { replicas: 2 }', true],
    ['deploy: { mode: global }', true],
    ['volumes: [data:/var/lib], deploy: { replicas: 2 }', true],
    ['volumes: [data:/var/lib/db], deploy: { replicas: 2 }', false],
    ['volumes: [/var/lib/db], deploy: { replicas: 2 }', false],
    ['deploy: { mode: replicated-job }', false],
  ])('with %s gets a warning: %s', async (db, isWarned) => {
    swarm = await StackSwarm.start()
    swarm.cli.backend.images.volumes.set('x', ['/var/lib/db/'])
    const warning =
      'warning: shop_db loses /var/lib/db, a VOLUME of its image, whenever a task is replaced: add "- db-db:/var/lib/db" to its volumes'

    for (const err of await planAndDeploy(fileOf(db))) expect(err.includes(warning)).toBe(isWarned)
  })

  test.each([
    ['replicas: 1', false],
    ['replicas: 2', true],
    ['mode: global', true],
    ['mode: replicated-job', false],
  ])('is like an anonymous mount, which with %s gets a warning: %s', async (deploy, isWarned) => {
    swarm = await StackSwarm.start()
    const warning =
      'warning: shop_db loses /files, an anonymous volume, whenever a task is replaced'

    for (const err of await planAndDeploy(fileOf(`volumes: [/files], deploy: { ${deploy} }`)))
      expect(err.includes(warning)).toBe(isWarned)
  })

  test('is known from the node that has the image', async () => {
    swarm = await StackSwarm.start()
    const image = {
      ...emptyLoadedImage,
      name: 'docker.io/library/x:latest',
      digest: 'sha256:1',
      mediaType: '',
      sizeBytes: 1,
      volumes: ['/data'],
    }
    const description = { imagePort: 1, loadedImages: [image] }
    const object = node({ id: 'node4', description, status: { addr: '10.0.0.4' } })
    swarm.cli.backend.commit([{ kind: 'create', table: 'nodes', object }])

    expect((await swarm.cli.run(...CREATE, '--replicas', '2', 'x')).err).toContain(
      'type=volume,source=db-data,target=/data',
    )
  })

  test.each([
    ['fails', () => Promise.reject(new Error('containerd is down'))],
    ['hangs', () => new Promise<undefined>(() => {})],
  ])('is left out if its lookup %s', async (_, findVolumes) => {
    swarm = await StackSwarm.start()
    swarm.cli.backend.images.findVolumes = findVolumes

    expect(await swarm.deploy(fileOf('init: true'))).toMatchObject({ code: 0, err: '' })
  })
})

describe('start-first', () => {
  const WARNING = 'with start-first, two tasks of db write to /srv/w during an update'
  const FLAGS = ['--update-order', 'start-first', '--constraint', 'node.hostname==h2']

  test('on a folder of the host warns, in service create, update and their plans', async () => {
    swarm = await StackSwarm.start()
    const update = ['service', 'update', '--detach', '--env-add', 'V=2']
    const mount = [...FLAGS, '--mount', 'type=bind,src=/srv/w,dst=/data', 'x']

    for (const args of [
      [...CREATE, '--plan', ...mount],
      [...CREATE, ...mount],
      [...update, '--plan', 'db'],
      [...update, 'db'],
    ])
      expect((await swarm.cli.run(...args)).err).toContain(WARNING)
  })

  test.each([
    [['--mount', 'src=w,dst=/data']],
    [['--mount', 'src=w,dst=/data,ro']],
    [['--mount', 'src=w,dst=/data', '--replicas', '2']],
    [['--mount', 'dst=/data']],
  ])('gets no warning with %j', async (flags) => {
    swarm = await StackSwarm.start()
    const { code, err } = await swarm.cli.run(...CREATE, ...FLAGS, ...flags, 'x')

    expect([code, err]).toEqual([0, expect.not.stringContaining('start-first')])
  })

  test('reaches a Docker client as a warning, without the notes', async () => {
    swarm = await StackSwarm.start()
    const Mounts = [
      { Type: 'volume', Source: 'w', Target: '/data' },
      { Type: 'bind', Source: '/srv/w', Target: '/more' },
    ]
    const Placement = { Constraints: ['node.hostname==h2'] }
    const spec = {
      Name: 'db',
      TaskTemplate: { ContainerSpec: { Image: 'x', Mounts }, Placement },
      UpdateConfig: { Order: 'start-first' },
    }

    expect(await swarm.postAsDocker('/v1.50/services/create', spec)).toEqual({
      ID: expect.any(String),
      Warnings: [expect.stringContaining(WARNING)],
    })
  })
})
