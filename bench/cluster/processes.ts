/**
 * Reads process CPU time and memory usage from /proc. CPU time is reported for the whole process
 * and for its main thread. This module also reads the main-thread blocking times that
 * `bench/load/slices.ts` records.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { SliceLine } from '../load/slices.ts'
import type { Standstills } from './standstills.ts'

export type CpuTime = { readonly allMs: number; readonly mainMs: number }

/** The length of a clock tick in milliseconds. The kernel counts CPU time in clock ticks. */
const TICK_MS = 10

/** Returns the process's total CPU time, or 0 if the process has exited. */
export function cpuTimeOf(pid: number): CpuTime {
  return {
    allMs: readTicks(`/proc/${pid}/stat`),
    mainMs: readTicks(`/proc/${pid}/task/${pid}/stat`),
  }
}

/** Returns the CPU time of the process's children that have ended. */
export function waitedCpuMs(pid: number): number {
  return readTicks(`/proc/${pid}/stat`, 13)
}

export function cpuSince(pid: number, before: CpuTime): CpuTime {
  const now = cpuTimeOf(pid)
  return { allMs: now.allMs - before.allMs, mainMs: now.mainMs - before.mainMs }
}

export function residentMb(pid: number): number {
  return readStatusMb(pid, 'VmRSS')
}

/** Returns the most memory that the process has used since its start or since `resetPeak`. */
export function peakMb(pid: number): number {
  return readStatusMb(pid, 'VmHWM')
}

export function resetPeak(pid: number): void {
  writeFileSync(`/proc/${pid}/clear_refs`, '5')
}

function readStatusMb(pid: number, field: string): number {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8')
  return Number(new RegExp(`^${field}:\\s+(\\d+) kB$`, 'm').exec(status)?.[1] ?? Number.NaN) / 1_024
}

export type SliceSpan = { readonly fromMs: number; readonly toMs: number }

/**
 * Returns how long a process's main thread was blocked in the given period. The result has three
 * lists, each with one value per blocked interval:
 * - `passedMs`: the elapsed time
 * - `cpuMs`: the CPU time, including the time for which the hypervisor paused this machine
 * - `workMs`: the CPU time without such pauses
 */
export function readSlices(
  folder: string,
  pid: number,
  { fromMs, toMs, standstills }: SliceSpan & { readonly standstills: Standstills },
): Readonly<Record<'passedMs' | 'cpuMs' | 'workMs', readonly number[]>> {
  const path = join(folder, `${pid}.slices`)
  const lines = existsSync(path) ? readFileSync(path, 'utf8').trim().split('\n') : []
  const still = standstills.readAll()
  const slices = lines.flatMap((line) => {
    const { atMs, slices }: SliceLine = JSON.parse(line)
    if (atMs < fromMs || atMs > toMs) return []
    let endMs = atMs
    return slices.toReversed().map(([passedMs, cpuMs, processor = -1]) => {
      const beginMs = endMs - passedMs
      const lostMs = (still[processor] ?? []).reduce(
        (sum, each) =>
          sum + Math.max(0, Math.min(endMs, each.toMs) - Math.max(beginMs, each.fromMs)),
        0,
      )
      endMs = beginMs
      return { passedMs, cpuMs, workMs: Math.max(0, cpuMs - lostMs) }
    })
  })
  return {
    passedMs: slices.map(({ passedMs }) => passedMs),
    cpuMs: slices.map(({ cpuMs }) => cpuMs),
    workMs: slices.map(({ workMs }) => workMs),
  }
}

/** Returns a quantile of the samples. For example, a `share` of 0.5 gives the median. */
export function quantile(samples: readonly number[], share: number): number {
  const sorted = samples.toSorted((a, b) => a - b)
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))] ?? Number.NaN
}

/** Adds up the user time in the field `at` and the system time that follows it. */
function readTicks(path: string, at = 11): number {
  if (!existsSync(path)) return 0
  // The process name in /proc/PID/stat is in parentheses and may contain any character, so only the
  // fields after the last parenthesis are parsed.
  const fields = readFileSync(path, 'utf8').split(') ').at(-1)?.split(' ') ?? []
  return (Number(fields[at]) + Number(fields[at + 1])) * TICK_MS
}
