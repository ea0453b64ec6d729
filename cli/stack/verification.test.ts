/** Tests what the commands say about the managers' verdict on a change. */

import { expect, onTestFinished, test } from 'vitest'
import { SwarmError } from '../../lib/errors.ts'
import { toChange } from '../../manager/verification/requests.ts'
import { emptyRouteTrouble } from '../../proto/gen/verification.ts'
import { type CliResult, runCli } from '../../test/cli-world.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'

const FAILED = 'the deployment of stack shop has failed: route shop.test fails: no luck'

async function start(): Promise<StackSwarm> {
  const swarm = await StackSwarm.start()
  onTestFinished(() => swarm.close())
  const first = await swarm.deploy('services: { web: { image: "web:1" } }')
  expect(first.code, first.err).toBe(0)
  return swarm
}

/** From now on, the leader finds errors on a route as soon as such a change is verified. */
function breakRoute(swarm: StackSwarm, changes: readonly string[] = ['deployment']): void {
  const { backend } = swarm.cli
  const commit = backend.commit.bind(backend)
  const troubles = [{ ...emptyRouteTrouble, route: 'shop.test', symptom: 'no luck' }]
  backend.commit = (written) => {
    commit(written)
    for (const subject of [...swarm.view().stacks.list(), ...swarm.view().services.list()]) {
      const { verification } = subject
      if (verification?.state !== 'open' || verification.troubles.length > 0) continue
      if (changes.includes(verification.change))
        commit([toChange({ ...subject, verification: { ...verification, troubles } })])
    }
  }
}

function deploy(swarm: StackSwarm, keys: string, ...flags: readonly string[]): Promise<CliResult> {
  swarm.write({ 'compose.yaml': `services: { web: { image: "web:2", ${keys} } }` })
  const usual = ['--resolve-image', 'never', '--file', swarm.pathOf('compose.yaml')]
  return swarm.cli.run('stack', 'deploy', ...usual, ...flags, 'shop')
}

function readImage(swarm: StackSwarm): string | undefined {
  return swarm.getService('web').spec?.task?.container?.image
}

test('a failed --make-preview says that the stack does not expire', async () => {
  const swarm = await start()
  breakRoute(swarm)

  const { err } = await deploy(swarm, '', '--expires', '300d', '--make-preview')

  expect(err).toContain('stack shop was no preview at first, and no longer expires')
})

test('a good deployment says that it was verified', async () => {
  const result = await deploy(await start(), '')

  expect(result).toMatchObject({ code: 0, out: expect.stringContaining('stack shop: verified') })
})

test.each([
  ['', []],
  ['', ['--atomic']],
  ['deploy: { update_config: { parallelism: 2 } }', []],
])(
  'with "%s" and %j, a failure is rolled back once, and is in the history',
  async (keys, flags) => {
    const swarm = await start()
    breakRoute(swarm)

    const { code, err } = await deploy(swarm, keys, ...flags)

    expect([code, readImage(swarm)]).toEqual([1, 'web:1'])
    expect(err).toContain(`${FAILED}\nrevision 1 was restored`)
    expect(err).not.toContain('stack rollback')
    const format = ['--format', '{{.Revision}}|{{.Author}}|{{.Result}}|{{.Changes}}']
    const { out } = await swarm.cli.run('stack', 'history', ...format, 'shop')
    expect(out).toMatch(/^3\|-\|succeeded\|rollback to 1, because revision 2 failed/)
    expect(out).toContain('2|local|failed|route shop.test fails: no luck; web: image')
  },
)

test.each([
  ['', ['--no-rollback']],
  ['deploy: { update_config: { failure_action: pause } }', []],
  ['deploy: { update_config: { failure_action: continue } }', []],
])('with "%s" and %j, a failure stays, and the error names the way back', async (keys, flags) => {
  const swarm = await start()
  breakRoute(swarm)

  const { code, err } = await deploy(swarm, keys, ...flags)

  expect([code, readImage(swarm)]).toEqual([1, 'web:2'])
  expect(err).toContain(
    `${FAILED}\nthe managers did not roll the stack back, because --no-rollback`,
  )
  expect(err).toContain('to go back, run: tsswarm stack rollback shop')
})

test('--atomic overrules a failure action that keeps the deployment', async () => {
  const swarm = await start()
  breakRoute(swarm)

  const keys = 'deploy: { update_config: { failure_action: pause } }'
  const { code, err } = await deploy(swarm, keys, '--atomic')

  expect([code, readImage(swarm)]).toEqual([1, 'web:1'])
  expect(err).toContain('revision 1 was restored')
  expect(err).not.toContain('did not roll')
})

test.each([
  ['', []],
  ['deploy: { update_config: { failure_action: pause } }', ['--atomic']],
])('with "%s" and %j, the rollback keeps a new login', async (keys, flags) => {
  const swarm = await start()
  await swarm.cli.run('network', 'create', '--ingress', 'ingress')
  await swarm.cli.run('route', 'update', '--middleware-add', 'staff=login=auth:80')
  await swarm.deploy('services: { web: { image: "web:1", x-tsswarm: { routes: ["a.test:80"] } } }')
  breakRoute(swarm)

  const routes = 'x-tsswarm: { routes: ["a.test:81,use=staff"] }'
  const { err } = await deploy(swarm, `${routes}, ${keys}`, ...flags)

  const route = swarm.getService('web').spec?.annotations?.labels.get('tsswarm.route')
  expect([readImage(swarm), route]).toEqual(['web:1', 'a.test:80,use=staff'])
  expect(err).toContain('route a.test keeps its new login')
})

