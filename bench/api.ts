/**
 * Measures how fast services are created over HTTP. The services have no tasks, so only the API is
 * measured. It compares three clusters: tsswarm with one manager, tsswarm with three, and Docker
 * Swarm with one. Each is tested with 1, 8 and 32 clients, on the same disk and with the same load
 * generator. The clusters take turns, so that background load affects them equally. The results are
 * the medians of the rounds.
 *
 * Options: `--seconds N --rounds N --clients 1,8 --managers 1,3 --nice=-10 --beside CHECKOUT`.
 * `--beside` adds the managers of another checkout.
 */
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { type State, sleep } from '../deploy/quickstart/cluster.ts'
import { removeFolder } from '../deploy/quickstart/processes.ts'
import { AFTER_START_MS } from '../manager/store/runner.ts'
import { startDockerEngine } from './cluster/docker-engine.ts'
import {
  findLeader,
  newBenchFolder,
  startLoopback,
  startLoopbackOf,
  stopLoopback,
} from './cluster/loopback.ts'
import { raisePriority } from './cluster/priority.ts'
import { type LoadResult, runLoad } from './load/order.ts'
import { medianOf } from './report.ts'

const WARM_UP_SECONDS = 3
const MUST_RATIO = 1

type Side = { readonly name: string; readonly target: string; readonly pids: readonly number[] }

export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      seconds: { type: 'string', default: '3' },
      rounds: { type: 'string', default: '3' },
      clients: { type: 'string', default: '1,8,32' },
      managers: { type: 'string', default: '1,3' },
      beside: { type: 'string' },
      nice: { type: 'string', default: '0' },
    },
  })
  const folder = newBenchFolder('api')
  const clusters: State[] = []
  const engine = await startDockerEngine(folder)
  try {
    const sides: Side[] = []
    const checkouts = values.beside ? ['', values.beside] : ['']
    const plans = values.managers
      .split(',')
      .flatMap((managers) => checkouts.map((checkout) => [checkout, Number(managers)] as const))
    for (const [at, [checkout, managers]] of plans.entries()) {
      const place = join(folder, `c${at}`)
      mkdirSync(place)
      const state = await (checkout
        ? startLoopbackOf(checkout, place, managers)
        : startLoopback(place, managers))
      clusters.push(state)
      const [first] = state.hosts
      const leader = first && (await findLeader(state, first))
      if (leader === undefined) throw new Error('no manager leads')
      const name = `${checkout ? 'beside' : 'tsswarm'}, ${managers}`
      sides.push({ name, target: leader.socket, pids: state.hosts.map(({ pid }) => pid) })
    }
    if (engine !== undefined)
      sides.push({ name: 'docker, 1', target: engine.socket, pids: [engine.pid] })
    else process.stdout.write('no Docker Engine (apt-get install docker.io, as root)\n')
    raisePriority(Number(values.nice), [process.pid, ...sides.flatMap(({ pids }) => pids)])
    // The time limits of a new leader slow it down.
    await sleep(AFTER_START_MS)
    await measure(sides, values.clients.split(',').map(Number), {
      seconds: Number(values.seconds),
      rounds: Number(values.rounds),
    })
  } finally {
    for (const state of clusters) stopLoopback(state)
    await engine?.stop()
    removeFolder(folder)
  }
}

async function measure(
  sides: readonly Side[],
  clients: readonly number[],
  { seconds, rounds }: { readonly seconds: number; readonly rounds: number },
): Promise<void> {
  const load = (side: Side, count: number, prefix: string): Promise<LoadResult> =>
    runLoad({ kind: 'services', target: side.target, clients: count, seconds, prefix })
  for (const { target } of sides)
    await runLoad({
      kind: 'services',
      target,
      clients: Math.max(...clients),
      prefix: 'warm',
      seconds: WARM_UP_SECONDS,
    })
  process.stdout.write(`must at the most clients: ${MUST_RATIO.toFixed(1)} × Docker's rate\n`)
  print(['clients', 'managers', 'services/s', 'p50 ms', 'p99 ms', 'failed', 'ratio'])
  for (const count of clients) {
    const results = new Map<Side, LoadResult[]>(sides.map((side) => [side, []]))
    for (let round = 0; round < rounds; round++)
      for (const [side, list] of results) list.push(await load(side, count, `c${count}r${round}`))
    const rateOf = (side: Side): number =>
      medianOf((results.get(side) ?? []).map((result) => result.writes / result.seconds))
    const docker = sides.find(({ name }) => name.startsWith('docker'))
    for (const [side, list] of results)
      print([
        ...[String(count), side.name, rateOf(side).toFixed(0)],
        medianOf(list.map(({ p50Ms }) => p50Ms)).toFixed(2),
        medianOf(list.map(({ p99Ms }) => p99Ms)).toFixed(2),
        String(list.reduce((sum, { failures }) => sum + failures, 0)),
        docker === undefined || docker === side
          ? ''
          : `${(rateOf(side) / rateOf(docker)).toFixed(2)}×`,
      ])
  }
}

function print(cells: readonly string[]): void {
  const widths = [7, 10, 10, 8, 8, 6, 7]
  process.stdout.write(`${cells.map((cell, at) => cell.padStart(widths[at] ?? 0)).join('  ')}\n`)
}
