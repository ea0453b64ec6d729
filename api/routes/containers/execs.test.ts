/**
 * Tests `docker exec` over real connections: input and output, terminals, exit codes and
 * permissions. Commands go through the same code as on a real node, but their processes are
 * simulated.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { connect, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { SwarmError } from '../../../lib/errors.ts'
import { silentLog } from '../../../lib/log.ts'
import { emptyLogLine } from '../../../proto/gen/logs.ts'
import { emptyMount } from '../../../proto/gen/specs.ts'
import { ApiClient, filters, member, type Reply } from '../../../test/api-client.ts'
import { SMALL_WORLD, TestBackend } from '../../../test/backend.ts'
import { task } from '../../../test/build.ts'
import { TestContainers } from '../../../test/container-processes.ts'
import { expectEngineReply } from '../../../test/engine-checks.ts'
import { WebSocketClient } from '../../../test/websocket-client.ts'
import { frame } from '../../containers/frame.ts'
import { type ApiServer, newApi } from '../../server/server.ts'

const running = { state: 'running', container: { containerId: 'here', pid: 7 } } as const
const world = {
  ...SMALL_WORLD,
  tasks: [
    task({
      id: 'here',
      slot: 1,
      nodeId: 'node1',
      status: running,
      spec: {
        container: { mounts: [{ ...emptyMount, type: 'volume', source: 'data', target: '/srv' }] },
      },
    }),
    task({ id: 'there', slot: 2, nodeId: 'node2', status: running }),
    task({
      id: 'shell',
      slot: 4,
      nodeId: 'node2',
      status: running,
      spec: { container: { tty: true, openStdin: true } },
    }),
    task({
      id: 'slow',
      slot: 5,
      nodeId: 'node2',
      status: running,
      spec: { container: { stopGraceMs: 90_000 } },
    }),
    task({
      id: 'ended',
      slot: 3,
      nodeId: 'node1',
      status: { state: 'failed', container: { containerId: 'ended', exitCode: 3 } },
    }),
  ],
}

let folder = ''
let path = ''
let backend: TestBackend
let containers: TestContainers
let server: ApiServer
/** The IDs of the nodes that the server connected to. */
let opened: string[]

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'tsswarm-exec-'))
  path = join(folder, 'docker.sock')
  backend = new TestBackend(world)
  containers = new TestContainers()
  opened = []
  backend.container = (nodeId) => {
    opened.push(nodeId)
    return containers.open()
  }
  server = newApi({ backend, log: silentLog })
  await server.listen({ kind: 'unix', path })
})

afterEach(async () => {
  await server.close()
  rmSync(folder, { recursive: true })
})

function ask(operation: string, body?: unknown): Promise<Reply> {
  return new ApiClient(backend, server).ask(operation, body)
}

async function create(config: Readonly<Record<string, unknown>>, id = 'there'): Promise<string> {
  const all = { AttachStdout: true, AttachStderr: true, ...config }
  const { text } = await ask(`POST /containers/${id}/exec`, all)
  return String(member(JSON.parse(text), 'Id'))
}

async function inspect(id: string): Promise<unknown> {
  return JSON.parse((await ask(`GET /exec/${id}/json`)).text)
}

/** A client attached to an exec command. It records all data received after the reply headers. */
class Visit {
  readonly socket: Socket
  #received = Buffer.alloc(0)
  readonly closed: Promise<void>

  constructor(target: string, body: unknown) {
    this.socket = connect({ path, allowHalfOpen: true })
    this.closed = new Promise((resolve) => this.socket.once('end', resolve))
    this.socket.on('data', (data: Buffer) => {
      this.#received = Buffer.concat([this.#received, data])
    })
    const text = JSON.stringify(body)
    this.socket.write(
      `POST ${target} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: tcp\r\nContent-Type: application/json\r\nContent-Length: ${text.length}\r\n\r\n`,
    )
    // Send the request body late and in two pieces, as some clients do.
    this.socket.write(text.slice(0, 3), () => setImmediate(() => this.socket.write(text.slice(3))))
  }

  get head(): string {
    return this.#received.toString('latin1').split('\r\n\r\n')[0] ?? ''
  }

  get body(): Buffer {
    return this.#received.subarray(this.head.length + 4)
  }

