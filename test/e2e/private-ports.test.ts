/**
 * Tests that a database's published port answers private clients, and not the internet. The clients
 * are in the test's own namespace, and the public addresses are those reserved for documentation.
 * The tests build on each other.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Host, mustTsswarm, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { netnsOf } from '../../deploy/quickstart/hosts.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'
import { firstLine, inNamespace, ip, outputIn } from './namespaces.ts'

const SLOW = { timeout: 90_000, interval: 250 }
const [INGRESS, ON_HOST, ALONE, WISHED] = [15_432, 16_379, 13_306, 23_306] as const
const CLOSED = 'closed on public addresses'
/** The beginnings of the addresses. The clients have the number 1, and host N has 10 + N. */
const [PUBLIC_4, PUBLIC_6, PRIVATE_6] = ['203.0.113.', '2001:db8::', 'fd95::'] as const

/** A caller's own address, if it chooses one, and the address that it calls. */
type Way = readonly [from: string | undefined, to: string]

let cluster: Cluster
let outside = ''

beforeAll(async () => {
  cluster = await openCluster(99, { hosts: 2, managers: 1 })
  outside = netnsOf(cluster.state.place.net, 'net')
  addAddresses(outside, 'br0', 1)
})

afterAll(() => cluster?.close())

function addAddresses(namespace: string, link: string, last: number): void {
  ip('-n', namespace, 'address', 'add', `${PUBLIC_4}${last}/24`, 'dev', link)
  for (const start of [PUBLIC_6, PRIVATE_6])
    ip('-n', namespace, 'address', 'add', `${start}${last}/64`, 'dev', link, 'nodad')
}

const lastOf = (host: Host): number => 11 + cluster.hosts.indexOf(host)

function listPrivateWays(host: Host): readonly Way[] {
  return [
    [undefined, host.address],
    [`${PRIVATE_6}1`, `${PRIVATE_6}${lastOf(host)}`],
  ]
}

function listPublicWays(host: Host): readonly Way[] {
  return [
    [`${PUBLIC_4}1`, `${PUBLIC_4}${lastOf(host)}`],
    [`${PUBLIC_6}1`, `${PUBLIC_6}${lastOf(host)}`],
    // A cloud translates the host's public address, and leaves that of the client.
    [`${PUBLIC_4}1`, host.address],
    [`${PUBLIC_6}1`, `${PRIVATE_6}${lastOf(host)}`],
    [`${PRIVATE_6}1`, `${PUBLIC_6}${lastOf(host)}`],
  ]
}

/** Returns the ways on which the web server behind the port answers. */
async function listOpen(port: number, ways: readonly Way[], namespace = outside): Promise<Way[]> {
  const script = `Promise.all(${JSON.stringify(ways)}.map(([localAddress, host]) => new Promise((done) => {
    const s = require('net').connect({ host, port: ${port}, ...(localAddress && { localAddress }) })
    s.setTimeout(2000, () => done(false)).on('error', () => done(false)).on('close', () => done(false))
    s.on('data', () => done(true)).write('GET / HTTP/1.0\\r\\n\\r\\n')
  }))).then((all) => { console.log(JSON.stringify(all)); process.exit() })`
  const answers = JSON.parse(
    await firstLine(inNamespace(namespace, process.execPath, '-e', script)),
  )
  return ways.filter((_, at) => answers[at])
}

async function untilOpen(port: number, ways: readonly Way[], namespace = outside): Promise<void> {
  await expect.poll(() => listOpen(port, ways, namespace), SLOW).toEqual(ways)
}

async function deploy(isPublic: boolean): Promise<string> {
  const newService = (target: number, published: number, mode: string) => ({
    image: IMAGE,
    command: `httpd -f -p ${target}`,
    stop_grace_period: '0s',
    ports: [{ target, published, mode }],
    deploy: { placement: { constraints: ['node.hostname==h2'] } },
    ...(isPublic && { 'x-tsswarm': { public_ports: [target] } }),
  })
  const services = {
    db: newService(5432, INGRESS, 'ingress'),
    cache: newService(6379, ON_HOST, 'host'),
  }
  const path = join(cluster.state.place.folder, 'compose.yaml')
  writeFileSync(path, JSON.stringify({ services }))
  const ran = await tsswarm(cluster.host(1), ['stack', 'deploy', '-d', '-f', path, 'shop'])
  expect(ran.exitCode, ran.stderr).toBe(0)
  return ran.stderr
}

async function expectPrivate(port: number, host: Host): Promise<void> {
  await untilOpen(port, listPrivateWays(host))
  expect(await listOpen(port, listPublicWays(host))).toEqual([])
}

test('a deployed database answers only private clients, also on addresses that come later', async () => {
  const worker = cluster.host(2)

  expect(await deploy(false)).toContain(`port ${INGRESS} of shop_db (PostgreSQL) is ${CLOSED}`)
  for (const port of [INGRESS, ON_HOST]) await untilOpen(port, [[undefined, worker.address]])
  for (const host of cluster.hosts) addAddresses(host.netns, 'eth0', lastOf(host))

  for (const host of cluster.hosts) await expectPrivate(INGRESS, host)
  await expectPrivate(ON_HOST, worker)
  const own = ['127.0.0.1', '::1', `${PUBLIC_4}12`].map((to): Way => [undefined, to])
  for (const port of [INGRESS, ON_HOST]) await untilOpen(port, own, worker.netns)
})

test('the ports stay closed without the rules, and after a restart of the daemon', async () => {
  const worker = cluster.host(2)

  await cluster.end(worker, 'SIGKILL')
  outputIn(worker.netns, 'nft', 'flush', 'ruleset')
  await expectPrivate(ON_HOST, worker)
  await cluster.start(worker)

  await expect
    .poll(() => outputIn(worker.netns, 'nft', 'list', 'ruleset'), SLOW)
    .toMatch(new RegExp(`dport ${ON_HOST} fib daddr type local jump private-clients`))
  for (const port of [INGRESS, ON_HOST]) await expectPrivate(port, worker)
})

test("a standalone container's port is public only if its user names the address", async () => {
  const host = cluster.host(1)
  const ports = ['-p', `${ALONE}:3306`, '-p', `0.0.0.0:${WISHED}:3306`]

  const { stderr } = await tsswarm(host, [
    'run',
    '-d',
    ...ports,
    IMAGE,
    'httpd',
    '-f',
    '-p',
    '3306',
  ])

  expect(stderr).toContain(CLOSED)
  await expectPrivate(ALONE, host)
  await untilOpen(WISHED, [[`${PUBLIC_4}1`, `${PUBLIC_4}11`]])
})

test('the key opens the ports, and the flag closes them again', async () => {
  const [manager, worker] = [cluster.host(1), cluster.host(2)]

  expect(await deploy(true)).not.toContain(CLOSED)
  await untilOpen(INGRESS, cluster.hosts.flatMap(listPublicWays))
  await untilOpen(ON_HOST, listPublicWays(worker))

  await mustTsswarm(manager, 'service', 'update', '-d', '--public-ports', 'none', 'shop_db')
  await expect
    .poll(() => listOpen(INGRESS, cluster.hosts.flatMap(listPublicWays)), SLOW)
    .toEqual([])
  await expectPrivate(INGRESS, manager)
})
