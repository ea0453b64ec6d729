/**
 * Starts and stops processes that each simulate many agents (`bench/load/agents.ts`), and sums
 * their reports.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { mustTsswarm, type State, waitFor } from '../../deploy/quickstart/cluster.ts'
import type { AgentsOrder, AgentsReport } from '../load/agents.ts'
import { raisePriority } from './priority.ts'

export type AgentsOptions = {
  readonly agents: number
  readonly processes: number
  readonly roundMs: number
  /**
   * How long to wait until all agents have joined the cluster and opened a session, in
   * milliseconds.
   */
  readonly waitMs: number
  /** The nice value for the processes that simulate agents (see `priority.ts`). */
  readonly nice: number
  /** Whether the nodes have a router, volumes and the usage of tasks. */
  readonly isComplete?: boolean
}

export type SimulatedAgents = {
  readonly pids: readonly number[]
  /** Returns the sum of the latest reports from all processes that simulate agents. */
  total(): AgentsReport
  stop(): void
}

const HEAP_MIB = 4_096

export async function startAgents(state: State, options: AgentsOptions): Promise<SimulatedAgents> {
  const [first] = state.hosts
  if (first === undefined) throw new Error('agents need managers')
  const token = (await mustTsswarm(first, 'join-token', '-q', 'worker')).trim()
  const managers = state.hosts.map(
    ({ flags }) => flags[flags.indexOf('--advertise-addr') + 1] ?? '',
  )
  const reports: (AgentsReport | undefined)[] = []
  const children = Array.from({ length: options.processes }, (_, at) => {
    const count = Math.floor(
      (options.agents * (at + 1)) / options.processes -
        Math.floor((options.agents * at) / options.processes),
    )
    const order: AgentsOrder = {
      prefix: `p${at}n`,
      agents: count,
      managers,
      token,
      roundMs: options.roundMs,
      isComplete: options.isComplete ?? false,
    }
    return spawnAgents(order, (report) => {
      reports[at] = report
    })
  })
  const pids = children.map((child) => child.pid ?? 0)
  raisePriority(options.nice, pids)
  const total = (): AgentsReport => {
    const sum = (of: (report: AgentsReport) => number): number =>
      reports.reduce((all, report) => all + (report === undefined ? 0 : of(report)), 0)
    return {
      joined: sum(({ joined }) => joined),
      ready: sum(({ ready }) => ready),
      started: sum(({ started }) => started),
      rssMb: sum(({ rssMb }) => rssMb),
      routers: sum(({ routers }) => routers),
      losses: addUp(reports.flatMap((report) => (report === undefined ? [] : [report.losses]))),
    }
  }
  const stop = (): void => {
    for (const child of children) child.kill('SIGKILL')
  }
  try {
    await waitFor('sessions of all agents', options.waitMs, () =>
      Promise.resolve(total().ready >= options.agents ? true : undefined),
    )
  } catch (error) {
    stop()
    throw error
  }
  return { pids, total, stop }
}

function addUp(counts: readonly AgentsReport['losses'][]): AgentsReport['losses'] {
  const sums: Record<string, number> = {}
  for (const [reason, count] of counts.flatMap(Object.entries))
    sums[reason] = (sums[reason] ?? 0) + count
  return sums
}

function spawnAgents(order: AgentsOrder, onReport: (report: AgentsReport) => void): ChildProcess {
  const script = join(import.meta.dirname, '..', 'load', 'agents.ts')
  const child = spawn(
    process.execPath,
    [`--max-old-space-size=${HEAP_MIB}`, script, JSON.stringify(order)],
    // Start the process in its own session (setsid). Linux divides CPU time equally among sessions,
    // so the process gets the same share as a tsswarm daemon.
    { detached: true, stdio: ['ignore', 'pipe', 'inherit'] },
  )
  if (child.stdout !== null)
    createInterface({ input: child.stdout }).on('line', (line) => {
      const report: AgentsReport = JSON.parse(line)
      onReport(report)
    })
  return child
}
