/** Runs a VPN and two services in its network namespace on two hosts. The tests build on each other. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Host, mustTsswarm, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { BRIEF_WATCH, type Cluster, IMAGE, openCluster } from './cluster.ts'

const SLOW = { timeout: 120_000, interval: 500 }
const SERVICES = ['media_vpn', 'media_web', 'media_worker']
const LOOK = 'readlink /proc/self/ns/net; hostname; echo $HOSTNAME; cat /etc/resolv.conf'

let cluster: Cluster
let host: Host

beforeAll(async () => {
  cluster = await openCluster(100, { hosts: 2, managers: 1 })
  host = cluster.host(1)
  await mustTsswarm(host, 'swarm', 'update', '--production', '--yes')
})

afterAll(() => cluster?.close())

async function deploy(version: string, page = 'one'): Promise<readonly [number, string]> {
  const usual = { image: IMAGE, stop_grace_period: '0s', deploy: BRIEF_WATCH }
  const borrower = { ...usual, network_mode: 'service:vpn', restart: 'unless-stopped' }
  const vpn = {
    ...usual,
    restart: 'unless-stopped',
    ports: ['8086:80'],
    environment: { VERSION: version },
    command: ['sh', '-c', 'sleep 2; echo nameserver 127.0.0.1 >/etc/resolv.conf; sleep 1d; exit 1'],
  }
  const serve = `echo ${page} >/tmp/index.html; httpd -f -h /tmp; sleep 1d`
  const web = { ...borrower, command: ['sh', '-c', serve] }
  const worker = { ...borrower, command: 'sleep 1d', volumes: ['data:/data'] }
  const file = join(cluster.state.place.folder, 'compose.yaml')
  writeFileSync(file, JSON.stringify({ services: { vpn, web, worker }, volumes: { data: {} } }))
  const { exitCode, stdout, stderr } = await tsswarm(host, ['stack', 'deploy', '-c', file, 'media'])
  return [exitCode, stdout + stderr]
}

const inside = (service: string, script: string): Promise<string> =>
  mustTsswarm(host, 'task', 'exec', `${service}.1`, 'sh', '-c', script)

/** Waits until all three see the same network, which is not the former one. Returns it. */
async function untilTogether(former = ''): Promise<string> {
  let seen: string[] = []
  const look = async (): Promise<boolean> => {
    const ids = await mustTsswarm(
      host,
      'service',
      'ps',
      '-q',
      '-f',
      'desired-state=running',
      'media_vpn',
    )
    seen = (await Promise.all(SERVICES.map((each) => inside(each, LOOK)))).map((each) => ids + each)
    return new Set(seen).size === 1 && seen[0] !== former && /127\.0\.0\.1\n/.test(seen[0] ?? '')
  }
  await expect.poll(look, SLOW).toBe(true)
  await expect.poll(() => inside('media_worker', 'wget -qO- 127.0.0.1'), SLOW).not.toBe('')
  return seen[0] ?? ''
}

let network: string

test("the lender's published port reaches a borrower, and all have the lender's name server", async () => {
  const [code, output] = await deploy('1')

  expect(code, output).toBe(0)
  network = await untilTogether()
  await inside('media_worker', 'echo kept >/data/file')
})

test('the borrowers follow an update of the lender', async () => {
  const [code, output] = await deploy('2')

  expect(code, output).toBe(0)
  network = await untilTogether(network)
})

test('a new version of a borrower gets its port', async () => {
  expect((await deploy('2', 'two'))[0]).toBe(0)

  await expect.poll(() => inside('media_vpn', 'wget -qO- 127.0.0.1'), SLOW).toBe('two\n')
})

test('the borrowers follow a crash of the lender', async () => {
  await inside('media_vpn', 'killall sleep').catch(() => undefined)

  network = await untilTogether(network)
})

test("all three move with a borrower's volume", async () => {
  const [task] = await cluster.untilRunning(host, 'media_vpn', 1)
  const own = (await mustTsswarm(host, 'info', '--format', '{{.Swarm.NodeID}}')).trim()

  await mustTsswarm(host, 'volume', 'move', 'media_data', task?.nodeId === own ? 'h2' : 'h1')

  await untilTogether(network)
  expect(await inside('media_worker', 'cat /data/file')).toBe('kept\n')
})
