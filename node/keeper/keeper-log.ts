/**
 * Writes the keeper's own log as JSON lines to `keeper.log` in the state directory. It uses pino's
 * format but not pino itself, which would take too much memory. A large log is rotated by copying
 * it to `keeper.log.1` and truncating it. Renaming would not work, because the keeper's stderr is
 * redirected to the same file.
 */
import { appendFileSync, writeSync } from 'node:fs'
import type { Log, LogFields } from '../../lib/log.ts'
import { rotateLog } from './rotate-log.ts'

const FILE_BYTES_MAX = 1024 * 1024

const LEVELS = { error: 50, warn: 40, info: 30, debug: 20, trace: 10 } as const

/** Returns a Log that appends messages of level `info` and above to the file. */
export function newKeeperLog(path: string): Log {
  return newLog(path, { component: 'keeper', pid: process.pid })
}

function newLog(path: string, bindings: LogFields): Log {
  const at = (name: keyof typeof LEVELS) => (fields: LogFields, message: string) =>
    append(path, { level: LEVELS[name], time: Date.now(), ...bindings, ...fields, msg: message })
  return {
    error: at('error'),
    warn: at('warn'),
    info: at('info'),
    debug: () => undefined,
    trace: () => undefined,
    child: (more) => newLog(path, { ...bindings, ...more }),
  }
}

function append(path: string, line: LogFields): void {
  const text = `${JSON.stringify(line, (_key, value) => (value instanceof Error ? value.message : value))}\n`
  try {
    rotateLog({ path, bytesMax: FILE_BYTES_MAX })
  } catch {
    // Ignore a failed log rotation. If the cause is a full disk, the write below fails too and
    // handles the error.
  }
  try {
    appendFileSync(path, text, { mode: 0o600 })
  } catch {
    // If the file cannot be written, for example because the disk is full, the message is written
    // to standard error.
    writeSync(2, text)
  }
}
