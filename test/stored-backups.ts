/** A repository of swarms' backups in memory, for tests of the API and of the commands. */
import type { Backend } from '../api/backend.ts'
import type { StoredSwarmBackup } from '../engine/volumes/backup/backups.ts'
import { refusal } from '../lib/errors.ts'
import { getBackupSchedule } from '../manager/model/backup-schedule.ts'
import type { View } from '../manager/store/view.ts'
import { type BackupScheduleChange, emptyBackupRunResult } from '../proto/gen/backup-schedule.ts'
import type { BackupAccess } from '../proto/gen/volumes.ts'

type Stored = Backend['storedBackups']

/** The repository `/backups`. The file of a backup is `file ID`. */
export class TestStoredBackups implements Stored {
  backups: readonly StoredSwarmBackup[] = [
    { id: 'aaaa1111', wallMs: 1_699_900_000_000, bytes: 0, swarmId: 'cluster1' },
    { id: 'bbbb2222', wallMs: 1_699_990_000_000, bytes: 2_048, swarmId: 'cluster1' },
  ]
  isBreaking = false
  readonly asked: BackupAccess[] = []
  /** The places that were tested, each with its keys. Keys with the word `wrong` are refused. */
  readonly probed: string[] = []

  async probePlace(place: string, credentials: Uint8Array): Promise<void> {
    const keys = Buffer.from(credentials).toString()
    this.probed.push(`${place} ${keys}`)
    if (keys.includes('wrong'))
      throw refusal(`the server of ${place} refused the S3 keys`, 'permission-denied')
  }

  async listSwarmBackups(access: BackupAccess): Promise<readonly StoredSwarmBackup[]> {
    this.asked.push(access)
    if (access.repository === '/backups') return this.backups
    throw refusal(`there is no repository at ${access.repository}`, 'not-found')
  }

  async *readSwarmBackup(_access: BackupAccess, id: string): AsyncGenerator<Uint8Array> {
    yield Buffer.from('file ')
    if (this.isBreaking) throw refusal('the server cannot be reached', 'unavailable')
    yield Buffer.from(id)
  }
}

/** Does what the leader's runner would do next with a backup that was asked for. */
export function advanceBackup(
  backend: Pick<Backend, 'write'> & { readonly store: { view(): View } },
  error = '',
): void {
  const { run } = getBackupSchedule(backend.store.view())
  if (run === undefined) return
  const result = { ...emptyBackupRunResult, snapshot: 'cccc3333', error }
  const body: BackupScheduleChange['body'] =
    run.nodeId === ''
      ? { kind: 'begin', begin: { nodeId: 'node1', runnerId: 'r', followsChange: false } }
      : { kind: 'end', end: { id: run.id, result } }
  void backend.write({ kind: 'backupScheduleChange', backupScheduleChange: { body } })
}
