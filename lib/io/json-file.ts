/** Reads the small JSON files in which the keeper records its work for the next keeper. */
import { readFileSync } from 'node:fs'
import { Fields } from '../json/json-fields.ts'

/**
 * Returns what `read` makes of the file, or undefined if the file is missing or damaged. One damaged
 * file must not keep the keeper from starting, because all containers depend on it.
 */
export function findJsonFile<T>(path: string, read: (fields: Fields) => T): T | undefined {
  try {
    return read(new Fields(JSON.parse(readFileSync(path, 'utf8'))))
  } catch {
    return undefined
  }
}
