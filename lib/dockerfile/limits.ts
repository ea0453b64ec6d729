/**
 * Limits the time and memory that a Dockerfile can take. A few lines such as `ARG A=$A$A` would
 * otherwise grow to gigabytes. Each limit is far above the needs of real Dockerfiles.
 */
import { refusal } from '../errors.ts'

/** The maximum size of a Dockerfile or of a `.dockerignore` file. */
export const FILE_BYTES_MAX: number = 1024 * 1024
/** The maximum number of instructions in a build, including the triggers of its base images. */
export const INSTRUCTIONS_MAX = 5_000
/** The maximum number of characters that one build adds to the histories of its images. */
export const HISTORY_LENGTH_MAX: number = 3 * 1024 * 1024

/** The maximum number of characters that the expansion of one instruction may produce. */
const EXPANDED_LENGTH_MAX = 2 * 1024 * 1024
/** Each port, variable, label or volume in an image's settings counts as this many characters. */
const ENTRY_COST = 10

export function checkFileSize(name: string, sizeBytes: number): void {
  if (sizeBytes > FILE_BYTES_MAX)
    throw refusal(`${name} is larger than ${FILE_BYTES_MAX} bytes: make it shorter`)
}

export function checkInstructionCount(count: number): void {
  if (count > INSTRUCTIONS_MAX)
    throw refusal(`the build has more than ${INSTRUCTIONS_MAX} instructions: combine some of them`)
}

/** Counts what an instruction expands to. Instructions that run without a pause share a budget. */
export class Budget {
  #left = EXPANDED_LENGTH_MAX

  spendText(characters: number): void {
    this.#left -= characters
    if (this.#left < 0)
      throw refusal(
        `the variables and settings expand to more than ${EXPANDED_LENGTH_MAX} characters: keep large data in files`,
      )
  }

  spendEntries(count: number): void {
    this.spendText(count * ENTRY_COST)
  }
}
