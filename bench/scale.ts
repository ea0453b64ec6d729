/**
 * Checks that time and memory grow about linearly with the input. Each case runs at a tenth of its
 * size and then at its full size, each time against a new daemon. For each step, the table shows the
 * elapsed time, the daemon's CPU time, and the daemon's peak memory above that of the idle daemon.
 * A ratio of 10 is linear growth.
 *
 * It creates its own simulated host and needs root on Linux. The arguments name the cases to run,
 * and all run by default. `--share 0.5` halves both sizes.
 */
import { parseArgs } from 'node:util'
import {
  newState,
  type QuickstartLocation,
  removeAll,
  startDaemon,
  usesContainers,
} from '../deploy/quickstart/cluster.ts'
import { defined } from '../lib/assert.ts'
import { form, newBenchFolder } from './cluster/loopback.ts'
import { cpuTimeOf, peakMb, resetPeak, residentMb } from './cluster/processes.ts'
import { formatNumber, formatTable } from './report.ts'
import { context } from './scale/context.ts'
import { logLine, logStreams } from './scale/logs.ts'
import { services } from './scale/services.ts'
import type { Case, Trial } from './scale/trial.ts'

const CASES: Readonly<Record<string, Case>> = {
  services,
  context,
  'log-line': logLine,
  'log-streams': logStreams,
}
const COLUMNS = ['time s', 'CPU s', 'peak MB']

/** The values of `COLUMNS`, by the name of the step. */
type Costs = ReadonlyMap<string, readonly number[]>

export async function run(args: readonly string[]): Promise<void> {
  const { values, positionals } = parseArgs({
    args: [...args],
    allowPositionals: true,
    options: { share: { type: 'string', default: '1' } },
  })
  if (!usesContainers) throw new Error('containers need root on Linux')
  for (const name of positionals.length > 0 ? positionals : Object.keys(CASES)) {
    const chosen = CASES[name]
    if (chosen === undefined)
      throw new Error(`there is no case ${name}: use ${Object.keys(CASES).join(', ')}`)
    const tenth = Math.ceil((chosen.size * Number(values.share)) / 10)
    const [small, large] = [await measure(chosen, tenth), await measure(chosen, 10 * tenth)]
    process.stdout.write(formatGrowth(`${tenth} and ${10 * tenth} ${chosen.unit}`, small, large))
  }
}

async function measure(chosen: Case, size: number): Promise<Costs> {
  const place: QuickstartLocation = {
    folder: newBenchFolder('scale'),
    net: { prefix: 'tsbg', number: 89 },
  }
  try {
    const state = newState(place, { hosts: 1, managers: 1 })
    const host = defined(state.hosts[0], 'the state has one host')
    await startDaemon(state, host)
    await form(state)
    const idleMb = residentMb(host.pid)
    const costs = new Map<string, readonly number[]>()
    const step: Trial['step'] = async (name, work) => {
      const { pid } = host
      resetPeak(pid)
      const [startMs, startCpuMs] = [performance.now(), cpuTimeOf(pid).allMs]
      await work()
      // A step that restarts the daemon is charged with the CPU time of the new process.
      const cpuMs = cpuTimeOf(host.pid).allMs - (host.pid === pid ? startCpuMs : 0)
      const passedMs = performance.now() - startMs
      costs.set(name, [passedMs / 1_000, cpuMs / 1_000, Math.max(0, peakMb(host.pid) - idleMb)])
      process.stderr.write(`${size} ${chosen.unit}: ${name} took ${Math.round(passedMs)} ms\n`)
    }
    await chosen.run({ state, host, size, step })
    return costs
  } finally {
    removeAll(place)
  }
}

function formatGrowth(title: string, small: Costs, large: Costs): string {
  const head = ['', ...COLUMNS.flatMap((column) => [`  ${column}`, 'full', 'ratio'])]
  const rows = [...small].map(([name, costs]) => [
    name,
    ...costs.flatMap((cost, at) => {
      const full = large.get(name)?.[at] ?? Number.NaN
      return [cost, full, full / cost].map(formatNumber)
    }),
  ])
  return `${formatTable(title, [head, ...rows], [0])}\n`
}
