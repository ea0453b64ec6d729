/**
 * Measures routes on a cluster with one host:
 * 1. HTTPS throughput and latency, beside a hand-configured HAProxy and Traefik. All three run in the
 *    same network namespace, get their connections in the same way, and use the same two tasks.
 * 2. How long a new route and a new task take with `--routes N` routes and their certificates.
 *    Traefik gets each change afterwards, in its file, with the certificate that tsswarm has issued.
 *
 * `--rounds N` and `--seconds N` size the first part. It needs root on Linux, and `wrk`.
 */
import { type ChildProcess, execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { get } from 'node:https'
import { text } from 'node:stream/consumers'
import { parseArgs, promisify } from 'node:util'
import { mustTsswarm, sleep, usesContainers, waitFor } from '../deploy/quickstart/cluster.ts'
import { SERVICE_ROUTES_MAX } from '../rules/routes/route.ts'
import { asJson, type Cluster, IMAGE, openCluster } from '../test/e2e/cluster.ts'
import { formatNumber, medianOf, printFigures } from './report.ts'
import { configureTraefik, HOST, RIVALS, startRivals, TRAEFIK_PORT } from './route/rivals.ts'

const CLUSTER = 6
const WAIT_MS = 600_000
const CONNECTIONS = 32
const CHANGES = 5
const POLL_MS = 20
/** By default, Traefik delays a change that comes within two seconds of the last one. */
const THROTTLE_MS = 2_000
/** The tasks are HAProxy too, because it answers with little CPU time. An answer has 1 KB. */
const SERVER = `global
  nbthread 1
  maxconn 1000
frontend task
  mode http
  timeout client 1m
  bind :80
  http-request return status 200 content-type text/plain lf-string "%[hostname] ${'x'.repeat(1_000)}"
`
const TASK = [
  ...['/usr', '/lib', '/lib64']
    .filter(existsSync)
    .flatMap((path) => ['--mount', `type=bind,readonly,source=${path},target=${path}`]),
  ...['--hostname', '{{.Task.ID}}', '--env', `SERVER=${SERVER}`, '--stop-grace-period', '1s'],
  ...[IMAGE, 'sh', '-c', 'echo "$SERVER" >/tmp/config; exec /usr/sbin/haproxy -f /tmp/config'],
]

type Round = { readonly perSecond: number; readonly p99Ms: number }

export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      rounds: { type: 'string', default: '5' },
      seconds: { type: 'string', default: '5' },
      routes: { type: 'string', default: '1000' },
    },
  })
  if (!usesContainers) throw new Error('containers need root on Linux')
  const cluster = await openCluster(CLUSTER, { hosts: 1, managers: 1 })
  const rivals: ChildProcess[] = []
  try {
    await create(cluster, 'site', [HOST], 2)
    const ca = await waitFor('the local CA', WAIT_MS, () =>
      mustTsswarm(cluster.host(1), 'cert', 'ca').catch(() => undefined),
    )
    await untilAnswered(cluster, ca, HOST)
    rivals.push(...(await startRivals(cluster)))
    if (Number(values.rounds) > 0)
      await compare(cluster, Number(values.rounds), Number(values.seconds))
    if (Number(values.routes) > 0) await change(cluster, ca, Number(values.routes))
  } finally {
    for (const rival of rivals) rival.kill('SIGKILL')
    cluster.close()
  }
}

async function create(
  cluster: Cluster,
  name: string,
  hosts: readonly string[],
  replicas: number,
): Promise<void> {
  const flags = ['--name', name, '--replicas', String(replicas), '--detach']
  const routes = hosts.flatMap((host) => ['--route', `${host}:80`])
  await mustTsswarm(cluster.host(1), 'service', 'create', ...flags, ...routes, ...TASK)
  await cluster.untilRunning(cluster.host(1), name, replicas)
}

/** Waits until the host has a valid certificate, and its answer begins with `taskId`. */
async function untilAnswered(
  cluster: Cluster,
  ca: string,
  host: string,
  taskId = '',
  port = 443,
): Promise<void> {
  const options = { host: cluster.host(1).address, port, headers: { host }, ca, agent: false }
  const ask = (): Promise<boolean> =>
    new Promise((resolve) => {
      get(options, async (response) => {
        resolve((await text(response)).startsWith(taskId) && response.statusCode === 200)
      }).on('error', () => resolve(false))
    })
  const untilMs = performance.now() + WAIT_MS
  while (!(await ask())) {
    if (performance.now() > untilMs) throw new Error(`${host} does not answer`)
    await sleep(POLL_MS)
  }
}

