/** Derives the events of the swarm's own backups (docs/events.md). Their type is `cluster`. */
import type { BackupRun } from '../../proto/gen/backup-schedule.ts'
import type { Cluster } from '../../proto/gen/objects.ts'
import { NO_LABELS, type SwarmEvent } from './event.ts'

/** Returns the events for one change of the cluster. `nameOf` returns a node's hostname. */
export function listBackupEvents(
  was: Cluster | undefined,
  is: Cluster | undefined,
  nameOf: (nodeId: string) => string,
): readonly SwarmEvent[] {
  if (was === undefined || is?.backupSchedule === undefined) return []
  const before = was.backupSchedule
  const { run, succeeded, failed } = is.backupSchedule
  const toEvent = (action: SwarmEvent['action'], each: BackupRun): SwarmEvent => {
    const { snapshot = '', bytes = 0, error = '' } = each.result ?? {}
    const facts = {
      name: 'swarm',
      operation: each.id,
      cause: each.isRequested ? 'request' : 'schedule',
      from: nameOf(each.nodeId),
      backup: snapshot,
      bytes: bytes > 0 ? String(bytes) : '',
      error,
    }
    const attributes = Object.fromEntries(Object.entries(facts).filter(([, text]) => text))
    const labels = NO_LABELS
    return { type: 'cluster', action, id: is.id, attributes, labels, container: undefined }
  }
  if (run?.nodeId && !before?.run?.nodeId) return [toEvent('backup: started', run)]
  if (succeeded && succeeded.id === before?.run?.id)
    return [toEvent('backup: succeeded', succeeded)]
  return failed && failed.id === before?.run?.id ? [toEvent('backup: failed', failed)] : []
}
