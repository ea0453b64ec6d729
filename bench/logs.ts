/**
 * Measures whether a suspended log reader slows down a container that writes a lot of output. The
 * container writes 20 MB/s in 200-byte lines, and then 50 MB/s in 4 KiB lines. The baseline is
 * writing to a plain file. The benchmark also reports lost heartbeats and the memory growth of the
 * daemon and the keeper (the process that writes the logs). Background load affects the results, so
 * compare only numbers from the same run.
 *
 * With the argument `search`, it runs `logs/search.ts` instead.
 * It creates its own simulated host and needs root on Linux. Options:
 * - `--seconds N`: how long the reader is suspended
 * - `--rate MB`: the output rate in MB/s, instead of 20 and 50. 0 means no limit.
 * - `--nice=-15`: the priority of the processes that handle the container's output
 */
import { spawn } from 'node:child_process'
import { parseArgs } from 'node:util'
import { callApi } from '../deploy/quickstart/api.ts'
import {
  type Host,
  IMAGE,
  mustTsswarm,
  newState,
  type QuickstartLocation,
  removeAll,
  sleep,
  startDaemon,
  TSSWARM,
  usesContainers,
  waitFor,
} from '../deploy/quickstart/cluster.ts'
import { findProcesses } from '../deploy/quickstart/processes.ts'
import { silentLog } from '../lib/log.ts'
import { KeeperClient } from '../node/keeper/client/keeper-client.ts'
import { openHostPaths } from '../node/keeper/host-paths.ts'
import { form, newBenchFolder } from './cluster/loopback.ts'
import { raisePriority } from './cluster/priority.ts'
import { type CpuTime, cpuSince, cpuTimeOf, residentMb } from './cluster/processes.ts'
import { measureSearch } from './logs/search.ts'
import { printFigures } from './report.ts'

const WAIT_MS = 180_000
const PLAIN_SECONDS = 8
/**
 * How many seconds a client streams the container's log before the benchmark suspends the client.
 */
const FOLLOWED_SECONDS = 4
const SAMPLE_MS = 250
const MUST_SHARE = 0.9
const MUST_MB = 30
const LOADS = [
  { lineBytes: 200, rate: 20 },
  { lineBytes: 4_096, rate: 50 },
] as const

/**
 * An awk program that writes lines at a given rate, and catches up if it falls behind. At the end
 * it prints the achieved rate in MB/s to stderr.
 */
const WRITER = `
function now(  up) { getline up < "/proc/uptime"; close("/proc/uptime"); return up + 0 }
BEGIN {
  line = "x"; while (length(line) < size - 1) line = line line
  line = substr(line, 1, size - 1) "\\n"
  while (length(chunk) < 16384) chunk = chunk line
  begin = now()
  do {
    for (k = 0; k < 8; k++) { printf "%s", chunk; sent += length(chunk) / 1000000 }
    for (at = now(); rate > 0 && sent > (at - begin) * rate; at = now()) system("usleep 1000")
  } while (at - begin < seconds)
  printf "%.2f\\n", sent / (at - begin) > "/dev/stderr"
}`

type Load = { readonly lineBytes: number; readonly rate: number }

export async function run(args: readonly string[]): Promise<void> {
  if (args[0] === 'search') return measureSearch(args.slice(1))
  const { values } = parseArgs({
    args: [...args],
    options: {
      seconds: { type: 'string', default: '60' },
      rate: { type: 'string' },
      nice: { type: 'string', default: '0' },
    },
  })
  if (!usesContainers) throw new Error('containers need root on Linux')
  const place: QuickstartLocation = {
    folder: newBenchFolder('logs'),
    net: { prefix: 'tsbl', number: 95 },
  }
  try {
    const state = newState(place, { hosts: 1, managers: 1 })
    const [host] = state.hosts
    if (host === undefined) return
    await startDaemon(state, host)
    await form(state)
    const folders = [place.folder, openHostPaths(host.stateDirectory).runDirectory]
    raisePriority(Number(values.nice), [process.pid, ...findProcesses(folders)])
    for (const { lineBytes, rate } of LOADS)
      await measure(
        host,
        { lineBytes, rate: Number(values.rate ?? rate) },
        Number(values.seconds) * 1_000,
      )
  } finally {
    removeAll(place)
  }
}

