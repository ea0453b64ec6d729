/** Tests which manager a router chooses for a client of the API. */
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { duplexPair } from 'node:stream'
import { text } from 'node:stream/consumers'
import { createServer } from 'node:tls'
import { expect, onTestFinished, test } from 'vitest'
import { silentLog } from '../../lib/log.ts'
import { TestAuthority } from '../../test/client-certificate.ts'
import { API_PROTOCOL, MANAGER_SERVER_NAME } from '../io/node-tls.ts'
import { ApiRelay } from './api-relay.ts'

const authority = await TestAuthority.create()
const tls = await authority.issue('CN=manager', MANAGER_SERVER_NAME)
const identity = { certificatePem: tls.cert, keyPem: tls.key, rootPem: authority.cert }

/** Starts one manager for each greeting. After a client's last byte, it answers with its own rank. */
async function startManagers(greetings: readonly string[]): Promise<readonly string[]> {
  const addrs: string[] = []
  for (const _ of greetings) {
    const options = { ...tls, ALPNProtocols: [API_PROTOCOL], allowHalfOpen: true }
    const server = createServer(options, (socket) => {
      const rank = addrs.indexOf(`127.0.0.1:${socket.localPort}`)
      socket.on('error', () => undefined).on('end', () => socket.end(`manager ${rank}`))
      if (greetings[rank] === 'down') socket.destroy()
      else socket.resume().write(greetings[rank] ?? '')
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    onTestFinished(() => void server.close())
    addrs.push(`127.0.0.1:${(server.address() as AddressInfo).port}`)
  }
  return addrs.sort().toReversed()
}

test.each([
  [['L', 'L', 'L'], 'manager 0'],
  [['down', 'L', 'L'], 'manager 1'],
  [['N', 'down', 'L'], 'manager 2'],
  [['down', 'N', 'N'], 'manager 1'],
  [['?', 'down'], 'closed'],
])('with the managers %j, each client gets: %s', async (greetings, expected) => {
  const addrs = await startManagers(greetings)
  const options = { findIdentity: () => identity, listManagers: () => addrs, log: silentLog }
  const relay = new ApiRelay(options)
  const ask = async (): Promise<string> => {
    const [client, passed] = duplexPair()
    client.end('request')
    await relay.pass(passed)
    return passed.destroyed ? 'closed' : text(client)
  }

  expect([await ask(), await ask()]).toEqual([expected, expected])
})

test('a silent client is closed when the manager drops it', async () => {
  const server = createServer({ ...tls, ALPNProtocols: [API_PROTOCOL] }, (socket) => {
    socket.on('error', () => undefined).write('L')
    socket.once('data', () => socket.destroy())
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  const addrs = [`127.0.0.1:${(server.address() as AddressInfo).port}`]
  const options = { findIdentity: () => identity, listManagers: () => addrs, log: silentLog }
  const [client, passed] = duplexPair()
  client
    .on('error', () => undefined)
    .resume()
    .write('hello')

  await new ApiRelay(options).pass(passed)

  await expect.poll(() => passed.destroyed).toBe(true)
})
