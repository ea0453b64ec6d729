/**
 * Identifies a process reliably, even after the caller has restarted. The kernel reuses PIDs, so
 * the identity also contains the process's start time and the host's boot id. On systems without
 * /proc, only the PID is compared.
 */
import { existsSync, readFileSync } from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'
import { readText } from '../../lib/io/read-text.ts'
import type { Fields } from '../../lib/json/json-fields.ts'
import { systemCodeOf } from '../../lib/system-error.ts'

const STOP_TIMEOUT_MS = 5_000

export type ProcessIdentity = {
  readonly pid: number
  /** The process's start time in clock ticks since boot, as the kernel prints it. */
  readonly startTime: string
  readonly bootId: string
}

export function identityOf(pid: number): ProcessIdentity {
  return { pid, startTime: readStat(pid)?.startTime ?? '', bootId: readBootId() }
}

/** Parses a process identity that was saved as JSON. */
export function readProcessIdentity(fields: Fields): ProcessIdentity {
  return {
    pid: fields.integer('pid'),
    startTime: fields.text('startTime'),
    bootId: fields.text('bootId'),
  }
}

/**
 * Whether the process is still running. Returns false for a zombie, or if the PID has been reused.
 */
export function isAlive(identity: ProcessIdentity): boolean {
  if (identity.bootId !== readBootId()) return false
  try {
    process.kill(identity.pid, 0)
  } catch (error) {
    // The error EPERM means that the process exists but belongs to another user.
    return systemCodeOf(error) === 'EPERM'
  }
  const stat = readStat(identity.pid)
  return stat === undefined || (stat.startTime === identity.startTime && !stat.hasEnded)
}

/** Asks the process to end. If it does not end in time, kills its whole group. */
export async function endProcess(running: ProcessIdentity | undefined): Promise<void> {
  if (running === undefined || !isAlive(running)) return
  process.kill(running.pid, 'SIGTERM')
  const untilMs = performance.now() + STOP_TIMEOUT_MS
  while (isAlive(running) && performance.now() < untilMs) await delay(20)
  if (isAlive(running)) process.kill(-running.pid, 'SIGKILL')
}

type Stat = { readonly hasEnded: boolean; readonly startTime: string }

/**
 * Reads the state and the start time from /proc/PID/stat. Fields are counted from the last `)`,
 * because the process name before it may contain spaces and parentheses.
 */
function readStat(pid: number): Stat | undefined {
  const text = readText(`/proc/${pid}/stat`)
  if (text === '') return undefined
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ')
  // The state is that of the first thread. Locks and ports stay taken until the last one has ended.
  const hasEnded = fields[0] === 'Z' && Number(fields[17]) <= 1
  return { hasEnded, startTime: fields[19] ?? '' }
}

function readBootId(): string {
  const path = '/proc/sys/kernel/random/boot_id'
  return existsSync(path) ? readFileSync(path, 'utf8').trim() : ''
}
