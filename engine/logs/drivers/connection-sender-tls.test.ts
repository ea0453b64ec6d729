/** Tests the server name and the trusted CAs of a TLS connection to a log server. */
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createServer } from 'node:tls'
import { expect, onTestFinished, test, vi } from 'vitest'
import { parseLogTarget } from '../../../rules/log-target.ts'
import { TestAuthority } from '../../../test/client-certificate.ts'
import { ConnectionSender } from './connection-sender.ts'

const [ofHost, other] = await Promise.all([TestAuthority.create(), TestAuthority.create()])

vi.mock('node:tls', async (original) => ({
  ...(await original<object>()),
  getCACertificates: (store: string) => (store === 'system' ? [ofHost.cert] : []),
}))

/** Sends a line to a new server, and returns the server name that it was asked for. */
async function send(
  host: string,
  issuer: TestAuthority,
  more: Record<string, string> = {},
): Promise<unknown> {
  const server = createServer(await issuer.issue('CN=localhost'), (socket) => {
    socket.on('error', () => undefined).resume()
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const address = `tcp+tls://${host}:${(server.address() as AddressInfo).port}`
  const options = new Map(Object.entries({ 'syslog-address': address, ...more }))
  const sender = new ConnectionSender(parseLogTarget({ name: 'syslog', options }, 'LogDriver'))
  onTestFinished(() => {
    sender.close()
    server.close()
  })
  const [[peer]] = await Promise.all([
    once(server, 'secureConnection'),
    sender.send({ packets: [Buffer.from('line\n')], acks: [] }),
  ])
  return peer.servername
}

test('the CAs of the host are trusted, and only a host name is sent as the server name', async () => {
  expect(await send('localhost', ofHost)).toBe('localhost')
  expect(await send('127.0.0.1', ofHost)).toBe(false)
  await expect(send('localhost', other)).rejects.toThrow('certificate')
})

test('a CA in the log options replaces those of the host', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'tsswarm-log-tls-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  writeFileSync(join(folder, 'ca.pem'), other.cert)
  const options = { 'syslog-tls-ca-cert': join(folder, 'ca.pem') }

  expect(await send('localhost', other, options)).toBe('localhost')
  await expect(send('localhost', ofHost, options)).rejects.toThrow('certificate')
})
