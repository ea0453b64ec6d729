/**
 * Adds the full file path to errors about a damaged Raft log, because the log reader knows only
 * relative paths. These errors come from another thread, so `instanceof` does not work on them.
 * They are identified by their fields instead.
 */
import { join } from 'node:path'
import type { SwarmError } from '../../lib/errors.ts'
import { newDamageError } from '../../manager/wal/seal.ts'

/**
 * If the error reports a damaged log, returns an error with the full path of the damaged file.
 * Otherwise returns undefined.
 */
export function findDamage(error: Error, stateDirectory: string): SwarmError | undefined {
  const fields = new Map<string, unknown>(Object.entries(error))
  const facts = new Map<string, unknown>(Object.entries(fields.get('facts') ?? {}))
  const [file, offset, reason] = ['file', 'offset', 'reason'].map((name) => facts.get(name))
  if (typeof file !== 'string' || typeof offset !== 'number' || typeof reason !== 'string')
    return undefined
  return newDamageError(join(stateDirectory, file), offset, reason)
}
