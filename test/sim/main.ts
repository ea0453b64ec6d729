/**
 * The simulator's command line, `npm run -s sim -- OPTIONS`:
 * - `--seed S [--trace]` replays one seed.
 * - `--seeds N [--from S]` searches a range for failures, using all cores. Every tenth seed runs
 *   twice and must give the same trace. A hash of all traces lets you compare machines.
 * - `--volumes` limits a search to the seeds that are about volumes (`volumes/seeds.ts`).
 * - `--mutant NAME --seeds N [--from S]` and `--mutants [--quick]` search for seeds that detect
 *   planted bugs (`mutants/hunt.ts`).
 * - `--solo` simulates a single leader without Raft (`solo/solo.ts`).
 * - `--careless` runs the careless operator (`careless/story.ts`).
 * The last line is `N passed, N failed`. The exit code is 1 if a seed failed, or if a range of 100
 * or more seeds missed a required fault class.
 */
import { createHash } from 'node:crypto'
import { parseArgs } from 'node:util'
import { replayCareless, searchCareless } from './careless/search.ts'
import { Coverage, VOLUME_LINES } from './coverage.ts'
import { huntAll, huntOne, SEEDS_MAX } from './mutants/hunt.ts'
import { runRange, type SeedResult } from './runner.ts'
import { runSeed } from './simulator.ts'
import { runSolo, type SoloOutcome } from './solo/solo.ts'
import { listVolumeSeeds } from './volumes/seeds.ts'

const TWICE_EVERY = 10
/**
 * A range with at least this many seeds must cover every required fault class. Smaller ranges might
 * miss one by chance.
 */
const COVERAGE_SEEDS_MIN = 100
const USAGE =
  'usage: npm run -s sim -- [--solo | --careless] --seed S [--trace] | [--mutant NAME | --solo | --careless | --volumes] --seeds N [--from S] | --mutants [--quick]'

const { values } = parseArgs({
  options: {
    seed: { type: 'string' },
    seeds: { type: 'string' },
    from: { type: 'string' },
    trace: { type: 'boolean', default: false },
    mutant: { type: 'string' },
    mutants: { type: 'boolean', default: false },
    quick: { type: 'boolean', default: false },
    careless: { type: 'boolean', default: false },
    solo: { type: 'boolean', default: false },
    volumes: { type: 'boolean', default: false },
  },
})

async function main(): Promise<boolean> {
  if (values.careless && (values.solo || values.volumes || values.mutants || values.mutant))
    misused('--careless is without --solo, --volumes and mutants')
  if (values.solo && (values.mutants || values.mutant !== undefined))
    misused('--solo is without mutants')
  if (values.volumes && (values.solo || values.mutants || (values.mutant ?? values.seed)))
    misused('--volumes is only for --seeds and --from')
  if (values.seed !== undefined) {
    if (values.seeds !== undefined || values.from !== undefined) misused('--seed is for one seed')
    const seed = numberOf('seed', values.seed)
    return values.careless ? sumUp(1, await replayCareless(seed, values.trace)) : replay(seed)
  }
  if (values.trace) misused('--trace is for one seed')
  const from = numberOf('from', values.from ?? '1')
  if (values.mutants) {
    const count = numberOf('seeds', values.seeds ?? String(SEEDS_MAX))
    return huntAll({ from, count }, values.quick)
  }
  const count = numberOf('seeds', values.seeds)
  if (values.careless) return sumUp(count, await searchCareless(from, count))
  if (values.solo) return searchSolo(from, count)
  if (values.mutant !== undefined) return huntOne(values.mutant, { from, count })
  return searchRange(from, count)
}

/** Runs one seed in this thread. Returns whether it passed. */
function replay(seed: number): boolean {
  const print = values.trace ? (line: string) => process.stdout.write(`${line}\n`) : undefined
  if (values.solo) return sumUp(1, reportSolo(seed, runSolo(seed, print)) ? 0 : 1)
  const outcome = runSeed(seed, print)
  report({ seed, outcome, problems: outcome.violations, cpuMs: 0 })
  process.stdout.write(`hash ${outcome.hash}\n`)
  return sumUp(1, outcome.violations.length > 0 ? 1 : 0)
}

