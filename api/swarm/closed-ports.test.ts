/** Tests that Docker clients can see when a published port failed to open on some nodes. */
import { expect, test } from 'vitest'
import { emptyEndpointSpec } from '../../proto/gen/specs.ts'
import { emptyPortConfig } from '../../proto/gen/types.ts'
import { ApiClient } from '../../test/api-client.ts'
import { SMALL_WORLD, TestBackend } from '../../test/backend.ts'
import { node, service, task } from '../../test/build.ts'

const port = { ...emptyPortConfig, targetPort: 80, publishedPort: 8_086 }
const endpoint = { ...emptyEndpointSpec, ports: [port] }
const closed = { protocol: 'tcp', publishedPort: 8_086, reason: 'httpd (pid 77) uses it' } as const

function newClient(state: 'ready' | 'down'): ApiClient {
  const running = { serviceId: 'web', status: { state: 'running' } } as const
  return new ApiClient(
    new TestBackend({
      ...SMALL_WORLD,
      nodes: [
        ...(SMALL_WORLD.nodes ?? []),
        node({
          id: 'n7',
          status: { state },
          description: { hostname: 'h7', closedPorts: [closed] },
        }),
      ],
      services: [
        service({ id: 'web', spec: { annotations: { name: 'web' }, endpoint } }),
        service({ id: 'other', spec: { annotations: { name: 'other' } } }),
      ],
      tasks: [
        task({ id: 't1', ...running }),
        task({ id: 't2', ...running, status: { state: 'failed', error: 'exit 1' } }),
        task({ id: 't3', ...running, serviceId: 'other' }),
      ],
    }),
  )
}

test('a port that is not open on a node shows as an error on running tasks and is listed on the service', async () => {
  const client = newClient('ready')

  const text = '8086/tcp not open on h7: httpd (pid 77) uses it'
  expect((await client.ask('GET /tasks')).body).toMatchObject([
    { ID: 't1', Status: { State: 'running', Err: text } },
    { ID: 't2', Status: { Err: 'exit 1' } },
    { ID: 't3', Status: { State: 'running' } },
  ])
  const ClosedPorts = [
    { Protocol: 'tcp', PublishedPort: 8_086, NodeID: 'n7', NodeName: 'h7', Reason: closed.reason },
  ]
  expect((await client.ask('GET /services/web')).body).toMatchObject({ ClosedPorts })
  const services = (await client.ask('GET /services?status=true')).body
  expect(services).toContainEqual(expect.objectContaining({ ID: 'web', ClosedPorts }))
  expect(services).not.toContainEqual(expect.objectContaining({ ID: 'other', ClosedPorts }))
})

test('ports of a node that is down are not reported', async () => {
  const client = newClient('down')

  expect((await client.ask('GET /services/web')).body).not.toHaveProperty('ClosedPorts')
  expect((await client.ask('GET /tasks/t1')).body).not.toHaveProperty('Status.Err')
})

test.each([
  ['ready', [{ PublishedPort: 8_086, NodeName: 'h7', Reason: closed.reason }]],
  ['running', undefined],
] as const)(
  'a port in mode host that made a task fail is listed only while no successor runs: %s',
  async (state, expected) => {
    const ports = [{ ...port, publishMode: 'host' } as const]
    const own = { serviceId: 'web', slot: 1, nodeId: 'n7' }
    const error = `port 8086/tcp is in use on this node: ${closed.reason}`
    const backend = new TestBackend({
      ...SMALL_WORLD,
      nodes: [...(SMALL_WORLD.nodes ?? []), node({ id: 'n7', description: { hostname: 'h7' } })],
      services: [service({ id: 'web', spec: { endpoint: { ...endpoint, ports } } })],
      tasks: [
        task({ id: 't1', ...own, desiredState: 'shutdown', status: { state: 'failed', error } }),
        task({ id: 't2', ...own, desiredState: state, status: { state } }),
      ],
    })

    const { body } = await new ApiClient(backend).ask('GET /services/web')

    if (expected === undefined) expect(body).not.toHaveProperty('ClosedPorts')
    else expect(body).toMatchObject({ ClosedPorts: expected })
  },
)
