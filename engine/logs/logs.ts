/**
 * Reads a container's output from the log files written by the keeper, a helper process. It can
 * return all output, the last lines, a time range or the lines with a text, and can follow new output
 * while the container runs. If log files are removed before a slow reader gets to them, an extra line reports the
 * missing time range.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { NEWLINE } from '../../lib/lines.ts'
import { LineFinder } from './line-finder.ts'
import { LineJoiner } from './line-joiner.ts'
import type { LogPiece } from './log-file.ts'
import {
  countLines,
  findStart,
  isWanted,
  LogFiles,
  type LogOptions,
  newRemovedError,
  skipLines,
} from './log-files.ts'

export type LogSource = {
  /** The folder with the task's log files. It may not exist yet. */
  readonly folder: string
  /** Returns whether the log is complete, meaning that no more output can arrive. */
  readonly isOver: () => Promise<boolean>
}

const POLL_MS = 100
/** How often an interactive session checks for new output, in milliseconds. */
const QUICK_POLL_MS = 20
/**
 * The maximum time by which log timestamps can be ahead of the system clock, in milliseconds. The
 * process that writes the logs (the keeper) has its own clock (`lib/io/clock.ts`).
 */
const CLOCK_SKEW_MS = 5

/**
 * Returns the requested output as whole lines. Stops at the current end of the log, unless `follow`
 * is set.
 */
export async function* readLogs(
  source: LogSource,
  given: LogOptions,
): AsyncGenerator<LogPiece, void> {
  // Without `follow`, return only the output written up to now. Otherwise the read might never end
  // if the container keeps writing.
  const nowMs = given.follow ? 0 : Date.now() + CLOCK_SKEW_MS
  const options = given.untilMs === 0 ? { ...given, untilMs: nowMs } : given
  const finder = options.grep ? new LineFinder(options.grep, options) : undefined
  if (finder !== undefined && options.tail >= 0) return yield* readLastMatches(source, options)
  const joiner: ReadMode['joiner'] = finder
    ? { add: (piece) => (piece.text.length > 0 ? piece : undefined), end: () => finder.end() }
    : new LineJoiner()
  yield* streamPieces(source, options, { joiner, pollMs: POLL_MS, finder })
}

/** Returns the time of the log's oldest record, or undefined if the log is empty. */
export async function findFirstMs(folder: string): Promise<number | undefined> {
  await using files = new LogFiles(folder)
  const { signal } = new AbortController()
  const all = { follow: false, stdout: true, stderr: true, tail: -1, sinceMs: 0, untilMs: 0 }
  await files.begin(await findStart(folder, { ...all, signal }))
  const [first] = (await files.read())?.pieces ?? []
  return first && Math.floor(first.timestampMs)
}

/**
 * Returns the last `tail` matching lines. A first search finds the time at which they begin, and a
 * second one reads them, so that no lines wait in memory.
 */
async function* readLastMatches(
  source: LogSource,
  options: LogOptions,
): AsyncGenerator<LogPiece, void> {
  const startMs = Date.now()
  const last: { readonly timestampMs: number; lines: number }[] = []
  let surplus = -options.tail
  const earlier = options.tail > 0 ? readLogs(source, { ...options, tail: -1, follow: false }) : []
  for await (const { timestampMs, text } of earlier) {
    const lines = countLines(text)
    const newest = last.at(-1)
    if (newest?.timestampMs === timestampMs) newest.lines += lines
    else last.push({ timestampMs, lines })
    surplus += lines
    while ((last[0]?.lines ?? Infinity) <= surplus) surplus -= last.shift()?.lines ?? 0
  }
  if (last.length === 0 && !options.follow) return
  const sinceMs = last[0]?.timestampMs ?? Math.max(options.sinceMs, startMs - CLOCK_SKEW_MS)
  for await (const piece of readLogs(source, { ...options, tail: -1, sinceMs })) {
    const skipped = piece.timestampMs === sinceMs ? Math.min(surplus, countLines(piece.text)) : 0
    const text = piece.text.subarray(skipLines(piece.text, skipped))
    if (skipped > 0) surplus -= skipped
    if (text.length > 0) yield { ...piece, text }
  }
}

/**
 * Streams a container's output to an attached client as soon as it is read. The output is not
 * line-buffered, because a prompt does not end with a newline.
 */
export async function* followPieces(
  source: LogSource,
  given: Pick<LogOptions, 'signal'> & {
    readonly hasStdout: boolean
    readonly hasStderr: boolean
    readonly isFromStart: boolean
    readonly sinceMs?: number
  },
): AsyncGenerator<LogPiece, void> {
  const { hasStdout: stdout, hasStderr: stderr, isFromStart, sinceMs = 0, signal } = given
  const tail = isFromStart || sinceMs > 0 ? -1 : 0
  const options = { follow: true, tail, sinceMs, untilMs: 0, stdout, stderr, signal }
  yield* streamPieces(source, options, { joiner: PASS_THROUGH, pollMs: QUICK_POLL_MS })
}

type ReadMode = {
  readonly joiner: Pick<LineJoiner, 'add' | 'end'>
  readonly pollMs: number
  readonly finder?: LineFinder | undefined
}

const PASS_THROUGH: ReadMode['joiner'] = { add: (piece) => piece, end: () => [] }

async function* streamPieces(
  source: LogSource,
  options: LogOptions,
  { joiner, pollMs, finder }: ReadMode,
): AsyncGenerator<LogPiece, void> {
  await using files = new LogFiles(source.folder, finder)
  await files.begin(await findStart(source.folder, options))
  const { follow, signal, untilMs } = options
  let readMs = 0
  while (!signal.aborted) {
    // Check whether the log is complete before reading it. If the check came after the read, output
    // written between the two would be missed.
    const isLast = !follow || (await source.isOver())
    if (!files.isOpen) await files.begin(await findStart(source.folder, { ...options, tail: -1 }))
    for (let read = await files.read(); read !== undefined; read = await files.read()) {
      const [first] = read.pieces
      if (read.isAfterGap && first !== undefined) {
        yield* joiner.end().map(withNewline)
        yield newGapWarning(readMs, first)
      }
      for (const piece of read.pieces) {
        readMs = piece.timestampMs
        const lines = isWanted(piece, options) ? joiner.add(piece) : undefined
        if (lines !== undefined) yield lines
      }
      if (signal.aborted) return
      if (untilMs > 0 && readMs > untilMs) break
    }
    if (isLast) {
      if (!files.isOpen && options.isStarted === true) throw newRemovedError()
      yield* joiner.end()
      return
    }
    await delay(pollMs, undefined, { signal }).catch(() => undefined)
  }
}

/**
 * Returns a line that warns about missing output. It is marked as stderr, but readers that
 * requested only stdout get it too.
 */
function newGapWarning(fromMs: number, next: LogPiece): LogPiece {
  const until = new Date(next.timestampMs).toISOString()
  const from = fromMs === 0 ? '' : `from ${new Date(fromMs).toISOString()} `
  const text = `tsswarm: lines written ${from}until ${until} are missing: their log files were rotated out before they were read\n`
  return { ...next, stream: 'stderr', text: new TextEncoder().encode(text) }
}

function withNewline(piece: LogPiece): LogPiece {
  if (piece.text.at(-1) === NEWLINE) return piece
  return { ...piece, text: Buffer.concat([piece.text, Buffer.from('\n')]) }
}
