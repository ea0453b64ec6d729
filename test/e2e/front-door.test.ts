/**
 * Tests a website on three hosts through its floating address, while its networks change and its
 * routers are drained, cut off and switched off. The hosts' firewalls let no VRRP in.
 */

import { execFileSync, spawn } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { get, type IncomingMessage } from 'node:http'
import https from 'node:https'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Host, mustTsswarm, sleep, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { addressOf } from '../../deploy/quickstart/hosts.ts'
import { defined } from '../../lib/assert.ts'
import { blockVrrp } from './block-vrrp.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'
import { ip, outputIn } from './namespaces.ts'

const TAKEOVER_MS = 5_000
const LARGE_BYTES = 300_000
/** `slow` sends lines until the file `/tmp/end` exists. `ok` approves the hosts of customers. */
const SERVE = `mkdir /www/cgi-bin; cd /www; head -c ${LARGE_BYTES} /dev/zero >large
printf '#!/bin/sh\\necho; until [ -e /tmp/end ]; do echo more; sleep 0.1; done; echo end' >cgi-bin/slow
printf '#!/bin/sh\\ntouch /tmp/end; echo' >cgi-bin/end
printf '#!/bin/sh\\ncase $QUERY_STRING in *customer.test) ;; *) echo Status: 404;; esac; echo' >cgi-bin/ok
chmod +x cgi-bin/*; exec serve`

let cluster: Cluster
let address = ''
let calls = ''

const run = (...args: readonly string[]): Promise<string> => mustTsswarm(cluster.host(1), ...args)
const holds = (host: Host): boolean => ip('-n', host.netns, 'address').includes(` ${address}/`)
const listHolders = (): readonly Host[] => cluster.hosts.filter(holds)
const getHolder = (): Host => defined(listHolders()[0], 'a router has the address')
const readDoctor = async (): Promise<string> => (await tsswarm(cluster.host(1), ['doctor'])).stdout

function open(path: string, host = address, timeoutMs = 120_000): Promise<IncomingMessage> {
  const signal = AbortSignal.timeout(timeoutMs)
  return new Promise((resolve, reject) => {
    const options = { host, path, headers: { host: 'web.test' }, agent: false, signal }
    get(options, resolve).on('error', reject)
  })
}

function fetchPage(path = '/', host = address, timeoutMs = 5_000): Promise<string> {
  return open(path, host, timeoutMs).then(text, String)
}

async function untilAllRoutersServe(): Promise<void> {
  for (const host of cluster.hosts)
    await expect.poll(() => fetchPage('/large', host.address, 1_000)).toHaveLength(LARGE_BYTES)
}

function createWeb(name: string, ...flags: readonly string[]): Promise<string> {
  return run('service', 'create', '--name', name, ...flags, IMAGE, 'sh', '-c', SERVE)
}

beforeAll(async () => {
  cluster = await openCluster(17, { hosts: 3, managers: 1 })
  address = addressOf(cluster.state.place.net, 50)
  for (const host of cluster.hosts) blockVrrp(host)
  calls = join(cluster.state.place.folder, 'calls')
  // This subnet has room for the three nodes and two tasks.
  await run('network', 'rm', '--force', 'ingress')
  await run('network', 'create', '--ingress', '--subnet', '10.7.0.0/29', 'ingress')
  const routes = ['web.test:80,http=allow', '*:80,approve=/cgi-bin/ok']
  const flags = routes.flatMap((route) => ['--route', route])
  // The task stays on the first host. The tests drain only the others.
  await createWeb('web', ...flags, '--constraint', 'node.hostname==h1')
  for (const name of ['h2', 'h3']) await run('node', 'update', '--label-add', 'edge', name)
})

afterAll(() => cluster?.close())

test('a customer gets a certificate in its first handshake, and a stranger gets none', async () => {
  await untilAllRoutersServe()
  const ca = await run('cert', 'ca')
  const visit = (host: string): Promise<string> =>
    new Promise((resolve) => {
      const options = { host: cluster.host(2).address, headers: { host }, ca, agent: false }
      https
        .get(options, (response) => resolve(text(response)))
        .on('error', (error) => resolve(String(error)))
    })

  const [customer, stranger] = await Promise.all([visit('a.customer.test'), visit('b.other.test')])

  expect([customer, stranger]).toEqual([
    expect.stringContaining('hello'),
    expect.stringContaining('certificate'),
  ])
  expect(await run('cert', 'ls')).not.toContain('other.test')
  expect(await run('cert', 'ls')).toMatch(/a\.customer\.test .* yes/)
  // A handshake that waited in vain would take 30 s.
  const late = sleep(15_000).then(() => 'no answer')
  expect(await Promise.race([visit('a.customer.test'), late])).toContain('hello')
})

test('tasks that cannot run hold no address, and the ingress network grows for those that can', async () => {
  const readSubnets = (): Promise<string> =>
    run('network', 'inspect', '--format', '{{range .IPAM.Config}}{{.Subnet}} {{end}}', 'ingress')
  const flags = ['--detach', '--route', 'web.test/many:80,strip,http=allow', '--replicas', '3']
  await createWeb('many', ...flags, '--constraint', 'node.labels.many==yes')
  const listErrors = async (): Promise<readonly string[]> =>
    (await cluster.listTasks(cluster.host(1), 'many')).map(({ error }) => error.slice(0, 16))
  await expect.poll(listErrors).toEqual(Array(3).fill('no suitable node'))
  expect((await readSubnets()).trim()).toBe('10.7.0.0/29')

  await run('node', 'update', '--label-add', 'many=yes', 'h2')

  await cluster.untilRunning(cluster.host(1), 'many', 3)
  expect((await readSubnets()).trim()).toBe('10.7.0.0/29 10.255.255.0/24')
  for (const host of cluster.hosts) {
    const seen = new Set<string>()
    const look = async (): Promise<number> => {
      const page = await fetchPage('/many/', host.address)
      return (page.startsWith('hello') ? seen.add(page) : seen).size
    }
    await expect.poll(look).toBe(3)
  }
  await run('service', 'rm', 'many')
})

