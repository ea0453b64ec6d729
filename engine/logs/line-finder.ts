/**
 * Finds the lines of a task's log that contain a text. It searches the raw bytes of the files, and
 * splits only the records with a hit into lines. A line can span several records (`log-file.ts`), so
 * the unfinished line of each stream is carried over. Colour codes do not count, because a terminal
 * does not show them. `log-files.ts` supplies the files.
 */
import type { FileHandle } from 'node:fs/promises'
import { MIB } from '../../lib/amount.ts'
import { NEWLINE } from '../../lib/lines.ts'
import {
  findRecordEnd,
  isStderrAt,
  LOG_HEAD_BYTES,
  LOG_TAIL_BYTES,
  type LogPiece,
  readStampAt,
} from './log-file.ts'
import type { LogOptions, PieceReader, PiecesAt } from './log-files.ts'

const CHUNK_BYTES: number = MIB
/** A read without hits returns after this many bytes, so that the caller can look for rotations. */
const READ_BYTES_MAX: number = 16 * MIB
/** A read returns once it has found this much, so that a slow client costs little memory. */
const FOUND_BYTES_MAX: number = 128 * 1024
/** A longer line is searched, and returned, in parts of about this size. */
const UNFINISHED_BYTES_MAX: number = 64 * 1024
/** All searches of the process share this many chunks. That bounds their memory and disk reads. */
const CHUNKS_MAX = 2
const LINE_END = Buffer.from('\n')
const NOTHING = Buffer.alloc(0)
const ESCAPE = '\x1b'
const ESCAPE_BYTE = 0x1b
/** Programs such as grep and gcc also erase the rest of the line after they set a colour. */
const COLOUR = new RegExp(`${ESCAPE}\\[[\\d;:]{0,60}[mK]`, 'g')
const BEGUN_COLOUR = new RegExp(`${ESCAPE}(?:\\[[\\d;:]{0,60})?$`)

type Stamp = Omit<LogPiece, 'text'>
type Unfinished = Stamp & { readonly text: Buffer }

const spareChunks: Buffer[] = []
const waiting: ((chunk: Buffer) => void)[] = []
let chunkCount = 0

export class LineFinder implements PieceReader {
  readonly #text: Buffer
  /** A text that has a colour code itself is compared with the raw bytes. */
  readonly #skipsColours: boolean
  readonly #options: LogOptions
  /** The unfinished lines of stdout and stderr. */
  readonly #unfinished: (Unfinished | undefined)[] = [undefined, undefined]
  #found: LogPiece[] = []
  #foundBytes = 0
  #isPastEnd = false

  constructor(text: string, options: LogOptions) {
    this.#text = Buffer.from(text)
    this.#skipsColours = !text.includes(ESCAPE)
    this.#options = options
  }

