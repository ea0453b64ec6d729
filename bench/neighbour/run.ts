/**
 * Measures what one token with a scope can do to the deployments of another stack, on one host
 * (docs/contributing/benchmarks.md#an-expensive-neighbour). The token stores the most expensive
 * routes, ports and networks that it may, and keeps building from archives. The other stack replaces
 * its task and changes its route, so each deployment needs a reload.
 *
 * It fails if a deployment takes over twice the usual time, or if a request fails. It needs root on
 * Linux. Option: `--rounds N`.
 */
import { mkdirSync, writeFileSync } from 'node:fs'
import { get, type IncomingMessage } from 'node:http'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { parseArgs } from 'node:util'
import { gzipSync } from 'node:zlib'
import {
  mustTsswarm,
  sleep,
  tsswarm,
  usesContainers,
  waitFor,
} from '../../deploy/quickstart/cluster.ts'
import { FILES_MAX } from '../../engine/builds/file-count.ts'
import { writeTar } from '../../lib/io/tar.ts'
import { ROUTER_MS_MAX, SERVICE_NETWORKS_MAX } from '../../manager/model/access/host-work.ts'
import { ROUTES_BYTES_MAX, ROUTES_MAX } from '../../manager/model/access/shares.ts'
import { PORTS_MAX } from '../../manager/model/claims/port-checks.ts'
import { estimateRouterMs } from '../../manager/model/routes/router-work.ts'
import { SERVICE_ROUTES_MAX } from '../../rules/routes/route.ts'
import { BRIEF_WATCH, type Cluster, IMAGE, openCluster } from '../../test/e2e/cluster.ts'
import { route } from '../../test/route-world.ts'
import { medianOf, printFigures } from '../report.ts'

const CLUSTER = 7
const FACTOR_MAX = 2
const WAIT_MS = 120_000
const REQUEST_MS = 50
const ANSWER_MS = 10_000
/** Only a quota limits the tasks, so their number is a choice. */
const TASKS = 4
const SITE = 'shop.test'
const COMMON = { image: IMAGE, stop_grace_period: '0s' }
const IDLE = { ...COMMON, deploy: { replicas: 0 } }

/** The seconds until the router serves the new option, and until the command has ended too. */
type Times = { readonly route: number; readonly whole: number }

/** Runs the command with the neighbour's token. */
type Neighbour = (...args: readonly string[]) => ReturnType<typeof tsswarm>

export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: { rounds: { type: 'string', default: '2' } },
  })
  if (!usesContainers) throw new Error('containers need root on Linux')
  const cluster = await openCluster(CLUSTER, { hosts: 1, managers: 1 })
  const ended = new AbortController()
  try {
    const host = cluster.host(1)
    const scope = ['--role', 'deploy', '--stack', 'other-*']
    const token = (await mustTsswarm(host, 'token', 'create', 'other', ...scope)).trim()
    const neighbour: Neighbour = (...words) => tsswarm(host, words, { TSSWARM_TOKEN: token })
    let version = 0
    const measure = async (count: number): Promise<readonly Times[]> => {
      const times: Times[] = []
      while (times.length < count) times.push(await deployShop(cluster, String(++version)))
      return times
    }
    await deployShop(cluster, '0', BRIEF_WATCH)
    const visits = visit(cluster, ended.signal)
    const usual = await measure(Math.ceil(Number(values.rounds) / 2))
    await storeRoutes(cluster, neighbour)
    await storeNetworks(cluster, neighbour)
    const builds = keepBuilding(cluster, neighbour, ended.signal)
    const beside = await measure(Number(values.rounds))
    ended.abort()
    const [{ sent, failed }, count] = await Promise.all([visits, builds])
    const allowed = FACTOR_MAX * medianOf(usual.map(({ whole }) => whole))
    const wholes = beside.map(({ whole }) => whole)
    printFigures(`${failed} of ${sent} requests failed, and the neighbour ran ${count} builds`, [
      { name: 'a deployment, alone', unit: 's', samples: usual.map(({ whole }) => whole) },
      { name: 'beside the neighbour', unit: 's', samples: wholes, reference: allowed },
      { name: 'its changed route, alone', unit: 's', samples: usual.map(({ route }) => route) },
      { name: 'beside the neighbour', unit: 's', samples: beside.map(({ route }) => route) },
    ])
    if (failed > 0 || Math.max(...wholes) > allowed) process.exitCode = 1
  } finally {
    ended.abort()
    cluster.close()
  }
}

