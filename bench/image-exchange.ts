/**
 * Measures how fast five workers pull the same image at once, with and without peer-to-peer image
 * sharing. It reports the time until all tasks are running, and how many times the registry serves
 * the image. It also reports CPU utilization, because all nodes share this machine's CPUs, which
 * can limit the speed.
 *
 * It needs root on Linux. Options: `--size 500` is the image size in MB, and `--link 1000` is the
 * registry's link speed in Mbit/s.
 */
import { execFileSync, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { cpus } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { type Host, usesContainers, waitFor } from '../deploy/quickstart/cluster.ts'
import { buildImage, busyboxLayer, imageFile, pushImage } from '../deploy/quickstart/image.ts'
import { type Cluster, openCluster } from '../test/e2e/cluster.ts'

const CLUSTER = 49
const WORKERS = 5
const LAYERS = 4
const PORT = 5_000
const WAIT_MS = 600_000
const COPIES_MAX = 1.3
const TIME_MAX = 0.6

export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      size: { type: 'string', default: '500' },
      link: { type: 'string', default: '1000' },
    },
  })
  if (!usesContainers) throw new Error('containers need root on Linux')
  const bytes = Number(values.size) * 1e6
  const pull = { image: newImage(bytes), bytes, link: `${values.link}mbit` }
  const alone = await measure('off', pull)
  const shared = await measure('on', pull)
  const ratio = shared.tookMs / alone.tookMs
  process.stdout.write(
    `${WORKERS} nodes pull ${values.size} MB through ${values.link} Mbit/s\n` +
      `without exchange: ${format(alone)}\nwith exchange:    ${format(shared)}\n` +
      `time: ${ratio.toFixed(2)} (must be at most ${TIME_MAX}), copies: at most ${COPIES_MAX}\n`,
  )
  if (shared.copies > COPIES_MAX || ratio > TIME_MAX) process.exitCode = 1
}

type Measured = { readonly tookMs: number; readonly copies: number; readonly busy: number }

function format({ tookMs, copies, busy }: Measured): string {
  return (
    `${(tookMs / 1_000).toFixed(1)} s, ${copies.toFixed(2)} copies left the registry, ` +
    `the processors were ${Math.round(100 * busy)} % busy`
  )
}

type Image = ReturnType<typeof buildImage>
type Pull = { readonly image: Image; readonly bytes: number; readonly link: string }

/** Builds an image filled with incompressible random data. */
function newImage(bytes: number): Image {
  const files = Array.from({ length: LAYERS }, (_, at) => [
    imageFile(`noise-${at}`, randomBytes(Math.round(bytes / LAYERS))),
  ])
  const config = { Cmd: ['sleep', '1000'] }
  return buildImage({ name: 'big:1', layers: [busyboxLayer(), ...files], config })
}

async function measure(exchange: 'on' | 'off', { image, bytes, link }: Pull): Promise<Measured> {
  const cluster = await openCluster(CLUSTER, {
    hosts: WORKERS + 1,
    managers: 1,
    flags: ['--image-exchange', exchange, '--insecure-registry', '198.18.0.0/15'],
  })
  const first = cluster.host(1)
  const registry = await startRegistry(cluster, first)
  try {
    await pushImage(`http://${first.address}:${PORT}`, image)
    const inside = ['-n', first.netns]
    execFileSync('tc', [
      ...[...inside, 'qdisc', 'add', 'dev', 'eth0', 'root', 'tbf', 'rate', link],
      ...['burst', '1mb', 'latency', '50ms'],
    ])
    const before = readSent(first)
    const busyBeforeMs = readBusyMs()
    const begunMs = performance.now()
    await cluster.call(first, 'POST', '/services/create', {
      Name: 'big',
      TaskTemplate: {
        ContainerSpec: { Image: `${first.address}:${PORT}/big:1@${image.manifest.digest}` },
        Placement: { Constraints: ['node.role==worker'] },
      },
      Mode: { Global: {} },
    })
    await waitFor('all tasks', WAIT_MS, async () => {
      const tasks = await cluster.listTasks(first, 'big').catch(() => [])
      return tasks.filter(({ state }) => state === 'running').length === WORKERS || undefined
    })
    const tookMs = performance.now() - begunMs
    const busy = (readBusyMs() - busyBeforeMs) / tookMs
    return { tookMs, copies: (readSent(first) - before) / bytes, busy }
  } finally {
    registry.kill('SIGKILL')
    cluster.close()
  }
}

async function startRegistry(cluster: Cluster, host: Host): Promise<ReturnType<typeof spawn>> {
  const { folder } = cluster.state.place
  const config = join(folder, 'registry.yml')
  writeFileSync(
    config,
    `version: 0.1
log: {level: error, accesslog: {disabled: true}}
storage: {filesystem: {rootdirectory: ${join(folder, 'registry')}}}
http: {addr: "0.0.0.0:${PORT}", secret: s}
`,
  )
  const command = [`--net=/run/netns/${host.netns}`, '--', 'docker-registry', 'serve', config]
  const child = spawn('nsenter', command, { stdio: 'ignore' })
  await waitFor('the registry', WAIT_MS, async () => {
    const answer = await fetch(`http://${host.address}:${PORT}/v2/`).catch(() => undefined)
    return answer === undefined ? undefined : true
  })
  return child
}

/** Returns the CPU time used since boot, in milliseconds, averaged over this machine's CPUs. */
function readBusyMs(): number {
  const all = cpus().map(({ times }) => times.user + times.nice + times.sys + times.irq)
  return all.reduce((sum, ms) => sum + ms, 0) / all.length
}

function readSent({ netns }: Host): number {
  const path = '/proc/net/dev'
  const table = execFileSync('nsenter', [`--net=/run/netns/${netns}`, 'cat', path], {
    encoding: 'utf8',
  })
  const [, counters = ''] = /^\s*eth0:(.*)$/m.exec(table) ?? []
  return Number(counters.trim().split(/\s+/)[8])
}
