/**
 * Syncs the file system of one block file twice a second, but only while it changes. This runs in the
 * process of `sync-worker.ts`.
 *
 * A sync of an idle ext4 still sends a flush to both hosts. An fsync of a folder does not: it commits
 * the journal's open transaction, if there is one. Each write opens one to set its file's time, also
 * the first write to a clean page of a mapping. So a file system has changed if its device has written
 * anything after such an fsync.
 */
import { type ChildProcessByStdio, spawn } from 'node:child_process'
import { join } from 'node:path'
import type { Readable, Writable } from 'node:stream'
import { setTimeout as delay } from 'node:timers/promises'
import { LATE_REPORT_MS, UNSYNCED_MS } from '../../../rules/data/unsynced.ts'
import { syncFolders } from '../commands.ts'
import { DATA } from './block-file.ts'
import { readWrittenSectors } from './device-stat.ts'
import { findLoopDevice } from './loop-mount.ts'

/** A write may just miss a sync. The next one then has the rest of the bound. */
const PERIOD_MS = UNSYNCED_MS / 2
/** Node.js lacks syncfs(), and a shell starts a program in a fraction of the time that Node.js needs. */
const SYNC_FOR_EACH_LINE = 'while read -r _; do sync --file-system "$0"; printf $(($? > 0)); done'

export class VolumeSync {
  /** Resolves after `stop` or an unmount, once nothing here keeps the file system busy. */
  readonly ended: Promise<void>
  readonly #root: string
  readonly #abort = new AbortController()
  #shell: ChildProcessByStdio<Writable, Readable, null> | undefined
  /** The device's count before the last sync. */
  #sectors: number | undefined
  /** All writes from before this time are on the disks. */
  #safeMs = performance.now()
  #isBehind = false
  #longest = { waitedMs: 0, untilMs: 0 }

  constructor(root: string) {
    this.#root = root
    this.ended = this.#run()
  }

  /** The longest time for which a write may have waited lately, or is waiting now. */
  get waitedMs(): number {
    const now = performance.now()
    const { waitedMs, untilMs } = this.#longest
    return Math.max(now < untilMs ? waitedMs : 0, this.#isBehind ? now - this.#safeMs : 0)
  }

  stop(): void {
    this.#abort.abort()
  }

  async #run(): Promise<void> {
    const { signal } = this.#abort
    while (!signal.aborted) {
      const [device, beganMs] = [findLoopDevice({ root: this.#root }), performance.now()]
      if (device === undefined) break
      this.#isBehind = true
      // After a failure, the writes go on waiting.
      await this.#syncIfChanged(device).then(
        (hasSynced) => this.#noteSafe(beganMs, hasSynced),
        () => undefined,
      )
      const restMs = Math.max(0, beganMs + PERIOD_MS - performance.now())
      await delay(restMs, undefined, { signal }).catch(() => undefined)
    }
    this.#shell?.stdin.end()
  }

  /**
   * A sync that writes anything causes one more. That one covers a write which has come too soon after
   * another to change its file's time.
   */
  async #syncIfChanged(device: string): Promise<boolean> {
    // Without the mount this folder is missing, so the node's own disk is never synced.
    const data = join(this.#root, DATA)
    if (readWrittenSectors(device) === this.#sectors) await syncFolders(data)
    const sectors = readWrittenSectors(device)
    if (sectors === this.#sectors) return false
    await this.#sync(data)
    this.#sectors = sectors
    return true
  }

  #sync(path: string): Promise<void> {
    const { promise, resolve, reject } = Promise.withResolvers<void>()
    this.#shell ??= spawn('sh', ['-c', SYNC_FOR_EACH_LINE, path], {
      stdio: ['pipe', 'pipe', 'ignore'],
    })
    const shell = this.#shell
    const fail = (): void => {
      if (this.#shell === shell) this.#shell = undefined
      shell.stdin.destroy()
      reject(new Error(`could not sync ${path}`))
    }
    shell.removeAllListeners('exit').removeAllListeners('error').on('exit', fail).on('error', fail)
    shell.stdout.once('data', (failed) => (String(failed) === '0' ? resolve() : fail()))
    shell.stdin.removeAllListeners('error').on('error', fail).write('\n')
    return promise
  }

  #noteSafe(beganMs: number, hasSynced: boolean): void {
    const now = performance.now()
    const waitedMs = now - this.#safeMs
    if (hasSynced && waitedMs > UNSYNCED_MS)
      this.#longest = { waitedMs: this.waitedMs, untilMs: now + LATE_REPORT_MS }
    this.#safeMs = beganMs
    this.#isBehind = false
  }
}
