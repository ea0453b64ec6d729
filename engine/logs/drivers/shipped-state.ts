/**
 * Saves how much of a container's log has been sent to its log server, so that a restarted daemon
 * can resume at the next line. This checkpoint is a small file next to the log files.
 */
import { closeSync, constants, openSync, readFileSync, writeSync } from 'node:fs'
import { join } from 'node:path'

export type ShippedState = {
  /**
   * The resume position: byte `offset` of log file number `index`. The offset advances only after a
   * whole chunk of output is done. `lines` counts the lines past the offset that were already sent
   * or dropped.
   */
  readonly index: number
  readonly offset: number
  readonly lines: number
  /** The number of lines dropped since the container started. */
  readonly dropped: number
  /** Whether the container has exited and every line of its log has been sent or dropped. */
  readonly isDone: boolean
}

const NOTHING_SHIPPED: ShippedState = {
  index: 0,
  offset: 0,
  lines: 0,
  dropped: 0,
  isDone: false,
}
const NAME = 'shipped'
/**
 * The checkpoint file's size in bytes. It is fixed, so that each write completely overwrites the
 * previous one.
 */
const LENGTH = 200

/**
 * Returns the saved checkpoint. If the file is missing or damaged, returns a checkpoint at the
 * start of the log.
 */
export function readShipped(folder: string): ShippedState {
  try {
    const words = readFileSync(join(folder, NAME), 'latin1').trim().split(' ')
    const [index = 0, offset = 0, lines = 0, dropped = 0, done = 0] = words.map(Number)
    if (words.length !== 5 || !words.every((word) => /^\d+$/.test(word))) return NOTHING_SHIPPED
    return { index, offset, lines, dropped, isDone: done === 1 }
  } catch {
    return NOTHING_SHIPPED
  }
}

export class ShippedFile {
  readonly #file: number

  constructor(folder: string) {
    this.#file = openSync(join(folder, NAME), constants.O_RDWR | constants.O_CREAT, 0o600)
  }

  write({ index, offset, lines, dropped, isDone }: ShippedState): void {
    const text = [index, offset, lines, dropped, isDone ? 1 : 0].join(' ')
    writeSync(this.#file, text.padEnd(LENGTH), 0, 'latin1')
  }

  close(): void {
    closeSync(this.#file)
  }
}