/** Returns whether all seeds passed and the coverage is complete. */
async function searchRange(from: number, count: number): Promise<boolean> {
  const seeds = values.volumes
    ? listVolumeSeeds(from, count)
    : Array.from({ length: count }, (_, at) => from + at)
  const coverage = values.volumes ? new Coverage(VOLUME_LINES) : new Coverage()
  const beganMs = performance.now()
  const hash = createHash('sha256')
  let failed = 0
  let cpuMs = 0
  await runRange(seeds, {
    isTwice: (seed) => seeds.indexOf(seed) % TWICE_EVERY === 0,
    onResult: (result) => {
      report(result)
      if (result.outcome !== undefined) {
        coverage.add(result.outcome)
        hash.update(`${result.outcome.hash}\n`)
      }
      if (result.problems.length > 0) failed++
      cpuMs += result.cpuMs
      return true
    },
  })
  const tookMs = performance.now() - beganMs
  process.stdout.write(
    `simulated ${Math.round(coverage.simulatedMs / 1_000)} s in ${Math.round(tookMs / 1_000)} s: ` +
      `${Math.round(coverage.simulatedMs / tookMs)} times real time; ` +
      `${(cpuMs / 1_000 / Math.max(1, count)).toFixed(2)} s of CPU a seed\n`,
  )
  process.stdout.write(`hash of all traces ${hash.digest('hex').slice(0, 16)}\n`)
  const isCovered = count < COVERAGE_SEEDS_MIN || reportCoverage(coverage)
  return sumUp(count, failed) && isCovered
}

/**
 * Runs the simplified simulator, which has a single leader and no Raft, with `count` seeds in this
 * thread. Returns whether all runs passed.
 */
function searchSolo(from: number, count: number): boolean {
  let failed = 0
  for (let seed = from; seed < from + count; seed++) if (!reportSolo(seed, runSolo(seed))) failed++
  return sumUp(count, failed)
}

function reportSolo(seed: number, { violations, entries, timeMs }: SoloOutcome): boolean {
  const isFine = violations.length === 0
  const fate = isFine ? 'passed' : 'failed'
  process.stdout.write(
    `seed ${seed} ${fate}: ${entries} entries in ${Math.round(timeMs / 1_000)} s\n`,
  )
  for (const problem of violations) process.stdout.write(`  violated: ${problem}\n`)
  if (!isFine) process.stdout.write(`  replay: npm run -s sim -- --solo --seed ${seed} --trace\n`)
  return isFine
}

function reportCoverage(coverage: Coverage): boolean {
  process.stdout.write(`${coverage.format()}\n`)
  const missing = coverage.missing()
  if (missing.length > 0) process.stdout.write(`never reached: ${missing.join(', ')}\n`)
  return missing.length === 0
}

function report({ seed, outcome, problems }: SeedResult): void {
  const summary = outcome?.summary ?? 'no outcome'
  if (problems.length === 0) {
    process.stdout.write(`seed ${seed} passed: ${summary}\n`)
    return
  }
  process.stdout.write(`seed ${seed} failed: ${summary}\n`)
  for (const line of outcome?.recent ?? []) process.stdout.write(`  ${line.slice(0, 300)}\n`)
  for (const problem of problems) process.stdout.write(`  violated: ${problem}\n`)
  process.stdout.write(`  replay: npm run -s sim -- --seed ${seed} --trace\n`)
}

function sumUp(count: number, failed: number): boolean {
  process.stdout.write(`${count - failed} passed, ${failed} failed\n`)
  return failed === 0
}

function numberOf(name: string, text: string | undefined): number {
  const value = Number(text)
  if (text !== undefined && text !== '' && Number.isSafeInteger(value) && value >= 0) return value
  return misused(`--${name} is no number`)
}

function misused(why: string): never {
  process.stderr.write(`${USAGE} (${why})\n`)
  process.exit(2)
}

process.exitCode = (await main()) ? 0 : 1
