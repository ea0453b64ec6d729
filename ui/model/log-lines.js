/**
 * Splits a service's log stream into lines. The stream uses Docker's format, with timestamps and
 * details. It consists of multiplexed stdout and stderr frames, or plain text if the service has a
 * TTY.
 */
import { splitStyles } from './ansi.js'

/**
 * @typedef {object} LogLine
 * @property {string} time with nine decimal places, so times can be compared as text
 * @property {string} task the ID of the task; empty for a message of the manager
 * @property {string} [name] in a search, the name of the removed task, or else of the service
 * @property {string} text
 * @property {boolean} isError whether the task wrote the line to its standard error
 *
 * @typedef {LogLine & { number: number, plain: string }} Line `plain` has no colour codes
 */

export const LINES_MAX = 10_000
const HEADER_BYTES = 8
const STDERR = 2
const NEWLINE = 10
const PREFIX = /^(\d{4}-\S+Z) (\S*) /
const TASK = /com\.docker\.swarm\.task\.id=(\w+)/
const TASK_NAME = /com\.docker\.swarm\.task\.name=([\w.-]+)/
const SERVICE_NAME = /com\.docker\.swarm\.service\.name=([\w.-]+)/
/** Log lines longer than this are truncated, because they would slow the page down. */
const LENGTH_MAX = 16_384

/**
 * Returns a function that takes the next bytes of the stream and returns the completed lines.
 * @param {boolean} isFramed
 */
export function newLogParser(isFramed) {
  const decoder = new TextDecoder()
  let rest = new Uint8Array()
  /** @param {Uint8Array} chunk */
  return (chunk) => {
    const bytes = new Uint8Array(rest.length + chunk.length)
    bytes.set(rest)
    bytes.set(chunk, rest.length)
    const view = new DataView(bytes.buffer)
    /** @type {LogLine[]} */
    const lines = []
    let at = 0
    while (at + (isFramed ? HEADER_BYTES : 1) <= bytes.length) {
      const from = isFramed ? at + HEADER_BYTES : at
      const end = isFramed ? from + view.getUint32(at + 4) : bytes.indexOf(NEWLINE, at) + 1
      if (end === 0 || end > bytes.length) break
      lines.push(
        parseLine(decoder.decode(bytes.subarray(from, end)), isFramed && bytes[at] === STDERR),
      )
      at = end
    }
    // A task with a terminal may never write a newline, so an overlong line is emitted without
    // waiting for one.
    const isEndless = !isFramed && bytes.length - at > LENGTH_MAX
    if (isEndless) lines.push(parseLine(decoder.decode(bytes.subarray(at)), false))
    rest = bytes.slice(isEndless ? bytes.length : at)
    return lines
  }
}

/** @param {string} raw @param {boolean} isError @returns {LogLine} */
function parseLine(raw, isError) {
  const [prefix = '', time = '', details = ''] = PREFIX.exec(raw) ?? []
  const text = raw.slice(prefix.length).replace(/\r?\n$/, '')
  const cut = text.length > LENGTH_MAX ? `${text.slice(0, LENGTH_MAX)}…` : text
  const name = (TASK_NAME.exec(details) ?? SERVICE_NAME.exec(details))?.[1]
  return { time, task: TASK.exec(details)?.[1] ?? '', ...(name && { name }), text: cut, isError }
}

/**
 * Merges new log lines into the list by timestamp, because lines from a slow node arrive late.
 * Lines are renumbered from the first insertion point on. Earlier lines remain the same objects.
 * @param {readonly Line[]} lines
 * @param {readonly LogLine[]} added
 * @returns {Line[]}
 */
export function mergeLines(lines, added) {
  let last = lines.at(-1)?.time ?? ''
  const fresh = added.map((line) => {
    // A line without a timestamp inherits the previous line's, so that sorting keeps them together.
    last = line.time || last
    const parts = splitStyles(line.text).map(({ text }) => text)
    return { ...line, time: last, plain: parts.join('') }
  })
  const earliest = fresh.reduce((min, { time }) => (time < min ? time : min), last)
  const kept = lines.slice(0, lines.findLastIndex(({ time }) => time <= earliest) + 1)
  const firstNumber = (lines[0]?.number ?? 0) + kept.length
  const moved = [...lines.slice(kept.length), ...fresh]
    .sort((a, b) => Number(a.time > b.time) - Number(a.time < b.time))
    .map((line, at) => ({ ...line, number: firstNumber + at }))
  return [...kept, ...moved].slice(-LINES_MAX)
}
