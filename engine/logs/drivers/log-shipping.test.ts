/**
 * Tests the thread that sends container logs to log servers, with real log files and sockets. Lines
 * must arrive once and in order, even if the server or the daemon was down in the meantime. Dropped
 * lines must be counted.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync, existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { silentLog } from '../../../lib/log.ts'
import { emptyTask, type Task } from '../../../proto/gen/objects.ts'
import { emptyTaskSpec } from '../../../proto/gen/specs.ts'
import { encodeLogPiece, logFileName } from '../log-file.ts'
import { NodeLogShipping } from './log-shipping.ts'

const WAIT = { timeout: 30_000, interval: 20 }
const origin = {
  containerId: 't1',
  containerName: 'web.1.t1',
  imageId: '',
  imageName: 'app',
  command: '',
  createdMs: 0,
  hostname: 'node-1',
  env: [],
  labels: new Map(),
}

let directory: string
let shipping: NodeLogShipping
let received = ''

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'tsswarm-shipping-'))
  received = ''
  shipping = open()
})

afterEach(async () => {
  await shipping.close()
  rmSync(directory, { recursive: true, force: true })
})

function open(): NodeLogShipping {
  return new NodeLogShipping(directory, silentLog)
}

function taskWith(name: string, options: Readonly<Record<string, string>>): Task {
  const logDriver = { name, options: new Map(Object.entries(options)) }
  return { ...emptyTask, id: 't1', spec: { ...emptyTaskSpec, logDriver } }
}

/** Appends output to the log file with the number `index`, as the keeper does. */
function write(text: string, index = 1): void {
  mkdirSync(join(directory, 't1'), { recursive: true })
  const piece = { stream: 'stdout', timestampMs: 1_000, timestampNs: 0 } as const
  const record = encodeLogPiece({ ...piece, text: Buffer.from(text) })
  appendFileSync(join(directory, 't1', logFileName(index)), record)
}

/**
 * Starts a log server on port `wanted`, or on any free port. `end` closes the server and its
 * connections.
 */
async function listen(wanted = 0): Promise<{ readonly port: number; readonly end: () => void }> {
  const sockets = new Set<Socket>()
  const server = createServer((socket) => {
    sockets.add(socket)
    socket.on('error', () => undefined)
    socket.on('data', (bytes) => {
      received += bytes
    })
  })
  server.listen(wanted, '127.0.0.1')
  await once(server, 'listening')
  const end = (): void => {
    server.close()
    for (const socket of sockets) socket.destroy()
  }
  onTestFinished(end)
  const address = server.address() as AddressInfo
  return { port: address.port, end }
}

function words(): readonly string[] {
  return [...received.matchAll(/: (.+)\n/g)].map(([, word = '']) => word)
}

test('no line is lost or duplicated across a server outage and a daemon restart', async () => {
  const first = await listen()
  const address = `tcp://127.0.0.1:${first.port}`
  shipping.begin(taskWith('syslog', { 'syslog-address': address }), origin)
  write('one\ntwo\nhalf ')
  await vi.waitFor(() => expect(words()).toEqual(['one', 'two']), WAIT)

  first.end()
  write('a line\nthree\n')
  await vi.waitFor(
    () => expect(shipping.warnings[0]).toContain(`${address} has been unreachable since`),
    WAIT,
  )
  await shipping.close()
  write('four\nfi')
  shipping = open()
  await listen(first.port)
  await vi.waitFor(() => expect(words().at(-1)).toBe('four'), WAIT)
  write('ve')
  shipping.end('t1')

  await vi.waitFor(() => expect(words().at(-1)).toBe('five'), WAIT)
  expect(words()).toEqual(['one', 'two', 'half a line', 'three', 'four', 'five'])
  expect(shipping.warnings).toEqual([])
})

test('when the buffer overflows, the oldest lines are dropped and counted', async () => {
  const server = await listen()
  server.end()
  const options = { mode: 'non-blocking', 'max-buffer-size': '2k' }
  const address = `tcp://127.0.0.1:${server.port}`
  shipping.begin(taskWith('syslog', { 'syslog-address': address, ...options }), origin)
  for (let at = 0; at < 10; at++) write(`${String(at).padStart(499, '.')}\n`)

  await vi.waitFor(() => expect(shipping.warnings[0]).toMatch(/: [1-9] lines? dropped/), WAIT)
  await listen(server.port)
  await vi.waitFor(() => expect(words().at(-1)).toMatch(/9$/), WAIT)

  expect(words().map((word) => word.at(-1))).toEqual(['6', '7', '8', '9'])
  await vi.waitFor(() => {
    expect(shipping.warnings).toEqual([
      `log server ${address} was unreachable or too slow: 6 lines dropped`,
    ])
  }, WAIT)
})

test('a Unix socket gets datagrams', async () => {
  const path = join(directory, 'socket')
  const receive =
    'use Socket; $| = 1; socket(S, AF_UNIX, SOCK_DGRAM, 0); bind(S, sockaddr_un(shift)) or die; ' +
    'for (1..2) { recv(S, $text, 65536, 0); print "[$text]" }'
  const receiver = spawn('perl', ['-e', receive, path])
  onTestFinished(() => void receiver.kill())
  receiver.stdout.on('data', (bytes) => {
    received += bytes
  })
  await vi.waitFor(() => expect(existsSync(path)).toBe(true), WAIT)
  shipping.begin(taskWith('syslog', { 'syslog-address': `unixgram://${path}`, tag: 'x' }), origin)
  write('one\ntwo\n')

  await vi.waitFor(
    () => expect(received).toMatch(/^\[<30>.* x\[\d+\]: one\n\]\[.*: two\n\]$/),
    WAIT,
  )
})

test('rotated files are compressed, and at most max-file files are kept', async () => {
  const options = { 'max-size': '1m', 'max-file': '3', compress: 'true' }
  for (let index = 1; index <= 5; index++) write(`${index}\n`, index)
  shipping.begin(taskWith('json-file', options), origin)

  const expected = ['00000003.log.gz', '00000004.log.gz', '00000005.log']
  await vi.waitFor(() => {
    const names = readdirSync(join(directory, 't1')).filter((name) => name.includes('.log'))
    expect(names.sort()).toEqual(expected)
  }, WAIT)
})
