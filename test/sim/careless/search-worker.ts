/** A worker thread for `../runner.ts` that runs seeds of the careless operator. */
import { parentPort } from 'node:worker_threads'
import type { RunReport } from '../runner-worker.ts'
import { type CarelessOutcome, runCareless } from './story.ts'

parentPort?.on('message', async (seed: number) => {
  const before = process.threadCpuUsage()
  const outcome = await runCareless(seed)
  const { user, system } = process.threadCpuUsage(before)
  const report: RunReport<CarelessOutcome> = { outcome, cpuMs: (user + system) / 1_000 }
  parentPort?.postMessage(report)
})
