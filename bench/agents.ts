/**
 * Measures a cluster with many idle agents, before and after it loses its leader. Three managers
 * run as daemons on loopback. The agents run in other processes, each with its own certificate,
 * connection and session.
 *
 * Once all tasks are running, the benchmark measures each manager's idle CPU and memory usage. Then
 * it kills the leader, so the agents connected to it must reconnect to the other managers. No
 * agent's node may be marked down during the failover or for some time afterward.
 *
 * With `--starve SECONDS`, the leader lives. Instead, busy loops take nearly all CPU time for that
 * long, so that the agents lose their sessions. A few of the loops keep running during the recovery.
 *
 * Options: `--agents N --tasks N --services N --processes N --steady SECONDS --after SECONDS
 * --starve SECONDS --nice=-10`.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { parseArgs } from 'node:util'
import { type Host, sleep, stopDaemon, waitFor } from '../deploy/quickstart/cluster.ts'
import { findLeader, newBenchFolder, startLoopback, stopLoopback } from './cluster/loopback.ts'
import { countLosses, watchLoss } from './cluster/lost-sessions.ts'
import { raisePriority } from './cluster/priority.ts'
import { cpuSince, cpuTimeOf, residentMb } from './cluster/processes.ts'
import { countRunning, createServices, drainManagers } from './cluster/services.ts'
import { type SimulatedAgents, startAgents } from './cluster/simulated-agents.ts'
import { printFigures } from './report.ts'

const MANAGERS = 3
/**
 * The time allowed for each agent to join the cluster. A join takes three TLS handshakes, a
 * certificate signing and a store write.
 */
const JOIN_MS_EACH = 500
const WAIT_MS = 600_000
/**
 * The polling interval for counting running tasks. It is long, because each request makes the
 * leader scan all tasks.
 */
const RUNNING_POLL_MS = 2_000
/**
 * How often each agent checks for due work, such as sending a heartbeat. The interval must be
 * shorter than the two-second heartbeat period, or heartbeats would be late.
 */
const ROUND_MS = 500
const MUST_CORES = 0.5
const MUST_MB = 1_024
const STARVING_LOOPS = 60
const LASTING_LOOPS = 3

export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      agents: { type: 'string', default: '5000' },
      tasks: { type: 'string', default: '50000' },
      services: { type: 'string', default: '500' },
      processes: { type: 'string', default: '4' },
      steady: { type: 'string', default: '60' },
      after: { type: 'string', default: '60' },
      starve: { type: 'string' },
      nice: { type: 'string', default: '0' },
    },
  })
  const count = Number(values.agents)
  const tasks = Number(values.tasks)
  // The file descriptor limit caps the number of agents. Each agent's connection uses one
  // descriptor in the agent's process and one in the manager's.
  process.stdout.write(`maximum number of file descriptors: ${descriptorsMax()}\n`)
  const folder = newBenchFolder('agents')
  const state = await startLoopback(folder, MANAGERS)
  let agents: SimulatedAgents | undefined
  let loops: readonly ChildProcess[] = []
  try {
    await drainManagers(state)
    raisePriority(Number(values.nice), [process.pid, ...state.hosts.map(({ pid }) => pid)])
    const joinFrom = performance.now()
    agents = await startAgents(state, {
      agents: count,
      processes: Number(values.processes),
      roundMs: ROUND_MS,
      waitMs: WAIT_MS + count * JOIN_MS_EACH,
      nice: Number(values.nice),
    })
    const joinMs = performance.now() - joinFrom
    const [first] = state.hosts
    const leader = first && (await findLeader(state, first))
    if (leader === undefined) throw new Error('no manager leads')
    const runFrom = performance.now()
    await createServices(leader, { tasks, services: Number(values.services) }, 's')
    await waitFor('all tasks to run', WAIT_MS, async () => {
      await sleep(RUNNING_POLL_MS)
      return (await countRunning(leader)) >= tasks ? true : undefined
    })
    const runMs = performance.now() - runFrom
    const steady = await measureSteady(state.hosts, Number(values.steady))
    printFigures(
      `${count} agents, ${tasks} tasks, steady for ${values.steady} s; must ${MUST_CORES} core, ${MUST_MB} MB a manager`,
      [
        { name: 'all agents joined', unit: 's', samples: [joinMs / 1_000] },
        { name: 'all tasks running', unit: 's', samples: [runMs / 1_000] },
        ...state.hosts.flatMap((host, at) => [
          { name: `${nameOf(host, leader)}, cores`, unit: '', samples: [steady[at]?.cores ?? 0] },
          {
            name: `${nameOf(host, leader)}, resident`,
            unit: 'MB',
            samples: [residentMb(host.pid)],
          },
        ]),
        { name: 'agents, resident', unit: 'MB', samples: [agents.total().rssMb] },
      ],
    )
    const { losses: before, started } = agents.total()
    const lostBefore = countLosses(agents)
    const isKill = values.starve === undefined
    if (isKill) await stopDaemon(state, leader)
    else loops = await starve(Number(values.starve))
    const others = state.hosts.filter((host) => host !== leader)
    const loss = await watchLoss(others, agents, {
      count,
      lostBefore,
      afterMs: Number(values.after) * 1_000,
    })
    printFigures(`${isKill ? 'the leader was killed' : 'the CPU was taken'}; must: none down`, [
      { name: 'all agents have a session again', unit: 's', samples: [loss.backMs / 1_000] },
      { name: 'most simulated nodes down at any look', unit: '', samples: [loss.downMax] },
      { name: 'tasks replaced', unit: '', samples: [agents.total().started - started] },
      { name: 'looks', unit: '', samples: [loss.looks] },
    ])
    for (const [reason, count] of Object.entries(agents.total().losses))
      process.stdout.write(`${count - (before[reason] ?? 0)} sessions lost: ${reason}\n`)
    if (loss.downMax > 0) process.exitCode = 1
  } finally {
    for (const loop of loops) loop.kill()
    agents?.stop()
    stopLoopback(state)
  }
}

/** Runs busy loops for this many seconds, and returns those that keep running. */
async function starve(seconds: number): Promise<readonly ChildProcess[]> {
  // Linux divides CPU time among sessions, so each loop gets its own. It ends with this process.
  const loops = Array.from({ length: STARVING_LOOPS }, () =>
    spawn('setpriv', ['--pdeathsig', 'KILL', 'sh', '-c', 'while :; do :; done'], {
      detached: true,
      stdio: 'ignore',
    }),
  )
  await sleep(seconds * 1_000)
  for (const loop of loops.splice(LASTING_LOOPS)) loop.kill()
  return loops
}

async function measureSteady(
  hosts: readonly Host[],
  seconds: number,
): Promise<readonly { readonly cores: number }[]> {
  const before = hosts.map(({ pid }) => cpuTimeOf(pid))
  const from = performance.now()
  await sleep(seconds * 1_000)
  const passedMs = performance.now() - from
  return hosts.map(({ pid }, at) => {
    const { allMs } = cpuSince(pid, before[at] ?? { allMs: 0, mainMs: 0 })
    return { cores: allMs / passedMs }
  })
}

function nameOf(host: Host, leader: Host): string {
  return `${host.name}${host === leader ? ' (leader)' : ''}`
}

function descriptorsMax(): string {
  const limits = readFileSync('/proc/self/limits', 'utf8')
  return /^Max open files\s+(\d+)/m.exec(limits)?.[1] ?? 'unknown'
}
