/**
 * Measures a search for a rare word in the kept logs of three nodes, beside `grep` on the same files.
 * One `grep` runs for each node, all at once, and the files are in the page cache. The benchmark also
 * reports the daemons' memory, how long a daemon takes to answer meanwhile, and lost sessions.
 *
 * Options: `--megabytes N` in all (default 1000), and `--rounds N`.
 */
import { execFile } from 'node:child_process'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs, promisify } from 'node:util'
import { callApi } from '../../deploy/quickstart/api.ts'
import {
  cutPower,
  type Host,
  mustTsswarm,
  sleep,
  startDaemon,
  waitFor,
} from '../../deploy/quickstart/cluster.ts'
import { toOwner, writeOwner } from '../../engine/logs/kept/log-owner.ts'
import { encodeLogPiece, logFileName } from '../../engine/logs/log-file.ts'
import { emptyTask } from '../../proto/gen/objects.ts'
import { newBenchFolder, startLoopback, stopLoopback } from '../cluster/loopback.ts'
import { peakMb, quantile, resetPeak, residentMb } from '../cluster/processes.ts'
import { printFigures } from '../report.ts'

const WORD = 'segfault'
const FILE_BYTES = 10_000_000
const FILES_PER_TASK = 10
const PING_MS = 50
const RATIO_MAX = 2

export async function measureSearch(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      megabytes: { type: 'string', default: '1000' },
      rounds: { type: 'string', default: '7' },
    },
  })
  const folder = newBenchFolder('log-search')
  const state = await startLoopback(folder, 3)
  try {
    const { hosts } = state
    const files = Math.ceil((Number(values.megabytes) * 1e6) / FILE_BYTES / hosts.length)
    const file = newFile()
    for (const host of hosts) await writeLogs(host, file, files)
    // A daemon lists its kept logs when it starts.
    for (const host of hosts) cutPower(state, host)
    await Promise.all(hosts.map((host) => startDaemon(state, host)))
    await measure(hosts, hosts.length * Math.ceil(files / FILES_PER_TASK), Number(values.rounds))
  } finally {
    stopLoopback(state)
    rmSync(folder, { recursive: true, force: true })
  }
}

/** Returns a file of access log lines. A record has 1 to 40 lines, as from a busy web server. */
function newFile(): Buffer {
  const records: Uint8Array[] = []
  for (let bytes = 0, at = 0; bytes < FILE_BYTES;) {
    const lines = Array.from({ length: 1 + (records.length % 40) }, () => {
      const id = (Math.imul(++at, 2_654_435_761) >>> 0).toString(16)
      return `{"level":"info","request":"${id}","method":"GET","path":"/orders/${at}/items","status":200,"ms":${at % 97},"message":"request served"}\n`
    })
    records.push(encode(lines.join('')))
    bytes += records.at(-1)?.length ?? 0
  }
  return Buffer.concat(records)
}

function encode(text: string): Uint8Array {
  const stamp = { timestampMs: Date.now(), timestampNs: 0 }
  return encodeLogPiece({ ...stamp, stream: 'stdout', text: Buffer.from(text) })
}

/** The first file of each task has the word once. */
async function writeLogs(host: Host, file: Buffer, files: number): Promise<void> {
  const nodeId = (await mustTsswarm(host, 'info', '--format', '{{.Swarm.NodeID}}')).trim()
  for (let at = 0; at < files; at++) {
    const id = `${nodeId}${Math.floor(at / FILES_PER_TASK)}`
    const folder = join(host.stateDirectory, 'kept-logs', id)
    const index = 1 + (at % FILES_PER_TASK)
    mkdirSync(folder, { recursive: true })
    const rare = index === 1 ? [encode(`worker ended with a ${WORD}\n`)] : []
    writeFileSync(join(folder, logFileName(index)), Buffer.concat([file, ...rare]), { flush: true })
    const serviceAnnotations = { name: 'web', labels: new Map() }
    const task = { ...emptyTask, id, nodeId, serviceId: 'old', slot: 1, serviceAnnotations }
    await writeOwner(folder, toOwner(task, { beganMs: 0, keptMs: Date.now() }))
  }
}

