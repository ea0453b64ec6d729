/**
 * Sends the largest requests of each operation to a manager with a large store, and measures how long
 * another caller waits meanwhile (docs/contributing/control-loops.md#the-budget-of-a-request). The ways
 * to grow a request are those of `test/guards/growths.ts`. Exits with status 1 if the caller waits for
 * more than a second, if a request is ended, or if the daemon ends.
 *
 * Options: `--only REGEX` for the operation and the dimension, `--services N`, and `--all` to print
 * each dimension.
 */
import { spawnSync } from 'node:child_process'
import { networkInterfaces } from 'node:os'
import { parseArgs } from 'node:util'
import { BODY_BYTES_MAX } from '../../api/body.ts'
import { defined } from '../../lib/assert.ts'
import { type Growth, listGrowths } from '../../test/guards/growths.ts'
import { newBenchFolder, startLoopback, stopLoopback } from '../cluster/loopback.ts'
import { drainManagers } from '../cluster/services.ts'
import { type SimulatedAgents, startAgents } from '../cluster/simulated-agents.ts'
import { formatTable } from '../report.ts'
import { LargeSwarm, withStackLabels } from './large-swarm.ts'
import { Meter, type Reading } from './meter.ts'

const WAIT_MS_MAX = 1_000
const AGENTS = { agents: 10, processes: 1, roundMs: 200, waitMs: 300_000, nice: 0 }
const SIZE_MAX = 1_000_000
/** The search for the largest valid size ends within this factor. */
const PRECISION = 1.25
const LIMIT = /(?:at most|more than|larger than|longer than|limit of|limit is) (\d[\d,]*)/
/** These operations come first. */
const FIRST = [/\/stacks\//, /\/services\//, /./]
/** So many of an operation's costliest dimensions are paired with each other, and with all reads. */
const PAIRED = 3
/** These would call other hosts, or take the node out of its swarm. */
const LEFT_OUT =
  /\/(?:auth|swarm\/(?:init|join)|reconnect|passes|registries|destinations|stored-backups|backup-schedule|follow)\b|ACME|ExternalCAs/

type Largest = { readonly growth: Growth; readonly size: number; readonly cpuMs: number }

export async function run(args: readonly string[]): Promise<void> {
  if (Object.keys(networkInterfaces()).some((name) => name !== 'lo')) return runWithoutNetwork()
  const { values } = parseArgs({
    args: [...args],
    options: {
      only: { type: 'string', default: '' },
      services: { type: 'string', default: '1000' },
      all: { type: 'boolean', default: false },
    },
  })
  const growths = listGrowths().filter(({ operation, name }) => {
    const text = `${operation} ${name}`
    return !LEFT_OUT.test(text) && new RegExp(values.only).test(text)
  })
  const rankOf = ({ operation }: Growth): number => FIRST.findIndex((each) => each.test(operation))
  growths.sort((a, b) => rankOf(a) - rankOf(b))
  const state = await startLoopback(newBenchFolder('largest'), 1)
  const meter = new Meter(defined(state.hosts[0], 'the manager'), values.all)
  let agents: SimulatedAgents | undefined
  try {
    await drainManagers(state)
    const swarm = new LargeSwarm(meter)
    await swarm.slowHeartbeats()
    agents = await startAgents(state, AGENTS)
    await swarm.fill(Number(values.services))
    for (const [operation, ways] of Map.groupBy(growths, (each) => each.operation)) {
      process.stdout.write(`${process.uptime().toFixed(0)} s: ${operation}, ${ways.length} ways\n`)
      await measureOperation(swarm, ways)
    }
  } finally {
    agents?.stop()
    stopLoopback(state)
    report(meter.readings)
  }
}

/** The requests are made up, so nothing that they cause may leave this machine. */
function runWithoutNetwork(): void {
  const script = ['sh', '-c', 'ip link set lo up && exec "$@"', 'sh', ...process.argv]
  const { status } = spawnSync('unshare', ['--map-root-user', '--net', ...script], {
    stdio: 'inherit',
  })
  process.exitCode = status ?? 1
}

async function measureOperation(swarm: LargeSwarm, growths: readonly Growth[]): Promise<void> {
  const found: Largest[] = []
  await swarm.slowHeartbeats()
  for (const growth of growths) found.push(await findLargest(swarm, growth))
  const costliest = found
    .filter(({ size }) => size > 1)
    .sort((a, b) => b.cpuMs - a.cpuMs)
    .slice(0, PAIRED)
  for (const [at, first] of costliest.entries()) {
    await swarm.try(first.growth, first.size, { readsAll: true })
    for (const second of costliest.slice(at + 1)) {
      const growth = pair(first, second)
      for (const percent of [100, 50, 25])
        if ((await swarm.try(growth, percent)).status < 400) break
    }
  }
}

/** The size of a pair is a percentage of the largest size of each half. */
function pair(first: Largest, second: Largest): Growth {
  const grow = (percent: number): unknown => {
    const sizeOf = ({ size }: Largest): number => Math.ceil((size * percent) / 100)
    return second.growth.grow(sizeOf(second), first.growth.grow(sizeOf(first)))
  }
  return { ...first.growth, name: `${first.growth.name} + ${second.growth.name}`, grow }
}

/** Begins with the largest body that the server reads. Size 0 means that no size is valid. */
async function findLargest(swarm: LargeSwarm, growth: Growth): Promise<Largest> {
  const sizeFor = newSizeEstimate(growth)
  let refused = Math.min(SIZE_MAX, sizeFor(BODY_BYTES_MAX))
  let largest: Largest = { growth, size: 0, cpuMs: 0 }
  let named: number[] = []
  for (let size = refused; ;) {
    const { status, text, totalCpuMs } = await swarm.try(growth, size)
    if (status < 400) largest = { growth, size, cpuMs: totalCpuMs }
    else refused = size
    if (refused <= Math.max(largest.size + 1, largest.size * PRECISION)) return largest
    // A refusal often names the limit, as a number of items or of bytes.
    const limit = Number(LIMIT.exec(text)?.[1]?.replaceAll(',', '') ?? 0)
    if (status >= 400 && limit > 0) {
      const guess = limit > 10_000 || /characters|bytes/.test(text) ? sizeFor(limit) : limit
      named = [guess, Math.floor(guess * PRECISION)]
    }
    const between = largest.size === 0 ? 1 : Math.ceil(Math.sqrt(largest.size * refused))
    size = named.find((each) => each > largest.size && each < refused) ?? between
    if (size >= refused) return largest
  }
}

/** Returns a function that estimates the size whose body has nearly so many bytes. */
function newSizeEstimate(growth: Growth): (bytes: number) => number {
  const lengthOf = (size: number): number =>
    JSON.stringify(withStackLabels(growth.grow(size))).length
  const eachAt = (size: number): number => (lengthOf(2 * size) - lengthOf(size)) / size
  const each = Math.max(1, eachAt(100))
  // Later items have longer numbers in their names.
  const digit = Math.max(0, each - eachAt(10))
  return (bytes) => {
    const moreDigits = Math.max(0, Math.floor(Math.log10(bytes / each)) - 2)
    return Math.floor((bytes * 0.95) / (each + digit * moreDigits))
  }
}

function report(readings: readonly Reading[]): void {
  const rows = [...Map.groupBy(readings, ({ operation }) => operation)].map(([operation, all]) => {
    const worst = all.reduce((a, b) => (b.waitCpuMs > a.waitCpuMs ? b : a))
    const most = (key: 'waitMs' | 'totalCpuMs'): string =>
      Math.max(...all.map((each) => each[key])).toFixed(0)
    const valid = all.filter(({ status }) => status < 400).length
    const figures = [most('waitMs'), worst.waitCpuMs.toFixed(0), most('totalCpuMs')]
    return [operation, `${all.length}`, `${valid}`, ...figures, worst.name]
  })
  const head = ['operation', 'sent', 'valid', 'wait', 'CPU in a wait', 'CPU in all', 'worst case']
  const failed = readings.filter(({ waitMs, isEnded }) => waitMs > WAIT_MS_MAX || isEnded)
  const title = "the longest wait of another caller, and the main thread's processor time, in ms"
  process.stdout.write(formatTable(title, [head, ...rows], [0, 6]))
  process.stdout.write(
    `${failed.length} of ${readings.length} requests were ended, or let the caller wait for over ${WAIT_MS_MAX} ms\n`,
  )
  if (failed.length > 0) process.exitCode = 1
}
