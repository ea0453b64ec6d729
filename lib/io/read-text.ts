/** Reads files that a host may lack, such as those in /proc and /sys. */
import { readFileSync } from 'node:fs'

/** Returns the text of a file, or an empty string if the file cannot be read for any reason. */
export function readText(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    return ''
  }
}
