/**
 * `npm test` runs all tests in three phases:
 * 1. Biome and the compiler.
 * 2. Most end-to-end tests, which need network namespaces and containerd, beside the simulator.
 * 3. The end-to-end tests that allow no second cluster, and then the kernel test in a virtual
 *    machine. They leave one core idle. On it, the unit and conformance tests run, and then the
 *    end-to-end tests that mostly wait.
 *
 * On Debian, it installs any packages that the end-to-end tests need. If those tests cannot run
 * here, the output says why.
 *
 * The output ends with the summary of `summary.ts`. A run with no tests counts as failed. `npm test
 * -- PATTERN…` runs only the vitest files whose paths match.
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
import { installS3Server } from './e2e/s3-server.ts'
import { formatSummary, type Phase, sumUp } from './summary.ts'
import type { Report } from './summary-reporter.ts'
import { BIOME, ROOT, type Step, TYPES, VITEST } from './tools.ts'
import { findVmObstacle, VM_COMMANDS } from './vm/requirements.ts'

const REPORTS = join(ROOT, '.cache', 'test')
const REPORTER = join(import.meta.dirname, 'summary-reporter.ts')
const PACKAGES = join(ROOT, 'deploy', 'packages.sh')
const SEEDS = 36
const TOOL_CHARACTERS_MAX = 2_000

/** The commands that the end-to-end tests need, and the Debian packages that contain them. */
const E2E_COMMANDS = [
  'containerd:containerd',
  'ctr:containerd',
  'runc:runc',
  'nft:nftables',
  'ip:iproute2',
  'conntrack:conntrack',
  'nsenter:util-linux',
  'busybox:busybox-static',
  'docker-registry:docker-registry',
  'dockerd:docker.io',
  'docker:docker.io',
  'python3-docker:python3-docker',
  'iptables:iptables',
  'docker-compose:docker-compose',
  'curl:curl',
  'chromium:chromium',
  'prometheus:prometheus',
  'journalctl:systemd',
  'rsyslogd:rsyslog',
  'rsyslog-gnutls:rsyslog-gnutls',
  'tcpdump:tcpdump',
  'wg:wireguard-tools',
  'wireguard-go:wireguard-go',
  'chrt:util-linux',
  'setpriv:util-linux',
  'xz:xz-utils',
  'bzip2:bzip2',
  'haproxy:haproxy',
  'pebble:pebble',
  'rsync:rsync',
  'restic:restic',
  'btrfs:btrfs-progs',
  'losetup:mount',
  'git:git',
  'ssh:openssh-client',
  'sshd:openssh-server',
  'sudo:sudo',
  'mmdebstrap:mmdebstrap',
  'setfattr:attr',
  'pg_ctlcluster:postgresql',
]
/** Exit status of `deploy/packages.sh` if commands are missing and the system has no apt-get. */
const NO_APT_STATUS = 2
/**
 * A shell script that runs a command at the lowest priority. The command is killed if the test
 * runner exits. Linux divides CPU time among sessions (autogroups), and `nice` counts only within a
 * session. The script therefore lowers its session's priority too.
 */
const WHEN_IDLE =
  '{ echo 19 >/proc/self/autogroup; } 2>/dev/null; exec setpriv --pdeathsig KILL nice -n 19 "$@"'

type ProjectOptions = {
  readonly pattern?: string
  readonly isBeside?: boolean
  readonly workers?: number
}

