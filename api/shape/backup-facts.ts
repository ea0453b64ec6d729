/** Converts what is known about one backup of a volume to JSON. */
import type { BackupFacts } from '../../proto/gen/backups.ts'
import type { BackupFactsJson } from '../../rules/api/volume-status.ts'
import { formatTime } from './objects.ts'

export function backupFactsToJson(
  facts: Pick<BackupFacts, 'wallMs' | 'method' | 'isEmpty' | 'origin'>,
): BackupFactsJson {
  const { wallMs, method, isEmpty, origin } = facts
  return { CreatedAt: formatTime(wallMs), Method: method, Empty: isEmpty, Origin: origin }
}
