/** Tests the streaming replies for swarm events and task logs. */

import { describe, expect, test } from 'vitest'
import { silentLog } from '../lib/log.ts'
import { emptyLogLine } from '../proto/gen/logs.ts'
import { emptyConfigSpec } from '../proto/gen/specs.ts'
import { ApiClient, filters, type Reply } from '../test/api-client.ts'
import { SMALL_WORLD, TestBackend, WALL_MS } from '../test/backend.ts'
import { service, task } from '../test/build.ts'
import { expectEngineEvent } from '../test/engine-checks.ts'
import { MEASURED_VOLUME } from '../test/leader-metrics.ts'
import type { LogEvent } from './backend.ts'
import { newApi } from './server/server.ts'

const NOW_S = WALL_MS / 1_000
const SPEC = { Name: 'web', TaskTemplate: { ContainerSpec: { Image: 'nginx:1' } } }

describe('events', () => {
  test('report changes since a time, with the changed values', async () => {
    const client = new ApiClient()
    await client.ask('POST /configs/create', { Name: 'c', Data: 'eA==' })
    await client.ask('POST /services/create', SPEC)
    const { body } = await client.ask('GET /services/web')
    const version = Object(body).Version.Index
    await client.ask(`POST /services/web/update?version=${version}`, {
      ...SPEC,
      TaskTemplate: { ContainerSpec: { Image: 'nginx:2' } },
      Mode: { Replicated: { Replicas: 3 } },
    })
    await client.ask('DELETE /services/web')

    const all = linesOf(await client.ask(`GET /events?since=${NOW_S}&until=${NOW_S}`))

    // Validate the events against Docker's API definition, after removing the fields that it lacks:
    // `EventID` is a tsswarm extension, and `status`, `id` and `from` are legacy Docker fields.
    for (const { status, id, from, EventID, ...event } of all) {
      expect(EventID).toMatch(/^\d+\.\d+\.\d+$/)
      const { ID, Attributes } = Object(event['Actor'])
      expect([status, id, from, event['scope']]).toEqual(
        event['Type'] === 'container'
          ? [event['Action'], ID, Attributes.image, 'local']
          : [undefined, undefined, undefined, 'swarm'],
      )
      expectEngineEvent(event)
    }
    const events = all.filter(({ Type }) => Type !== 'container')
    const told = events.map(({ Type, Action, Actor }) => [Type, Action, Object(Actor).Attributes])
    expect(told.slice(0, 3)).toEqual([
      ['config', 'create', { name: 'c' }],
      ['service', 'create', { name: 'web' }],
      [
        'service',
        'update',
        {
          name: 'web',
          'image.old': 'nginx:1',
          'image.new': 'nginx:2',
          'replicas.old': '1',
          'replicas.new': '3',
        },
      ],
    ])
    expect(told.slice(3)).toContainEqual([
      'service',
      'update',
      { name: 'web', 'updatestate.new': 'updating' },
    ])
    expect(told.at(-1)).toEqual(['service', 'remove', { name: 'web' }])
    expect(events[0]).toMatchObject({ scope: 'swarm', time: NOW_S, timeNano: WALL_MS * 1e6 })
  })

  test('can be filtered', async () => {
    const client = new ApiClient()
    await client.ask('POST /configs/create', { Name: 'c', Data: 'eA==', Labels: { a: 'b' } })
    await client.ask('POST /services/create', SPEC)
    const table: readonly (readonly [Readonly<Record<string, string[]>>, number])[] = [
      [{}, 4],
      [{ type: ['service'] }, 1],
      [{ type: ['container'] }, 2],
      [{ type: ['task'] }, 3],
      [{ event: ['create'] }, 3],
      [{ event: ['remove'] }, 0],
      [{ scope: ['local'] }, 2],
      [{ service: ['web'] }, 3],
      [{ type: ['service'], service: ['web'] }, 1],
      [{ node: ['node1'] }, 2],
      [{ config: ['web'] }, 0],
      [{ label: ['a=b'] }, 1],
      [{ label: ['com.docker.swarm.service.name=web'] }, 2],
      [{ container: ['web'] }, 0],
      [{ container: ['c-'] }, 2],
      [{ volume: ['web'] }, 0],
    ]

    for (const [wanted, count] of table) {
      const path = `/events?since=0&until=${NOW_S}&${filters(wanted)}`
      expect([wanted, linesOf(await client.ask(`GET ${path}`)).length]).toEqual([wanted, count])
    }
  })

  test('of volumes go only to clients that ask for their type', async () => {
    const client = new ApiClient()
    const object = { ...MEASURED_VOLUME, nodeId: 'node1', backups: undefined }
    client.backend.commit([{ kind: 'create', table: 'volumes', object }])
    const ask = async (wanted: Readonly<Record<string, string[]>>): Promise<readonly unknown[]> =>
      linesOf(
        await client.askUnchecked(
          `GET /events?since=0&until=${NOW_S}&${filters(wanted)}`,
          undefined,
          {},
        ),
      )

    expect(await ask({})).toEqual([])
    expect(await ask({ type: ['volume'], volume: ['data'] })).toEqual([])
    expect(await ask({ type: ['data'], volume: ['other'] })).toEqual([])
    expect(await ask({ type: ['data'], volume: ['data'] })).toMatchObject([
      { Action: 'home', Actor: { Attributes: { 'node.new': 'alpha' } } },
      { Action: 'backup: started', EventID: expect.stringMatching(/\.2$/) },
    ])
  })

  test('resume after the client’s last event, and report a gap', async () => {
    const client = new ApiClient()
    for (const name of ['a', 'b'])
      await client.ask('POST /configs/create', { Name: name, Data: 'eA==' })
    const read = async (since: string) => {
      const wanted = filters({ type: ['config'] })
      const reply = await client.ask(`GET /events?since=${since}&until=${NOW_S}&${wanted}`)
      return linesOf(reply).map(({ EventID, Type, Action, Actor }) => ({
        id: String(EventID),
        what: `${Type} ${Action} ${Object(Actor).Attributes.name}`,
      }))
    }
    const [first, second] = await read('0')

    expect([first?.what, second?.what]).toEqual(['config create a', 'config create b'])
    expect(await read(first?.id ?? '')).toEqual([second])
    expect(await read(second?.id ?? '')).toEqual([])
    // The stream starts with a `gap` event, which tells the client that older events are
    // unavailable. They are unavailable because the test starts with existing state but no event
    // history.
    const [gap, ...rest] = await read('0.1.1')
    expect(gap?.what).toBe('daemon gap alpha')
    expect(rest).toEqual([first, second])
    expect(await read(gap?.id ?? '')).toEqual([first, second])
  })

  test('cannot be resumed at a node that is not a manager', async () => {
    const client = new ApiClient(new TestBackend(SMALL_WORLD, { state: 'inactive' }))

    expect((await client.ask('GET /events?since=0.1.1')).status).toBe(503)
    expect((await client.ask(`GET /events?since=1&until=${NOW_S}`)).status).toBe(200)
  })

  test('refuse malformed times', async () => {
    const client = new ApiClient()

    expect(await client.ask('GET /events?since=yesterday')).toMatchObject({
      status: 400,
      body: { message: expect.stringContaining('since: "yesterday"') },
    })
    expect((await client.ask('GET /events?since=2&until=1')).status).toBe(400)
  })

  test('continue until the client disconnects', async () => {
    const backend = new TestBackend()
    const api = newApi({ backend, log: silentLog, wallMs: () => WALL_MS })
    const gone = new AbortController()
    const reply = api.inject({ url: '/events', signal: gone.signal, payloadAsStream: true })
    const stream = (await reply).stream()
    const first = new Promise<string>((resolve) =>
      stream.once('data', (chunk: Buffer) => resolve(chunk.toString())),
    )

    await backend.write({
      kind: 'configCreate',
      configCreate: {
        spec: {
          ...emptyConfigSpec,
          annotations: { name: 'c', labels: new Map() },
          data: new Uint8Array([1]),
        },
      },
    })

    expect(JSON.parse(await first)).toMatchObject({ Type: 'config', Action: 'create' })
    stream.on('error', () => undefined)
    gone.abort()
    await api.close()
  })
})

