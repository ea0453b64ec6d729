/**
 * Benchmarks overlay networks with the production code on two simulated hosts, in two parts:
 * 1. It compares five paths to a task: the service's virtual IP, the task's own address, an
 *    encrypted network, a plain VXLAN link and a published port. It measures TCP throughput, round
 *    trips and new connections. The runs are interleaved, so that background load affects all paths
 *    equally.
 * 2. It changes one task on the second host, and measures how long the first host takes to apply
 *    the change. The first host has 200 tasks on 10 networks.
 *
 * It needs root on Linux, iperf3, python3 and WireGuard. Options: `--rounds N` (measurements per
 * path), `--seconds S` (duration of each part of a measurement), `--changes N` (task changes),
 * `--nice=-15`.
 */
import { rmSync } from 'node:fs'
import { parseArgs } from 'node:util'
import { closeHosts, openHosts } from '../test/e2e/told-hosts.ts'
import { newBenchFolder } from './cluster/loopback.ts'
import { raisePriority } from './cluster/priority.ts'
import { measurePath, type Path, type Sample, serveLoad } from './network/load.ts'
import { openPaths, type Paths } from './network/paths.ts'
import { timeChanges } from './network/tables.ts'
import { type Figure, medianOf, printFigures } from './report.ts'

const NET = { prefix: 'tsb', number: 95 }
const MUST_THROUGHPUT = 0.95
const MUST_LATENCY = 1.1
const MUST_CHANGE_MS = 200

export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      rounds: { type: 'string', default: '7' },
      seconds: { type: 'string', default: '2' },
      changes: { type: 'string', default: '30' },
      nice: { type: 'string', default: '0' },
    },
  })
  const folder = newBenchFolder('network')
  // Child processes that the benchmark starts later inherit this priority.
  raisePriority(Number(values.nice), [process.pid])
  const hosts = await openHosts(NET, folder, 2)
  try {
    const [near, far] = hosts
    if (near === undefined || far === undefined) return
    const paths = await openPaths(NET, [near, far])
    await comparePaths(paths, Number(values.rounds), Number(values.seconds))
    const times = await timeChanges([near, far], Number(values.changes))
    printFigures('200 tasks on 10 networks, a task elsewhere stops serving', [
      {
        name: 'until all tables are updated',
        unit: 'ms',
        samples: times,
        reference: MUST_CHANGE_MS,
      },
    ])
    if (medianOf(times) > MUST_CHANGE_MS) process.exitCode = 1
  } finally {
    await closeHosts(NET, hosts)
    rmSync(folder, { recursive: true, force: true })
  }
}

async function comparePaths(paths: Paths, rounds: number, seconds: number): Promise<void> {
  const { virtual, direct, encrypted, plain, published } = paths
  const samples = new Map<Path, Sample[]>(
    [virtual, direct, encrypted, plain, published].map((path) => [path, []]),
  )
  const servers = (await Promise.all(paths.servers.map(serveLoad))).flat()
  try {
    for (let round = 0; round < rounds; round++)
      for (const [path, own] of samples) own.push(await measurePath(path, seconds))
  } finally {
    for (const server of servers) server.kill('SIGKILL')
  }
  const list = (unit: string, key: keyof Sample): readonly Figure[] =>
    [...samples].map(([{ name }, own]) => ({ name, unit, samples: own.map((each) => each[key]) }))
  printFigures('one TCP stream', list('Gb/s', 'gigabits'))
  printFigures('round trip of 64 bytes, median', list('µs', 'p50Us'))
  printFigures('round trip of 64 bytes, p99', list('µs', 'p99Us'))
  printFigures('new connections, one after another', list('/s', 'connections'))

  const ratioOf = (key: keyof Sample): number => {
    const [own = Number.NaN, reference = Number.NaN] = [virtual, direct].map((path) =>
      medianOf((samples.get(path) ?? []).map((each) => each[key])),
    )
    return own / reference
  }
  const [throughput, latency] = [ratioOf('gigabits'), ratioOf('p50Us')]
  process.stdout.write(
    `virtual IP / direct address: throughput ${(throughput * 100).toFixed(1)} % (at least 95), round trip ${latency.toFixed(2)} × (at most 1.10)\n\n`,
  )
  if (!(throughput >= MUST_THROUGHPUT && latency <= MUST_LATENCY)) process.exitCode = 1
}
