/**
 * Converts signal names to their Linux numbers on x86_64 and arm64. Images, services and clients
 * can specify a signal as `SIGTERM`, `term`, `15` or `SIGRTMIN+3`. Managers use this to refuse
 * unknown signals, and agents use it to signal containers.
 */
import { SwarmError } from '../lib/errors.ts'

export const SIGKILL = 9
export const SIGTERM = 15

/** The names of the signals, starting with signal 1, as in signal(7). */
const NAMES: readonly string[] = (
  'HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT STOP TSTP ' +
  'TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS'
).split(' ')
const SYNONYMS: Readonly<Record<string, string>> = { IOT: 'ABRT', POLL: 'IO', CLD: 'CHLD' }
/** The first real-time signal available to programs. The C library reserves signals 32 and 33. */
const SIGRTMIN = 34
const SIGRTMAX = 64

/**
 * Returns the signal's number. An empty string means SIGTERM. Throws an `invalid-argument`
 * SwarmError if the signal is unknown.
 */
export function parseSignal(text: string): number {
  const number = text === '' ? SIGTERM : findSignal(text)
  if (number !== undefined) return number
  throw new SwarmError('invalid-argument', `invalid signal: ${text}`, { facts: { signal: text } })
}

export function findSignal(text: string): number | undefined {
  const name = text.toUpperCase().replace(/^SIG/, '')
  const known = NAMES.indexOf(SYNONYMS[name] ?? name) + 1
  const number = /^\d+$/.test(text) ? Number(text) : known || findRealTime(name)
  return number !== undefined && number >= 1 && number <= SIGRTMAX ? number : undefined
}

function findRealTime(name: string): number | undefined {
  const match = /^RT(?:MIN(?:\+(\d{1,2}))?|MAX(?:-(\d{1,2}))?)$/.exec(name)
  if (match === null) return undefined
  const [, after = 0, before = 0] = match
  const number = name.startsWith('RTMIN') ? SIGRTMIN + Number(after) : SIGRTMAX - Number(before)
  return number >= SIGRTMIN && number <= SIGRTMAX ? number : undefined
}
