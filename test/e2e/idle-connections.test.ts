/**
 * Tests that idle connections do not disturb managers. A container holds a thousand connections to
 * each port of each manager, and reopens any that close. Meanwhile, the managers are restarted.
 * While one is down, the other two must accept writes. `npm run bench -- failover --idle 1000`
 * measures the gaps between the writes.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import { TestAuthority } from '../client-certificate.ts'
import { type Cluster, IMAGE, listConfigs, openCluster, placesOf, Writer } from './cluster.ts'
import { formatIdleCommand } from './idle-sockets.ts'
import { firstLine, inNamespace } from './namespaces.ts'
import { waitFor } from './waits.ts'

/**
 * A manager's four ports: 2376 for the API, 2377 for agents and joining nodes, 7946 for Raft, and
 * 9090 for metrics.
 */
const PORTS = [2_376, 2_377, 7_946, 9_090]
const CONNECTIONS = 1_000
const WAIT_MS = 60_000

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
  const create = `service create --detach --name idle --reach swarm-ports ${IMAGE}`
  await mustTsswarm(cluster.host(1), ...create.split(' '))
  await cluster.untilRunning(cluster.host(1), 'idle', 1)
})

afterAll(() => {
  cluster.close()
  rmSync(folder, { recursive: true, force: true })
})

test('silent connections to every port do not cost the quorum while managers restart', async () => {
  const [place] = await placesOf(cluster, cluster.host(1), 'idle')
  const addresses = cluster.hosts.map(({ address }) => address)
  const idle = inNamespace(
    place?.namespace ?? '',
    ...formatIdleCommand(addresses, PORTS, CONNECTIONS),
  )
  try {
    expect(await firstLine(idle)).toBe('ready')
    const writer = new Writer(cluster.hosts, 'while-idle')
    const untilWritten = (): Promise<unknown> => {
      const count = writer.acknowledged.length
      return waitFor('further writes', WAIT_MS, async () => writer.acknowledged[count + 20])
    }
    await untilWritten()

    for (const host of cluster.hosts) {
      await cluster.end(host, 'SIGKILL')
      // These writes need both other managers, including the one that was restarted last.
      await untilWritten()
      await cluster.start(host)
      await cluster.untilNodes(
        host,
        'all managers to be reachable',
        (nodes) => nodes.filter((node) => node.isReachable).length === 3,
      )
    }
    await untilWritten()
    const written = await writer.stop()

    const found = await listConfigs(cluster, await cluster.leader())
    expect(written.filter((name) => !found.has(name))).toEqual([])
    expect(idle.exitCode).toBe(null)
  } finally {
    idle.kill('SIGKILL')
  }
})
