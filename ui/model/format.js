/** Formats numbers, times and commands for display. */

/** Matches control characters other than newline and tab, and bidirectional text controls. */
const CONTROLS = /[^\P{Cc}\n\t]|[\u202a-\u202e\u2066-\u2069]/gu
const BYTE_UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB']

/** @param {string} text */
export function escapeControls(text) {
  return text.replace(
    CONTROLS,
    (found) => `\\u${found.charCodeAt(0).toString(16).padStart(4, '0')}`,
  )
}

/** @param {number} bytes */
export function formatBytes(bytes) {
  const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), BYTE_UNITS.length - 1)
  const amount = bytes / 1024 ** power
  return `${Number(amount.toFixed(amount < 100 ? 1 : 0))} ${BYTE_UNITS[power]}`
}

/** @param {number} cores */
export function formatCores(cores) {
  return String(Number(cores.toFixed(cores < 0.1 ? 3 : 2)))
}

/** @param {number} ms */
export function formatDuration(ms) {
  const seconds = Math.floor(Math.max(0, ms) / 1_000)
  if (seconds < 120) return `${seconds} s`
  if (seconds < 7_200) return `${Math.floor(seconds / 60)} min`
  if (seconds < 172_800) return `${Math.floor(seconds / 3_600)} hours`
  return `${Math.floor(seconds / 86_400)} days`
}

/** @param {string} time */
export function formatTime(time) {
  return new Date(time).toLocaleString('en-GB', { dateStyle: 'medium', timeStyle: 'long' })
}

/** Like `formatTime`, but without the year and the zone. @param {string} time */
export function formatShortTime(time) {
  const date = new Date(time)
  const day = date.toLocaleDateString('en-GB', { day: 'numeric', month: 'short' })
  return `${day}, ${date.toLocaleTimeString('en-GB')}`
}

/** @param {number} count @param {string} noun */
export function plural(count, noun) {
  return `${count.toLocaleString('en')} ${noun}${count === 1 ? '' : 's'}`
}

/** Strips the digest from an image name. @param {string} image */
export function shortImage(image) {
  return image.split('@')[0] ?? image
}

/**
 * Like `shortImage`, but keeps the start of the digest if only that tells it from `other`.
 * @param {string} image @param {string} other
 */
export function shortImageBeside(image, other) {
  const name = shortImage(image)
  const [, digest] = /@\w+:(\w{1,12})/.exec(image) ?? []
  return digest && image !== other && name === shortImage(other) ? `${name}@${digest}` : name
}

/**
 * Formats a `tsswarm` command line, and quotes its arguments for a shell.
 * @param {readonly string[]} words
 */
export function formatCommand(words) {
  return formatWords(['tsswarm', ...words])
}

/** @param {readonly string[]} words */
export function formatWords(words) {
  const quoted = words.map((word) =>
    /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`,
  )
  return escapeControls(quoted.join(' '))
}

/** Returns the lines of a text field that are not blank, without their outer spaces. @param {string} text */
export function splitLines(text) {
  return text
    .split('\n')
    .map((line) => line.trim())
    .filter(Boolean)
}

/** Encodes a text as the data of a secret or a config. @param {string} text */
export function encodeBase64(text) {
  const bytes = Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte))
  return btoa(bytes.join(''))
}
