/**
 * Measures how long a daemon's main thread is blocked. The daemon preloads this module
 * (`NODE_OPTIONS=--import`), which sets a 1 ms timer. The interval between two ticks is called a
 * slice. A slice is long if the thread was busy, or if another process was using the core. The
 * thread's CPU time tells these two cases apart.
 *
 * The slices are written as JSON lines to a file in the folder TSSWARM_BENCH_SLICES.
 */
import { appendFileSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { isMainThread } from 'node:worker_threads'

export type SliceLine = {
  /** When the last slice in `slices` ended, in wall-clock milliseconds. */
  readonly atMs: number
  /**
   * The slices recorded since the previous line of the file. A slice is the interval between two
   * ticks of a 1 ms timer, so a long slice means that the main thread was busy.
   */
  readonly slices: readonly Slice[]
}

/**
 * A stretch of work that blocked the main thread, with its elapsed time and CPU time in
 * milliseconds. Long slices also record which CPU they ended on.
 */
export type Slice = readonly [passedMs: number, cpuMs: number, processor?: number]

const EVERY_MS = 1
const WRITE_MS = 500
const LONG_MS = 10

const folder = process.env['TSSWARM_BENCH_SLICES']
const isDaemon = /\/node\/main\.[jt]s$/.test(process.argv[1] ?? '')
if (isMainThread && isDaemon && folder !== undefined) {
  // The daemon's helper process, the keeper, must not inherit the option that preloads this file,
  // because the keeper cannot load TypeScript.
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
