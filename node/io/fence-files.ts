/**
 * The files through which the keeper enforces the fence (docs/disconnect.md). The daemon writes the
 * leases, and the keeper notes which tasks it has stopped. Both are files in the run directory, so
 * each side finds them after its own restart, and a keeper that was away never acts on old times.
 */
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { findJsonFile } from '../../lib/io/json-file.ts'
import { readText } from '../../lib/io/read-text.ts'
import { replaceFile } from '../../lib/io/safe-file.ts'

/** How long a task may run. The times count from the boot, and include suspensions. */
export type Lease = {
  readonly taskId: string
  /** The task's stop signal, or 0 if the daemon has sent it. */
  readonly signal: number
  readonly stopBootMs: number
  readonly killBootMs: number
}

export class FenceFiles {
  readonly #folder: string
  readonly #leases: string
  readonly #bootId = readText('/proc/sys/kernel/random/boot_id')

  constructor(runDirectory: string) {
    this.#folder = join(runDirectory, 'fences')
    this.#leases = join(this.#folder, 'leases.json')
  }

  writeLeases(leases: readonly Lease[]): void {
    if (leases.length === 0) {
      rmSync(this.#leases, { force: true })
      return
    }
    mkdirSync(this.#folder, { recursive: true })
    replaceFile(this.#leases, JSON.stringify({ bootId: this.#bootId, leases }))
  }

  readLeases(): readonly Lease[] {
    // The run directory of a user other than root can outlast a boot.
    const leases = findJsonFile(this.#leases, (file) =>
      file.text('bootId') === this.#bootId
        ? file.objects('leases', (lease) => ({
            taskId: lease.text('taskId'),
            signal: lease.integer('signal'),
            stopBootMs: lease.number('stopBootMs'),
            killBootMs: lease.number('killBootMs'),
          }))
        : [],
    )
    return leases ?? []
  }

  markStopped(taskId: string): void {
    writeFileSync(this.#markOf(taskId), '')
  }

  wasStopped(taskId: string): boolean {
    return existsSync(this.#markOf(taskId))
  }

  unmark(taskId: string): void {
    rmSync(this.#markOf(taskId), { force: true })
  }

  #markOf(taskId: string): string {
    return join(this.#folder, `${taskId}.stopped`)
  }
}