async function measure(hosts: readonly Host[], hits: number, rounds: number): Promise<void> {
  const [first] = hosts
  if (first === undefined) return
  const command = () => mustTsswarm(first, 'service', 'logs', '--grep', WORD, 'web')
  const request = async () => {
    const path = `/tsswarm/v1/logs?service=web&grep=${WORD}`
    return String((await callApi({ socket: first.socket, path })).body)
  }
  const grep = async () => {
    const outputs = hosts.map(({ stateDirectory }) =>
      promisify(execFile)('grep', ['-raF', WORD, join(stateDirectory, 'kept-logs')], {
        env: { LC_ALL: 'C', PATH: process.env['PATH'] },
      }),
    )
    return (await Promise.all(outputs)).map(({ stdout }) => stdout).join('')
  }
  const time = async (search: () => Promise<string>): Promise<number> => {
    const startMs = performance.now()
    const found = (await search()).split(WORD).length - 1
    if (found !== hits) throw new Error(`a search found ${found} lines instead of ${hits}`)
    return performance.now() - startMs
  }
  await waitFor('all nodes to answer', 120_000, () =>
    mustTsswarm(
      first,
      'service',
      'logs',
      '--tail',
      '1',
      '--since',
      '0s',
      '--grep',
      WORD,
      'web',
    ).catch(() => undefined),
  )
  const sessionsBefore = await countSessions(hosts)
  const beforeMb = hosts.map(({ pid }) => residentMb(pid))
  for (const { pid } of hosts) resetPeak(pid)
  const ms: Record<'grep' | 'request' | 'command' | 'ping', number[]> = {
    grep: [],
    request: [],
    command: [],
    ping: [],
  }
  for (let round = 0; round < rounds; round++) {
    ms.grep.push(await time(grep))
    ms.request.push(await time(request))
    ms.command.push(await time(command))
  }
  let isSearching = true
  const pings = hosts.map(async ({ socket }) => {
    for (; isSearching; await sleep(PING_MS)) {
      const startMs = performance.now()
      await callApi({ socket, path: '/_ping' })
      ms.ping.push(performance.now() - startMs)
    }
  })
  for (let round = 0; round < rounds; round++) await time(request)
  isSearching = false
  await Promise.all(pings)
  const grewMb = hosts.map(({ pid }, at) => peakMb(pid) - (beforeMb[at] ?? 0))
  printFigures(`a search for ${hits} lines`, [
    { name: 'grep', unit: 'ms', samples: ms.grep },
    { name: 'the API', unit: 'ms', samples: ms.request },
    { name: 'the command', unit: 'ms', samples: ms.command },
    { name: 'a ping during searches', unit: 'ms', samples: ms.ping },
    { name: 'a daemon grew by', unit: 'MB', samples: grewMb },
  ])
  const [ofApi = 0, ofCommand = 0] = [ms.request, ms.command].map(
    (each) => quantile(each, 0.5) / quantile(ms.grep, 0.5),
  )
  const sessions = (await countSessions(hosts)) - sessionsBefore
  process.stdout.write(
    `times as long as grep: the API ${ofApi.toFixed(2)}, the command ${ofCommand.toFixed(2)}; slowest ping: ${Math.max(...ms.ping).toFixed(0)} ms; lost sessions: ${sessions}\n`,
  )
  if (ofCommand > RATIO_MAX || sessions > 0) process.exitCode = 1
}

/** An agent starts a new session if its heartbeats go unanswered. */
async function countSessions(hosts: readonly Host[]): Promise<number> {
  let sum = 0
  for (const { socket } of hosts) {
    const { body } = await callApi({ socket, path: '/tsswarm/v1/metrics' })
    sum += Number(/^agent_session_starts_total (\d+)$/m.exec(String(body))?.[1])
  }
  return sum
}