async function main(patterns: readonly string[]): Promise<number> {
  if (patterns.length > 0) return run([...VITEST, ...patterns])
  mkdirSync(REPORTS, { recursive: true })
  const counts = [...[BIOME, ...TYPES].map(runTool), ...(await runTests())]
  const { passed, failed } = sumUp(counts)
  writeFileSync(join(REPORTS, 'counts.json'), `${JSON.stringify({ passed, failed, counts })}\n`)
  say(formatSummary(counts, performance.now()))
  return failed === 0 && passed > 0 ? 0 : 1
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
  { pattern = name, isBeside = false, workers }: ProjectOptions = {},
): Promise<Phase> {
  const path = join(REPORTS, `${name}.json`)
  rmSync(path, { force: true })
  const [program = '', ...args] = [
    ...[...VITEST, '--project', pattern],
    ...['--reporter=default', `--reporter=${REPORTER}`, `--outputFile=${path}`],
  ]
  const log = join(REPORTS, `${name}.log`)
  if (isBeside) say(`${name} runs beside the next tests, and writes its progress to ${log}`)
  const output = isBeside ? openSync(log, 'w') : 'inherit'
  const env = {
    ...process.env,
    ...(workers !== undefined && { VITEST_MAX_WORKERS: String(workers) }),
  }
  const startMs = performance.now()
  const child = spawn(program, args, { cwd: ROOT, env, stdio: ['ignore', output, output] })
  if (output !== 'inherit') closeSync(output)
  const [status] = await once(child, 'exit')
  const tookMs = performance.now() - startMs
  if (isBeside) process.stdout.write(readFileSync(log))
  if (!existsSync(path)) return { name, passed: 0, failed: 1, tookMs }
  const report: Report = JSON.parse(readFileSync(path, 'utf8'))
  const isWhole = status === 0 && report.passed > 0
  return { name, ...report, failed: Math.max(isWhole ? 0 : 1, report.failed), tookMs }
}

/**
 * Runs the simulator, and prints its output when it has finished. With `isIdle`, the simulator gets
 * only the CPU time that other programs leave unused. This option requires Linux.
 */
async function runSimulator(isIdle: boolean): Promise<Phase> {
  const log = join(REPORTS, 'sim.log')
  say(`the simulator runs ${SEEDS} seeds, and writes its progress to ${log}`)
  const main = [process.execPath, join(ROOT, 'test', 'sim', 'main.ts'), '--seeds', String(SEEDS)]
  const [command = '', ...args] = isIdle ? ['sh', '-c', WHEN_IDLE, 'sh', ...main] : main
  const output = openSync(log, 'w')
  const startMs = performance.now()
  const child = spawn(command, args, {
    cwd: ROOT,
    detached: isIdle,
    stdio: ['ignore', output, output],
  })
  closeSync(output)
  const [status] = await once(child, 'exit')
  const text = readFileSync(log, 'utf8')
  process.stdout.write(text)
  const [, passed = '0', failed = '0'] =
    /^(\d+) passed, (\d+) failed\n*$/m.exec(text.slice(-200)) ?? []
  const isWhole = status === 0 && Number(passed) === SEEDS
  return {
    name: 'sim',
    passed: Number(passed),
    failed: isWhole ? Number(failed) : Math.max(1, Number(failed)),
    tookMs: performance.now() - startMs,
  }
}

/**
 * Runs the simulator and the unit tests in the CPU time that the end-to-end tests leave. Those are
 * not selected if the machine lacks what they need, such as root access.
 */
async function runTests(): Promise<readonly Phase[]> {
  const runWithoutE2e = async (): Promise<readonly Phase[]> => [
    await runProject('unit', { pattern: 'unit*' }),
    await runSimulator(false),
  ]
  const why = findObstacle()
  const status = why === undefined ? run([PACKAGES, ...E2E_COMMANDS]) : NO_APT_STATUS
  if (status === NO_APT_STATUS) {
    say(`e2e is not selected: ${why ?? 'commands that it needs are missing (see above)'}`)
    return runWithoutE2e()
  }
  if (status !== 0)
    return [...(await runWithoutE2e()), { name: 'e2e', passed: 0, failed: 1, tookMs: 0 }]
  // The tests that need the server fail with the same words, and all others still run.
  const s3Obstacle = installS3Server()
  if (s3Obstacle !== undefined) say(s3Obstacle)
  const simulator = runSimulator(true)
  const shared = await runProject('e2e')
  const unit = runProject('unit', { pattern: 'unit*', isBeside: true, workers: 1 })
  const alone = await runProject('e2e-alone')
  const waiting = unit.then(() => runProject('e2e-waiting', { isBeside: true }))
  const kernel = await runKernelTest()
  return [await unit, await simulator, shared, await waiting, alone, ...kernel]
}

async function runKernelTest(): Promise<readonly Phase[]> {
  const why = findVmObstacle()
  const status = why === undefined ? run([PACKAGES, ...VM_COMMANDS]) : NO_APT_STATUS
  if (status === 0) return [await runProject('kernel')]
  if (status !== NO_APT_STATUS) return [{ name: 'kernel', passed: 0, failed: 1, tookMs: 0 }]
  say(`kernel is not selected: ${why ?? 'commands that it needs are missing (see above)'}`)
  return []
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
