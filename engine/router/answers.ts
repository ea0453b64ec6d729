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

/** The commands whose answers `findWorkerState` reads. */
export const STATE_COMMANDS: readonly string[] = [
  'show info',
  'show backend',
  'show servers state',
  `show map ${LIVE_MAP}`,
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
  const backends = new Map<string, Map<string, ServerState>>()
  // Only the backends of routes have `_` in their names.
  for (const [name] of names.matchAll(/^[^\s#][^\s#_]*_\S+$/gm)) backends.set(name, new Map())
  for (const line of servers.split('\n')) {
    const [, backend = '', , taskId = '', , , adminState, weight] = line.split(' ')
    backends.get(backend)?.set(taskId, { weight: Number(weight), isReady: adminState === '0' })
  }
  const entries = [...map.matchAll(/^0x\S+ (\S+) (\S+)$/gm)]
  const values = new Map(entries.map(([, key = '', value = '']) => [key, value]))
  return { version, isBeforeVersion3: /^Version: 2\./m.test(info), backends, values }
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

/** Returns the reason for each backend of `config` that the output of a failed check names by line. */
export function parseRefusedBackends(output: string, config: string): ReadonlyMap<string, string> {
  const lines = config.split('\n')
  const alerts = output.matchAll(new RegExp(`^\\[ALERT\\].*?\\[${CONFIG_FILE}:(\\d+)\\].*`, 'gm'))
  const reasons = new Map<string, string>()
  for (const [alert, number] of alerts) {
    const head = lines.slice(0, Number(number)).findLast((line) => !line.startsWith(' '))
    const name = head?.split(' ')[1] ?? ''
    if (!reasons.has(name)) reasons.set(name, parseRefusal(alert))
  }
  return reasons
}
