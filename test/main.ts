/**
 * Runs the tests in two parts. `npm test` runs the short one, `--rest` the other, and `--all` both.
 * - The short part has Biome, the compiler, the unit and conformance tests, a few seeds of the
 *   simulator, and the end-to-end tests of the main job.
 * - The rest has most other end-to-end tests, the generated tests, the manual's site, and one share
 *   of the long files and of the further seeds (`shares.ts`).
 * - Only `--all` has all shares and the kernel test.
 *
 * On Debian, a part installs the packages that it needs (`packages.ts`). The output says what is left
 * out, and ends with the summary of `summary.ts`. A run with no tests counts as failed. `npm test --
 * PATTERN…` runs only the vitest files whose paths match.
 */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import {
  closeSync,
  existsSync,
  mkdirSync,
  openSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { defined } from '../lib/assert.ts'
import { installS3Server } from './e2e/s3-server.ts'
import { LONG_FILES, listShares } from './long-files.ts'
import { OTHER_COMMANDS, SHORT_COMMANDS } from './packages.ts'
import { chooseShare, type Share } from './shares.ts'
import { formatSummary, type Phase, sumUp } from './summary.ts'
import type { Report } from './summary-reporter.ts'
import { BIOME, ROOT, type Step, TYPES, VITEST } from './tools.ts'
import { findVmObstacle, VM_COMMANDS } from './vm/requirements.ts'

const REPORTS = join(ROOT, '.cache', 'test')
const REPORTER = join(import.meta.dirname, 'summary-reporter.ts')
const PACKAGES = join(ROOT, 'deploy', 'packages.sh')
/** The tests in these folders search with generated input, which takes minutes. */
const GENERATED = ['test/fuzz/', 'test/guards/']
/** The simulator's tests use no real clock, so they can wait for idle CPU time. */
const SIMULATED = 'test/sim/'
const DASHBOARD = 'test/e2e/dashboard.test.ts'
const SHORT_SEEDS = 3
const FURTHER_SEEDS = Array.from({ length: 33 }, (_, at) => SHORT_SEEDS + 1 + at)
const TOOL_CHARACTERS_MAX = 2_000

/** Exit status of `deploy/packages.sh` if commands are missing and the system has no apt-get. */
const NO_APT_STATUS = 2
/**
 * A shell script that runs a command at the lowest priority. The command is killed if the test
 * runner exits. Linux divides CPU time among sessions (autogroups), and `nice` counts only within a
 * session. The script therefore lowers its session's priority too.
 */
const WHEN_IDLE =
  '{ echo 19 >/proc/self/autogroup; } 2>/dev/null; exec setpriv --pdeathsig KILL nice -n 19 "$@"'
const IDLE = process.platform === 'linux' ? ['sh', '-c', WHEN_IDLE, 'sh'] : []

const leftOut = ["the hosts in virtual machines ('npm run test:vm')"]

type ProjectOptions = {
  /** The arguments for vitest. The default selects the project of the same name. */
  readonly selection?: readonly string[]
  readonly isBeside?: boolean
  readonly isIdle?: boolean
  readonly workers?: number
}

async function main(args: readonly string[]): Promise<number> {
  const [part = '--short'] = args
  if (!['--short', '--rest', '--all'].includes(part)) return run([...VITEST, ...args])
  mkdirSync(REPORTS, { recursive: true })
  const phases = [
    ...(part === '--rest' ? [] : await runShort()),
    ...(part === '--short' ? [] : await runRest(part === '--all')),
  ]
  const { passed, failed } = sumUp(phases)
  writeFileSync(
    join(REPORTS, `${part.slice(2)}.json`),
    `${JSON.stringify({ passed, failed, phases })}\n`,
  )
  if (part === '--short')
    leftOut.unshift(
      `most end-to-end tests, the generated tests, ${FURTHER_SEEDS.length} seeds, the kernel and the manual's site ('npm run test:all')`,
    )
  for (const each of leftOut) say(`left out: ${each}`)
  say(formatSummary(phases, performance.now()))
  return failed === 0 && passed > 0 ? 0 : 1
}

/** The end-to-end tests spend much of their time waiting, so all parts run side by side. */
async function runShort(): Promise<readonly Phase[]> {
  const tools = [BIOME, ...TYPES].map(runTool)
  const selection = [
    '--project=unit*',
    ...exclude([...GENERATED, SIMULATED].map((folder) => `${folder}**`)),
  ]
  const unit = runProject('unit', { selection, isBeside: true })
  const simulator = runSimulator(1, SHORT_SEEDS)
  const e2e = prepare('e2e-main', findObstacle(), SHORT_COMMANDS) ?? [await runProject('e2e-main')]
  return [...tools, await unit, await simulator, ...e2e]
}

async function runRest(isAll: boolean): Promise<readonly Phase[]> {
  const { files, seeds } = isAll ? { files: LONG_FILES, seeds: FURTHER_SEEDS } : takeShare()
  const otherFiles = LONG_FILES.filter((path) => !files.includes(path))
  const simulated = runProject('simulated', {
    selection: ['--project=unit*', '--testTimeout=3000000', SIMULATED, ...exclude(otherFiles)],
    isBeside: true,
    isIdle: true,
    workers: 1,
  })
  const simulator = simulated.then(async (first) => [
    first,
    ...(seeds[0] === undefined ? [] : [await runSimulator(seeds[0], seeds.length)]),
  ])
  const selection = ['--project=unit*', ...GENERATED]
  const unready = prepare('e2e', findObstacle(), [...SHORT_COMMANDS, ...OTHER_COMMANDS])
  if (unready)
    return [await runProject('generated', { selection }), ...(await simulator), ...unready]
  // The tests that need the server fail with the same words, and all others still run.
  const s3Obstacle = installS3Server()
  if (s3Obstacle !== undefined) say(s3Obstacle)
  const site = await runProject('site')
  const shared = await runProject('e2e', {
    selection: ['--project=e2e', '--project=e2e-long', ...exclude(otherFiles)],
  })
  // The tests that allow no second cluster leave one core idle.
  const generated = runProject('generated', { selection, isBeside: true, workers: 1 })
  const kernel = generated.then(() => (isAll ? runKernel() : []))
  // Chromium aborts its requests when one of the waiting tests creates a network interface.
  const dashboard = await runProject('dashboard', { selection: ['--project=e2e-alone', DASHBOARD] })
  const alone = runProject('e2e-alone', {
    selection: ['--project=e2e-alone', ...exclude([DASHBOARD, ...otherFiles])],
  })
  await Promise.race([alone, kernel])
  const waiting = await runProject('e2e-waiting', { isBeside: true })
  return [
    ...(await simulator),
    site,
    shared,
    await generated,
    dashboard,
    await alone,
    waiting,
    ...(await kernel),
  ]
}

/** Returns the share of this run, and prints it now and at the end of the run. */
function takeShare(): Share {
  const shares = listShares(FURTHER_SEEDS)
  const number = chooseShare(shares.length, Date.now(), process.env['TSSWARM_TEST_SHARE'])
  const share = defined(shares[number - 1], 'the share exists')
  const name = `share ${number} of ${shares.length} (TSSWARM_TEST_SHARE=${number} repeats it)`
  say(`${name} has the seeds ${share.seeds.join(', ')} and ${share.files.join(', ')}`)
  leftOut.unshift(`the kernel, and the long files and seeds outside ${name} ('npm run test:all')`)
  return share
}

function exclude(patterns: readonly string[]): readonly string[] {
  return patterns.map((pattern) => `--exclude=${pattern}`)
}

async function runKernel(): Promise<readonly Phase[]> {
  const unready = prepare('kernel', findVmObstacle(), VM_COMMANDS)
  return unready ?? [await runProject('kernel', { isBeside: true })]
}

/** Installs the commands of a project. If it cannot run, this returns the phases in its place. */
function prepare(
  name: string,
  obstacle: string | undefined,
  commands: readonly string[],
): readonly Phase[] | undefined {
  const status = obstacle === undefined ? run([PACKAGES, ...commands]) : NO_APT_STATUS
  if (status === 0) return undefined
  if (status !== NO_APT_STATUS) return [{ name, passed: 0, failed: 1, tookMs: 0 }]
  leftOut.push(`${name}, because ${obstacle ?? 'commands that it needs are missing (see above)'}`)
  return []
}

/** Runs a tool that checks the code. It counts as one test. */
function runTool({ name, command }: Step): Phase {
  const startMs = performance.now()
  const [program = '', ...args] = command
  const { status, stdout, stderr } = spawnSync(program, args, { cwd: ROOT, encoding: 'utf8' })
  const tookMs = performance.now() - startMs
  const output = `${stdout}${stderr}`
  process.stdout.write(output)
  if (status === 0) return { name, passed: 1, failed: 0, tookMs }
  const failures = [`FAILED ${name}\n${output.slice(0, TOOL_CHARACTERS_MAX)}`]
  return { name, passed: 0, failed: 1, tookMs, failures }
}

/**
 * Runs the tests of the vitest projects whose names match. A file that cannot be loaded counts as a
 * failed test. With `isBeside`, their output is printed at their end.
 */
async function runProject(
  name: string,
  {
    selection = [`--project=${name}`],
    isBeside = false,
    isIdle = false,
    workers,
  }: ProjectOptions = {},
): Promise<Phase> {
  const path = join(REPORTS, `${name}.json`)
  rmSync(path, { force: true })
  const [program = '', ...args] = [
    ...(isIdle ? IDLE : []),
    ...[...VITEST, ...selection],
    ...['--reporter=default', `--reporter=${REPORTER}`, `--outputFile=${path}`],
  ]
  const log = join(REPORTS, `${name}.log`)
  if (isBeside) say(`${name} runs beside the next tests, and writes its progress to ${log}`)
  const output = isBeside ? openSync(log, 'w') : 'inherit'
  const env = { ...process.env, ...(workers && { VITEST_MAX_WORKERS: String(workers) }) }
  const startMs = performance.now()
  const child = spawn(program, args, {
    cwd: ROOT,
    env,
    detached: isIdle && IDLE.length > 0,
    stdio: ['ignore', output, output],
  })
  if (output !== 'inherit') closeSync(output)
  const [status] = await once(child, 'exit')
  const tookMs = performance.now() - startMs
  if (isBeside) process.stdout.write(readFileSync(log))
  if (!existsSync(path)) return { name, passed: 0, failed: 1, tookMs }
  const report: Report = JSON.parse(readFileSync(path, 'utf8'))
  const isWhole = status === 0 && report.passed > 0
  return { name, ...report, failed: Math.max(isWhole ? 0 : 1, report.failed), tookMs }
}

/** Runs the simulator, and prints its output at its end. On Linux, it gets only idle CPU time. */
async function runSimulator(from: number, seeds: number): Promise<Phase> {
  const log = join(REPORTS, 'sim.log')
  say(`the simulator runs ${seeds} seeds, and writes its progress to ${log}`)
  const main = [
    process.execPath,
    join(ROOT, 'test', 'sim', 'main.ts'),
    `--seeds=${seeds}`,
    `--from=${from}`,
  ]
  const [command = '', ...args] = [...IDLE, ...main]
  const output = openSync(log, 'w')
  const startMs = performance.now()
  const child = spawn(command, args, {
    cwd: ROOT,
    detached: IDLE.length > 0,
    stdio: ['ignore', output, output],
  })
  closeSync(output)
  const [status] = await once(child, 'exit')
  const text = readFileSync(log, 'utf8')
  process.stdout.write(text)
  const [, passed = '0', failed = '0'] =
    /^(\d+) passed, (\d+) failed\n*$/m.exec(text.slice(-200)) ?? []
  const isWhole = status === 0 && Number(passed) === seeds
  return {
    name: 'sim',
    passed: Number(passed),
    failed: isWhole ? Number(failed) : Math.max(1, Number(failed)),
    tookMs: performance.now() - startMs,
  }
}

/**
 * Returns the reason why the current user cannot simulate hosts with Linux namespaces, or undefined
 * if nothing prevents it.
 */
function findObstacle(): string | undefined {
  if (process.platform !== 'linux') return 'it makes hosts out of namespaces of Linux'
  if (process.getuid?.() !== 0)
    return 'it makes network namespaces and containers, so it needs root'
  const isAllowed = spawnSync('unshare', ['--net', '--mount', 'true']).status === 0
  return isAllowed ? undefined : 'this root may not make namespaces (in a container: --privileged)'
}

/** Runs a command, and returns its exit status. */
function run([program = '', ...args]: readonly string[]): number {
  return spawnSync(program, args, { cwd: ROOT, stdio: 'inherit' }).status ?? 1
}

function say(text: string): void {
  process.stdout.write(`${text}\n`)
}

process.exitCode = await main(process.argv.slice(2))