async function compare(cluster: Cluster, rounds: number, seconds: number): Promise<void> {
  const proxies = [{ name: 'tsswarm', port: 443 }, ...RIVALS].map((proxy) => {
    const results: Round[] = []
    return { ...proxy, results }
  })
  // The first round warms up, and the proxies take turns so that other load affects all alike.
  for (let round = -1; round < rounds; round++)
    for (const { port, results } of proxies) {
      const result = await load(`https://${cluster.host(1).address}:${port}/`, seconds)
      if (round >= 0) results.push(result)
    }
  printFigures(
    `HTTPS with ${CONNECTIONS} kept connections`,
    proxies.flatMap(({ name, results }) => [
      { name, unit: 'requests/s', samples: results.map(({ perSecond }) => perSecond) },
      { name: `${name}, p99`, unit: 'ms', samples: results.map(({ p99Ms }) => p99Ms) },
    ]),
  )
  const [own = 0, ...others] = proxies.map(({ results }) =>
    medianOf(results.map(({ perSecond }) => perSecond)),
  )
  for (const [at, other] of others.entries())
    process.stdout.write(`throughput: ${formatNumber(own / other)} × ${RIVALS[at]?.name}\n`)
}

async function load(url: string, seconds: number): Promise<Round> {
  const args = ['-t1', `-c${CONNECTIONS}`, `-d${seconds}s`, '--latency', '-H', `Host: ${HOST}`, url]
  const { stdout } = await promisify(execFile)('wrk', args).catch((cause: unknown) => {
    throw new Error('wrk has failed: install the package wrk if it is missing', { cause })
  })
  if (stdout.includes('Non-2xx')) throw new Error(`requests have failed:\n${stdout}`)
  const [, p99, unit] = /99% +([\d.]+)(us|ms|s)/.exec(stdout) ?? []
  return {
    perSecond: Number(/Requests\/sec: +([\d.]+)/.exec(stdout)?.[1]),
    p99Ms: Number(p99) * (unit === 'us' ? 0.001 : unit === 's' ? 1_000 : 1),
  }
}

async function change(cluster: Cluster, ca: string, count: number): Promise<void> {
  const first = cluster.host(1)
  const hosts = Array.from({ length: count }, (_, at) => `host-${at}.test`)
  for (let at = 0; at < count; at += SERVICE_ROUTES_MAX)
    await create(cluster, `many-${at}`, hosts.slice(at, at + SERVICE_ROUTES_MAX), 1)
  for (const host of hosts) await untilAnswered(cluster, ca, host)
  const measureTraefik = async (host: string, taskId = ''): Promise<number> => {
    await sleep(THROTTLE_MS)
    await configureTraefik(cluster, 'many-0')
    return measure(() => untilAnswered(cluster, ca, host, taskId, TRAEFIK_PORT))
  }
  await measureTraefik(hosts[0] ?? '')
  const [routeMs, traefikRouteMs]: [number[], number[]] = [[], []]
  const [taskMs, traefikTaskMs]: [number[], number[]] = [[], []]
  for (let at = 0; at < CHANGES; at++) {
    const host = `new-${at}.test`
    const add = async (): Promise<void> => {
      await cluster.updateService(first, 'site', (spec) => ({
        ...spec,
        Labels: { ...asJson(spec['Labels']), [`tsswarm.route.new-${at}`]: `${host}:80` },
      }))
      await untilAnswered(cluster, ca, host)
    }
    routeMs.push(await measure(add))
    traefikRouteMs.push(await measureTraefik(host))
  }
  for (let replicas = 2; replicas < 2 + CHANGES; replicas++) {
    await cluster.scale(first, 'many-0', replicas)
    const taskId = await untilStarted(cluster, replicas)
    const host = hosts[Math.min(count, SERVICE_ROUTES_MAX) - 1] ?? ''
    taskMs.push(await measure(() => untilAnswered(cluster, ca, host, taskId)))
    traefikTaskMs.push(await measureTraefik(host, taskId))
  }
  printFigures(`\n${count} routes with their certificates, with Traefik as the reference`, [
    {
      name: 'a new route answers',
      unit: 'ms',
      samples: routeMs,
      reference: medianOf(traefikRouteMs),
    },
    {
      name: 'a running task answers',
      unit: 'ms',
      samples: taskMs,
      reference: medianOf(traefikTaskMs),
    },
  ])
}

/** Returns the ID of the task in this slot as soon as it runs. */
async function untilStarted(cluster: Cluster, slot: number): Promise<string> {
  for (;;) {
    const tasks = await cluster.listTasks(cluster.host(1), 'many-0')
    const task = tasks.find((each) => each.slot === slot && each.state === 'running')
    if (task !== undefined) return task.id
    await sleep(POLL_MS)
  }
}

async function measure(work: () => Promise<void>): Promise<number> {
  const sinceMs = performance.now()
  await work()
  return performance.now() - sinceMs
}
