/**
 * Watches four sites on real routers: one fails after an update, one has the wrong port, a scanner
 * visits one, and one is idle. Then the leader dies, and at last the quorum. The tests build on each
 * other.
 */
import { once } from 'node:events'
import { createServer, get } from 'node:http'
import { json } from 'node:stream/consumers'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { mustTsswarm, sleep, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { uplinkAddressOf } from '../../deploy/quickstart/hosts.ts'
import { asJson, type Cluster, IMAGE, openCluster } from './cluster.ts'

const SLOW = { timeout: 120_000, interval: 250 }
const SERVER = `
mkdir /www/cgi-bin && cd /www/cgi-bin && cat > page <<'END'
#!/bin/sh
[ -e /tmp/broken ] && echo 'no such column @everyone' >&2 && printf 'Status: 500 Failed\\r\\n'
printf 'Content-Type: text/plain\\r\\n\\r\\n'
END
chmod +x page && exec httpd -f -p 80 -h /www`

let cluster: Cluster
let visitors: NodeJS.Timeout | undefined
let beats = 0
const received: { readonly path: string; readonly body: Readonly<Record<string, unknown>> }[] = []
const server = createServer(async (request, response) => {
  if (request.method === 'GET') beats++
  else received.push({ path: request.url ?? '', body: asJson(await json(request)) })
  response.end('OK')
})

/** The third host stays up to the end, and runs the tasks. */
const run = (line: string, ...more: readonly string[]): Promise<string> =>
  mustTsswarm(cluster.host(3), ...line.split(' '), ...more)

function visit(host: string, path: string): void {
  const options = { host: cluster.host(3).address, path, headers: { host }, agent: false }
  get(options, (reply) => reply.resume()).on('error', () => undefined)
}

function listAboutSites(to = '/all'): readonly Readonly<Record<string, unknown>>[] {
  return received
    .filter(({ path, body }) => path === to && body['Kind'] === 'problem')
    .map(({ body }) => body)
    .filter(({ Title }) => /shop|port|scanned|idle/.test(String(Title)))
}

beforeAll(async () => {
  cluster = await openCluster(63, { hosts: 3, managers: 3 })
  const outside = uplinkAddressOf(cluster.state.place.net)
  await once(server.listen(0, outside), 'listening')
  const origin = `http://${outside}:${asJson(server.address())['port']}`
  await run('swarm update --name production')
  await vi.waitFor(() => run(`notify add all ${origin}/all --logs`), SLOW)
  await run(`notify add plain ${origin}/plain`)
  const beat = { Name: 'alive', Type: 'heartbeat', URL: `${origin}/ping` }
  await cluster.call(cluster.host(3), 'POST', '/tsswarm/v1/destinations', beat)
  for (const [name, port] of Object.entries({ shop: 80, scanned: 80, idle: 80, port: 81 }))
    await run(
      `service create --name ${name} --route ${name}.test:${port},http=only --no-resolve-image`,
      ...['--constraint', 'node.hostname==h3', '--stop-grace-period', '1s'],
      ...['--update-monitor', '1s', '--rollback-monitor', '1s', IMAGE, 'sh', '-c', SERVER],
    )
})

afterAll(() => {
  clearInterval(visitors)
  server.close()
  return cluster?.close()
})

test('errors and a wrong port give one message each, and a scanner and silence give none', async () => {
  visitors = setInterval(() => {
    for (const host of ['shop.test', 'port.test']) visit(host, '/cgi-bin/page')
    for (const host of ['scanned.test', 'unknown.test']) visit(host, '/wp-login.php')
  }, 500)
  // The errors begin after the watch, because the managers would roll them back before.
  await run('service update --env-add VERSION=bad shop')
  await run('task exec shop.1 touch /tmp/broken')

  await expect.poll(() => listAboutSites('/plain'), SLOW).toHaveLength(2)
  await expect.poll(() => listAboutSites(), SLOW).toHaveLength(2)

  const shop = { Title: 'route shop.test of "shop" fails', SwarmName: 'production' }
  const Text = expect.stringMatching(/Last deployment: .*VERSION.*\| no such column/s)
  expect(listAboutSites()).toContainEqual(expect.objectContaining({ ...shop, Text }))
  expect(JSON.stringify(listAboutSites('/plain'))).not.toContain('no such column')
  expect(JSON.stringify(await tsswarm(cluster.host(2), ['doctor']))).toMatch(/route port\.test of/)
}, 300_000)

test('without visitors and with a new leader, both stay, and a rollback ends one', async () => {
  clearInterval(visitors)
  expect((await cluster.leader()).name).toBe('h1')
  await cluster.end(cluster.host(1), 'SIGKILL')
  await expect.poll(() => received.map(({ body }) => body['Title']).join(), SLOW).toMatch(/h1/)
  await sleep(60_000)
  expect(listAboutSites()).toHaveLength(2)

  await run('service rollback shop')
  visitors = setInterval(() => visit('shop.test', '/cgi-bin/page'), 500)

  await expect
    .poll(() => listAboutSites().slice(2), SLOW)
    .toMatchObject([{ Title: 'Resolved: route shop.test of "shop" fails' }])
}, 400_000)

test('the heartbeat stops with the quorum', async () => {
  await expect.poll(() => beats, SLOW).toBeGreaterThan(beats)
  await cluster.end(cluster.host(2), 'SIGKILL')
  const before = beats
  await sleep(45_000)
  expect(beats).toBe(before)
}, 200_000)
