/** Reads what HAProxy prints: the answers to runtime commands, its version, and its refusals. */
import { CERTIFICATE_LIST, FALLBACK_FILE } from './certificates.ts'
import { CONFIG_FILE } from './process.ts'
import type { ServerState, WorkerState } from './runtime-commands.ts'
import { LIVE_MAP } from './servers.ts'

export type Processes = {
  /** How often the master has tried to reload. */
  readonly reloads: number
  readonly current: number | undefined
  /** The workers that finish their connections after a reload, the newest first. */
  readonly old: readonly number[]
}

const SERVERS_COMMAND = 'show servers state'
const MAP_COMMAND = `show map ${LIVE_MAP}`
/** The commands whose answers `findWorkerState` reads. */
export const STATE_COMMANDS: readonly string[] = [
  'show info',
  'show backend',
  SERVERS_COMMAND,
  MAP_COMMAND,
]
export const CERTIFICATES_COMMAND: string = `show ssl crt-list ${CERTIFICATE_LIST}`

const VERSION_MIN = [2, 6] as const
const FEATURES = ['OPENSSL', 'LUA', 'PCRE']

/** Reads the answer to `show proc`. Returns undefined if it is not complete. */
export function findProcesses(answer: string): Processes | undefined {
  const reloads = /^\d+ +master +(\d+)/m.exec(answer)?.[1]
  if (reloads === undefined || !answer.includes('# workers')) return undefined
  const [now = '', before = ''] = answer.split('# old workers')
  const list = (text: string): readonly number[] =>
    [...text.matchAll(/^(\d+) +worker +(\d+)/gm)]
      .sort((a, b) => Number(a[2]) - Number(b[2]))
      .map(([, pid]) => Number(pid))
  return { reloads: Number(reloads), current: list(now)[0], old: list(before) }
}

/** Returns undefined if the worker has not answered, because it has ended. */
export function findWorkerState(answers: readonly string[]): WorkerState | undefined {
  const [info = '', names = '', servers = '', map = ''] = answers
  const version = /^description: (\S+)$/im.exec(info)?.[1]
  if (version === undefined || !servers.includes('# be_id')) return undefined
  // Only the backends of routes have `_` in their names.
  const routed = [...names.matchAll(/^[^\s#][^\s#_]*_\S+$/gm)].map(([name]) => name)
  const isBeforeVersion3 = /^Version: 2\./m.test(info)
  return {
    version,
    isBeforeVersion3,
    backends: parseServers(routed, servers),
    values: parseValues(map),
  }
}

/** Returns the commands that read the live map and these backends again. */
export function listRereadCommands(names: readonly string[]): readonly string[] {
  return [MAP_COMMAND, ...names.map((name) => `${SERVERS_COMMAND} ${name}`)]
}

/** Returns `before` with the answers to `listRereadCommands`, or undefined if the worker has ended. */
export function findRereadState(
  before: WorkerState,
  names: readonly string[],
  [map = '', ...servers]: readonly string[],
): WorkerState | undefined {
  if (!servers.every((answer) => answer.includes('# be_id'))) return undefined
  const backends = new Map(before.backends)
  for (const [name, read] of parseServers(names, servers.join('\n'))) backends.set(name, read)
  return { ...before, backends, values: parseValues(map) }
}

function parseServers(names: readonly string[], answer: string): WorkerState['backends'] {
  const backends = new Map(names.map((name) => [name, new Map<string, ServerState>()]))
  for (const line of answer.split('\n')) {
    const [, backend = '', , taskId = '', , , adminState, weight] = line.split(' ')
    backends.get(backend)?.set(taskId, { weight: Number(weight), isReady: adminState === '0' })
  }
  return backends
}

function parseValues(answer: string): WorkerState['values'] {
  const entries = [...answer.matchAll(/^0x\S+ (\S+) (\S+)$/gm)]
  return new Map(entries.map(([, key = '', value = '']) => [key, value]))
}

/** Reads the answer to `show sess`, in which the commands themselves are sessions too. */
export function hasOpenRequests(answer: string): boolean {
  return / fe=(?:web|relayed) | be=\S+_/.test(answer)
}

/** Returns the names of the files in the answer to `CERTIFICATES_COMMAND`, without the fallback. */
export function parseCertificateNames(answer: string): ReadonlySet<string> {
  const names = [...answer.matchAll(/^\w+\.pem/gm)].map(([name]) => name)
  return new Set(names.filter((name) => name !== FALLBACK_FILE))
}

/** Reads the output of `haproxy -vv`, and returns why that program cannot be the router. */
export function findProgramFault(output: string): string | undefined {
  const [, major = 0, minor = 0] = (/ version (\d+)\.(\d+)/.exec(output) ?? []).map(Number)
  const wanted = `install the package haproxy in version ${VERSION_MIN.join('.')} or later`
  if (major === 0) return `HAProxy does not run, because "haproxy -vv" prints no version: ${wanted}`
  if ((major - VERSION_MIN[0] || minor - VERSION_MIN[1]) < 0)
    return `HAProxy ${major}.${minor} is too old: ${wanted}, from a newer release of the system or from haproxy.debian.net`
  const missing = FEATURES.filter((feature) => !output.includes(`+${feature}`))
  return missing.length === 0 ? undefined : `HAProxy lacks ${missing.join(' and ')}: ${wanted}`
}

/** Returns the first reason in the output of a failed check or start. */
export function parseRefusal(output: string): string {
  const alert = /^\[ALERT\][^:]*: (?:config : )?(.*)/m.exec(output)?.[1] ?? output.trim()
  return alert
    .replace(/^parsing \[.*?\] ?: /, '')
    .replace(/[^\x20-\x7e]+/g, ' ')
    .trimEnd()
    .replace(/\.$/, '')
    .slice(0, 300)
}

/** Returns the reason for each section of `config` that the output of a failed check names. */
export function parseRefusedBackends(output: string, config: string): ReadonlyMap<string, string> {
  const lines = config.split('\n')
  const reasons = new Map<string, string>()
  for (const [alert] of output.matchAll(/^\[ALERT\].*/gm)) {
    const number = new RegExp(`\\[${CONFIG_FILE}:(\\d+)\\]`).exec(alert)?.[1] ?? 0
    const head = lines.slice(0, Number(number)).findLast((line) => !line.startsWith(' '))
    // The checks that follow the reading name a backend, and no line.
    const name = head?.split(' ')[1] ?? /(?:proxy|backend) '?([\w-]+)/i.exec(alert)?.[1]
    if (name === undefined) continue
    if (!reasons.has(name)) reasons.set(name, parseRefusal(alert))
  }
  return reasons
}
