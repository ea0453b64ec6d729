/**
 * Decodes text files in the formats that editors produce: UTF-8 or UTF-16, with or without a
 * byte-order mark, and with any line endings. Other encodings cannot be detected, so invalid UTF-8
 * is refused with a line number rather than silently corrupted. The caller reads the file and
 * passes its bytes, along with a `name` for error messages.
 */
import { messageOf, refusal } from './errors.ts'
import { NEWLINE } from './lines.ts'
import { systemCodeOf } from './system-error.ts'

const LINE_END = /\r\n?/g

/** Returns the text. The byte-order mark is removed, and all line endings are converted to `\n`. */
export function decodeText(bytes: Uint8Array, name: string): string {
  return decodeCharacters(bytes, name).replace(LINE_END, '\n')
}

/**
 * Returns the file's text without its byte-order mark, but keeps the line endings. This function is
 * for files that are passed on to other programs.
 */
export function decodeCharacters(bytes: Uint8Array, name: string): string {
  const encoding = findEncoding(bytes)
  const text = findText(bytes, encoding)
  if (text === undefined) {
    const line = encoding === 'utf-8' ? ` in line ${findInvalidLine(bytes)}` : ''
    throw refusal(`${name}: invalid ${encoding.toUpperCase()}${line}: save the file as UTF-8`)
  }
  const at = text.indexOf('\0')
  if (at < 0) return text
  const line = text.slice(0, at).split(/\r\n?|\n/).length
  throw refusal(`${name}: NUL character in line ${line}: save the file as UTF-8`)
}

/** Like `decodeCharacters`, but replaces invalid bytes instead of refusing them. */
export function decodeLeniently(bytes: Uint8Array): string {
  return new TextDecoder(findEncoding(bytes)).decode(bytes)
}

/**
 * Decodes PEM certificates or keys. Invalid characters are tolerated, because PEM files often
 * contain comments in legacy encodings.
 */
export function decodePem(bytes: Uint8Array): string {
  return decodeLeniently(bytes).replace(LINE_END, '\n')
}

/**
 * Names the first character that an editor shows as an ordinary space or not at all. Such
 * characters come with text that was copied from a web page or a document.
 */
export function findHiddenCharacter(text: string): string | undefined {
  const [found] = /(?! )[\p{Z}\p{Cf}]/u.exec(text) ?? []
  if (found === undefined) return undefined
  const code = found.codePointAt(0)?.toString(16).toUpperCase().padStart(4, '0')
  return `${/[\u00A0\u2007\u202F]/.test(found) ? 'a no-break space' : 'an invisible character'} (U+${code})`
}

/**
 * Returns the reason why a file could not be read, such as `no such file`. The path is not
 * included.
 */
export function describeReadError(cause: unknown): string {
  return REASONS.get(systemCodeOf(cause)) ?? messageOf(cause)
}

const REASONS: ReadonlyMap<string, string> = new Map([
  ['ENOENT', 'no such file'],
  ['ENOTDIR', 'no such file'],
  ['EACCES', 'permission denied'],
  ['EPERM', 'permission denied'],
  ['EISDIR', 'it is a folder'],
])

function findEncoding([first, second]: Uint8Array): 'utf-8' | 'utf-16le' | 'utf-16be' {
  if (first === 0xff && second === 0xfe) return 'utf-16le'
  return first === 0xfe && second === 0xff ? 'utf-16be' : 'utf-8'
}

function findText(bytes: Uint8Array, encoding: string): string | undefined {
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes)
  } catch {
    return undefined
  }
}

/**
 * Returns the number of the first line that is not valid UTF-8. Lines can be checked independently,
 * because a multibyte UTF-8 character never contains a newline byte.
 */
function findInvalidLine(bytes: Uint8Array): number {
  for (let start = 0, line = 1; ; line++) {
    const end = bytes.indexOf(NEWLINE, start)
    const part = bytes.subarray(start, end < 0 ? bytes.length : end)
    if (end < 0 || findText(part, 'utf-8') === undefined) return line
    start = end + 1
  }
}
