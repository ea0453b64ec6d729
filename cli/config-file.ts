/** Writes the user's own settings: the saved contexts, and Docker's config.json. */
import { chownSync, mkdirSync, realpathSync, statSync } from 'node:fs'
import { dirname } from 'node:path'
import { writeFileSafely } from '../lib/io/safe-file.ts'
import { describeReadError } from '../lib/text-file.ts'

/** Replaces the file with one that only its owner can read. `variable` chooses its folder. */
export function writeConfigFile(path: string, text: string, variable: string): void {
  try {
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 })
    const before = statSync(path, { throwIfNoEntry: false })
    // A link must stay a link, and `sudo` must not take the file away from its owner.
    writeFileSafely(before ? realpathSync(path) : path, `${text}\n`)
    if (before && process.getuid?.() === 0) chownSync(path, before.uid, before.gid)
  } catch (cause) {
    const advice = `set ${variable} to another folder`
    throw new Error(`${path} cannot be written: ${describeReadError(cause)}: ${advice}`, { cause })
  }
}
