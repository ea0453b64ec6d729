/** A backup reads the current copy. If it stops the tasks, it may test its destination before. */
import { withBackupResult } from '../backup-results.ts'
import type { Kind } from './kind.ts'

export const BACKUP: Kind = {
  makes: 'no-copy',
  findJob: ({ phase, probes, stopsTasks }) => {
    if (probes && phase === 'preparing') return 'probe'
    return stopsTasks === (phase === 'finishing') ? 'backup' : undefined
  },
  succeed: (moment, ended, operation) => withBackupResult(moment, ended, operation, ''),
  fail: withBackupResult,
  describe: (_moment, { operation }) => ({ snapshot: operation.snapshot }),
}
