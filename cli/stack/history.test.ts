/** Tests the histories of stacks and services, and what a deployment keeps of earlier changes. */
import { expect, onTestFinished, test } from 'vitest'
import type { ContainerSpec } from '../../proto/gen/specs.ts'
import { ScriptedDaemon } from '../../test/cli-world.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'

const FORMAT = ['--format', '{{.Revision}}|{{.Author}}|{{.Result}}|{{.Changes}}']

async function startScaled(): Promise<StackSwarm> {
  const swarm = await StackSwarm.start()
  onTestFinished(() => swarm.close())
  await swarm.deploy('services: { web: { image: "web:1" } }')
  await swarm.cli.run('service', 'scale', '--detach', 'shop_web=3')
  return swarm
}

test('history lists the revisions with their changes, but no values of variables', async () => {
  const swarm = await startScaled()
  await swarm.deploy('services: { web: { image: "web:2", environment: { KEY: hunter2 } } }')

  const service = await swarm.cli.run('service', 'history', ...FORMAT, 'shop_web')
  const stack = await swarm.cli.run('stack', 'history', ...FORMAT, 'shop')

  expect(service.out.trim().split('\n')).toEqual([
    '3|local|succeeded|image web:1 -> web:2; env KEY',
    '2|local|succeeded (rollback target)|replicas 1 -> 3',
    '1|local|succeeded|created',
  ])
  expect(stack.out.trim().split('\n')).toEqual([
    '3|local|succeeded|web: image web:1 -> web:2, env KEY',
    '2|local|succeeded (rollback target)|web: replicas 1 -> 3',
    '1|local|succeeded|web: created',
  ])
})

test.each([
  ['', 3],
  ['scale: 1', 1],
  ['deploy: { replicas: 0 }', 0],
])('a deployment with "%s" leaves a scaled service with %i replicas', async (keys, replicas) => {
  const swarm = await startScaled()

  await swarm.deploy(`services: { web: { image: "web:2", ${keys} } }`)

  expect(swarm.getService('web').spec).toMatchObject({
    mode: { replicated: { replicas } },
    task: { container: { image: 'web:2' } },
  })
})

test('docker stack deploy keeps the scale too if it sends no count', async () => {
  const swarm = await startScaled()
  const { id, meta } = swarm.getService('web')

  await swarm.postAsDocker(`/services/${id}/update?version=${meta?.version}`, {
    Name: 'shop_web',
    Labels: { 'com.docker.stack.namespace': 'shop' },
    TaskTemplate: { ContainerSpec: { Image: 'web:2' } },
    Mode: { Replicated: {} },
  })

  expect(swarm.getService('web').spec).toMatchObject({
    mode: { replicated: { replicas: 3 } },
    task: { container: { image: 'web:2' } },
  })
})

function containerOf(swarm: StackSwarm): ContainerSpec | undefined {
  return swarm.getService('web').spec?.task?.container
}

test('a service returns to any stored revision, and a second rollback undoes that', async () => {
  const swarm = await startScaled()
  for (const image of ['web:2', 'web:3'])
    await swarm.deploy(`services: { web: { image: "${image}" } }`)
  const rollBack = (...flags: string[]) =>
    swarm.cli.run('service', 'rollback', '--detach', ...flags, 'shop_web')

  expect(await rollBack('--revision', '1')).toMatchObject({ code: 0 })
  expect(swarm.getService('web').spec).toMatchObject({
    mode: { replicated: { replicas: 1 } },
    task: { container: { image: 'web:1' } },
  })
  await rollBack()
  expect(containerOf(swarm)?.image).toBe('web:3')

  expect((await rollBack('--revision', '6')).err).toContain('is already at revision 6: choose one')
  expect((await rollBack('--revision', '9')).err).toContain('choose one of 5, 4, 3, 2, 1')
  expect(await rollBack('--revision', '0')).toMatchObject({ code: 125 })
})

test('an old revision of a service gets the newest version of a replaced secret', async () => {
  const swarm = await StackSwarm.start({ files: { one: '1', two: '2' } })
  onTestFinished(() => swarm.close())
  const run = (line: string) => swarm.cli.run(...line.split(' '))
  await run(`secret create key ${swarm.pathOf('one')}`)
  await run('service create -d --no-resolve-image --name shop_web --secret key web:1')
  await run(`secret update key ${swarm.pathOf('two')}`)
  await run('service update -d --no-resolve-image --image web:2 shop_web')
  const secrets = containerOf(swarm)?.secrets

  const { err } = await run('service rollback -d --revision 1 shop_web')

  expect(err).toContain('secret key was replaced after revision 1')
  expect(containerOf(swarm)).toMatchObject({ image: 'web:1', secrets })
})

