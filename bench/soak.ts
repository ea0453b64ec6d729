/**
 * Looks for leaks. Three managers serve a route under load, copy a volume to its standby and run a job
 * every minute, while stacks are deployed and removed. After the first ten minutes, the memory,
 * descriptors, mounts and disk use of the nodes must not grow.
 *
 * The figures go up and down with garbage collections, so the benchmark compares the medians of the
 * first and the last third of the samples. It needs root on Linux. Option: `--minutes N`.
 */
import { execFileSync } from 'node:child_process'
import { readdirSync, readFileSync, statfsSync, writeFileSync } from 'node:fs'
import { get } from 'node:http'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { type Host, mustTsswarm, sleep, usesContainers } from '../deploy/quickstart/cluster.ts'
import { findContainerdPid } from '../node/keeper/containerd.ts'
import { openHostPaths } from '../node/keeper/host-paths.ts'
import { findKeeperPid } from '../node/keeper/launch.ts'
import { BRIEF_WATCH, type Cluster, IMAGE, openCluster } from '../test/e2e/cluster.ts'
import { untilCopied } from '../test/e2e/database.ts'
import { residentMb } from './cluster/processes.ts'
import { formatNumber, formatTable, medianOf } from './report.ts'

const CLUSTER = 8
const WARM_UP_MINUTES = 10
const PAUSE_MS = 10_000
const REQUEST_MS = 20
/** A figure grows if it rises by more than this share. */
const NOISE = 0.05
const COMMON = { image: IMAGE, stop_grace_period: '0s' }

type Sample = ReadonlyMap<string, number>

export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: { minutes: { type: 'string', default: '60' } },
  })
  if (!usesContainers) throw new Error('containers need root on Linux')
  if (!(Number(values.minutes) > WARM_UP_MINUTES))
    throw new Error(`--minutes must be above ${WARM_UP_MINUTES}`)
  const cluster = await openCluster(CLUSTER, { hosts: 3, managers: 3 })
  let load: ReturnType<typeof startLoad> | undefined
  try {
    await deployLasting(cluster)
    load = startLoad(cluster.hosts)
    const startMs = performance.now()
    const samples: Sample[] = []
    let stacks = 0
    for (let minutes = 0; minutes < Number(values.minutes);) {
      await deployAndRemove(cluster, `s${++stacks}`)
      await sleep(PAUSE_MS)
      minutes = (performance.now() - startMs) / 60_000
      const sample = takeSample(cluster.hosts)
      process.stderr.write(
        `${minutes.toFixed(1)} min: ${[...sample.values()].map(formatNumber).join(' ')}\n`,
      )
      if (minutes > WARM_UP_MINUTES) samples.push(sample)
    }
    const { sent, failed } = load.counts
    report(
      `${stacks} stacks, and ${failed} of ${sent} requests failed; sums of three nodes`,
      samples,
    )
    if (failed > 0) process.exitCode = 1
  } finally {
    load?.stop()
    cluster.close()
  }
}

async function deploy(cluster: Cluster, name: string, file: object): Promise<void> {
  const path = join(cluster.state.place.folder, 'stack.json')
  writeFileSync(path, JSON.stringify(file))
  await mustTsswarm(cluster.host(1), 'stack', 'deploy', '-c', path, name)
}

async function deployLasting(cluster: Cluster): Promise<void> {
  const first = cluster.host(1)
  const write =
    'while :; do busybox dd if=/dev/urandom of=/data/file bs=65536 count=4 2>/dev/null; sleep 1; done'
  await deploy(cluster, 'lasting', {
    services: { writer: { ...COMMON, command: ['sh', '-c', write], volumes: ['data:/data'] } },
    volumes: { data: { 'x-tsswarm': { size: '1g', standbys: 1, interval: '10s' } } },
  })
  await untilCopied(cluster, 'lasting_data')
  await mustTsswarm(first, 'network', 'create', 'front')
  const web = '--name web --replicas 3 --network front --route web.test:80,http=only'
  await mustTsswarm(first, 'service', 'create', ...web.split(' '), IMAGE)
  const job = ['--detach', '--name', 'job', '--schedule', '* * * * *']
  await mustTsswarm(first, 'service', 'create', ...job, IMAGE, 'echo', 'done')
}

