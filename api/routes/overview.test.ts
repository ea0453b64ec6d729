/**
 * Tests the stream of cluster state that the dashboard reads, including which rows `OverviewFeed`
 * sends after a change.
 */
import { Readable } from 'node:stream'
import { createGunzip } from 'node:zlib'
import { describe, expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { DAY_MS } from '../../lib/clock.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { ROUTE_LABEL } from '../../lib/docker/route-labels.ts'
import { silentLog } from '../../lib/log.ts'
import { ADMIN } from '../../manager/model/access/access.ts'
import { emptyEndpointSpec } from '../../proto/gen/specs.ts'
import { emptyPortConfig } from '../../proto/gen/types.ts'
import type { OverviewLine } from '../../rules/api/cluster.ts'
import { ApiClient, member } from '../../test/api-client.ts'
import { SMALL_WORLD, TestBackend } from '../../test/backend.ts'
import { cluster, node, secret, service, task } from '../../test/build.ts'
import { buildOf, holder, userOf } from '../../test/held-images.ts'
import { MEASURED_VOLUME } from '../../test/leader-metrics.ts'
import {
  countOf,
  failedCertificate,
  issuedCertificate,
  routedService,
  routerNode,
} from '../../test/routed-objects.ts'
import { TokenWorld } from '../../test/token-world.ts'
import { OverviewFeed } from '../dashboard/overview-feed.ts'
import { newApi } from '../server/server.ts'
import { newTaskErrors } from './swarm/tasks.ts'

const TABLES = ['Nodes', 'Services', 'Tasks', 'Networks', 'Secrets', 'Configs', 'Volumes'] as const
const failed = { state: 'failed', error: 'exit 3', timestampMs: 7 } as const
const WORLD = {
  ...SMALL_WORLD,
  services: [service({ id: 'web' })],
  secrets: [secret({ id: 'key', spec: { data: Buffer.from('hunter2') } })],
  tasks: [
    task({ id: 'now', serviceId: 'web', nodeId: 'node2', status: { state: 'running' } }),
    task({ id: 'past', serviceId: 'web', desiredState: 'shutdown', status: failed }),
  ],
}

function specOf(name: string, replicas: number, more: object = {}): object {
  const TaskTemplate = { ContainerSpec: { Image: 'nginx' }, ...more }
  return { Name: name, TaskTemplate, Mode: { Replicated: { Replicas: replicas } } }
}

function follow(backend: TestBackend): (wallMs?: number) => OverviewLine | undefined {
  const feed = new OverviewFeed('')
  backend.watch((deliveries) => feed.note(deliveries))
  return (wallMs = 0) => {
    const view = backend.store.view()
    feed.noteProblems(backend.listProblems(ADMIN))
    const text = feed.take({ view, explain: newTaskErrors(view) }, backend.local(), wallMs)
    return text === undefined ? undefined : JSON.parse(text)
  }
}

async function update(client: ApiClient, path: string, body: object): Promise<void> {
  const version = member((await client.ask(`GET ${path}`)).body, 'Version.Index')
  expect((await client.ask(`POST ${path}/update?version=${version}`, body)).status).toBe(200)
}

describe('the first line', () => {
  test('has the present tasks, the last error, and no data of secrets', async () => {
    const { body, text } = await new ApiClient(new TestBackend(WORLD)).ask(
      'GET /tsswarm/v1/overview',
    )

    expect(body).toMatchObject({
      IsComplete: true,
      Nodes: { node1: { Name: 'alpha', Raft: 'leader' }, node2: { Raft: '' } },
      Services: { web: { Running: 1, Err: { Text: 'exit 3', Since: 7 } } },
      Secrets: { key: { Name: 'key', Version: 1 } },
    })
    expect(Object.keys(member(body, 'Tasks') ?? {})).toEqual(['now'])
    expect(text).not.toMatch(/hunter2|aHVudGVyMg|SWMTKN/)
  })

  test('has only the objects that the caller may read', async () => {
    const world = await new TokenWorld().deploy()
    const ask = await world.asNew({ Role: 'deploy', Stacks: ['shop'] })

    const { text } = await ask('GET /tsswarm/v1/overview?history=blog_web')

    expect(text).toContain('shop_web')
    expect(text).not.toMatch(/blog|Details/)
  })

  test('has the volumes in the scope of the caller, with their problems', async () => {
    const world = await new TokenWorld().deploy()
    world.backend.commit(
      ['shop', 'blog'].map((stack) => {
        const labels = new Map([[STACK_LABEL, stack]])
        const object = {
          ...MEASURED_VOLUME,
          id: stack,
          name: `${stack}_db`,
          nodeId: 'node1',
          lastEpoch: 1,
          labels,
        }
        return { kind: 'create', table: 'volumes', object }
      }),
    )
    const ask = await world.asNew({ Role: 'view', Stacks: ['shop'] })

    const { body, text } = await ask('GET /tsswarm/v1/overview')

    expect(member(body, 'Volumes.shop')).toMatchObject({
      Name: 'shop_db',
      Home: { NodeID: 'node1' },
      Usage: { UsedBytes: 300 },
      Outlook: { Protection: 'backup', AtRisk: expect.stringMatching(/^at most /) },
    })
    expect(text).toMatch(/"Message":"volume shop_db: it cannot get snapshots/)
    expect(text).not.toContain('blog')
  })

  test('has only the routes in the scope of the caller, and so has the usage', async () => {
    const world = new TokenWorld()
    for (const stack of ['shop', 'blog']) {
      const host = `${stack}.example.com`
      const labels = new Map([
        [STACK_LABEL, stack],
        [ROUTE_LABEL, `${host}:80`],
      ])
      const object = service({ id: stack, spec: { annotations: { name: stack, labels } } })
      world.backend.commit([
        { kind: 'create', table: 'services', object },
        { kind: 'create', table: 'certificates', object: failedCertificate(host, 'no address') },
      ])
      world.backend.routeUsageBook.add([countOf(stack, host)], 0)
    }
    const ask = await world.asNew({ Role: 'view', Stacks: ['shop'] })

    const { body, text } = await ask('GET /tsswarm/v1/overview')
    const usage = await ask('GET /tsswarm/v1/usage')

    expect(body).toMatchObject({
      Routes: {
        'shop shop.example.com': {
          URL: 'https://shop.example.com',
          Certificate: { State: 'failed', Problem: 'no address' },
        },
      },
    })
    expect(Object.values(member(body, 'Problems') ?? {})).toContainEqual(
      expect.objectContaining({
        Title: 'no certificate for shop.example.com',
        Cause: 'no address',
      }),
    )
    expect((await ask('GET /tsswarm/v1/problems')).text).toMatch(/^(?!.*blog).*shop.example.com/)
    expect(text).not.toContain('blog')
    expect(member(usage.body, 'Routes')).toEqual([
      {
        Service: 'shop',
        Route: 'shop.example.com',
        Version: 'stable',
        Requests: 10,
        Errors: 2,
        Latency: 30,
      },
    ])
  })

  test('has the ended tasks of the service in `history`', async () => {
    const client = new ApiClient(new TestBackend(WORLD))

    expect((await client.ask('GET /tsswarm/v1/overview?history=web')).body).toMatchObject({
      Tasks: { past: { State: 'failed', Err: 'exit 3', Details: { Replaces: '' } } },
    })
  })
})

describe('the following lines', () => {
  test('always add up to the snapshot that a new client gets', async () => {
    const client = new ApiClient()
    const take = follow(client.backend)
    const known = new Map<string, unknown>()
    const apply = (rows: Map<string, unknown>, line: OverviewLine | undefined): typeof rows => {
      for (const table of TABLES)
        for (const [id, row] of Object.entries(line?.[table] ?? {})) {
          if (row === null) rows.delete(`${table} ${id}`)
          else rows.set(`${table} ${id}`, row)
        }
      return rows
    }
    const nowhere = { Placement: { Constraints: ['node.labels.gpu==yes'] } }
    const steps = [
      () => client.ask('POST /services/create', specOf('web', 3)),
      () => client.ask('POST /services/create', specOf('stuck', 1, nowhere)),
      () => update(client, '/services/web', specOf('web', 5, { ForceUpdate: 1 })),
      () => update(client, '/services/web', specOf('web', 5, nowhere)),
      () => update(client, '/nodes/node2', { Role: 'worker', Availability: 'drain' }),
      () => client.ask('POST /networks/create', { Name: 'front', Driver: 'overlay' }),
      () => client.ask('POST /secrets/create', { Name: 'key', Data: 'eA==' }),
      () => update(client, '/secrets/key', { Name: 'key', Data: 'eQ==' }),
      () => client.ask('DELETE /services/web'),
    ]
    apply(known, take())
    for (const [at, step] of steps.entries()) {
      await step()
      const line = take((at + 1) * 10_000)

      expect(line?.IsComplete).toBe(false)
      expect(TABLES.flatMap((table) => Object.keys(line?.[table] ?? {}))).not.toEqual([])
      expect(apply(known, line)).toEqual(apply(new Map(), follow(client.backend)()))
    }
  })

  test('are only a heartbeat while nothing changes', () => {
    const take = follow(new TestBackend(WORLD))
    take(0)

    expect(take(4_000)).toBeUndefined()
    expect(take(5_000)).toMatchObject({ IsComplete: false, Time: 5_000 })
    expect(take(10_000)?.Tasks).toEqual({})
  })

  test('report a lost leader, which the store does not contain', () => {
    const backend = new TestBackend(WORLD)
    const take = follow(backend)
    take()
    const manager = defined(backend.node.managers[0], 'manager')
    backend.node = { ...backend.node, managers: [{ ...manager, isLeader: false }] }

    expect(take()?.Nodes).toMatchObject({ node1: { Raft: 'reachable' } })
  })

  test('arrive at once through gzip, and end when the node is no longer a manager', async () => {
    const backend = new TestBackend()
    const api = newApi({ backend, log: silentLog })
    const reply = await api.inject({
      url: '/tsswarm/v1/overview?follow=1',
      headers: { 'accept-encoding': 'gzip' },
      payloadAsStream: true,
    })
    let text = ''
    const lines = Readable.from(reply.stream()).pipe(createGunzip())
    lines.on('data', (chunk: Buffer) => {
      text += chunk.toString()
    })

    await expect.poll(() => text).toContain('alpha')
    await new ApiClient(backend, api).ask('POST /services/create', specOf('late', 1))
    await expect.poll(() => text).toContain('"Name":"late"')
    backend.node = { ...backend.node, isManager: false }
    await expect.poll(() => lines.readableEnded).toBe(true)
  })
})

test('the row of a service follows a port that is taken on a node without its tasks', () => {
  const endpoint = { ...emptyEndpointSpec, ports: [{ ...emptyPortConfig, publishedPort: 80 }] }
  const backend = new TestBackend({
    ...WORLD,
    services: [service({ id: 'web', spec: { endpoint } })],
  })
  const take = follow(backend)
  const closedPorts = [{ protocol: 'tcp', publishedPort: 80, reason: 'httpd uses it' }] as const
  take()

  backend.commit([
    { kind: 'create', table: 'nodes', object: node({ id: 'n7', description: { closedPorts } }) },
  ])
  expect(take()?.Services['web']?.ClosedPorts).toEqual([
    { Node: 'n7', Warning: 'port 80/tcp is not open: httpd uses it' },
  ])

  backend.commit([{ kind: 'update', table: 'nodes', object: node({ id: 'n7' }) }])
  expect(take()?.Services['web']?.ClosedPorts).toEqual([])
})

test('the row of a route follows its certificate, the time and its service', () => {
  const web = routedService('web', 'shop.example.com:80')
  const backend = new TestBackend({ ...SMALL_WORLD, nodes: [routerNode('n1')], services: [web] })
  const take = follow(backend)
  const id = 'web shop.example.com'
  expect(take()?.Routes[id]).toMatchObject({ Certificate: { State: 'pending' } })

  const object = issuedCertificate('shop.example.com', 90 * DAY_MS)
  backend.commit([{ kind: 'create', table: 'certificates', object }])
  expect(take()?.Routes[id]?.Certificate).toMatchObject({ State: 'valid', Issuer: 'Test CA' })
  expect(take(5_000)?.Routes).toEqual({})
  expect(take(80 * DAY_MS)?.Routes[id]?.Certificate?.State).toBe('expiring')

  backend.commit([{ kind: 'remove', table: 'services', id: 'web' }])
  const line = take(80 * DAY_MS)
  expect(line?.Routes).toEqual({ [id]: null })
  expect(line?.Problems).toMatchObject({ 'tasks web': null })
})

test('the warning about an image with one copy ends when a second node has it', () => {
  const nodes = [holder('w1', [buildOf(1)]), holder('w2')]
  const clusters = [cluster()]
  const backend = new TestBackend({ clusters, nodes, services: [userOf(1)] })
  const take = follow(backend)
  const Key = `image ${buildOf(1).digest}`
  const Title = `image shop@${buildOf(1).digest} is only on w1`

  expect(take()?.Problems[Key]).toMatchObject({ Title, Severity: 'warning' })
  backend.commit([{ kind: 'create', table: 'nodes', object: holder('w3', [buildOf(1)]) }])
  expect(take(5_000)?.Problems[Key]).toBeNull()
})
