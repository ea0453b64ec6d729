/**
 * A worker thread for the simulator's runner. It runs the seeds that it receives one at a time and
 * posts each result. Runs share no state.
 */
import { parentPort } from 'node:worker_threads'
import type { RunOutcome } from './simulator.ts'
import { runSeed } from './simulator.ts'

export type RunReport<O = RunOutcome> = { readonly outcome: O; readonly cpuMs: number }

parentPort?.on('message', (seed: number) => {
  const before = process.threadCpuUsage()
  const outcome = runSeed(seed)
  const { user, system } = process.threadCpuUsage(before)
  const report: RunReport = { outcome, cpuMs: (user + system) / 1_000 }
  parentPort?.postMessage(report)
})
