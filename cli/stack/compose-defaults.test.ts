/** Tests that a deployment follows Docker Compose where a file says nothing and Swarm would differ. */
import { afterEach, beforeEach, expect, test } from 'vitest'
import { MINUTE_MS } from '../../lib/clock.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'

let swarm: StackSwarm

beforeEach(async () => {
  swarm = await StackSwarm.start()
})

afterEach(() => swarm.close())

test.each([
  ['', 'on-failure'],
  ['restart: always', 'any'],
  ['deploy: { restart_policy: {} }', undefined],
  ['deploy: { mode: replicated-job }', undefined],
])(
  'a service with "%s" has the restart condition %s, also after an export',
  async (keys, condition) => {
    await swarm.deploy(`services:\n  app: { image: app, ${keys} }`)
    const taskIds = swarm.listTaskIds()

    await swarm.deploy((await swarm.cli.run('stack', 'export', 'shop')).out)

    expect(swarm.getService('app').spec?.task?.restart?.condition).toBe(condition)
    expect(swarm.listTaskIds()).toEqual(taskIds)
  },
)

test.each([
  ['', true],
  ['restart: on-failure', false],
])('with "%s", the restart of a server that ends with 0 is %s', async (keys, restartsServers) => {
  await swarm.deploy(`services:\n  app: { image: app, ${keys} }`)

  expect(swarm.getService('app').spec?.task?.restart).toMatchObject({ restartsServers })
})

test('a service without a restart policy gets that of Compose only with its next new tasks', async () => {
  await swarm.deploy('services:\n  app: { image: one, deploy: { restart_policy: {} } }')
  const conditions: unknown[] = []

  for (const image of ['one', 'two']) {
    await swarm.deploy(`services:\n  app: { image: ${image} }`)
    conditions.push(swarm.getService('app').spec?.task?.restart?.condition)
  }

  expect(conditions).toEqual([undefined, 'on-failure'])
})

test.each([
  ['', 5 * MINUTE_MS],
  ['start_period: 10s', 0],
])('a task with the health check "%s" may fail it for %i ms', async (keys, healthGraceMs) => {
  await swarm.deploy(`services:\n  app: { image: app, healthcheck: { test: check, ${keys} } }`)

  expect([...swarm.view().tasks.list()]).toMatchObject([{ healthGraceMs }])
})

test("a task from Docker's client gets no such time", async () => {
  const Labels = { 'com.docker.stack.namespace': 'shop' }
  const TaskTemplate = { ContainerSpec: { Image: 'app', Healthcheck: { Test: ['CMD', 'check'] } } }

  await swarm.postAsDocker('/services/create', { Name: 'shop_app', Labels, TaskTemplate })

  expect([...swarm.view().tasks.list()]).toMatchObject([{ healthGraceMs: 0 }])
})

test('a service without a network stays so in an export, and may be part of a preview', async () => {
  const file = 'services:\n  app: { image: app, network_mode: none }'
  expect(await swarm.deploy(file, '--expires', '1h')).toMatchObject({ code: 0 })

  expect([...swarm.view().tasks.list()]).toMatchObject([
    { networks: [], status: { state: 'running' } },
  ])
  expect((await swarm.cli.run('stack', 'export', 'shop')).out).toContain('network_mode: none')
})

test.each([
  [
    'ports: [{ target: 80, published: 8080, mode: host }]',
    'can have no other network, and no port',
  ],
  ['x-tsswarm: { routes: ["a.example:80"] }', 'routers cannot reach tasks on the network "none"'],
])('a service without a network is refused with %s', async (keys, reason) => {
  const { code, err } = await swarm.deploy(
    `services:\n  app: { image: app, network_mode: none, ${keys} }`,
  )

  expect([code, err]).toEqual([1, expect.stringContaining(reason)])
})