async function deployShop(cluster: Cluster, version: string, deploy: object = {}): Promise<Times> {
  const routes = [`${SITE}:80,http=only,response-header=version:${version}`]
  const web = { ...COMMON, deploy, environment: { VERSION: version }, 'x-tsswarm': { routes } }
  const file = writeStack(cluster, 'shop', { services: { web } })
  const sinceMs = performance.now()
  const getSeconds = (): number => (performance.now() - sinceMs) / 1_000
  const [route] = await Promise.all([
    waitFor('the changed route', WAIT_MS, async () =>
      (await ask(cluster, SITE))?.headers['version'] === version ? getSeconds() : undefined,
    ),
    mustTsswarm(cluster.host(1), 'stack', 'deploy', '-c', file, 'shop'),
  ])
  const whole = getSeconds()
  process.stderr.write(
    `deployment ${version}: ${whole.toFixed(1)} s, route ${route.toFixed(1)} s\n`,
  )
  return { route, whole }
}

/**
 * Fills the scope's shares of routes, of their bytes and of the routers' time. Each route has its own
 * certificate, and its header has the character that is longest in HAProxy's syntax.
 */
async function storeRoutes(cluster: Cluster, neighbour: Neighbour): Promise<void> {
  const count = Math.floor(ROUTES_MAX / 2) - 1
  const header = '%'.repeat(Math.floor(ROUTES_BYTES_MAX / 2 / count) - 100)
  const options = `:80,compress,sticky,rate=9/s,max-body=1m,request-header=x:${header}`
  const user = (at: number): string => `user=u${at}:$2y$10$${'a'.repeat(21)}.${'a'.repeat(31)}`
  const users = Math.floor(ROUTER_MS_MAX / 2 / estimateRouterMs([route(`a.test,${user(0)}`)], 0))
  const routes = list(count, (at) => `r${at}.test${options}`)
  for (let at = 0; at < count; at += SERVICE_ROUTES_MAX) {
    const some = routes.slice(at, at + SERVICE_ROUTES_MAX)
    await store(cluster, neighbour, `routes${at}`, {
      services: { web: { ...IDLE, 'x-tsswarm': { routes: some } } },
    })
  }
  // A route without tasks would hold the request, but a redirect asks for its password at once.
  const locked = `locked.test,http=allow,redirect-to=/,${list(users, user)}`.replaceAll('$', '$$$$')
  await store(cluster, neighbour, 'locked', {
    services: { web: { ...IDLE, 'x-tsswarm': { routes: [locked] } } },
  })
  await waitFor('the passwords', WAIT_MS, async () => {
    return (await ask(cluster, 'locked.test'))?.statusCode === 401 || undefined
  })
  await waitFor('the certificates', WAIT_MS, async () => {
    const listed = await mustTsswarm(cluster.host(1), 'cert', 'ls', '--format', '{{.State}}')
    return (listed.match(/^valid/gim)?.length ?? 0) > count || sleep(2_000)
  })
  process.stderr.write(`the neighbour has ${count + 1} routes and ${users} passwords\n`)
}

