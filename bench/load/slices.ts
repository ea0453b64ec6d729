/**
 * Measures how long a daemon's main thread is blocked. The daemon preloads this module
 * (`NODE_OPTIONS=--import`), which starts a 1 ms timer. The interval between two ticks is called a
 * slice. A long slice means that either the thread was busy, or another process was using the core.
 * The thread's CPU time tells these two cases apart.
 *
 * The slices are written as JSON lines to a file in the folder that TSSWARM_BENCH_SLICES names.
 */
import { appendFileSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { isMainThread } from 'node:worker_threads'

export type SliceLine = {
  /** The time at which the last measurement in `slices` ended, in wall-clock milliseconds. */
  readonly atMs: number
  /**
   * Consecutive intervals between the ticks of a 1 ms timer. A long interval means that the main
   * thread was blocked.
   */
  readonly slices: readonly Slice[]
}

/**
 * One interval between two timer ticks of the main thread: its elapsed time and CPU time, in
 * milliseconds. `processor` is the CPU that ran the thread at the end of the interval. It is
 * recorded only if the CPU time is at least `LONG_MS`.
 */
export type Slice = readonly [passedMs: number, cpuMs: number, processor?: number]

const EVERY_MS = 1
const WRITE_MS = 500
const LONG_MS = 10

const folder = process.env['TSSWARM_BENCH_SLICES']
const isDaemon = /\/node\/main\.[jt]s$/.test(process.argv[1] ?? '')
if (isMainThread && isDaemon && folder !== undefined) {
  // Child processes must not inherit `NODE_OPTIONS`. The variable preloads this TypeScript file,
  // and the daemon's helper process cannot load TypeScript.
  delete process.env['NODE_OPTIONS']
  watch(join(folder, `${process.pid}.slices`))
}

function watch(path: string): void {
  let slices: Slice[] = []
  let lastMs = performance.now()
  let last = process.threadCpuUsage()
  setInterval(() => {
    const nowMs = performance.now()
    const now = process.threadCpuUsage()
    const cpuMs = (now.user + now.system - last.user - last.system) / 1_000
    const times = [round(nowMs - lastMs), round(cpuMs)] as const
    slices.push(cpuMs < LONG_MS ? times : [...times, readProcessor()])
    lastMs = nowMs
    last = now
  }, EVERY_MS).unref()
  setInterval(() => {
    appendFileSync(path, `${JSON.stringify({ atMs: Date.now(), slices })}\n`)
    slices = []
  }, WRITE_MS).unref()
}

function readProcessor(): number {
  // The thread name in /proc/thread-self/stat is in parentheses and may contain any character, so
  // only the fields after the last parenthesis are parsed.
  const fields = readFileSync('/proc/thread-self/stat', 'utf8').split(') ').at(-1)?.split(' ') ?? []
  return Number(fields[36])
}

function round(ms: number): number {
  return Math.round(ms * 100) / 100
}
