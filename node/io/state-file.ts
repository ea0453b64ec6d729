/**
 * StateFile stores the agent's state in one encrypted file, which every save rewrites.
 *
 * The simulated agents in the benchmarks (`bench/load/agents.ts`) do not use it. Real agents write
 * to the disks of their own machines. Simulated agents would all write to the benchmark machine's
 * disk and distort its measurements.
 */
import { existsSync, mkdirSync, readFileSync, renameSync } from 'node:fs'
import { dirname } from 'node:path'
import { writeFileSafely } from '../../lib/io/safe-file.ts'
import type { Log } from '../../lib/log.ts'
import type { StateSeal } from './state-seal.ts'

export type StateFile = {
  readonly path: string
  /**
   * Returns the saved state, or undefined if there is none. A damaged file is renamed and logged,
   * and the agent recovers its state from the managers.
   */
  load(): Uint8Array | undefined
  /**
   * Saves the state durably. If this fails, it throws the system's error, such as ENOSPC on a full
   * disk.
   */
  save(state: Uint8Array): void
}

/** Returns a StateFile for this path. Its folder is created with mode 0700 if it does not exist. */
export function newStateFile(path: string, seal: StateSeal, log: Log): StateFile {
  mkdirSync(dirname(path), { recursive: true, mode: 0o700 })
  return {
    path,
    load: () => {
      if (!existsSync(path)) return undefined
      const state = seal.tryOpen(readFileSync(path))
      if (state !== undefined) return state
      renameSync(path, damagedPath(path))
      log.error(
        { path: damagedPath(path) },
        'the agent state is damaged, but the managers have a copy',
      )
      return undefined
    },
    save: (state) => writeFileSafely(path, seal.seal(state)),
  }
}

export function damagedPath(path: string): string {
  return `${path}.damaged`
}
