/** Reads files that the administrator named in the daemon's settings. */
import { readFileSync } from 'node:fs'
import { SwarmError } from '../errors.ts'
import { describeReadError } from '../text-file.ts'

/**
 * Returns the contents of the file. If it cannot be read, the error contains `name`, such as
 * `--config tsswarm.json`.
 */
export function readNamedFile(path: string, name: string): Uint8Array {
  try {
    return readFileSync(path)
  } catch (cause) {
    throw new SwarmError(
      'invalid-argument',
      `${name} cannot be read: ${describeReadError(cause)}`,
      { cause },
    )
  }
}
