/** Connects to the real server of a mirror on the loopback address, with and without its key. */
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { listen, spendKey, stopServer } from '../../engine/volumes/blocks/mirror-server.ts'
import { StorageDaemon, TOP } from '../../engine/volumes/blocks/storage-daemon.ts'
import { MIB } from '../../lib/amount.ts'
import { raceTimeout } from '../../lib/io/timeout.ts'
import { listMirrorRange } from '../../rules/data/mirror.ts'
import { runProgram } from './volume-nodes.ts'

const HOST = '127.0.0.1'
const host = { run: runProgram }
/** The home waits this long for its mirror. */
const HOME_WAIT_MS = 20_000

async function openServer() {
  const folder = mkdtempSync(join(tmpdir(), 'tsswarm-port-'))
  const file = { name: 'db', folder, path: join(folder, 'image'), root: '', data: '', run: folder }
  const clients: StorageDaemon[] = []
  onTestFinished(async () => {
    await stopServer(host, file)
    for (const client of clients) await client.kill()
    rmSync(folder, { recursive: true })
  })
  writeFileSync(file.path, new Uint8Array(MIB))
  const { port, key } = await listen(host, file, { host: HOST, ports: listMirrorRange() })
  const connectWithKey = async (): Promise<StorageDaemon> => {
    const client = new StorageDaemon(join(folder, `client${clients.length}`))
    clients.push(client)
    const server = { type: 'inet', host: HOST, port: String(port) }
    await client.start(host, [
      await client.storeKey(key, 'client'),
      ['blockdev', { driver: 'nbd', 'node-name': TOP, export: TOP, 'tls-creds': 'tls', server }],
    ])
    return client
  }
  return { file, port, connectWithKey }
}

test('idle connections without a key do not keep the home out', async () => {
  const { port, connectWithKey } = await openServer()
  for (let count = 0; count < 50; count++) {
    const idle = connect(port, HOST).on('error', () => undefined)
    onTestFinished(() => void idle.destroy())
    await once(idle, 'connect')
  }

  expect((await raceTimeout(connectWithKey(), HOME_WAIT_MS))?.isRunning).toBe(true)
})

test('a spent key opens no second connection, and the first one goes on', async () => {
  const { file, connectWithKey } = await openServer()
  const home = await connectWithKey()

  await spendKey(file)

  await expect(connectWithKey()).rejects.toThrow('TLS')
  using monitor = await home.connect()
  const copy = { driver: 'null-co', 'node-name': 'copy', size: MIB }
  await monitor.call('blockdev-add', copy)
  const reading = { device: TOP, target: 'copy', sync: 'full', 'auto-dismiss': false }
  await monitor.runJob('blockdev-backup', reading)
})
