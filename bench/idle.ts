/**
 * Measures an idle three-manager cluster: the memory usage of each host's daemon and keeper (the
 * daemon's helper process), and how long `tsswarm node ls` takes, including startup. As root on
 * Linux, the hosts run containerd. Otherwise, tasks are plain processes and there is no keeper.
 * Options: `--runs N --settle SECONDS --nice=-10`.
 */
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { parseArgs } from 'node:util'
import {
  type Host,
  newState,
  removeAll,
  type State,
  sleep,
  startDaemon,
  TSSWARM,
  usesContainers,
} from '../deploy/quickstart/cluster.ts'
import { findProcesses } from '../deploy/quickstart/processes.ts'
import { form, newBenchFolder, startLoopback, stopLoopback } from './cluster/loopback.ts'
import { raisePriority } from './cluster/priority.ts'
import { elapsedMs, printFigures } from './report.ts'

const MANAGERS = 3

export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      runs: { type: 'string', default: '20' },
      settle: { type: 'string', default: '30' },
      nice: { type: 'string', default: '0' },
    },
  })
  const folder = newBenchFolder('idle')
  const place = { folder, net: { prefix: 'tsbi', number: 95 } }
  const state = usesContainers
    ? newState(place, { hosts: MANAGERS, managers: MANAGERS })
    : await startLoopback(folder, MANAGERS)
  try {
    if (usesContainers) {
      await Promise.all(state.hosts.map((host) => startDaemon(state, host)))
      await form(state)
    }
    await sleep(Number(values.settle) * 1_000)
    const daemons = state.hosts.map((host) => residentMb(host.pid))
    const keepers = listKeepers(state).map(residentMb)
    raisePriority(Number(values.nice), [process.pid, ...state.hosts.map((host) => host.pid)])
    const [first] = state.hosts
    const lists = first === undefined ? [] : timeNodeLs(first, Number(values.runs))
    printFigures('three managers with nothing to do', [
      { name: 'daemon, resident', unit: 'MB', samples: daemons },
      ...(keepers.length === 0 ? [] : [{ name: 'keeper, resident', unit: 'MB', samples: keepers }]),
      { name: 'tsswarm node ls', unit: 'ms', samples: lists },
    ])
  } finally {
    if (usesContainers) removeAll(place)
    else stopLoopback(state)
  }
}

function timeNodeLs(host: Host, runs: number): readonly number[] {
  const env = { ...process.env, TSSWARM_HOST: `unix://${host.socket}` }
  const list = (): void => {
    execFileSync(TSSWARM, ['node', 'ls'], { env, stdio: ['ignore', 'ignore', 'inherit'] })
  }
  list()
  return Array.from({ length: runs }, () => elapsedMs(list))
}

/**
 * Returns the PIDs of the keepers (the daemons' helper processes), without the shells that launched
 * them.
 */
function listKeepers(state: State): readonly number[] {
  return findProcesses(state.hosts.map((host) => host.stateDirectory)).filter((pid) => {
    const [node = '', ...args] = commandOf(pid)
    return node.endsWith('/node') && args.some((word) => /\/keeper\/.*main\.[jt]s$/.test(word))
  })
}

function commandOf(pid: number): readonly string[] {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0')
  } catch {
    return []
  }
}

function residentMb(pid: number): number {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8')
  return Number(/^VmRSS:\s+(\d+) kB$/m.exec(status)?.[1] ?? Number.NaN) / 1024
}