describe('logs', () => {
  const world = {
    ...SMALL_WORLD,
    services: [service({ id: 's1', spec: { annotations: { name: 'web' } } })],
    tasks: [
      task({ id: 't1', serviceId: 's1', nodeId: 'node1', status: { container: { pid: 7 } } }),
      task({ id: 't2', serviceId: 's1', nodeId: 'node2', slot: 2 }),
    ],
  }

  test('are framed, line by line', async () => {
    const client = new ApiClient(new TestBackend(world))
    client.backend.logEvents = [line('t1', 'one'), line('t2', 'two', { stream: 'stderr' })]

    const reply = await client.ask('GET /services/web/logs?stdout=1&stderr=1')

    expect(reply.headers['content-type']).toBe('application/vnd.docker.multiplexed-stream')
    expect(framesOf(reply)).toEqual([
      [1, 'one\n'],
      [2, 'two\n'],
    ])
    expect(client.backend.logsRequest).toMatchObject({
      taskIds: ['t1', 't2'],
      serviceId: 's1',
      follow: false,
      tail: -1,
      sinceMs: 0,
    })
  })

  test('of terminals are sent unframed', async () => {
    const container = { tty: true }
    const spec = { annotations: { name: 'web' }, task: { container } }
    const services = [service({ id: 's1', spec })]
    const status = { container: { pid: 7 } }
    const tasks = [task({ id: 't1', serviceId: 's1', spec: { container }, status })]
    const client = new ApiClient(new TestBackend({ ...world, services, tasks }))
    client.backend.logEvents = [line('t1', 'one'), line('t1', 'two')]

    for (const path of ['/services/web', '/tasks/t1', '/containers/t1']) {
      const reply = await client.ask(`GET ${path}/logs?stdout=1&stderr=1`)

      expect(reply.headers['content-type']).toBe('application/vnd.docker.raw-stream')
      expect(reply.text).toBe('one\ntwo\n')
    }
  })

  test('contain times and details on request', async () => {
    const client = new ApiClient(new TestBackend(world))
    client.backend.logEvents = [line('t1', 'one', { timestampMs: WALL_MS + 5, timestampNs: 7 })]
    const query = 'stdout=1&timestamps=1&details=1&tail=10&since=1700000000.5&follow=1'

    const reply = await client.ask(`GET /v1.41/tasks/t1/logs?${query}`)

    expect(reply.headers['content-type']).toBe('application/vnd.docker.raw-stream')
    expect(framesOf(reply)).toEqual([
      [
        1,
        '2023-11-14T22:13:20.005000007Z com.docker.swarm.node.id=node1,com.docker.swarm.service.id=s1,com.docker.swarm.task.id=t1 one\n',
      ],
    ])
    expect(client.backend.logsRequest).toMatchObject({
      taskIds: ['t1'],
      serviceId: '',
      follow: true,
      stdout: true,
      stderr: false,
      tail: 10,
      sinceMs: 1_700_000_000_500,
    })
    const container = await client.ask('GET /containers/t1/logs?stdout=1&details=1&tail=-1')
    expect(framesOf(container)).toEqual([[1, ' one\n']])
    expect(client.backend.logsRequest).toMatchObject({ tail: -1 })
  })

  test('include the details that the log driver’s options select', async () => {
    const options = new Map([
      ['tag', '{{.Name}}'],
      ['env', 'TEAM'],
    ])
    const container = { env: ['TEAM=red, blue', 'OTHER=x'] }
    const spec = { container, logDriver: { name: 'json-file', options } }
    const tasks = [task({ id: 't1', serviceId: 's1', nodeId: 'node1', slot: 1, spec })]
    const client = new ApiClient(new TestBackend({ ...world, tasks }))
    client.backend.logEvents = [line('t1', 'one')]

    const reply = await client.ask('GET /tasks/t1/logs?stdout=1&details=1')

    const ids = ['node.id=node1', 'service.id=s1', 'task.id=t1']
    const swarm = ids.map((id) => `com.docker.swarm.${id}`).join(',')
    expect(framesOf(reply)).toEqual([[1, `TEAM=red%2C+blue,${swarm},tag=s1.1.t1 one\n`]])
  })

  test.each([
    [4_000, 'env-regex: a pattern can have at most 1024 characters'],
    [500, 'env-regex: too complex'],
  ])('lack the details if a pattern with %i choices is too slow', async (count, warning) => {
    const options = new Map([['env-regex', `${'a?'.repeat(count)}b`]])
    const container = { env: [`${'a'.repeat(100_000)}=1`] }
    const spec = { container, logDriver: { name: 'json-file', options } }
    const tasks = [task({ id: 't1', serviceId: 's1', nodeId: 'node1', spec })]
    const client = new ApiClient(new TestBackend({ ...world, tasks }))
    client.backend.logEvents = [line('t1', 'one')]

    const reply = await client.ask('GET /tasks/t1/logs?stdout=1&details=1')

    expect(framesOf(reply)).toEqual([
      [1, expect.stringMatching(/^com\.docker\S+ one\n$/)],
      [3, expect.stringContaining(warning)],
    ])
  })

  test('are refused if the log driver stores nothing, but still read from other tasks', async () => {
    const logDriver = { name: 'none', options: new Map() }
    const silent = task({ id: 't1', serviceId: 's1', spec: { logDriver } })
    const client = new ApiClient(new TestBackend({ ...world, tasks: [silent] }))

    const reply = await client.ask('GET /services/web/logs?stdout=1')

    expect(reply.status).toBe(501)
    expect(reply.text).toContain('configured logging driver does not support reading')

    const tasks = [silent, task({ id: 't2', serviceId: 's1' })]
    const mixed = new ApiClient(new TestBackend({ ...world, tasks }))
    await mixed.ask('GET /services/web/logs?stdout=1')
    expect(mixed.backend.logsRequest?.taskIds).toEqual(['t2'])
  })

  test('are split into lines and end at the requested time', async () => {
    const client = new ApiClient(new TestBackend(world))
    const text = Buffer.from('one\n\nthree\nfo')
    client.backend.logEvents = [line('t1', '', { text, stream: 'stderr' })]
    const query = 'stdout=1&stderr=1&timestamps=1&until=1700000001'

    const reply = await client.ask(`GET /services/web/logs?${query}`)

    const time = '1970-01-01T00:00:00.000000000Z'
    expect(framesOf(reply)).toEqual([
      [2, `${time} one\n`],
      [2, `${time} \n`],
      [2, `${time} three\n`],
      [2, `${time} fo`],
    ])
    expect(client.backend.logsRequest).toMatchObject({ untilMs: 1_700_000_001_000 })
  })

  test('are followed until the requested time', async () => {
    const client = new ApiClient(new TestBackend(world))
    await client.ask('GET /services/web/logs?stdout=1&follow=1&until=5')
    expect(client.backend.logsRequest).toMatchObject({ follow: false, untilMs: 5_000 })
    client.backend.logs = async function* ({ follow, signal }) {
      yield line('t1', `follows: ${follow}`)
      await new Promise((resolve) => signal.addEventListener('abort', resolve))
    }

    const until = (WALL_MS + 10) / 1_000
    const reply = await client.ask(`GET /services/web/logs?stdout=1&follow=1&until=${until}`)

    expect(framesOf(reply)).toEqual([[1, 'follows: true\n']])
  })

  test('end with an error for missing lines, and keep partial lines together', async () => {
    const client = new ApiClient(new TestBackend(world))
    client.backend.logEvents = [
      line('t1', '', { text: Buffer.from('a') }),
      { kind: 'gap', message: 'node beta is not available' },
      line('t1', 'b'),
    ]

    const reply = await client.ask('GET /services/web/logs?stdout=1')

    expect(framesOf(reply)).toEqual([
      [1, 'a'],
      [1, 'b\n'],
      [3, expect.stringContaining('incomplete log stream. some logs could not be retrieved')],
    ])
  })

  test('refuse invalid requests', async () => {
    const client = new ApiClient(new TestBackend(world))

    for (const [path, status, message] of [
      ['/services/web/logs', 400, 'you must choose at least one stream'],
      ['/services/web/logs?stdout=1&tail=x', 400, 'tail value must be'],
      ['/services/web/logs?stdout=1&since=x', 400, 'since: "x"'],
      ['/services/web/logs?stdout=1&until=x', 400, 'until: "x"'],
      ['/services/api/logs?stdout=1', 404, 'service api not found'],
      ['/tasks/t9/logs?stdout=1', 404, 'task t9 not found'],
      ['/containers/t9/logs?stdout=1', 404, 'No such container: t9'],
    ] as const)
      expect(await client.ask(`GET ${path}`)).toMatchObject({
        status,
        body: { message: expect.stringContaining(message) },
      })
  })
})

function line(taskId: string, text: string, part: Partial<typeof emptyLogLine> = {}): LogEvent {
  return {
    kind: 'line',
    nodeId: taskId === 't1' ? 'node1' : 'node2',
    taskId,
    line: { ...emptyLogLine, text: Buffer.from(`${text}\n`), ...part },
  }
}

function linesOf({ text }: Reply): readonly Readonly<Record<string, unknown>>[] {
  return text
    .split('\n')
    .filter((part) => part !== '')
    .map((part) => JSON.parse(part))
}

function framesOf({ bytes }: Reply): readonly (readonly [number, string])[] {
  const frames: [number, string][] = []
  for (let at = 0; at < bytes.length;) {
    const length = bytes.readUInt32BE(at + 4)
    frames.push([bytes.readUInt8(at), bytes.toString('utf8', at + 8, at + 8 + length)])
    at += 8 + length
  }
  return frames
}
