/**
 * Tests the server while many clients stream events and logs, and half of them never read. The
 * server must:
 * - deliver all data to the clients that do read
 * - keep serving other requests
 * - use a bounded amount of memory for the stalled clients
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { get } from 'node:http'
import { connect, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { silentLog } from '../lib/log.ts'
import { emptyLogLine } from '../proto/gen/logs.ts'
import { SMALL_WORLD, TestBackend } from '../test/backend.ts'
import { config, service } from '../test/build.ts'
import { measureHeap } from '../test/heap.ts'
import type { LogEvent } from './backend.ts'
import { type ApiServer, newApi } from './server/server.ts'

const CLIENTS = 500
/** The number of test events, enough to fill the socket buffers of a stalled client. */
const EVENTS = 1_500
const LINE_BYTES = 16_384
const LINES_READ = 30
/**
 * The maximum server memory per client, in bytes. It covers the connection, the request and some
 * buffered output.
 */
const CLIENT_BYTES_MAX = 131_072
const WAIT = { timeout: 120_000, interval: 100 }
const LOGS = '/services/web/logs?follow=1&stdout=1'

let folder: string
let backend: TestBackend
let api: ApiServer
let sockets: Socket[]
/** The number of log lines that the server has read so far. */
let taken: number

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'tsswarm-followers-'))
  const services = [service({ id: 'web', spec: { annotations: { name: 'web' } } })]
  backend = new TestBackend({ ...SMALL_WORLD, services })
  sockets = []
  taken = 0
  backend.logs = async function* ({ signal }): AsyncGenerator<LogEvent> {
    const line = { ...emptyLogLine, text: Buffer.from(`${' '.repeat(LINE_BYTES - 1)}\n`) }
    for (; !signal.aborted; taken++) {
      yield { kind: 'line', nodeId: 'node1', taskId: 't1', line }
      // Yields to the event loop after each log line so that the server can do other work.
      await new Promise((resolve) => setImmediate(resolve))
    }
  }
  api = newApi({ backend, log: silentLog })
  await api.listen({ kind: 'unix', path: join(folder, 's') })
})

afterEach(async () => {
  for (const socket of sockets) socket.destroy()
  await api.close()
  rmSync(folder, { recursive: true })
})

test(`half of ${CLIENTS} streaming clients stall without affecting the others`, async () => {
  const before = measureHeap()
  const readers = Array.from({ length: CLIENTS / 4 }, () => [follow('/events'), follow(LOGS)])
  const [events, logs] = [0, 1].map((at) => readers.flatMap((pair) => pair[at] ?? []))
  for (let count = 0; count < CLIENTS / 4; count++)
    for (const path of ['/events', LOGS]) stall(path)
  await expect.poll(() => readers.flat().every(({ isOpen }) => isOpen), WAIT).toBe(true)

  for (let count = 0; count < EVENTS; count++)
    backend.commit([{ kind: 'create', table: 'configs', object: config({ id: `c${count}` }) }])

  await expect.poll(() => events?.every(({ lines }) => lines === EVENTS), WAIT).toBe(true)
  await expect
    .poll(() => logs?.every(({ bytes }) => bytes > LINES_READ * LINE_BYTES), WAIT)
    .toBe(true)
  expect(await ask('/_ping')).toBe(200)
  for (const { leave } of readers.flat()) leave()
  await expect.poll(() => isStill(), WAIT).toBe(true)
  expect(measureHeap() - before).toBeLessThan((CLIENTS / 2) * CLIENT_BYTES_MAX)
})

type Follower = {
  isOpen: boolean
  lines: number
  bytes: number
  readonly leave: () => void
}

/** Connects a client that reads all data and counts it. */
function follow(path: string): Follower {
  const request = get({ socketPath: join(folder, 's'), path, agent: false }, (response) => {
    follower.isOpen = true
    response.on('error', () => undefined)
    response.on('data', (data: Buffer) => {
      follower.bytes += data.length
      for (let at = data.indexOf(10); at >= 0; at = data.indexOf(10, at + 1)) follower.lines++
    })
  })
  request.on('error', () => undefined)
  const follower = { isOpen: false, lines: 0, bytes: 0, leave: () => void request.destroy() }
  return follower
}

/** Connects a client that sends a request but never reads the reply. */
function stall(path: string): void {
  const socket = connect(join(folder, 's'))
  socket.pause()
  socket.on('error', () => undefined)
  socket.write(`GET ${path} HTTP/1.1\r\nHost: x\r\n\r\n`)
  sockets.push(socket)
}

function ask(path: string): Promise<number | undefined> {
  return new Promise((resolve, reject) => {
    get({ socketPath: join(folder, 's'), path, agent: false }, (response) => {
      response.resume()
      resolve(response.statusCode)
    }).on('error', reject)
  })
}

let takenBefore = -1

/**
 * Returns true if the server has read no log line since the last call. The server pauses when no
 * client is reading.
 */
function isStill(): boolean {
  const isSame = takenBefore === taken
  takenBefore = taken
  return isSame
}
