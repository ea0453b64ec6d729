/**
 * Limits the files that one instruction lists. The daemon keeps their names in memory and works
 * through them on its main thread, and a small archive can name millions of them.
 */
import { MIB } from '../../lib/amount.ts'
import { refusal } from '../../lib/errors.ts'

export const FILES_MAX = 500_000
export const PATHS_BYTES_MAX: number = 64 * MIB

export class FileCount {
  readonly #subject: string
  #files = 0
  #bytes = 0

  /** `subject` begins the message of a refusal. */
  constructor(subject: string) {
    this.#subject = subject
  }

  /** Throws SwarmError `invalid-argument` if these files exceed a limit. */
  add(pathBytes: number, files = 1): void {
    this.#files += files
    this.#bytes += pathBytes
    if (this.#files > FILES_MAX || this.#bytes > PATHS_BYTES_MAX)
      throw refusal(
        `${this.#subject} has more than ${FILES_MAX} files, or their paths have more than ${PATHS_BYTES_MAX / MIB} MiB: divide them among several instructions, or unpack an archive with RUN`,
      )
  }
}
