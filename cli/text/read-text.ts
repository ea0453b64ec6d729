/**
 * Reads text files named on the command line. A file that cannot be read or decoded causes a usage
 * error. `name` describes the file in error messages, for example `--env-file app.env`.
 */
import { readFileSync } from 'node:fs'
import { messageOf } from '../../lib/errors.ts'
import { parseJsonText } from '../../lib/json/json-text.ts'
import { decodePem, decodeText, describeReadError } from '../../lib/text-file.ts'
import { usageError } from '../usage-error.ts'

/** Returns the file's text. All line endings are converted to `\n`. */
export function readText(path: string, name: string): string {
  const bytes = readBytes(path, name)
  return orUsageError(() => decodeText(bytes, name))
}

/**
 * Returns the text of a JSON file. If the JSON is invalid, the error contains the line and the
 * reason.
 */
export function readJsonText(path: string, name: string): string {
  const text = readText(path, name)
  orUsageError(() => parseJsonText(text, name))
  return text
}

export function readPem(path: string, name: string): string {
  return decodePem(readBytes(path, name))
}

export function readBytes(path: string, name: string): Buffer {
  try {
    return readFileSync(path)
  } catch (cause) {
    throw usageError(`${name} cannot be read: ${describeReadError(cause)}`)
  }
}

function orUsageError<T>(work: () => T): T {
  try {
    return work()
  } catch (cause) {
    throw usageError(messageOf(cause))
  }
}