test('the rollback of --atomic keeps the new image of a database', async () => {
  const swarm = await start()
  const newFile = (version: number, constraint: string): string => `
services:
  web:
    image: web:${version}
    deploy: { update_config: { failure_action: pause }, placement: { constraints: [${constraint}] } }
  db: { image: "postgres:17.${version}", volumes: ["data:/var/lib/postgresql/data"] }
volumes: { data: {} }`
  await swarm.deploy(newFile(1, ''))
  swarm.write({ 'compose.yaml': newFile(2, 'node.labels.none==x') })
  const flags = ['--resolve-image', 'never', '--file', swarm.pathOf('compose.yaml'), '--atomic']

  const { code, err } = await swarm.cli.run('stack', 'deploy', ...flags, 'shop')

  const database = swarm.getService('db').spec?.task?.container?.image
  expect([code, readImage(swarm), database], err).toEqual([1, 'web:1', 'postgres:17.2'])
  expect(err).toContain('service shop_db keeps its new version')
})

test.each([[[]], [['--atomic']]])(
  'Ctrl-C during the watch is no success, and undoes nothing (%j)',
  async (flags) => {
    const swarm = await start()
    swarm.write({ 'compose.yaml': 'services: { web: { image: "web:2" } }' })
    const file = ['--resolve-image', 'never', '--file', swarm.pathOf('compose.yaml')]

    const { code, err } = await runCli(
      swarm.cli.host,
      ['stack', 'deploy', ...file, ...flags, 'shop'],
      {
        onSleep: (interrupt) => interrupt(),
      },
    )

    expect([code, readImage(swarm)]).toEqual([1, 'web:2'])
    expect(err).toContain('stack shop is not verified yet')
  },
)

test('the timeout of an atomic deployment is a deadline that the managers keep', async () => {
  const swarm = await start()

  const flags = ['--atomic', '--timeout', '20s']
  const { code, err } = await deploy(swarm, 'deploy: { update_config: { monitor: 1h } }', ...flags)

  expect([code, readImage(swarm)], err).toEqual([1, 'web:1'])
  expect(err).toContain('was not verified in time')
})

test('a rollback that does not work says so, also in the history', async () => {
  const swarm = await start()
  breakRoute(swarm, ['deployment', 'rollback'])

  const { code, err } = await deploy(swarm, '')

  expect([code, readImage(swarm)]).toEqual([1, 'web:1'])
  expect(err).toContain('the rollback to revision 1 has failed too: route shop.test fails: no luck')
  expect(err).not.toContain('was restored')
  const { out } = await swarm.cli.run('stack', 'history', '--no-trunc', 'shop')
  expect(out).toMatch(/^3 .* failed +the rollback has failed: route shop.test/m)
})

test.each([
  ['stack', 'shop'],
  ['service', 'shop_web'],
])('the rollback of a %s by hand is watched too', async (kind, name) => {
  const swarm = await start()
  await deploy(swarm, '')
  breakRoute(swarm, ['rollback'])

  const { code, err } = await swarm.cli.run(kind, 'rollback', name)

  expect([code, readImage(swarm)]).toEqual([1, 'web:1'])
  expect(err).toContain(
    `the rollback of ${kind} ${name} has failed: route shop.test fails: no luck`,
  )
})

function update(swarm: StackSwarm, image: string, ...flags: readonly string[]): Promise<CliResult> {
  return swarm.cli.run(
    'service',
    'update',
    '--no-resolve-image',
    '--image',
    image,
    ...flags,
    'shop_web',
  )
}

test.each([[[]], [['--update-parallelism', '2']]])(
  'service update %j reports the same failure, and the old image can be stated again',
  async (flags) => {
    const swarm = await start()
    breakRoute(swarm)

    const { code, err } = await update(swarm, 'web:2', ...flags)

    expect([code, readImage(swarm)]).toEqual([1, 'web:1'])
    expect(err).toContain(
      'the deployment of service shop_web has failed: route shop.test fails: no luck\nrevision 1 was restored',
    )
    expect(await update(swarm, 'web:1')).toMatchObject({ code: 0, err: '' })
  },
)

test('an explicit failure action keeps a failed service update', async () => {
  const swarm = await start()
  breakRoute(swarm)

  const { code, err } = await update(swarm, 'web:2', '--update-failure-action', 'pause')

  expect([code, readImage(swarm)]).toEqual([1, 'web:2'])
  expect(err).toContain('did not roll the service back, because its failure_action asks to keep it')
})

test('a change of the leader right after a deployment does not fail it', async () => {
  const swarm = await start()
  const { backend } = swarm.cli
  const read = backend.read.bind(backend)
  let isDown = true
  backend.read = async (...args) => {
    const isHistory = new Error().stack?.includes('histories.ts')
    if (isDown && isHistory) throw new SwarmError('unavailable', 'no leader')
    return read(...args)
  }
  swarm.write({ 'compose.yaml': 'services: { web: { image: "web:2" } }' })
  const file = ['--resolve-image', 'never', '--file', swarm.pathOf('compose.yaml')]

  const result = await runCli(swarm.cli.host, ['stack', 'deploy', ...file, 'shop'], {
    onSleep: () => {
      isDown = false
      backend.play()
    },
  })

  expect(result).toMatchObject({ code: 0, out: expect.stringContaining('stack shop: verified') })
})
