/** `volume backups` lists the backups of a volume in a repository, oldest first. */
import { formatBytes } from '../../lib/amount.ts'
import { timeAt } from '../../lib/json/json.ts'
import type { VolumeBackupJson } from '../../rules/api/volumes.ts'
import type { Invocation } from '../command.ts'
import { formatAgo } from '../text/ago.ts'
import { printListing } from '../text/list.ts'
import { usageError } from '../usage-error.ts'
import { readNamedDestination } from './calls.ts'
import { formatMinute } from './phrases.ts'

export async function listBackups({ args, flags, world, client }: Invocation): Promise<void> {
  const name = args[0] ?? ''
  const node = flags.text('node')
  if (node === '') throw usageError('--node must not be empty')
  const named = await readNamedDestination(client, flags, name)
  const backups = await client.ask('GET /volumes/:name/backups', {
    name,
    node,
    repository: named?.Repository,
    passwordSecret: named?.PasswordSecret,
    credentialsSecret: named?.CredentialsSecret,
  })
  printListing(world, flags, {
    rows: backups.map((backup) => ({
      ID: backup.ID,
      Time: formatMinute(backup.CreatedAt),
      Age: formatAgo(timeAt(backup.CreatedAt), world.nowMs()),
      Size: describeSize(backup),
      Method: backup.Method ?? '',
      Origin: backup.Origin ?? '',
      Node: backup.Node,
    })),
    columns: [
      { cell: '{{.ID}}', weight: 8 },
      { cell: '{{.Time}}', weight: 7 },
      { cell: '{{.Age}}', heading: 'CREATED', weight: 1 },
      { cell: '{{.Size}}', weight: 2 },
      { cell: '{{.Node}}', heading: 'READ BY', weight: 3, widthMin: 10, cut: 'middle' },
      { cell: '{{.Method}}', weight: 5 },
      { cell: '{{.Origin}}', weight: 6 },
    ],
    quiet: '{{.ID}}',
    raw: { id: 'ID', time: 'Time', size: 'Size', node: 'Node' },
    configKey: 'volumeBackupsFormat',
    objects: backups,
  })
}

function describeSize(backup: VolumeBackupJson): string {
  if (backup.Empty) return 'empty'
  return backup.Size === undefined ? '' : formatBytes(backup.Size)
}
