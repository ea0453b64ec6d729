/**
 * Tests the socket that containers can mount to reach the daemon's API. It must keep working across
 * daemon restarts.
 */
import { mkdtempSync, rmSync, statSync } from 'node:fs'
import { createServer, request } from 'node:http'
import { connect, createServer as createSocketServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { silentLog } from '../../lib/log.ts'
import { ApiRelay } from './api-relay.ts'

function ask(socketPath: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const asked = request({ socketPath, path: '/', agent: false }, (reply) => {
      let text = ''
      reply.on('data', (chunk) => {
        text += String(chunk)
      })
      reply.on('end', () => resolve(text))
    })
    asked.on('error', reject).end()
  })
}

async function serve(path: string, answer: string): Promise<() => Promise<void>> {
  const server = createServer((_request, reply) => reply.end(answer))
  await new Promise<void>((resolve) => server.listen(path, resolve))
  return () => new Promise((resolve) => server.close(() => resolve()))
}

test('a container reaches the present daemon, the next one, and one that starts later', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'tsswarm-relay-'))
  const [api, path] = [join(folder, 'api.sock'), join(folder, 'relay.sock')]
  const relay = new ApiRelay(path, silentLog)
  const stopFirst = await serve(api, 'first')
  await relay.open(api)
  const mounted = statSync(path).ino

  expect(await ask(path)).toBe('first')
  await stopFirst()
  const waiting = ask(path)
  const stopSecond = await serve(api, 'second')
  await relay.open(api)

  expect(await waiting).toBe('second')
  expect(await ask(path)).toBe('second')
  expect(statSync(path).ino).toBe(mounted)
  expect(statSync(path).mode).toBe(statSync(api).mode)
  relay.end()
  await stopSecond()
  rmSync(folder, { recursive: true })
})

test('a slow container gets the whole answer, also if the daemon has closed the connection', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'tsswarm-relay-'))
  const [api, path] = [join(folder, 'api.sock'), join(folder, 'relay.sock')]
  // Make the response slightly larger than the kernel's socket buffer, so that the relay has to
  // hold the last bytes in its own buffer.
  const [piece, count] = [Buffer.alloc(10_000), 24]
  const hasEnded = Promise.withResolvers<void>()
  const daemon = createSocketServer((socket) => {
    for (let sent = 0; sent < count; sent++) socket.write(piece)
    socket.end().on('close', () => hasEnded.resolve())
  })
  await new Promise<void>((resolve) => daemon.listen(api, resolve))
  const relay = new ApiRelay(path, silentLog)
  await relay.open(api)

  const client = connect(path).pause()
  await hasEnded.promise
  let sizeBytes = 0
  for await (const bytes of client) sizeBytes += bytes.length

  expect(sizeBytes).toBe(count * piece.length)
  relay.end()
  daemon.close()
  rmSync(folder, { recursive: true })
})