  /**
   * Returns the matching lines after `offset`, each with a newline. Empty pieces before and after
   * them tell the times of the records that were searched.
   */
  async read(file: FileHandle, offset: number): Promise<PiecesAt> {
    const chunk = await takeChunk()
    let length = 0
    try {
      while (length < READ_BYTES_MAX && !this.#options.signal.aborted) {
        const { bytesRead } = await file.read(chunk, 0, chunk.length, offset + length)
        const searched = this.#search(chunk.subarray(0, bytesRead))
        length += searched
        if (searched === 0 || bytesRead < chunk.length) break
        if (this.#foundBytes > 0 || this.#isPastEnd) break
      }
    } finally {
      releaseChunk(chunk)
    }
    return { pieces: this.#take(), length }
  }

  /** Returns the unfinished lines that match. Called at the end of the log. */
  end(): readonly LogPiece[] {
    for (const line of this.#unfinished.splice(0, 2, undefined, undefined))
      if (line && this.#isIn(line.text)) this.#add(line, [line.text, LINE_END])
    return this.#take()
  }

  /** Searches the complete records in `bytes`, and returns the length of those that it has searched. */
  #search(bytes: Buffer): number {
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
    let [at, last, hit, colour] = [0, 0, -1, this.#skipsColours ? -1 : bytes.length]
    while (this.#foundBytes < FOUND_BYTES_MAX) {
      const next = findRecordEnd(view, at)
      if (next === undefined) break
      if (at === 0) this.#found.push({ ...readStampAt(view, 0), text: NOTHING })
      const start = at + LOG_HEAD_BYTES
      const end = next - LOG_TAIL_BYTES
      if (hit < start) hit = bytes.indexOf(this.#text, start)
      if (hit < 0) hit = bytes.length
      if (colour < start) colour = bytes.indexOf(ESCAPE_BYTE, start)
      if (colour < 0) colour = bytes.length
      const hasHit = colour < end ? this.#isIn(bytes.subarray(start, end)) : hit < end
      const slot = isStderrAt(view, at) ? 1 : 0
      if (hasHit || bytes[end - 1] !== NEWLINE || this.#unfinished[slot] !== undefined)
        this.#searchRecord(bytes.subarray(start, end), readStampAt(view, at), hasHit)
      last = at
      at = next
    }
    if (at === 0) return 0
    const stamp = readStampAt(view, last)
    this.#found.push({ ...stamp, text: NOTHING })
    this.#isPastEnd = this.#isLate(stamp)
    return at
  }

  #searchRecord(text: Buffer, stamp: Stamp, hasHit: boolean): void {
    if (this.#isLate(stamp)) return
    const slot = stamp.stream === 'stderr' ? 1 : 0
    const wholeEnd = text.lastIndexOf(NEWLINE) + 1
    const lines: Buffer[] = []
    let begun = this.#unfinished[slot]?.text ?? NOTHING
    let from = 0
    if (begun.length > 0 && wholeEnd > 0) {
      from = text.indexOf(NEWLINE) + 1
      const line = Buffer.concat([begun, text.subarray(0, from)])
      if (this.#isIn(line)) lines.push(line)
      begun = NOTHING
    }
    const isColoured = hasHit && this.#skipsColours && text.includes(ESCAPE_BYTE)
    while (hasHit && from < wholeEnd) {
      const hit = isColoured ? from : text.indexOf(this.#text, from)
      if (hit < 0 || hit >= wholeEnd) break
      const start = isColoured ? from : text.lastIndexOf(NEWLINE, hit) + 1
      from = text.indexOf(NEWLINE, hit) + 1
      const line = text.subarray(start, from)
      if (!isColoured || this.#isIn(line)) lines.push(line)
    }
    // This copies the bytes, because the chunk is used again.
    let rest = Buffer.concat([begun, text.subarray(wholeEnd)])
    if (rest.length > UNFINISHED_BYTES_MAX) {
      const shown = this.#toShown(rest)
      if (shown.includes(this.#text)) lines.push(rest, LINE_END)
      // The text, and a colour code in it, may begin in this part and end in the next one.
      const [code = ''] = (this.#skipsColours && BEGUN_COLOUR.exec(shown.toString('latin1'))) || []
      const keptBytes = this.#text.length - 1 + code.length
      rest = Buffer.from(shown.subarray(Math.max(0, shown.length - keptBytes)))
    }
    this.#unfinished[slot] = rest.length === 0 ? undefined : { ...stamp, text: rest }
    if (lines.length > 0) this.#add(stamp, lines)
  }

  #isIn(bytes: Buffer): boolean {
    return this.#toShown(bytes).includes(this.#text)
  }

  /** Latin-1 keeps each byte as it is, also within a character that a record divides. */
  #toShown(bytes: Buffer): Buffer {
    if (!this.#skipsColours || !bytes.includes(ESCAPE_BYTE)) return bytes
    return Buffer.from(bytes.toString('latin1').replace(COLOUR, ''), 'latin1')
  }

  #add(stamp: Stamp, lines: readonly Buffer[]): void {
    if (!this.#options[stamp.stream] || stamp.timestampMs < this.#options.sinceMs) return
    const text = Buffer.concat(lines)
    this.#found.push({ ...stamp, text })
    this.#foundBytes += text.length + LOG_HEAD_BYTES
  }

  #isLate({ timestampMs }: Stamp): boolean {
    return this.#options.untilMs > 0 && timestampMs > this.#options.untilMs
  }

  #take(): readonly LogPiece[] {
    const found = this.#found
    this.#found = []
    this.#foundBytes = 0
    return found
  }
}

async function takeChunk(): Promise<Buffer> {
  const spare = spareChunks.pop()
  if (spare !== undefined) return spare
  if (chunkCount === CHUNKS_MAX) return new Promise((resolve) => waiting.push(resolve))
  chunkCount += 1
  return Buffer.allocUnsafeSlow(CHUNK_BYTES)
}

function releaseChunk(chunk: Buffer): void {
  const next = waiting.shift()
  if (next === undefined) spareChunks.push(chunk)
  else next(chunk)
}
