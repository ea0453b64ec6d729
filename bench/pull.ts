/**
 * Measures how long it takes to pull and unpack an image from a local registry. tsswarm's runtime
 * is compared with containerd's own client. Both start with an empty containerd.
 *
 * A second test kills the registry in the middle of a layer and restarts it a few seconds later.
 * The pull must resume without downloading any data twice.
 *
 * The benchmark needs root on Linux. Options: `--mb MEGABYTES --layers LAYERS --nice=-15`. `--nice`
 * helps on a busy machine.
 */
import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs, promisify } from 'node:util'
import { sleep, usesContainers } from '../deploy/quickstart/cluster.ts'
import { buildImage, busyboxLayer, imageFile, pushImage } from '../deploy/quickstart/image.ts'
import { type ImageHost, openImageHost } from '../test/e2e/image-host.ts'
import { raisePriority } from './cluster/priority.ts'
import { printFigures } from './report.ts'

const IMAGE = 'pull:1'
const KILLED_AT = 0.6
const AWAY_MS = 2_000
const forever = new AbortController().signal
const execute = promisify(execFile)

export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      mb: { type: 'string', default: '500' },
      layers: { type: 'string', default: '4' },
      nice: { type: 'string', default: '0' },
      /**
       * An internal option for the benchmark's child process, which only pushes the image. The push
       * runs in a separate process so that it does not affect the memory measurement.
       */
      'push-to': { type: 'string' },
    },
  })
  const pushTo = values['push-to']
  if (pushTo !== undefined) {
    process.stdout.write(String(await push(pushTo, Number(values.mb), Number(values.layers))))
    return
  }
  if (!usesContainers) throw new Error('containers need root on Linux')
  const nice = Number(values.nice)
  const host = await openImageHost()
  try {
    const registry = await host.startRegistry('bench')
    const pushing = ['pull', ...args, '--push-to', registry.address]
    const main = `${import.meta.dirname}/main.ts`
    const pushed = await execute(process.execPath, [main, ...pushing])
    const sizeBytes = Number(pushed.stdout)
    const client = await inNewHost(nice, (each) =>
      timeOf(() => pullByClient(each, registry.address)),
    )
    const memory = watchMemory()
    const own = await inNewHost(nice, (each) => timeOf(() => prepare(each, registry.address)))
    const peakBytes = memory.end()
    let sentBytes = 0
    let restarted: Promise<void> | undefined
    const counted = await host.startCounter(registry.address, (bytes) => {
      sentBytes = bytes
      if (bytes < sizeBytes * KILLED_AT || restarted !== undefined) return
      registry.kill()
      restarted = sleep(AWAY_MS).then(() => registry.restart())
    })
    const resumed = await inNewHost(nice, (each) => timeOf(() => prepare(each, counted)))
    if (restarted === undefined) throw new Error('the registry was not killed')
    printFigures(`an image of ${values.mb} MB in ${values.layers} layers, pulled and unpacked`, [
      { name: 'tsswarm', unit: 'ms', samples: [own], reference: client },
      { name: 'killed at 60 %, away for 2 s', unit: 'ms', samples: [resumed] },
      {
        name: 'bytes fetched despite the interruption',
        unit: '%',
        samples: [(sentBytes / sizeBytes) * 100],
      },
      { name: 'memory growth of the puller', unit: 'MB', samples: [peakBytes / 1e6] },
    ])
  } finally {
    await host.close()
  }
}

/** Pushes an image filled with incompressible random data. Returns its download size in bytes. */
async function push(registry: string, megabytes: number, layers: number): Promise<number> {
  const noise = Array.from({ length: layers }, (_, at) => [
    imageFile(`noise-${at}`, randomBytes((megabytes * 1e6) / layers)),
  ])
  const image = buildImage({
    name: IMAGE,
    layers: [busyboxLayer(), ...noise],
    config: { Cmd: ['true'] },
  })
  await pushImage(`http://${registry}`, image)
  return [...image.blobs.values()].reduce((sum, blob) => sum + blob.length, 0)
}

async function inNewHost<T>(nice: number, use: (host: ImageHost) => Promise<T>): Promise<T> {
  const host = await openImageHost()
  const { keeper, paths } = host.world
  const containerd = JSON.parse(readFileSync(join(paths.runDirectory, 'containerd.json'), 'utf8'))
  raisePriority(nice, [process.pid, await keeper.pid(), Number(containerd.pid)])
  try {
    return await use(host)
  } finally {
    await host.close()
  }
}

function prepare(host: ImageHost, registry: string): Promise<void> {
  return host.withRuntime({}, async (runtime) => {
    const task = host.newTask(`${registry}/${IMAGE}`)
    await runtime.prepare(task, forever)
    await runtime.remove(task.id)
  })
}

async function pullByClient(host: ImageHost, registry: string): Promise<void> {
  const address = ['--address', host.world.paths.containerdSocket]
  const pull = ['images', 'pull', '--plain-http', `${registry}/${IMAGE}`]
  // `ctr` prints its progress over and over, which could exceed the default output limit. The limit
  // is therefore turned off.
  await execute('ctr', [...address, '--namespace', 'tsswarm', ...pull], { maxBuffer: Infinity })
}

async function timeOf(work: () => Promise<void>): Promise<number> {
  const start = performance.now()
  await work()
  return performance.now() - start
}

/**
 * Starts sampling this process's memory use. `end` returns the peak growth since the start, in
 * bytes. Modules that are loaded in between count too.
 */
function watchMemory(): { end(): number } {
  const before = process.memoryUsage.rss()
  let peak = before
  const timer = setInterval(() => {
    peak = Math.max(peak, process.memoryUsage.rss())
  }, 20)
  return {
    end: () => {
      clearInterval(timer)
      return peak - before
    },
  }
}
