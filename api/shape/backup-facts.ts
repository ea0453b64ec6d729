/** Converts what is known about one backup of a volume to JSON. */
import type { BackupFacts } from '../../proto/gen/backups.ts'
import type { BackupFactsJson } from '../../rules/api/volume-status.ts'
import { formatTime } from './objects.ts'

export function backupFactsToJson(
  facts: Pick<BackupFacts, 'wallMs' | 'method' | 'isEmpty' | 'origin'> & Partial<BackupFacts>,
): BackupFactsJson {
  const { wallMs, method, isEmpty, origin, stack, newerWallMs, missingNames } = facts
  return {
    CreatedAt: formatTime(wallMs),
    Method: method,
    Empty: isEmpty,
    Origin: origin,
    Revision: stack?.revision || undefined,
    Set: stack?.setId || undefined,
    OneInstant: stack?.setId ? stack.pointId !== '' : undefined,
    NewerAt: newerWallMs ? formatTime(newerWallMs) : undefined,
    Missing: missingNames?.length ? missingNames : undefined,
    ReturnedRevision: facts.returnedRevision || undefined,
    Misfit: facts.misfit || undefined,
  }
}
