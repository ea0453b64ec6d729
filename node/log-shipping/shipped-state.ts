/**
 * Records how much of a container's log was sent to its log server, in a small file next to the log
 * files. After a restart, the daemon continues with the next line. The file contains a position at
 * which a line ends, and the number of lines that were sent after that position.
 */
import { closeSync, constants, openSync, readFileSync, writeSync } from 'node:fs'
import { join } from 'node:path'

export type ShippedState = {
  /**
   * The checkpoint of log shipping: `offset` is a line boundary in the log file with the number
   * `index`. Everything before it was sent or dropped, and so were the `lines` lines after it.
   */
  readonly index: number
  readonly offset: number
  readonly lines: number
  /** The number of lines dropped since the container started. */
  readonly dropped: number
  /**
   * Whether the container has ended and each line of its log was either sent to the log server or
   * dropped.
   */
  readonly isDone: boolean
}

const NOTHING_SHIPPED: ShippedState = {
  ...{ index: 0, offset: 0, lines: 0, dropped: 0, isDone: false },
}
const NAME = 'shipped'
/**
 * The fixed size of the checkpoint file in bytes. Each write therefore overwrites the previous
 * contents completely.
 */
const LENGTH = 200

/**
 * Returns the recorded state. If the file is missing or damaged, the state says that no line was
 * sent yet.
 */
export function readShipped(folder: string): ShippedState {
  try {
    const words = readFileSync(join(folder, NAME), 'latin1').trim().split(' ')
    const [index = 0, offset = 0, lines = 0, dropped = 0, done = 0, ...more] = words.map(Number)
    const isWhole = words.length === 5 && more.length === 0
    if (!isWhole || !words.every((word) => /^\d+$/.test(word))) return NOTHING_SHIPPED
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