/** Each stack has a new name, so that nothing that is left behind is used again. */
async function deployAndRemove(cluster: Cluster, name: string): Promise<void> {
  const file = join(cluster.state.place.folder, 'secret')
  writeFileSync(file, name)
  await deploy(cluster, name, {
    services: {
      web: {
        ...COMMON,
        ports: ['8080:80'],
        secrets: ['word'],
        deploy: { replicas: 3, ...BRIEF_WATCH },
        'x-tsswarm': { routes: [`${name}.test:80,http=only`] },
      },
    },
    secrets: { word: { file } },
  })
  await mustTsswarm(cluster.host(1), 'stack', 'rm', name)
}

function startLoad(hosts: readonly Host[]): {
  readonly counts: { sent: number; failed: number }
  stop(): void
} {
  const counts = { sent: 0, failed: 0 }
  const timer = setInterval(() => {
    const host = hosts[counts.sent++ % hosts.length]?.address
    get({ host, headers: { host: 'web.test' } }, (response) => {
      if (response.resume().statusCode !== 200) counts.failed++
    }).on('error', () => counts.failed++)
  }, REQUEST_MS)
  return { counts, stop: () => clearInterval(timer) }
}

function takeSample(hosts: readonly Host[]): Sample {
  const sample = new Map<string, number>()
  const add = (name: string, value: number): void =>
    void sample.set(name, (sample.get(name) ?? 0) + value)
  for (const host of hosts) {
    const paths = openHostPaths(host.stateDirectory)
    const keeper = findKeeperPid(paths) ?? 0
    const pids = { daemon: host.pid, keeper, containerd: findContainerdPid(paths) }
    for (const [name, pid] of Object.entries(pids)) {
      add(`${name}, MB`, residentMb(pid))
      add(`${name}, descriptors`, readdirSync(`/proc/${pid}/fd`).length)
    }
    const mounts = readFileSync(`/proc/${host.pid}/mountinfo`, 'utf8').split('\n')
    const points = mounts.map((line) => line.split(' ')[4] ?? '')
    const own = points.filter(
      (path) => path.includes(paths.hash) || path.startsWith(host.stateDirectory),
    )
    add('mounts', own.length)
    for (const path of own.filter((each) => each.includes('/pools/'))) {
      const { blocks, bfree, bsize } = statfsSync(path)
      add('volumes, MB', ((blocks - bfree) * bsize) / 2 ** 20)
    }
    add('state directory, MB', measureFolder(host.stateDirectory))
    add('run directory, MB', measureFolder(paths.runDirectory))
  }
  return sample
}

/**
 * Leaves out the loop files of volumes, whose fixed size would hide a leak. `du` fails if a file
 * vanishes while it counts, but its sum is right.
 */
function measureFolder(path: string): number {
  const output = execFileSync('sh', ['-c', 'du -skx --exclude=pools "$0" 2>/dev/null; true', path])
  return Number.parseInt(output.toString(), 10) / 1_024
}

function report(title: string, samples: readonly Sample[]): void {
  const third = Math.ceil(samples.length / 3)
  const rows = [...(samples[0]?.keys() ?? [])].map((name) => {
    const [first = 0, last = 0] = [samples.slice(0, third), samples.slice(-third)].map((part) =>
      medianOf(part.map((sample) => sample.get(name) ?? 0)),
    )
    const grows = last > first * (1 + NOISE)
    if (grows) process.exitCode = 1
    return [name, formatNumber(first), formatNumber(last), grows ? 'grows' : '']
  })
  process.stdout.write(formatTable(title, [['', 'first third', 'last third', ''], ...rows], [0, 3]))
}
