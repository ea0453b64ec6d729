/**
 * Tests that idle connections do not disturb managers. A container holds a thousand connections to
 * each port of each manager, and reopens any that close. Meanwhile, the managers are restarted.
 * Except during elections, the swarm must have a leader and accept writes.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { waitFor } from '../../deploy/quickstart/cluster.ts'
import { TestAuthority } from '../client-certificate.ts'
import { type Cluster, openCluster, placesOf, Writer } from './cluster.ts'
import { firstLine, inNamespace } from './namespaces.ts'

/**
 * A manager's four ports: 2376 for the API, 2377 for agents and joining nodes, 7946 for Raft, and
 * 9090 for metrics.
 */
const PORTS = [2_376, 2_377, 7_946, 9_090]
const CONNECTIONS = 1_000
const WAIT_MS = 30_000
/**
 * The longest allowed gap between acknowledged writes. An election takes a few seconds on a busy
 * machine.
 */
const GAP_MAX_MS = 10_000

let cluster: Cluster
let folder = ''

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'tsswarm-idle-'))
  const authority = await TestAuthority.create()
  const server = await authority.issue('CN=server')
  for (const [name, text] of Object.entries({ ca: authority.cert, ...server }))
    writeFileSync(join(folder, `${name}.pem`), text)
  const tls = ['ca', 'cert', 'key'].flatMap((name) => [
    `--api-tls-${name}`,
    join(folder, `${name}.pem`),
  ])
  const flags = ['--api', 'tcp://0.0.0.0:2376', ...tls]
  cluster = await openCluster(45, { hosts: 3, managers: 3, flags })
  await cluster.createService(cluster.host(1), { name: 'idle', replicas: 1 })
  await cluster.untilRunning(cluster.host(1), 'idle', 1)
})

afterAll(() => {
  cluster.close()
  rmSync(folder, { recursive: true, force: true })
})

/**
 * A script that holds many idle connections to the managers and reopens any that close. It prints a
 * line once all of them are open at the same time.
 */
const SCRIPT = `const [addresses, ports, count] = JSON.parse(process.argv[1])
  let left = addresses.length * ports.length * count
  const open = (host, port) => {
    let isFirst = true
    const dial = () => {
      const socket = require('net').connect(port, host, () => {
        if (isFirst && --left === 0) console.log('ready')
        isFirst = false
      })
      socket.on('error', () => {}).on('close', () => setTimeout(dial, 100)).resume()
    }
    dial()
  }
  for (const host of addresses) for (const port of ports) for (let i = 0; i < count; i++) open(host, port)`

test('silent connections to every port do not cost the quorum while managers restart', async () => {
  const [place] = await placesOf(cluster, cluster.host(1), 'idle')
  const addresses = cluster.hosts.map(({ address }) => address)
  const idle = inNamespace(
    place?.namespace ?? '',
    ...[process.execPath, '-e', SCRIPT, JSON.stringify([addresses, PORTS, CONNECTIONS])],
  )
  try {
    expect(await firstLine(idle)).toBe('ready')
    const writer = new Writer(cluster.hosts, 'while-idle')
    // A gap is measured from the write before it, so one write must precede the first restart.
    await waitFor('a first write', WAIT_MS, async () => writer.acknowledged[0])

    for (const host of cluster.hosts) {
      await cluster.end(host, 'SIGKILL')
      await cluster.start(host)
      await cluster.untilNodes(
        host,
        'all managers to be reachable',
        (nodes) => nodes.filter((node) => node.isReachable).length === 3,
      )
    }
    const count = writer.acknowledged.length
    await waitFor('further writes', WAIT_MS, async () =>
      writer.acknowledged.length > count + 20 ? true : undefined,
    )
    await writer.stop()

    const gaps = writer.acknowledged.map(
      ({ atMs }, at) => atMs - (writer.acknowledged[at - 1]?.atMs ?? atMs),
    )
    expect(Math.max(...gaps)).toBeLessThan(GAP_MAX_MS)
    expect(idle.exitCode).toBe(null)
  } finally {
    idle.kill('SIGKILL')
  }
})
