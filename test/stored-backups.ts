/** A repository of swarms' backups in memory, for tests of the API and of the commands. */
import type { Backend } from '../api/backend.ts'
import type { StoredSwarmBackup } from '../engine/volumes/backup/backups.ts'
import { refusal } from '../lib/errors.ts'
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
