/** Converts what is known about one backup of a volume to JSON. */
import type { BackupFacts } from '../../proto/gen/backups.ts'
import { formatTime } from './objects.ts'
import type { JsonObject } from './shape.ts'

export const BACKUP_FACTS_PROPERTIES: JsonObject = {
  CreatedAt: { type: 'string', format: 'date-time' },
  Method: {
    enum: ['snapshot', 'stopped', 'live', 'unknown'],
    description: 'live means that tasks could change the files while they were read',
  },
  Empty: { type: 'boolean' },
  Origin: { enum: ['this-volume', 'replaced-data', 'other-volume', 'other-swarm'] },
}

export function backupFactsToJson(
  facts: Pick<BackupFacts, 'wallMs' | 'method' | 'isEmpty' | 'origin'>,
): JsonObject {
  const { wallMs, method, isEmpty, origin } = facts
  return { CreatedAt: formatTime(wallMs), Method: method, Empty: isEmpty, Origin: origin }
}
