/**
 * Tests which ports containers reach on two hosts. The listeners
 * are the test's own daemons and servers. Nothing is sent to a metadata address:
 * `engine/network/shield.test.ts` checks those rules. The tests build on each other.
 */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Host, mustTsswarm, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { uplinkAddressOf } from '../../deploy/quickstart/hosts.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'

const SLOW = { timeout: 60_000, interval: 250 }
const [METRICS, MIRROR, OTHER] = [9090, 7999, 8000] as const
const SERVER = `for (const port of [${MIRROR}, ${OTHER}]) require('net').createServer((each) => each.end()).listen(port, () => port === ${OTHER} && console.log())`
/** A second address of the worker, which it does not advertise. */
const SECOND = 99

let cluster: Cluster
let manager: Host
let worker: Host
let closed: readonly string[]
let open: readonly string[]
const stops: (() => void)[] = []

const secondOf = ({ address }: Host): string => address.replace(/\d+$/, String(SECOND))

beforeAll(async () => {
  const prepare = async (host: Host): Promise<void> => {
    const server = spawn('ip', ['netns', 'exec', host.netns, process.execPath, '-e', SERVER])
    stops.push(() => server.kill())
    await once(server.stdout, 'data')
    if (host.name === 'h2')
      execFileSync('ip', [
        '-n',
        host.netns,
        'address',
        'add',
        `${secondOf(host)}/24`,
        'dev',
        'eth0',
      ])
  }
  cluster = await openCluster(53, { hosts: 2, managers: 1, prepare })
  ;[manager, worker] = [cluster.host(1), cluster.host(2)]
  const outside = createServer((each) => each.end()).listen(
    7946,
    uplinkAddressOf(cluster.state.place.net),
  )
  stops.push(() => outside.close())
  await once(outside, 'listening')
  await run('network create -d overlay app')
  const on = (host: Host): string => `-d --constraint node.hostname==${host.name} --network app`
  await Promise.all([
    run(`service create --name plain ${on(worker)} ${IMAGE}`),
    run(`service create --name granted --reach swarm-ports ${on(worker)} ${IMAGE}`),
    run(`service create --name other -p 8080:2377 ${on(manager)} ${IMAGE} httpd -f -p 2377`),
  ])
  for (const name of ['plain', 'granted', 'other']) await cluster.untilRunning(manager, name, 1)
  const gateway = await mustTsswarm(
    worker,
    'network',
    'inspect',
    '-f',
    '{{(index .IPAM.Config 0).Gateway}}',
    'bridge',
  )
  closed = [
    ...[2377, 7946, METRICS, MIRROR].map((port) => `${manager.address}:${port}`),
    ...[2377, METRICS, MIRROR].map((port) => `${worker.address}:${port}`),
    ...[2377, MIRROR].map((port) => `${gateway.trim()}:${port}`),
  ]
  open = [
    ...[manager, worker].flatMap(({ address }) => [`${address}:${OTHER}`, `${address}:8080`]),
    `${(outside.address() as AddressInfo).address}:7946`,
  ]
})

afterAll(() => {
  for (const stop of stops) stop()
  cluster.close()
})

function run(line: string): Promise<string> {
  return mustTsswarm(manager, ...line.split(' '))
}

/** Returns a script that prints the targets that accept a connection. */
function knock(targets: readonly string[]): string {
  return `for to in ${targets.join(' ')}; do timeout 5 nc \${to%:*} \${to#*:} -e true 2>/dev/null && echo $to; done; true`
}

async function listReached(
  host: Host,
  service: string,
  targets: readonly string[],
): Promise<string[]> {
  const [task] = await cluster.untilRunning(manager, service, 1)
  const output = await mustTsswarm(
    host,
    'exec',
    task?.containerId ?? '',
    'sh',
    '-c',
    knock(targets),
  )
  return output.split('\n').filter(Boolean)
}

test('a task reaches no port of the swarm on either host, but all others', async () => {
  // The task with the grant shows that the closed ports have listeners.
  const all = [...closed, ...open]
  await expect.poll(() => listReached(worker, 'granted', all), SLOW).toEqual(all)

  const others = [...open, 'other:2377']
  await expect
    .poll(() => listReached(worker, 'plain', [...closed, ...others]), SLOW)
    .toEqual(others)
  const second = [2377, MIRROR, OTHER].map((port) => `${secondOf(worker)}:${port}`)
  await expect.poll(() => listReached(manager, 'other', second), SLOW).toEqual(second.slice(2))
})

test('standalone containers and build steps are kept away too', async () => {
  const script = knock([...closed, ...open])
  const folder = join(cluster.state.place.folder, 'context')
  mkdirSync(folder)
  writeFileSync(join(folder, 'Dockerfile'), `FROM ${IMAGE}\nRUN (${script}) >/reached\n`)
  await mustTsswarm(worker, 'build', '-t', 'built', folder)

  const output = await mustTsswarm(
    worker,
    'run',
    '--rm',
    'built',
    'sh',
    '-c',
    `cat /reached; ${script}`,
  )

  expect(output.trim().split('\n')).toEqual([...open, ...open])
})

test('a container gets no port of mirrors', async () => {
  const refused = await tsswarm(worker, ['create', '-p', '7900-7950:80', IMAGE])

  expect(refused.stderr).toContain('choose a port outside 7950 to 7999')
  expect(refused.exitCode).not.toBe(0)
})

test('a new task has its grant from its first instruction on', async () => {
  const flags = '--name job --mode replicated-job --reach swarm-ports --restart-condition none'
  await mustTsswarm(
    manager,
    'service',
    'create',
    ...flags.split(' '),
    IMAGE,
    'sh',
    '-c',
    knock(closed.slice(0, 1)),
  )

  expect(await cluster.readLogs(manager, 'job')).toEqual(closed.slice(0, 1))
})

test('a daemon that restarts without a manager keeps the rules and the grants', async () => {
  const [[plain], [granted]] = [
    await cluster.untilRunning(manager, 'plain', 1),
    await cluster.untilRunning(manager, 'granted', 1),
  ]
  await cluster.end(worker, 'SIGTERM')
  await cluster.end(manager, 'SIGKILL')
  await cluster.start(worker)

  const targets = [manager, worker].map(({ address }) => `${address}:${MIRROR}`)
  const ask = (id = ''): Promise<string> =>
    mustTsswarm(worker, 'exec', id, 'sh', '-c', knock(targets))
  expect(await ask(plain?.containerId)).toBe('')
  expect(await ask(granted?.containerId)).toBe(`${targets.join('\n')}\n`)
})
