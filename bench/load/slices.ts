/**
 * Measures how long the main thread of a daemon is blocked. This module is preloaded
 * (`NODE_OPTIONS=--import`) and sets a timer for every millisecond. If the timer fires late, either
 * a long piece of work (a slice) has blocked the thread, or another process has used the core. The
 * thread's CPU time tells the two cases apart. The slices are written as JSON lines to a file in
 * the folder TSSWARM_BENCH_SLICES.
 */
import { appendFileSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { isMainThread } from 'node:worker_threads'

export type SliceLine = {
  /** The wall-clock time in milliseconds at the end of the last period in `slices`. */
  readonly atMs: number
  /**
   * The slices recorded since the previous line of the file. A slice is the interval between two
   * ticks of a 1 ms timer, so a long slice means that the main thread was busy.
   */
  readonly slices: readonly Slice[]
}

/**
 * A piece of work that blocked the main thread: its elapsed time and CPU time in milliseconds. Long
 * slices also record the processor on which they ended.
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
