/**
 * Measures how long a daemon takes to pull and unpack an image from a registry on its own host,
 * beside containerd's client `ctr`. They take turns, and each pull starts with an empty store. The CPU
 * time is that of the client and containerd together.
 *
 * The benchmark needs root on Linux. Options: `--mb MEGABYTES --layers N --rounds N`.
 */
import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { readdirSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs, promisify } from 'node:util'
import { callApi } from '../deploy/quickstart/api.ts'
import { type Host, usesContainers, waitFor } from '../deploy/quickstart/cluster.ts'
import { buildImage, busyboxLayer, imageFile, pushImage } from '../deploy/quickstart/image.ts'
import { findContainerdPid } from '../node/keeper/containerd.ts'
import { openHostPaths } from '../node/keeper/host-paths.ts'
import { type Cluster, openCluster } from '../test/e2e/cluster.ts'
import { inNamespace } from '../test/e2e/namespaces.ts'
import { cpuTimeOf, peakMb, resetPeak, residentMb, waitedCpuMs } from './cluster/processes.ts'
import { medianOf, printFigures } from './report.ts'

const CLUSTER = 7
const PORT = 5_000
const IMAGE = `127.0.0.1:${PORT}/pull:1`
const WAIT_MS = 120_000
const execute = promisify(execFile)

/** Both times are in milliseconds. */
type Cost = { readonly time: number; readonly 'CPU time': number }

export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      mb: { type: 'string', default: '500' },
      layers: { type: 'string', default: '4' },
      rounds: { type: 'string', default: '5' },
    },
  })
  if (!usesContainers) throw new Error('containers need root on Linux')
  const cluster = await openCluster(CLUSTER, { hosts: 1, managers: 1 })
  const host = cluster.host(1)
  const registry = inNamespace(host.netns, 'docker-registry', 'serve', writeConfig(cluster))
  try {
    await push(`http://${host.address}:${PORT}`, Number(values.mb), Number(values.layers))
    const { containerdSocket } = openHostPaths(host.stateDirectory)
    // `ctr` prints its progress over and over, which could exceed the default limit of the output.
    const ctr = (...words: readonly string[]): Promise<unknown> =>
      execute(
        'nsenter',
        [
          `--net=/run/netns/${host.netns}`,
          'ctr',
          '--address',
          containerdSocket,
          'images',
          ...words,
        ],
        { maxBuffer: Infinity },
      )
    const [peer, own]: [Cost[], Cost[]] = [[], []]
    const idleMb = residentMb(host.pid)
    resetPeak(host.pid)
    for (let round = 0; round < Number(values.rounds); round++) {
      peer.push(await measure(host, process.pid, () => ctr('pull', '--plain-http', IMAGE)))
      await ctr('rm', '--sync', IMAGE)
      own.push(await measure(host, host.pid, () => pull(cluster, host)))
      await cluster.call(host, 'DELETE', `/images/${IMAGE}`)
    }
    printFigures(`${values.mb} MB in ${values.layers} layers, with ctr as the reference`, [
      ...(['time', 'CPU time'] as const).map((name) => ({
        name,
        unit: 'ms',
        samples: own.map((cost) => cost[name]),
        reference: medianOf(peer.map((cost) => cost[name])),
      })),
      { name: 'growth of the daemon', unit: 'MB', samples: [peakMb(host.pid) - idleMb] },
    ])
  } finally {
    registry.kill()
    cluster.close()
  }
}

function writeConfig({ state }: Cluster): string {
  const path = join(state.place.folder, 'registry.yml')
  const config = {
    version: '0.1',
    log: { level: 'error', accesslog: { disabled: true } },
    storage: { filesystem: { rootdirectory: join(state.place.folder, 'registry') } },
    http: { addr: `:${PORT}`, secret: 'bench' },
  }
  writeFileSync(path, JSON.stringify(config))
  return path
}

/** Pushes an image of random data, which no compression makes smaller. */
async function push(registry: string, megabytes: number, layers: number): Promise<void> {
  const noise = Array.from({ length: layers }, (_, at) => [
    imageFile(`noise-${at}`, randomBytes((megabytes * 1e6) / layers)),
  ])
  await waitFor('the registry', WAIT_MS, () => fetch(`${registry}/v2/`).catch(() => undefined))
  const config = { Cmd: ['true'] }
  await pushImage(
    registry,
    buildImage({ name: 'pull:1', layers: [busyboxLayer(), ...noise], config }),
  )
}

async function pull(cluster: Cluster, host: Host): Promise<void> {
  const path = `/images/create?fromImage=${IMAGE}`
  await callApi({ socket: host.socket, method: 'POST', path, timeoutMs: WAIT_MS })
  await cluster.call(host, 'GET', `/images/${IMAGE}/json`)
}

/** `client` is the process that pulls, or whose child does. */
async function measure(host: Host, client: number, work: () => Promise<unknown>): Promise<Cost> {
  const paths = openHostPaths(host.stateDirectory)
  const blobs = join(paths.containerdRoot, 'io.containerd.content.v1.content/blobs/sha256')
  const isLarge = (name: string): boolean =>
    (statSync(join(blobs, name), { throwIfNoEntry: false })?.size ?? 0) > 5e6
  await waitFor(
    'an empty store',
    WAIT_MS,
    async () => !readdirSync(blobs).some(isLarge) || undefined,
  )
  // The writes of one side must not slow down the other.
  await execute('sync')
  const pids = [client, findContainerdPid(paths)]
  const readCpuMs = (): number =>
    pids.reduce((sum, pid) => sum + cpuTimeOf(pid).allMs + waitedCpuMs(pid), 0)
  const [startMs, cpuMs] = [performance.now(), readCpuMs()]
  await work()
  return { time: performance.now() - startMs, 'CPU time': readCpuMs() - cpuMs }
}
