/**
 * Records when each CPU was stalled, for example because the hypervisor paused this virtual
 * machine. No program can avoid these stalls, so the benchmarks subtract them from their results.
 * Detecting them (`load/standstills.ts`) requires root. Without root, nothing is subtracted.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { cpus } from 'node:os'
import { join } from 'node:path'
import type { Standstill } from '../load/standstills.ts'

export class Standstills {
  readonly #folder: string
  readonly #watchers: readonly ChildProcess[]

  constructor(folder: string) {
    this.#folder = folder
    const program = join(import.meta.dirname, '..', 'load', 'standstills.ts')
    this.#watchers = cpus().map((_, processor) =>
      spawn(
        'chrt',
        [
          ...['--fifo', '50', 'taskset', '--cpu-list', String(processor)],
          ...[process.execPath, '--v8-pool-size=0', program, this.#pathOf(processor)],
        ],
        { stdio: 'ignore' },
      ).on('error', () => undefined),
    )
  }

  /** Returns each CPU's stalls since recording began. */
  readAll(): readonly (readonly Standstill[])[] {
    return this.#watchers.map((_, processor) => {
      const path = this.#pathOf(processor)
      const lines = existsSync(path) ? readFileSync(path, 'utf8').trim().split('\n') : []
      return lines.map((line) => JSON.parse(line))
    })
  }

  stop(): void {
    for (const watcher of this.#watchers) watcher.kill()
  }

  #pathOf(processor: number): string {
    return join(this.#folder, `${processor}.standstills`)
  }
}