test('a program without a health check gets no request before it listens', async () => {
  const flags = ['--route', 'web.test/late:80,strip,http=allow', '--stop-grace-period', '1s']
  await createWeb('late', ...flags, '--update-order', 'start-first', '--update-monitor', '1ms')
  const fetchLate = (): Promise<string> => fetchPage('/late/', cluster.host(1).address, 60_000)
  await expect.poll(fetchLate).toMatch(/^hello/)
  const old = await fetchLate()

  // A router tries to connect for 4 s, and cannot reach a port on a loopback address.
  const script = 'httpd -p 127.0.0.1:81; httpd -p [::1]:82; sleep 8; exec serve'
  await run('service', 'update', '--detach', '--args', `sh -c "${script}"`, 'late')
  let page = old
  for (; page === old; await sleep(200)) page = await fetchLate()

  expect(page).toMatch(/^hello/)
  await run('service', 'rm', 'late')
})

test('encryption and a smaller link change the networks under a running download', async () => {
  const [first, second, third] = [cluster.host(1), cluster.host(2), cluster.host(3)]
  const [before] = await cluster.untilRunning(first, 'web', 1)
  const download = text(await open('/cgi-bin/slow', second.address))

  ip('-n', third.netns, 'link', 'set', 'eth0', 'mtu', '1400')
  await run('swarm', 'update', '--encrypt-networks')

  const readMtu = (): string =>
    String(execFileSync('nsenter', ['-n', '-t', String(before?.pid), 'ip', 'link', 'show', 'eth0']))
  await expect.poll(readMtu, { timeout: 60_000 }).toContain('mtu 1270')
  await untilAllRoutersServe()
  const capture = spawn('ip', [
    'netns',
    'exec',
    first.netns,
    'tcpdump',
    '-Alni',
    'eth0',
    '-c100',
    'udp',
  ])
  const packets = text(capture.stdout)
  while (capture.exitCode === null)
    expect(await fetchPage('/?marker', second.address)).toContain('hello')
  expect(await packets).toMatch(/\.5182[01]: /)
  expect(await packets).not.toMatch(/marker|hello/)
  await fetchPage('/cgi-bin/end', first.address)
  expect(await download).toMatch(/more\nend\n$/)
  expect(await cluster.untilRunning(first, 'web', 1)).toEqual([before])
  ip('-n', third.netns, 'link', 'set', 'eth0', 'mtu', '1500')
  await run('exec', 'web.1', 'rm', '/tmp/end')
})

test('one router takes the floating address, and doctor reports a hook that fails', async () => {
  const hook = join(cluster.state.place.folder, 'hook')
  const writeHook = (script: string): void =>
    writeFileSync(hook, `#!/bin/sh\n${script}`, { mode: 0o755 })
  writeHook('echo no token >&2; exit 1')

  await run(
    'route',
    'update',
    '--node-label',
    'edge',
    '--floating-address',
    address,
    '--floating-hook',
    hook,
  )

  await expect.poll(() => fetchPage('/', address, 500)).toContain('hello')
  await expect.poll(readDoctor).toMatch(/the hook could not move .*no token/)
  writeHook(`echo "$(uname -n) $1" >>${calls}`)
  await expect.poll(() => readFileSync(calls, 'utf8')).toContain(`${getHolder().name} ${address}`)
  expect(listHolders()).toHaveLength(1)
  expect(await run('route', 'ls')).toContain(`${address} is on ${getHolder().name}.`)
})

test('a drain hands the address over, and fails neither a request nor an open download', async () => {
  const before = getHolder()
  const download = text(await open('/cgi-bin/slow'))

  await run('node', 'update', '--availability', 'drain', before.name)

  const hasCalled = (): boolean =>
    readFileSync(calls, 'utf8').split(`${getHolder().name} `).length > 2
  while (holds(before) || !hasCalled()) expect(await fetchPage()).toContain('hello')
  await run('node', 'update', '--availability', 'active', before.name)
  await fetchPage('/cgi-bin/end')
  expect(await download).toMatch(/more\nend\n$/)
  expect(listHolders()).not.toContain(before)
})

test('after a partition, one router has the address within 5 s', async () => {
  const cut = getHolder()
  const block =
    'table ip wall { chain in { type filter hook input priority 0; udp dport 7946 drop; }; }'
  const routers = cluster.hosts.slice(1)
  for (const { netns } of routers) outputIn(netns, 'nft', block)
  await expect.poll(readDoctor).toMatch(/several routers hold.*allow 7946\/udp/s)
  expect(listHolders()).toContain(cut)

  for (const { netns } of routers) outputIn(netns, 'nft', 'delete table ip wall')

  await expect.poll(listHolders, { timeout: TAKEOVER_MS }).toHaveLength(1)
  expect(await fetchPage()).toContain('hello')
})

test('after a power cut, new connections succeed within 5 s, also without managers', async () => {
  await cluster.end(cluster.host(1), 'SIGKILL')
  const holder = getHolder()
  const cutMs = performance.now()

  cluster.setLink(holder, false)

  await expect.poll(() => fetchPage('/', address, 200), { interval: 10 }).toContain('hello')
  expect(performance.now() - cutMs).toBeLessThan(TAKEOVER_MS)
})
