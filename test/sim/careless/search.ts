/** Runs seeds of the careless operator for `../main.ts`, and prints their results. */
import { runCareless } from './story.ts'

/** Returns the number of seeds that failed. */
export function searchCareless(from: number, count: number, trace: boolean): number {
  const print = (line: string): void => void process.stdout.write(`${line}\n`)
  const totals = new Map<string, number>()
  const before = process.cpuUsage()
  let failed = 0
  for (let seed = from; seed < from + count; seed++) {
    const { violations, counts } = runCareless(seed, trace ? print : undefined)
    for (const [what, times] of counts) totals.set(what, (totals.get(what) ?? 0) + times)
    if (violations.length === 0) continue
    failed++
    for (const violation of violations) print(`seed ${seed} violated: ${violation}`)
    print(`  replay: npm run -s sim -- --careless --seed ${seed} --trace`)
  }
  const { user, system } = process.cpuUsage(before)
  print(
    [...totals]
      .map(([what, times]) => `${what} ${times}`)
      .sort()
      .join(', '),
  )
  print(`${((user + system) / 1e6 / Math.max(1, count)).toFixed(2)} s of CPU a seed`)
  return failed
}
