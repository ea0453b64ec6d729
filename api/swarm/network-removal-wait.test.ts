/**
 * Tests the removal of a network that tasks still use. If all of those tasks are shutting down, the
 * removal waits for them. Otherwise the removal fails immediately.
 */
import { expect, test, vi } from 'vitest'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { ApiClient } from '../../test/api-client.ts'
import { SMALL_WORLD, TestBackend } from '../../test/backend.ts'
import { network, node, type Part, service, task, type World } from '../../test/build.ts'

const WEB: Part<Task> = {
  id: 't1',
  nodeId: 'node2',
  serviceId: 'web',
  status: { state: 'running' },
  networks: [{ networkId: 'front', addresses: ['10.0.0.4/24'] }],
}
const STOPPED = task({ ...WEB, desiredState: 'shutdown', status: { state: 'shutdown' } })
const DOWN = node({ id: 'node2', description: { hostname: 'h2' }, status: { state: 'down' } })
const OF_STACK = network({
  id: 'front',
  spec: { annotations: { name: 'shop_front', labels: new Map([[STACK_LABEL, 'shop']]) } },
})

function newClient(part: World): ApiClient {
  const front = network({ id: 'front', spec: { annotations: { name: 'front' } } })
  return new ApiClient(new TestBackend({ ...SMALL_WORLD, networks: [front], ...part }))
}

test.each([
  ['of a service that is gone', task(WEB), []],
  [
    'that are to be shut down',
    task({ ...WEB, desiredState: 'shutdown' }),
    [service({ id: 'web' })],
  ],
])('DELETE /networks/{id} waits for tasks %s', async (_name, leaving, services) => {
  const client = newClient({ tasks: [leaving], services })
  let isAnswered = false

  const removing = client.ask('DELETE /networks/front').finally(() => {
    isAnswered = true
  })
  // The server must keep serving other requests while the network removal waits for the task to
  // stop.
  await client.ask('GET /networks/front')
  const wasAnswered = isAnswered
  client.backend.commit([{ kind: 'update', table: 'tasks', object: STOPPED }])

  expect((await removing).status).toBe(204)
  expect(wasAnswered).toBe(false)
})

test.each([
  ['that are wanted', { tasks: [task(WEB)], services: [service({ id: 'web' })] }, ''],
  [
    'of a node that is away',
    { tasks: [task(WEB)], nodes: [...(SMALL_WORLD.nodes ?? []).slice(0, 1), DOWN] },
    ' on node h2, which is down',
  ],
] as const)(
  'DELETE /networks/{id} is refused at once because of tasks %s',
  async (_name, part, more) => {
    expect(await newClient(part).ask('DELETE /networks/front')).toMatchObject({
      status: 400,
      body: { message: `network front is in use by task web.1.t1${more}` },
    })
  },
)

test('DELETE /networks/{id} waits as long as a task may take to stop', async () => {
  const slow = task({
    ...WEB,
    desiredState: 'shutdown',
    spec: { container: { image: 'a', stopGraceMs: 300_000 } },
  })
  const client = newClient({ tasks: [slow], services: [service({ id: 'web' })] })
  const timers = vi.spyOn(globalThis, 'setTimeout')

  const removing = client.ask('DELETE /networks/front')
  await client.ask('GET /networks/front')
  client.backend.commit([{ kind: 'update', table: 'tasks', object: STOPPED }])

  expect((await removing).status).toBe(204)
  expect(Math.max(...timers.mock.calls.map(([, ms]) => ms ?? 0))).toBeGreaterThan(300_000)
  timers.mockRestore()
})

test("the removal of a stack's network waits only for the nodes that stay up", async () => {
  const near = { ...WEB, id: 't2', nodeId: 'node1' }
  const client = newClient({ networks: [OF_STACK], tasks: [task(WEB), task(near)] })

  const removing = client.ask('DELETE /networks/front')
  await client.ask('GET /networks/front')
  client.backend.commit([{ kind: 'update', table: 'nodes', object: DOWN }])
  await client.ask('GET /networks/front')
  const stopped = task({ ...near, desiredState: 'shutdown', status: { state: 'shutdown' } })
  client.backend.commit([{ kind: 'update', table: 'tasks', object: stopped }])

  expect((await removing).status).toBe(204)
})

test('the removal of a stack succeeds while a node is down, and names it each time', async () => {
  const client = newClient({ networks: [OF_STACK], tasks: [task(WEB)] })
  client.backend.commit([{ kind: 'update', table: 'nodes', object: DOWN }])
  // The backend's agents would also stop the tasks of a node that is down.
  vi.spyOn(client.backend, 'play').mockReturnValue()
  const Warnings = [expect.stringMatching(/on node h2, which is down: network shop_front stays/)]

  for (let round = 0; round < 2; round++)
    expect(await client.ask('DELETE /tsswarm/v1/stacks/shop')).toMatchObject({
      status: 200,
      body: { Changes: [], Warnings },
    })
})
