/** Tests that a long-lived connection to a log server uses a bounded amount of memory. */
import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { getHeapStatistics, queryObjects } from 'node:v8'
import { expect, onTestFinished, test } from 'vitest'
import { parseLogTarget } from '../../../rules/log-target.ts'
import { ConnectionSender } from './connection-sender.ts'

const BATCH = { packets: [Buffer.from('line\n')], acks: [] }
const MIB = 1 << 20

/** Returns a sender that has sent one batch, and the server's end of its connection. */
async function connect(): Promise<{ sender: ConnectionSender; peer: Socket }> {
  const server = createServer((socket) => socket.resume())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const { port } = server.address() as AddressInfo
  const options = new Map([['syslog-address', `tcp://127.0.0.1:${port}`]])
  const sender = new ConnectionSender(parseLogTarget({ name: 'syslog', options }, 'LogDriver'))
  const [[peer]] = await Promise.all([once(server, 'connection'), sender.send(BATCH)])
  onTestFinished(() => {
    peer.destroy()
    sender.close()
    server.close()
  })
  return { sender, peer }
}

/** Runs a full garbage collection and counts the promises that remain. */
function countPromises(): number {
  return queryObjects(Promise, { format: 'count' })
}

function measureMemory(): number {
  countPromises()
  const { used_heap_size: heap, external_memory: external } = getHeapStatistics()
  return heap + external
}

test('sent batches leave no promises behind', async () => {
  const { sender } = await connect()
  const before = countPromises()

  for (let sent = 0; sent < 1_000; sent++) await sender.send(BATCH)

  expect(countPromises() - before).toBeLessThan(100)
})

test('data from a server is discarded if the sender expects no acknowledgement', async () => {
  const { peer } = await connect()
  const chunk = Buffer.alloc(MIB, 'x')
  const before = measureMemory()

  for (let sent = 0; sent < 128; sent++) if (!peer.write(chunk)) await once(peer, 'drain')

  expect(measureMemory() - before).toBeLessThan(64 * MIB)
})

test('a send fails at once if the server closes the connection instead of acknowledging', async () => {
  const { sender, peer } = await connect()
  peer.on('data', (bytes) => bytes.includes('last') && peer.end())

  await expect(sender.send({ packets: [Buffer.from('last')], acks: ['id'] })).rejects.toThrow(
    'the server closed the connection',
  )
})
