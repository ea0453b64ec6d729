/**
 * Tests log drivers, which forward container output to log servers, with real containers. Test
 * servers receive each line with the container's image and service. While a server is down, the
 * containers keep running, and the server receives the missed lines when it comes back.
 */

import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { buildImage, busyboxLayer, formatOciArchive } from '../../deploy/quickstart/image.ts'
import { type ContainerdRuntime, openContainerd } from '../../engine/containers/containerd.ts'
import { NodeLogShipping } from '../../engine/logs/drivers/log-shipping.ts'
import type { LogPiece } from '../../engine/logs/log-file.ts'
import { silentLog } from '../../lib/log.ts'
import { emptyTask, type Task } from '../../proto/gen/objects.ts'
import { emptyAnnotations, emptyContainerSpec, emptyTaskSpec } from '../../proto/gen/specs.ts'
import { newLocalPrograms } from '../local-programs.ts'
import { textOf } from '../log-pieces.ts'
import { openTestHost, type TestHost } from './keeper-host.ts'

const forever = new AbortController().signal
const WAIT = { timeout: 30_000, interval: 50 }
let world: TestHost
let images: string
let shipping: NodeLogShipping
let runtime: ContainerdRuntime
const made: string[] = []

beforeAll(async () => {
  world = await openTestHost()
  images = mkdtempSync('/var/tmp/tsswarm-images-')
  const config = { Cmd: ['sh'], Env: ['FROM=image'] }
  const image = buildImage({ name: 'logs:1', layers: [busyboxLayer()], config })
  writeFileSync(join(images, 'logs.tar'), formatOciArchive([image]))
  shipping = new NodeLogShipping(world.paths.logDirectory, silentLog)
  runtime = await openContainerd({
    host: world.host,
    programs: newLocalPrograms(world.paths.runDirectory),
    imagesDirectory: images,
    log: silentLog,
    logShipping: shipping,
    stateDirectory: world.paths.stateDirectory,
  })
  runtime.watch(() => undefined)
})

afterEach(async () => {
  for (const id of made.splice(0)) await runtime.remove(id)
})

afterAll(async () => {
  await runtime.close()
  await shipping.close()
  await world.close()
  rmSync(images, { recursive: true })
})

async function run(
  script: string,
  name: string,
  options: Readonly<Record<string, string>> = {},
): Promise<Task> {
  const logDriver = { name, options: new Map(Object.entries(options)) }
  const command = ['sh', '-c', script]
  const container = { ...emptyContainerSpec, image: 'logs:1', command }
  const id = `logs${made.length}${name}${process.pid}`.replaceAll(/\W/g, '').padEnd(25, 'x')
  const serviceAnnotations = { ...emptyAnnotations, name: 'web' }
  const spec = { ...emptyTaskSpec, container, logDriver }
  const task = { ...emptyTask, id, slot: 1, serviceAnnotations, spec }
  made.push(id)
  await runtime.prepare(task, forever)
  await runtime.start(task)
  return task
}

async function output({ id }: Task): Promise<string> {
  const options = { follow: false, tail: -1, sinceMs: 0, untilMs: 0, stdout: true, stderr: true }
  const pieces: LogPiece[] = []
  for await (const piece of runtime.logs(id, { ...options, signal: forever })) pieces.push(piece)
  return textOf(pieces)
}

test('syslog over TCP: buffered lines are delivered after a server outage', async () => {
  const sockets = new Set<Socket>()
  let received = ''
  const server = createServer((socket) => {
    sockets.add(socket)
    socket.on('error', () => undefined)
    socket.on('data', (bytes) => {
      received += bytes
    })
  })
  const listen = async (port: number): Promise<number> => {
    server.listen(port, '127.0.0.1')
    await once(server, 'listening')
    return (server.address() as AddressInfo).port
  }
  const end = (): void => {
    server.close()
    // Syslog has no acknowledgements, so the server must still read a line that is on its way.
    for (const socket of sockets) socket.end()
  }
  onTestFinished(end)
  const port = await listen(0)
  const script = 'i=0; while [ $i -lt 60 ]; do i=$((i+1)); echo line $i; sleep 0.1; done; sleep 900'
  const address = `tcp://127.0.0.1:${port}`
  const options = { 'syslog-address': address, 'syslog-format': 'rfc5424', tag: '{{.Name}}' }
  const task = await run(script, 'syslog', options)
  await vi.waitFor(() => expect(received).toContain('line 3\n'), WAIT)

  end()
  await vi.waitFor(async () => {
    const { warnings } = await runtime.describe()
    expect(warnings.join()).toContain(`log server ${address} has been unreachable`)
  }, WAIT)
  // The container continues to write while the log server is down.
  await vi.waitFor(async () => expect(await output(task)).toContain('line 60\n'), WAIT)
  expect(received).not.toContain('line 60\n')
  await listen(port)

  await vi.waitFor(() => expect(received).toContain('line 60\n'), WAIT)
  const lines = received.trimEnd().split('\n')
  expect(lines.map((line) => line.split(' - ')[1])).toEqual(
    Array.from({ length: 60 }, (_, at) => `line ${at + 1}`),
  )
  expect(lines[0]).toContain(` web.1.${task.id} `)
})

test('gelf over UDP: an unterminated last line and the image’s variables are sent', async () => {
  const messages: Record<string, unknown>[] = []
  const socket = createSocket('udp4', (packet) => {
    messages.push(JSON.parse(gunzipSync(packet).toString()))
  })
  onTestFinished(() => void socket.close())
  socket.bind(0, '127.0.0.1')
  await once(socket, 'listening')
  const options = { 'gelf-address': `udp://127.0.0.1:${socket.address().port}`, env: 'FROM' }
  const task = await run('echo one; printf two >&2', 'gelf', options)

  await vi.waitFor(() => expect(messages).toHaveLength(2), WAIT)
  expect(messages).toMatchObject([
    { short_message: 'one', level: 6, _FROM: 'image', _image_name: 'logs:1' },
    { short_message: 'two', level: 3, _container_id: task.id, _tag: task.id.slice(0, 12) },
  ])
  expect(messages[0]?.['_image_id']).toMatch(/^sha256:[0-9a-f]{64}$/)
  expect(messages[0]?.['_command']).toBe('sh -c echo one; printf two >&2')
})

test('none: a container writes as fast as it likes, and nothing is kept', async () => {
  const task = await run('seq 300000; touch /done; sleep 900', 'none')

  const isDone = (): Promise<boolean> =>
    runtime.probe(task, { test: ['CMD', 'test', '-e', '/done'], timeoutMs: 30_000 }, forever).then(
      (outcome) => outcome.kind === 'exited' && outcome.exitCode === 0,
      () => false,
    )
  await vi.waitFor(async () => expect(await isDone()).toBe(true), WAIT)
  expect(await output(task)).toBe('')
  const folder = join(world.paths.logDirectory, task.id)
  expect(existsSync(folder) ? readdirSync(folder) : []).toEqual(['00000001.log'])
})