test('a history stores only the newest of large specs', async () => {
  const swarm = await startScaled()

  for (const letter of 'abcd')
    await swarm.deploy(`services: { web: { image: web, command: [${letter.repeat(15_000)}] } }`)

  const stored = swarm.getService('web').history.filter(({ spec }) => spec !== undefined)
  expect(stored.map(({ number }) => number)).toEqual([5, 4])
})

test('a deployment drops former specs if it would not fit into one log entry with them', async () => {
  const swarm = await startScaled()
  const deploy = async (letter: string): Promise<number> => {
    const others = Array.from({ length: 19 }, (_, at) => `s${at}: *web`)
    const web = `web: &web { image: web, scale: 0, command: [${letter.repeat(15_000)}] }`
    await swarm.deploy(`services: { ${[web, ...others].join(', ')} }`)
    return swarm.getService('web').history.filter(({ spec }) => spec !== undefined).length
  }

  expect([await deploy('a'), await deploy('b')]).toEqual([2, 0])
})

async function readOriginal(swarm: StackSwarm, ...flags: readonly string[]): Promise<string> {
  const { out, err } = await swarm.cli.run('stack', 'export', '--original', ...flags, 'shop')
  return out + err
}

test('each revision keeps its Compose file as it was written, and a rollback brings it back', async () => {
  const swarm = await StackSwarm.start({ files: { '.env': 'KEY=hunter2' } })
  onTestFinished(() => swarm.close())
  const first = '# the shop\nservices: { web: { image: "web:1", environment: [KEY=$KEY] } }\n'
  const commented = `# only a comment is new\n${first}`
  await swarm.deploy(first)
  expect(await readOriginal(swarm)).toBe(first)
  await swarm.deploy(commented)
  swarm.write({ 'db.yaml': 'services: { db: { image: db } }' })

  await swarm.deploy('include: [db.yaml]')

  expect(await readOriginal(swarm)).toBe(
    '--- # "compose.yaml"\ninclude: [db.yaml]\n--- # "db.yaml"\nservices: { db: { image: db } }\n',
  )
  expect(await readOriginal(swarm, '--revision', '1')).toBe(commented)
  await swarm.cli.run('stack', 'rollback', '-d', '--revision', '1', 'shop')
  expect(await readOriginal(swarm)).toBe(commented)
  await swarm.cli.run('stack', 'rm', 'shop')
  expect([...swarm.view().stacks.list()].flatMap(({ files }) => files)).toEqual([])
})

test('a file that is too large or unwanted is deployed, but not stored', async () => {
  const swarm = await startScaled()
  const file = 'services: { web: { image: "web:2" } }\n'

  const large = await swarm.deploy(`${file}#${'x'.repeat(300_000)}`)
  expect(large).toMatchObject({ code: 0, err: expect.stringContaining('too large to be stored') })
  expect(await readOriginal(swarm)).toContain('has no stored Compose file')
  await swarm.deploy(file)
  await swarm.deploy(file, '--no-store-files')

  expect(await readOriginal(swarm)).toContain('has no stored Compose file')
})

test('service update --rollback returns to the last version that worked', async () => {
  const swarm = await startScaled()
  await swarm.deploy('services: { web: { image: "web:2" } }')

  const { code, err } = await swarm.cli.run('service', 'update', '-d', '--rollback', 'shop_web')

  expect([code, containerOf(swarm)?.image], err).toEqual([0, 'web:1'])
})

test.each([
  [1, 'this returns to revision 1, and skips 2 (unfinished)'],
  [2, undefined],
])('stack rollback to revision %i notes what it skips: %s', async (target, note) => {
  const history = [3, 2, 1].map((Revision) => ({
    Revision,
    Result: Revision === target ? 'succeeded' : 'unfinished',
    RollbackTarget: Revision === target,
  }))
  const changes = { Name: 'shop', Revision: 4, Changes: [], Warnings: [] }
  const daemon = await ScriptedDaemon.start(({ call }) => ({
    body: call.includes('/history') ? history : changes,
  }))
  onTestFinished(() => daemon.close())

  const { code, err } = await daemon.run(['stack', 'rollback', '--detach', 'shop'])

  expect([code, /this returns[^:]*/.exec(err)?.[0]]).toEqual([0, note])
})