  async until(text: string): Promise<void> {
    while (!this.#received.includes(text))
      await new Promise((resolve) => this.socket.once('data', resolve))
  }
}

describe('a command', () => {
  test('writes frames on its own connection and returns its exit code', async () => {
    const id = await create({ Cmd: ['say', 'out', 'err', '42'] })

    const visit = new Visit(`/v1.50/exec/${id}/start`, { Detach: false, Tty: false })
    await visit.closed

    expect(visit.head).toMatch(/^HTTP\/1.1 101 /)
    expect(visit.head).toContain('application/vnd.docker.multiplexed-stream')
    expect(visit.body).toEqual(
      Buffer.concat([frame(1, Buffer.from('out')), frame(2, Buffer.from('err'))]),
    )
    expect(await inspect(id)).toMatchObject({ Running: false, ExitCode: 42, ContainerID: 'there' })
    expect(opened).toEqual(['node2'])
  })

  test('reads input until the client ends it', async () => {
    const id = await create({ Cmd: ['cat'], AttachStdin: true })

    const visit = new Visit(`/exec/${id}/start`, {})
    await visit.until('101')
    visit.socket.end('typed')
    await visit.closed

    expect(visit.body).toEqual(frame(1, Buffer.from('typed')))
    expect(await inspect(id)).toMatchObject({ ExitCode: 0 })
  })

  test('has a raw terminal stream of the requested size', async () => {
    const id = await create({ Cmd: ['cat'], AttachStdin: true, Tty: true, ConsoleSize: [1, 2] })

    const visit = new Visit(`/exec/${id}/start`, { Tty: true, ConsoleSize: [24, 80] })
    await visit.until('101')
    visit.socket.write('typed')
    await visit.until('typed')
    const resized = await ask(`POST /exec/${id}/resize?h=30&w=100`)
    visit.socket.end()
    await visit.closed

    expect(visit.head).toContain('application/vnd.docker.raw-stream')
    expect(visit.body.toString()).toBe('typed')
    expect(resized.status).toBe(200)
    const [process] = containers.processes
    expect(process?.exec.terminal).toEqual({ width: 80, height: 24 })
    expect(process?.sizes).toEqual([{ width: 100, height: 30 }])
  })

  test('continues after the detach keys, and ends when its client disconnects', async () => {
    const ids = [1, 2].map(() => create({ Cmd: ['sleep'], AttachStdin: true, Tty: true }))
    const [left = '', lost = ''] = await Promise.all(ids)
    const visits = [left, lost].map((id) => new Visit(`/exec/${id}/start`, { Tty: true }))
    await Promise.all(visits.map((visit) => visit.until('101')))

    visits[0]?.socket.write('\x10\x11')
    await visits[0]?.closed
    visits[1]?.socket.destroy()

    await expect.poll(() => inspect(lost)).toMatchObject({ Running: false })
    expect(await inspect(left)).toMatchObject({ Running: true, ExitCode: null })
    const killed = await ask(`POST /tsswarm/v1/exec/${left}/kill?signal=term`)
    expect(killed.status).toBe(204)
    await expect.poll(() => inspect(left)).toMatchObject({ Running: false, ExitCode: 143 })
  })

  test('ends when a client without input disconnects', async () => {
    const id = await create({ Cmd: ['sleep'] })
    const visit = new Visit(`/exec/${id}/start`, {})
    await visit.until('101')

    visit.socket.destroy()

    await expect.poll(() => inspect(id)).toMatchObject({ Running: false })
    await expect.poll(() => containers.processes[0]?.isClosed).toBe(true)
  })

  test('waits for a client that does not read', async () => {
    const id = await create({ Cmd: ['flood'] })
    const visit = new Visit(`/exec/${id}/start`, {})
    await visit.until('101')

    visit.socket.pause()
    let before = -1
    await expect
      .poll(
        () => {
          const isStill = containers.processes[0]?.taken === before
          before = containers.processes[0]?.taken ?? 0
          return isStill
        },
        { interval: 200 },
      )
      .toBe(true)

    // The client is not reading, so backpressure must pause the process before it writes 200 chunks
    // of 64 KiB.
    expect(before).toBeLessThan(200)
    visit.socket.destroy()
    await expect.poll(() => inspect(id)).toMatchObject({ Running: false })
  })

  test('that cannot run returns the reason as output', async () => {
    const [missing, away] = [await create({ Cmd: ['nosuch'] }), await create({ Cmd: ['say'] })]

    const visit = new Visit(`/exec/${missing}/start`, {})
    await visit.closed
    backend.container = new TestBackend().container
    const unreached = new Visit(`/exec/${away}/start`, {})
    await unreached.closed

    expect(visit.body.toString()).toContain('"nosuch": executable file not found in $PATH')
    expect(await inspect(missing)).toMatchObject({ ExitCode: 127 })
    expect(unreached.body.toString()).toContain('node node2 cannot be reached')
    expect(await inspect(away)).toMatchObject({ ExitCode: 125 })
  })

  test('runs detached or output-only without a connection upgrade', async () => {
    const [detached, read] = [
      await create({ Cmd: ['sleep'], AttachStdin: true }),
      await create({ Cmd: ['say', 'out'] }),
    ]

    expect((await ask(`POST /exec/${detached}/start`, { Detach: true })).status).toBe(200)
    expect((await ask(`POST /exec/${read}/start`, {})).bytes).toEqual(frame(1, Buffer.from('out')))

    expect(containers.processes[0]?.exec).toMatchObject({ hasInput: false, hasOutput: false })
    expect(await inspect(detached)).toMatchObject({ Running: true })
  })

  test('is described as the official definition says', async () => {
    const id = await create({ Cmd: ['say', 'a'], User: 'web' }, 'here')
    await ask(`POST /exec/${id}/start`, {})

    const body = await inspect(id)

    expectEngineReply('GET /exec/{id}/json', { status: 200, body })
    expect(body).toMatchObject({ ProcessConfig: { entrypoint: 'say', arguments: ['a'] } })
  })

  test.each([
    ['POST /containers/nothing/exec', { Cmd: ['a'] }, 404, 'No such container: nothing'],
    ['POST /containers/ended/exec', { Cmd: ['a'] }, 409, 'container ended is not running'],
    ['POST /containers/here/exec', {}, 400, 'No exec command specified'],
    ['POST /containers/here/exec', { Cmd: ['a'], DetachKeys: 'xx' }, 400, 'detach keys'],
    ['POST /exec/nothing/start', {}, 404, 'No such exec instance: nothing'],
    ['POST /exec/nothing/resize?h=1&w=1', {}, 404, 'No such exec instance'],
    ['GET /exec/nothing/json', undefined, 404, 'No such exec instance'],
  ])('%s with %j is refused: %i %s', async (operation, body, status, message) => {
    const reply = await ask(operation, body)

    expect(reply).toMatchObject({ status, text: expect.stringContaining(message) })
  })

  test('runs only once, and cannot be resized before it starts', async () => {
    const id = await create({ Cmd: ['say'] })
    const early = await ask(`POST /exec/${id}/resize?h=1&w=1`)
    await ask(`POST /exec/${id}/start`, {})

    const again = new Visit(`/exec/${id}/start`, {})
    await again.closed

    expect(early.status).toBe(409)
    expect(again.head).toMatch(/^HTTP\/1.1 409 /)
    expect(again.body.toString()).toContain('has already run')
  })
})

describe('a client attached over a WebSocket', () => {
  const open = (target: string, version = '1.50'): Promise<WebSocketClient> =>
    WebSocketClient.open(path, `/v${version}/containers/${target}`)

  test('types into a task on another node, and detaches with its own keys', async () => {
    const client = await open('shell/attach/ws?stream=1&stdin=1&stdout=1&detachKeys=ctrl-x')
    client.send('typed')
    await expect.poll(() => client.output).toBe('typed')
    client.send('\x18')

    expect(await client.closed).toBe(1_000)
    expect(opened).toEqual(['node2'])
    await expect.poll(() => containers.processes[0]?.isClosed).toBe(true)
  })

  test.each([
    ['1.27', 'text', true],
    ['1.28', 'binary', true],
    ['1.41', 'binary', true],
    ['1.42', 'binary', false],
  ])('with version %s gets %s messages without frames', async (version, kind, hasStderr) => {
    const client = await open('there/attach/ws?stream=1&stdout=1', version)
    await expect.poll(() => containers.processes).toHaveLength(1)
    await containers.processes[0]?.write(Buffer.from('shown'))
    await expect.poll(() => client.output).toBe('shown')
    client.close()

    expect([...client.kinds]).toEqual([kind])
    expect(containers.processes[0]?.attached).toMatchObject([{ hasInput: false, hasStderr }])
    await expect.poll(() => containers.processes[0]?.isClosed).toBe(true)
  })

  test('gets whole characters in text messages', async () => {
    const client = await open('there/attach/ws?stream=1', '1.24')
    await expect.poll(() => containers.processes).toHaveLength(1)
    for (const byte of Buffer.from('é')) await containers.processes[0]?.write(Buffer.from([byte]))

    await expect.poll(() => client.output).toBe('é')
  })

  test('gets only the past output without `stream`', async () => {
    const line = { ...emptyLogLine, text: Buffer.from('old\n') }
    backend.logEvents = [{ kind: 'line', nodeId: 'node1', taskId: 'ended', line }]
    const client = await open('ended/attach/ws?logs=1&stdout=1')

    expect([await client.closed, client.output]).toEqual([1_000, 'old\n'])
  })

  test.each([
    ['none/attach/ws?stream=1', 404],
    ['ended/attach/ws?stream=1', 409],
    ['there/attach/ws?stream=1&stdin=1', 400],
    ['shell/attach/ws?detachKeys=xx', 400],
  ])('is refused at %s before the upgrade: %i', async (target, status) => {
    await expect(open(target)).rejects.toThrow(`Unexpected server response: ${status}`)
  })
})

describe('an attached client', () => {
  const ALL = 'stream=1&stdin=1&stdout=1&stderr=1'

  test('is connected to the first process, and detaches with keys', async () => {
    const visit = new Visit(`/v1.50/containers/shell/attach?${ALL}`, {})
    await visit.until('101')
    visit.socket.write('typed')
    await visit.until('typed')
    visit.socket.write('\x10\x11')
    await visit.closed

    expect(visit.head).toContain('application/vnd.docker.raw-stream')
    expect(visit.body.toString()).toBe('typed')
    expect(opened).toEqual(['node2'])
    const [process] = containers.processes
    expect(process?.attached).toEqual([
      {
        hasInput: true,
        hasStdout: true,
        hasStderr: true,
        isFromStart: false,
        isInputOnce: false,
      },
    ])
    await expect.poll(() => process?.isClosed).toBe(true)
  })

  test('gets output as a normal reply without a connection upgrade', async () => {
    const reading = ask('POST /containers/shell/attach?stream=1&stdout=1')
    await expect.poll(() => containers.processes).toHaveLength(1)
    const [process] = containers.processes
    await process?.write(Buffer.from('shown'))
    await expect.poll(() => process?.attached).toMatchObject([{ hasInput: false }])
    await process?.signal(15)

    expect(await reading).toMatchObject({ status: 200, text: 'shown' })
  })

  test('leaves nothing open when its connection breaks', async () => {
    const visit = new Visit('/containers/there/attach?stream=1&stdout=1&logs=1', {})
    await visit.until('101')
    await expect.poll(() => containers.processes).toHaveLength(1)

    visit.socket.destroy()

    expect(visit.head).toContain('application/vnd.docker.multiplexed-stream')
    await expect.poll(() => containers.processes[0]?.isClosed).toBe(true)
    expect(containers.processes[0]?.attached).toMatchObject([{ isFromStart: true }])
  })

  test('can change the terminal’s size, and learns the exit code', async () => {
    const resized = await ask('POST /containers/shell/resize?h=30&w=100')
    const ended = await ask('POST /containers/ended/wait')
    const waiting = ask('POST /containers/shell/wait?condition=next-exit')
    await expect.poll(() => containers.processes).toHaveLength(2)
    await containers.processes[1]?.signal(15)

    expect(resized.status).toBe(200)
    expect(containers.processes[0]?.sizes).toEqual([{ width: 100, height: 30 }])
    expect(JSON.parse(ended.text)).toEqual({ StatusCode: 3 })
    expect(JSON.parse((await waiting).text)).toEqual({ StatusCode: 143 })
  })

  test('can wait until a task is deleted', async () => {
    const waiting = ask('POST /containers/ended/wait?condition=removed')
    const other = ask('POST /containers/ended/wait').then(() => 'still waiting')
    expect(await Promise.race([waiting, other])).toBe('still waiting')

    backend.commit([{ kind: 'remove', table: 'tasks', id: 'ended' }])

    expect(JSON.parse((await waiting).text)).toEqual({ StatusCode: 3 })
  })

  test.each([
    [`there/attach?${ALL}`, 400, 'takes no input'],
    ['ended/attach?stream=1', 409, 'is not running'],
    [`shell/attach?${ALL}&detachKeys=xx`, 400, 'detach keys'],
  ])('is refused at %s: %i %s', async (target, code, message) => {
    const visit = new Visit(`/containers/${target}`, {})
    await visit.closed

    expect(visit.head).toContain(`HTTP/1.1 ${code} `)
    expect(visit.body.toString()).toContain(message)
  })

  test.each([
    ['POST /containers/shell/attach?stream=1&stdin=1', 400, 'Connection: Upgrade'],
    ['POST /containers/shell/wait?condition=x', 400, 'invalid condition'],
    ['GET /containers/shell/attach/ws?stream=1', 400, 'Upgrade: websocket'],
    ['POST /containers/ended/wait?condition=next-exit', 409, 'will never run'],
  ])('%s is refused: %i %s', async (operation, code, message) => {
    expect(await ask(operation)).toMatchObject({
      status: code,
      text: expect.stringContaining(message),
    })
  })
})

describe('signals', () => {
  test.each([
    ['', 9],
    ['?signal=INT', 2],
    ['?signal=sigusr1', 10],
    ['?signal=15', 15],
  ])('go to the first process of any container: kill%s', async (query, number) => {
    const reply = await ask(`POST /v1.50/containers/there/kill${query}`)

    expect(reply).toMatchObject({ status: 204, text: '' })
    expect(containers.signals).toEqual([number])
    expect(opened).toEqual(['node2'])
  })

  test.each([
    ['there', '', { signal: undefined, graceMs: undefined }],
    ['slow', '', { signal: undefined, graceMs: 90_000 }],
    ['slow', '?t=3&signal=QUIT', { signal: 3, graceMs: 3_000 }],
    ['slow', '?t=-1', { signal: undefined, graceMs: Number.MAX_SAFE_INTEGER }],
  ])('stop the container %s%s', async (taskId, query, wanted) => {
    expect(await ask(`POST /containers/${taskId}/stop${query}`)).toMatchObject({ status: 204 })
    expect(containers.stops).toEqual([{ ...wanted, taskId }])
  })

  test('return 304 when stopping an ended container', async () => {
    expect(await ask('POST /containers/ended/stop')).toMatchObject({ status: 304, text: '' })
  })

  test.each([
    ['POST /containers/nothing/kill', 404, 'No such container: nothing'],
    ['POST /containers/nothing/stop', 404, 'No such container: nothing'],
    ['POST /containers/ended/kill', 409, 'container ended is not running'],
    ['POST /containers/here/kill?signal=NOPE', 400, 'invalid signal: NOPE'],
    ['POST /containers/here/stop?signal=0', 400, 'invalid signal: 0'],
    ['POST /containers/here/stop?t=soon', 400, 't: \\"soon\\" is not a number'],
  ])('%s is refused: %i %s', async (operation, status, message) => {
    expect(await ask(operation)).toMatchObject({ status, text: expect.stringContaining(message) })
    expect(opened).toEqual([])
  })

  test('on a worker reach only its own containers', async () => {
    backend.node = { ...backend.node, isManager: false }

    expect((await ask('POST /containers/here/kill')).status).toBe(204)
    expect((await ask('POST /containers/there/kill')).status).toBe(404)
  })
})

describe('containers', () => {
  test('are listed for this node only, but found on any node by id or name', async () => {
    const client = new ApiClient(backend)

    const list = await client.ask('GET /containers/json')
    const all = await client.ask('GET /containers/json?all=1')
    const found = await client.ask('GET /containers/service1.2.there/json')

    expect(member(list.body, '0.Names')).toEqual(['/service1.1.here'])
    expect(['0.Id', '1.Id', '2.Id'].map((path) => member(all.body, path))).toEqual([
      'ended',
      'here',
      undefined,
    ])
    expect(found.body).toMatchObject({ Id: 'there', State: { Running: true, Pid: 7 } })
    expectEngineReply('GET /containers/json', all)
    expectEngineReply('GET /containers/{id}/json', found)
  })

  test.each([
    [{ name: ['service1.1'] }, ['here']],
    [{ status: ['exited'] }, ['ended']],
    [{ status: ['exited'], exited: ['3'] }, ['ended']],
    [{ status: ['exited'], exited: ['0'] }, []],
    [{ 'is-task': ['true'] }, ['here']],
    [{ 'is-task': ['false'] }, []],
    [{ volume: ['data'] }, ['here']],
    [{ volume: ['/srv'] }, ['here']],
    [{ volume: ['other'] }, []],
    [{ label: ['com.docker.swarm.task.id=here'] }, ['here']],
    [{ id: ['the'] }, []],
  ])('can be filtered by %j: %j', async (wanted, ids) => {
    const { body } = await new ApiClient(backend).ask(`GET /containers/json?${filters(wanted)}`)

    expect(Array.isArray(body) && body.map((one) => member(one, 'Id'))).toEqual(ids)
  })

  test('are visible to a worker only if they run on it', async () => {
    backend.node = { ...backend.node, isManager: false }

    expect((await ask('GET /containers/here/json')).status).toBe(200)
    expect(await ask('GET /containers/there/json')).toMatchObject({
      status: 404,
      text: expect.stringContaining('No such container: there'),
    })
  })
})

test('a plain attach request ends if the past output cannot be read', async () => {
  backend.logs = () => {
    throw new SwarmError('unavailable', 'this node is not a swarm manager')
  }
  const socket = connect(path).resume()

  socket.write(
    'POST /containers/ended/attach?logs=1&stdout=1 HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n',
  )

  await expect.poll(() => socket.closed).toBe(true)
})
