/**
 * Measures an idle three-manager cluster: the memory usage of each host's daemon and keeper (the
 * daemon's helper process), and how long an installed `tsswarm node ls` takes beside `node -e 0`. As root on
 * Linux, the hosts run containerd. Otherwise, tasks are plain processes and there is no keeper.
 * Options: `--runs N --settle SECONDS --nice=-10`.
 */
import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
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
import { unpackOwnArchive } from '../test/e2e/release-archive.ts'
import { form, newBenchFolder, startLoopback, stopLoopback } from './cluster/loopback.ts'
import { raisePriority } from './cluster/priority.ts'
import { residentMb } from './cluster/processes.ts'
import { elapsedMs, type Figure, printFigures } from './report.ts'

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
    const together = daemons.map((each, at) => each + (keepers[at] ?? 0))
    raisePriority(Number(values.nice), [process.pid, ...state.hosts.map((host) => host.pid)])
    const [first] = state.hosts
    const lists = first === undefined ? [] : await timeNodeLs(first, folder, Number(values.runs))
    printFigures('three managers with nothing to do', [
      { name: 'daemon, resident', unit: 'MB', samples: daemons },
      ...(keepers.length === 0 ? [] : [{ name: 'keeper, resident', unit: 'MB', samples: keepers }]),
      { name: 'both, with shared pages twice', unit: 'MB', samples: together },
      ...lists,
    ])
  } finally {
    if (usesContainers) removeAll(place)
    else stopLoopback(state)
  }
}

/** A checkout's launcher also looks for changed sources, so it is timed apart from a release. */
async function timeNodeLs(host: Host, folder: string, runs: number): Promise<readonly Figure[]> {
  const release = await unpackOwnArchive(folder)
  mkdirSync(join(release, 'compiled'))
  const env = { ...process.env, TSSWARM_HOST: `unix://${host.socket}` }
  const time = (program: string, ...args: readonly string[]): number =>
    elapsedMs(() => execFileSync(program, args, { env }))
  const rounds = Array.from({ length: runs + 1 }, () => ({
    node: time(join(release, 'bin', 'node'), '-e', '0'),
    installed: time(join(release, 'bin', 'tsswarm'), 'node', 'ls'),
    checkout: time(TSSWARM, 'node', 'ls'),
  })).slice(1)
  return (['installed', 'checkout'] as const).map((name) => ({
    name: `node ls, ${name}, beside node -e 0`,
    unit: '× as long',
    samples: rounds.map((round) => round[name] / round.node),
  }))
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
