/** Runs seeds of the careless operator for `../main.ts`, and prints their results. */
import { runRange } from '../runner.ts'
import { type CarelessOutcome, runCareless } from './story.ts'

/** Runs one seed in this thread. Returns the number of seeds that failed. */
export async function replayCareless(seed: number, trace: boolean): Promise<number> {
  const { violations, counts } = await runCareless(seed, trace ? print : undefined)
  printCounts(counts)
  return report(seed, violations)
}

/** Uses all cores. Returns the number of seeds that failed. */
export async function searchCareless(from: number, count: number): Promise<number> {
  const totals = new Map<string, number>()
  let failed = 0
  let totalMs = 0
  const seeds = Array.from({ length: count }, (_, at) => from + at)
  await runRange<CarelessOutcome>(seeds, {
    worker: new URL('./search-worker.ts', import.meta.url),
    isTwice: () => false,
    onResult: ({ seed, outcome, problems, cpuMs }) => {
      for (const [what, times] of outcome?.counts ?? [])
        totals.set(what, (totals.get(what) ?? 0) + times)
      failed += report(seed, problems)
      totalMs += cpuMs
      return true
    },
  })
  printCounts(totals)
  print(`${(totalMs / 1_000 / Math.max(1, count)).toFixed(2)} s of CPU a seed`)
  return failed
}

function report(seed: number, violations: readonly string[]): number {
  if (violations.length === 0) return 0
  for (const violation of violations) print(`seed ${seed} violated: ${violation}`)
  print(`  replay: npm run -s sim -- --careless --seed ${seed} --trace`)
  return 1
}

function printCounts(counts: ReadonlyMap<string, number>): void {
  const lines = [...counts].map(([what, times]) => `${what} ${times}`)
  print(lines.sort().join(', '))
}

function print(line: string): void {
  process.stdout.write(`${line}\n`)
}
