/**
 * DurableState: tracks which changes to the agent's state are on disk. Each change that must
 * survive a crash gets a version number. Operations and reports that depend on the change wait
 * until that version is on disk. Only one write is in progress at a time, and changes made in the
 * meantime are batched into the next write.
 */
import { assert } from '../lib/assert.ts'

export class DurableState {
  #version = 0
  #durableVersion = 0
  #writingVersion: number | undefined
  #isBlocked = false

  /**
   * Whether the last write failed because the disk is full. The write is retried until it succeeds.
   */
  get isBlocked(): boolean {
    return this.#isBlocked
  }

  touch(): number {
    this.#version += 1
    return this.#version
  }

  isDurable(version: number): boolean {
    return version <= this.#durableVersion
  }

  /**
   * Begins a write of the agent's state to disk, and returns the version to write. Returns
   * undefined if all changes are on disk or if a write is in progress.
   */
  take(): number | undefined {
    if (this.#writingVersion !== undefined || this.#version === this.#durableVersion)
      return undefined
    this.#writingVersion = this.#version
    return this.#version
  }

  /**
   * Records that `version` of the agent's state is on disk, along with all earlier changes. Must be
   * called when the write completes.
   */
  persisted(version: number): void {
    assert(version === this.#writingVersion, 'only what is being written becomes durable', {
      version,
    })
    this.#durableVersion = version
    this.#writingVersion = undefined
    this.#isBlocked = false
  }

  /** Records that the current write failed because the disk is full. */
  blocked(): void {
    this.#isBlocked = true
  }
}