/** Fills the scope's share of ports. Each task has its own networks, and the quickest health check. */
async function storeNetworks(cluster: Cluster, neighbour: Neighbour): Promise<void> {
  const ports = list(PORTS_MAX / 2, (at) => `${10_000 + at}:80`)
  await store(cluster, neighbour, 'ports', { services: { web: { ...IDLE, ports } } })
  const names = list(TASKS, (task) => list(SERVICE_NETWORKS_MAX, (at) => `n${task}-${at}`))
  const healthcheck = { test: ['CMD', 'busybox', 'true'], interval: '1ms' }
  await store(cluster, neighbour, 'networks', {
    services: Object.fromEntries(
      names.map((networks, at) => [`s${at}`, { ...COMMON, networks, healthcheck }]),
    ),
    networks: Object.fromEntries(names.flat().map((name) => [name, {}])),
  })
}

/** Builds in turn from the longest archive that ADD takes, and from one that it refuses. */
async function keepBuilding(
  cluster: Cluster,
  neighbour: Neighbour,
  signal: AbortSignal,
): Promise<number> {
  const folder = join(cluster.state.place.folder, 'context')
  mkdirSync(folder)
  const entry = { name: 'a', mode: 0o755, uid: 0, gid: 0, modifiedMs: 0, sizeBytes: 0, target: '' }
  const one = await buffer(writeTar(({ add }) => add({ ...entry, kind: 'folder' }, [])))
  const thousand = gzipSync(Buffer.concat(list(1_000, () => one.subarray(0, 512))))
  const services = { web: { build: 'context', deploy: { replicas: 0 } } }
  const file = writeStack(cluster, 'built', { services })
  let count = 0
  for (; !signal.aborted; count++) {
    const isTooLong = count % 2 === 1
    const thousands = list((isTooLong ? 20 : 1) * (FILES_MAX / 1_000), () => thousand)
    writeFileSync(join(folder, 'files.tgz'), Buffer.concat(thousands))
    writeFileSync(join(folder, 'Dockerfile'), `FROM scratch\nADD files.tgz /${count}/\n`)
    const { stdout, stderr, exitCode } = await neighbour(...toDeploy(file, 'built'))
    if (
      isTooLong ? !`${stdout}${stderr}`.includes(`more than ${FILES_MAX} files`) : exitCode !== 0
    ) {
      process.stderr.write(`build ${count} has ended unexpectedly: ${stdout}${stderr}\n`)
      process.exitCode = 1
      break
    }
  }
  return count
}

async function store(
  cluster: Cluster,
  neighbour: Neighbour,
  name: string,
  stack: object,
): Promise<void> {
  const { exitCode, stderr } = await neighbour(...toDeploy(writeStack(cluster, name, stack), name))
  if (exitCode !== 0) throw new Error(`the neighbour cannot store its ${name}: ${stderr}`)
}

function toDeploy(file: string, name: string): readonly string[] {
  return ['stack', 'deploy', '--detach', '-c', file, `other-${name}`]
}

function writeStack(cluster: Cluster, name: string, stack: object): string {
  const path = join(cluster.state.place.folder, `${name}.json`)
  writeFileSync(path, JSON.stringify(stack))
  return path
}

async function visit(
  cluster: Cluster,
  signal: AbortSignal,
): Promise<{ readonly sent: number; readonly failed: number }> {
  const answers: ReturnType<typeof ask>[] = []
  for (; !signal.aborted; await sleep(REQUEST_MS)) answers.push(ask(cluster, SITE))
  const failed = (await Promise.all(answers)).filter((answer) => answer?.statusCode !== 200)
  return { sent: answers.length, failed: failed.length }
}

function ask(cluster: Cluster, name: string): Promise<IncomingMessage | undefined> {
  const options = { host: cluster.host(1).address, headers: { host: name }, agent: false }
  return new Promise((resolve) => {
    const signal = AbortSignal.timeout(ANSWER_MS)
    get({ ...options, signal }, (answer) => resolve(answer.resume())).on('error', () =>
      resolve(undefined),
    )
  })
}

function list<T>(count: number, getItem: (at: number) => T): readonly T[] {
  return Array.from({ length: count }, (_, at) => getItem(at))
}