async function measure(host: Host, load: Load, stoppedMs: number): Promise<void> {
  const name = `writer-${load.lineBytes}`
  await startWriter(host, name, { ...load, seconds: stoppedMs / 1_000 + 3 * FOLLOWED_SECONDS })
  const keeperPid = await findKeeper(host)
  // The container first measures how fast it can write to a plain file, for comparison. Its first
  // log line signals that this measurement has ended.
  await waitFor('the writer to have written a plain file', WAIT_MS, async () =>
    (await lastWords(host, name)) === '' ? undefined : true,
  )
  const watches = [new Watch(host.pid), new Watch(keeperPid)] as const
  const sampling = setInterval(() => {
    for (const watch of watches) watch.look()
  }, SAMPLE_MS)
  const sessionsBefore = await countSessions(host)
  const follower = spawn(TSSWARM, ['service', 'logs', '--follow', '--raw', name], {
    env: { ...process.env, TSSWARM_HOST: `unix://${host.socket}` },
    stdio: ['ignore', 'ignore', 'inherit'],
  })
  await sleep(FOLLOWED_SECONDS * 1_000)
  follower.kill('SIGSTOP')
  await sleep(stoppedMs)
  const [daemon, keeper] = watches.map((watch) => watch.end())
  follower.kill('SIGCONT')
  const said = await waitFor('the writer to end', WAIT_MS, async () => {
    const words = await lastWords(host, name)
    return words.startsWith('speeds') ? words : undefined
  })
  clearInterval(sampling)
  follower.kill()
  const sessions = (await countSessions(host)) - sessionsBefore
  await mustTsswarm(host, 'service', 'rm', name)
  const [plain = 0, logged = 0] = said.split(' ').slice(1).map(Number)
  if (daemon === undefined || keeper === undefined) return
  printFigures(`lines of ${load.lineBytes} bytes, a follower stopped for ${stoppedMs / 1_000} s`, [
    { name: 'into a plain file', unit: 'MB/s', samples: [plain] },
    { name: 'into the log', unit: 'MB/s', samples: [logged] },
    { name: 'daemon grew by', unit: 'MB', samples: [daemon.grewMb], reference: MUST_MB },
    { name: 'keeper grew by', unit: 'MB', samples: [keeper.grewMb], reference: MUST_MB },
    { name: 'processor, daemon', unit: '%', samples: [daemon.cpuPercent] },
    { name: 'processor, keeper', unit: '%', samples: [keeper.cpuPercent] },
  ])
  const share = logged / plain
  process.stdout.write(
    `${(share * 100).toFixed(1)} % of the speed to a file; heartbeats unanswered for two periods: ${sessions}\n\n`,
  )
  if (share < MUST_SHARE || sessions > 0 || Math.max(daemon.grewMb, keeper.grewMb) > MUST_MB)
    process.exitCode = 1
}

/** Measures a process's memory growth and CPU time, starting when the `Watch` is created. */
class Watch {
  readonly #pid: number
  readonly #beginMb: number
  readonly #beginMs = performance.now()
  readonly #cpu: CpuTime
  #mostMb: number

  constructor(pid: number) {
    this.#pid = pid
    this.#beginMb = residentMb(pid)
    this.#mostMb = this.#beginMb
    this.#cpu = cpuTimeOf(pid)
  }

  look(): void {
    this.#mostMb = Math.max(this.#mostMb, residentMb(this.#pid))
  }

  end(): { readonly grewMb: number; readonly cpuPercent: number } {
    const { allMs } = cpuSince(this.#pid, this.#cpu)
    return {
      grewMb: this.#mostMb - this.#beginMb,
      cpuPercent: (allMs / (performance.now() - this.#beginMs)) * 100,
    }
  }
}

async function startWriter(
  host: Host,
  name: string,
  { lineBytes, rate, seconds }: Load & { readonly seconds: number },
): Promise<void> {
  const write = (during: number): string =>
    `awk -v size=${lineBytes} -v rate=${rate} -v seconds=${during} "$WRITER"`
  const script = [
    `${write(PLAIN_SECONDS)} > /tmp/file 2> /tmp/plain`,
    'rm /tmp/file',
    // This `echo` tells the benchmark that the baseline run has ended. The sleep lets the benchmark
    // see the line before the next run floods the log.
    'echo plain; sleep 2',
    `${write(seconds)} 2> /tmp/logged`,
    'echo speeds $(cat /tmp/plain /tmp/logged)',
    'exec sleep 1000',
  ].join('\n')
  const ContainerSpec = {
    Image: IMAGE,
    Command: ['sh', '-c', script],
    Env: [`WRITER=${WRITER}`],
  }
  const body = {
    Name: name,
    TaskTemplate: { ContainerSpec },
    Mode: { Replicated: { Replicas: 1 } },
  }
  const { status } = await callApi({
    socket: host.socket,
    method: 'POST',
    path: '/services/create',
    body,
  })
  if (status !== 201) throw new Error(`the writer was not created: ${status}`)
}

async function lastWords(host: Host, service: string): Promise<string> {
  // The log is empty until the service's task is scheduled.
  return (await tsswarmLogs(host, service)).trim().split('\n').at(-1) ?? ''
}

async function tsswarmLogs(host: Host, service: string): Promise<string> {
  return mustTsswarm(host, 'service', 'logs', '--raw', '--tail', '1', service)
}

async function findKeeper(host: Host): Promise<number> {
  const paths = openHostPaths(host.stateDirectory)
  const keeper = new KeeperClient({ paths, log: silentLog, launch: () => undefined })
  try {
    return await keeper.pid()
  } finally {
    keeper.close()
  }
}

/**
 * Returns how many times the host's agent has connected to a manager. An agent reconnects if its
 * heartbeats go unanswered for two heartbeat periods.
 */
async function countSessions(host: Host): Promise<number> {
  const { body } = await callApi({ socket: host.socket, path: '/tsswarm/v1/metrics' })
  return Number(/^agent_session_starts_total (\d+)$/m.exec(String(body))?.[1] ?? Number.NaN)
}
