/**
 * Gets certificates from Debian's pebble on three hosts. The first tests follow
 * docs/put-a-website-online.md, and kill the leader during its orders. The tests build on each other.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { Agent, get } from 'node:https'
import { join } from 'node:path'
import { TLSSocket } from 'node:tls'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Host, mustTsswarm, sleep } from '../../deploy/quickstart/cluster.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'
import { Guide } from './guide.ts'
import { Pebble, TestDns } from './pebble.ts'

const PAGE = readFileSync(join(import.meta.dirname, '../../docs/put-a-website-online.md'), 'utf8')
const NAMES = ['shop.example.com', 'www.example.com']
const SLOW = { timeout: 120_000, interval: 200 }
const EAB_KEY = Buffer.alloc(48, 0xfb).toString('base64url')

let cluster: Cluster
let dns: TestDns
let pebble: Pebble
let guide: Guide

beforeAll(async () => {
  cluster = await openCluster(62, { hosts: 3, managers: 3 })
  const { folder } = cluster.state.place
  const { address } = cluster.host(3)
  dns = new TestDns(cluster.state.place, address)
  pebble = await Pebble.start(cluster.state.place, dns, 14_000)
  writeFileSync(join(folder, 'trusted.pem'), pebble.root)
  const resolved = NAMES.flatMap((name) =>
    [80, 443].map((port) => `resolve ${name}:${port}:${address}`),
  )
  writeFileSync(
    join(folder, '.curlrc'),
    ['silent', 'show-error', `cacert ${folder}/trusted.pem`, ...resolved].join('\n'),
  )
  guide = new Guide(PAGE, cluster, { CURL_HOME: folder })
  await tsswarm('tag', IMAGE, 'busybox')
  await tsswarm('route', 'update', ...pebble.flags)
})

afterAll(() => {
  pebble?.signal('SIGKILL')
  dns?.close()
  cluster.close()
})

function tsswarm(...args: readonly string[]): Promise<string> {
  return mustTsswarm(cluster.host(1), ...args)
}

/** Requests a page, and returns the serial number of the certificate, which it has verified. */
function readSerial({ address }: Host, name: string, agent?: Agent): Promise<string> {
  const options = { host: address, servername: name, headers: { host: name }, ca: pebble.root }
  return new Promise((resolve, reject) => {
    get({ ...options, agent: agent ?? false }, (reply) => {
      const { socket, statusCode = 0 } = reply
      const serial = socket instanceof TLSSocket ? socket.getPeerCertificate().serialNumber : ''
      reply
        .resume()
        .on('end', () =>
          statusCode < 400 ? resolve(serial) : reject(new Error(`status ${statusCode}`)),
        )
    }).on('error', reject)
  })
}

/** Waits until all hosts serve the same certificate for each name, and returns the serial numbers. */
async function untilServed(names: readonly string[]): Promise<readonly string[]> {
  const read = async (): Promise<readonly string[]> => [
    ...new Set(
      await Promise.all(
        names.flatMap((name) => cluster.hosts.map((host) => readSerial(host, name))),
      ),
    ),
  ]
  await expect.poll(read, SLOW).toHaveLength(names.length)
  return read()
}

test('Deploy it', async ({ task }) => {
  pebble.onOrder = () => pebble.signal('SIGSTOP')

  expect(await guide.follow(task.name)).toMatch(
    /^shop.example.com +site_web +2\/2 +(pending|failed)/m,
  )
})

test('a new leader resumes the orders, and a restarted one orders nothing', async () => {
  await expect.poll(() => pebble.orders, SLOW).toBeGreaterThan(0)
  const leader = await cluster.leader()
  await cluster.end(leader, 'SIGKILL')
  pebble.onOrder = () => undefined
  pebble.signal('SIGCONT')
  await cluster.start(leader)

  const serials = await untilServed(NAMES)
  const second = await cluster.leader()
  await cluster.end(second, 'SIGTERM')
  await cluster.start(second)
  await cluster.untilReady(second, 3)

  expect(await untilServed(NAMES)).toEqual(serials)
  expect((await tsswarm('route', 'ls')).match(/ valid for /g)).toHaveLength(2)
})

test('Visit it', async ({ task }) => {
  expect(await guide.follow(task.name)).toBe('We open soon.\nWe open soon.\n')
})

test('Change it', async ({ task }) => {
  expect(await guide.follow(task.name)).toMatch(/^https:\/\/www.example.com$.*^We are open\.$/ms)
  expect(guide.unread).toEqual([])
  expect(pebble.orders).toBe(2)
})

test("the API's host gets a certificate, and outlasts the manager that serves it", async () => {
  const ask = (host: Host): Promise<string> => readSerial(host, 'api.example.com').catch(String)
  await tsswarm('route', 'update', '--api-host', 'api.example.com')
  for (const host of cluster.hosts) await expect.poll(() => ask(host), SLOW).toContain('status 401')

  await cluster.end(cluster.host(1), 'SIGKILL')
  expect(await ask(cluster.host(3))).toContain('status 401')

  await cluster.start(cluster.host(1))
  await cluster.untilReady(cluster.host(1), 3)
  await tsswarm('route', 'update', '--api-host', '')
})

test('another authority needs a binding, issues a wildcard, and renews without closing a connection', async () => {
  pebble.signal('SIGKILL')
  pebble = await Pebble.start(cluster.state.place, dns, 14_002, {
    certificateValidityPeriod: 60,
    externalAccountBindingRequired: true,
    externalAccountMACKeys: { kid: EAB_KEY },
  })
  await tsswarm('service', 'update', '--detach', '--route-add', '*.apps.example.com', 'site_web')
  await tsswarm('route', 'update', ...pebble.flags, '--acme-dns-hook', dns.hook)
  await expect.poll(() => tsswarm('route', 'ls', '--json'), SLOW).toContain('could not register')

  const keyFile = join(guide.folder, 'eab.key')
  writeFileSync(keyFile, EAB_KEY)
  await tsswarm('route', 'update', '--acme-eab-id', 'kid', '--acme-eab-key', keyFile)
  await untilServed([...NAMES, 'ada.apps.example.com'])
  expect(readFileSync(`${dns.hook}.log`, 'utf8')).toMatch(
    /^present (_acme-challenge.apps.example.com.)\ncleanup \1\n/,
  )

  const agent = new Agent({ keepAlive: true, maxSockets: 1 })
  const [host, name] = [cluster.host(2), 'shop.example.com']
  const first = await readSerial(host, name, agent)
  // A new connection would see the new certificate, and fail if the old one had expired before.
  while ((await readSerial(host, name)) === first) {
    expect(await readSerial(host, name, agent)).toBe(first)
    await sleep(SLOW.interval)
  }
  expect(await readSerial(host, name, agent)).toBe(first)
  agent.destroy()
})
