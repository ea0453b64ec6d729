/**
 * Tests how a TLS port responds to non-TLS clients, such as health checkers, proxies and browsers.
 */
import { once } from 'node:events'
import { connect } from 'node:net'
import { createServer } from 'node:tls'
import { afterEach, expect, test } from 'vitest'
import { silentLog } from '../../lib/log.ts'
import { TlsGate } from './tls-gate.ts'

const gates: TlsGate[] = []

afterEach(async () => {
  for (const gate of gates.splice(0)) await gate.close()
})

/**
 * Opens a TlsGate, sends `text` to its port, and returns everything the gate sends back before
 * closing the connection.
 */
async function say(text: string): Promise<string> {
  const gate = new TlsGate({
    server: createServer(),
    names: undefined,
    turnMs: 250,
    log: silentLog,
  })
  gates.push(gate)
  const port = await gate.listen({ host: '127.0.0.1', port: 0 })
  const socket = connect(port, '127.0.0.1')
  let heard = ''
  socket.on('data', (chunk) => {
    heard += String(chunk)
  })
  socket.on('error', () => undefined)
  socket.write(text)
  await once(socket, 'close')
  return heard
}

test('a plain HTTP request gets an explanation', async () => {
  const answer = await say('GET /_ping HTTP/1.1\r\nHost: m1\r\n\r\n')

  expect(answer).toMatch(/^HTTP\/1.0 400 [\s\S]*TLS connections only","reason":"tls-only"/)
})

test.for(['PROXY TCP4 10.0.0.1 10.0.0.2 4000 2377\r\n', 'SSH-2.0-probe\r\n', '\r\n\r\n'])(
  '%j ends the connection',
  async (text) => {
    expect(await say(text)).toBe('')
  },
)
