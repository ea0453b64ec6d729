/**
 * Compares the replicated writes of three tsswarm managers with those of three etcd members. Both
 * systems use the same disk, the same load generator and values of 1 KB. The benchmark runs several
 * rounds and alternates between the systems, so that background load affects both.
 *
 * For 1, 16, 64 and 256 clients, it reports writes per second, latency, and the ratios between the
 * systems. Each result is the median over all rounds.
 *
 * Options: `--seconds N --rounds N --clients 1,16 --only tsswarm|etcd --nice=-10 --beside CHECKOUT`.
 * `--nice` helps on a busy machine. `--beside` adds the managers of another checkout.
 */
import { parseArgs } from 'node:util'
import { sleep } from '../deploy/quickstart/cluster.ts'
import { removeFolder } from '../deploy/quickstart/processes.ts'
import { AFTER_START_MS } from '../manager/store/runner.ts'
import { startEtcd } from './cluster/etcd.ts'
import {
  findLeader,
  newBenchFolder,
  startLoopback,
  startLoopbackOf,
  stopLoopback,
} from './cluster/loopback.ts'
import { raisePriority } from './cluster/priority.ts'
import { type LoadOrder, type LoadResult, runLoad } from './load/order.ts'
import { medianOf } from './report.ts'

const MEMBERS = 3
const WARM_UP_CLIENTS = 64
const WARM_UP_SECONDS = 5

type Side = Pick<LoadOrder, 'kind' | 'target'> & { readonly name: string }

export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      seconds: { type: 'string', default: '3' },
      rounds: { type: 'string', default: '3' },
      clients: { type: 'string', default: '1,16,64,256' },
      only: { type: 'string' },
      beside: { type: 'string' },
      nice: { type: 'string', default: '0' },
    },
  })
  const clients = values.clients.split(',').map(Number)
  const folder = newBenchFolder('write')
  const state = values.only === 'etcd' ? undefined : await startLoopback(folder, MEMBERS)
  const other = values.beside
    ? await startLoopbackOf(values.beside, newBenchFolder('beside'), MEMBERS)
    : undefined
  const etcd = values.only === 'tsswarm' ? undefined : await startEtcd(folder, MEMBERS)
  raisePriority(Number(values.nice), [
    process.pid,
    ...[state, other].flatMap((each) => each?.hosts ?? []).map((host) => host.pid),
    ...(etcd?.pids ?? []),
  ])
  try {
    const sides: Side[] = []
    for (const [name, each] of Object.entries({ tsswarm: state, beside: other })) {
      const first = each?.hosts[0]
      if (each === undefined || first === undefined) continue
      const leader = await findLeader(each, first)
      sides.push({ name, kind: 'tsswarm', target: (leader ?? first).socket })
    }
    if (etcd !== undefined)
      sides.push({ name: 'etcd', kind: 'etcd', target: await etcd.findLeader() })
    else if (values.only !== 'tsswarm')
      process.stdout.write('etcd is not installed (apt-get install etcd-server): no comparison\n')
    // The time limits of a new leader slow it down.
    await sleep(AFTER_START_MS)
    await measure(sides, clients, {
      seconds: Number(values.seconds),
      rounds: Number(values.rounds),
    })
  } finally {
    etcd?.stop()
    for (const each of [state, other]) if (each !== undefined) stopLoopback(each)
    removeFolder(folder)
  }
}

async function measure(
  sides: readonly Side[],
  clients: readonly number[],
  { seconds, rounds }: { readonly seconds: number; readonly rounds: number },
): Promise<void> {
  // Warm up tsswarm and etcd with unmeasured load first, so that they behave like clusters that
  // have been running for a while.
  for (const side of sides)
    await runLoad({ ...side, clients: WARM_UP_CLIENTS, seconds: WARM_UP_SECONDS, prefix: 'warm' })
  print(['clients', 'who', 'writes/s', 'p50 ms', 'p99 ms', 'failed', 'generator', 'ratio'])
  for (const count of clients) {
    const results = new Map<Side, LoadResult[]>(sides.map((side) => [side, []]))
    for (let round = 0; round < rounds; round++)
      for (const [side, list] of results)
        list.push(await runLoad({ ...side, clients: count, seconds, prefix: `w${count}x${round}` }))
    const rates = sides.map((side) => medianOf((results.get(side) ?? []).map(rateOf)))
    for (const [at, side] of sides.entries()) {
      const list = results.get(side) ?? []
      const median = (pick: (result: LoadResult) => number): number => medianOf(list.map(pick))
      const other = at < sides.length - 1 ? rates.at(-1) : undefined
      print([
        String(count),
        side.name,
        (rates[at] ?? 0).toFixed(0),
        median((result) => result.p50Ms).toFixed(2),
        median((result) => result.p99Ms).toFixed(2),
        String(list.reduce((sum, result) => sum + result.failures, 0)),
        `${(median((result) => result.cpuShare) * 100).toFixed(0)} %`,
        other === undefined ? '' : `${((rates[at] ?? 0) / other).toFixed(2)}×`,
      ])
    }
  }
}

function rateOf(result: LoadResult): number {
  return result.writes / result.seconds
}

function print(cells: readonly string[]): void {
  const widths = [7, 8, 9, 8, 8, 7, 9, 7]
  const line = cells.map((cell, at) => cell.padStart(widths[at] ?? 0)).join('  ')
  process.stdout.write(`${line}\n`)
}
