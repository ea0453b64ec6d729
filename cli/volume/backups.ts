/** `volume backups` lists the backups of a volume in a repository, oldest first. */
import { formatBytes } from '../../lib/amount.ts'
import { at, flagAt, type Json, listAt, numberAt, textAt, timeAt } from '../../lib/json/json.ts'
import type { Invocation } from '../command.ts'
import { formatAgo } from '../text/ago.ts'
import { printListing } from '../text/list.ts'
import { usageError } from '../usage-error.ts'
import { readDestination } from './backup-flags.ts'
import { findVolume, VOLUMES_PATH } from './calls.ts'
import { formatMinute } from './phrases.ts'

export async function listBackups({ args, flags, world, client }: Invocation): Promise<void> {
  const name = args[0] ?? ''
  const node = flags.text('node')
  if (node === '') throw usageError('--node must not be empty')
  const query = new URLSearchParams(node === undefined ? {} : { node })
  if (['from', 'password-secret', 'credentials-secret'].some(flags.isGiven)) {
    const own = at(await findVolume(client, name), 'Settings', 'Backup', 'Destination')
    const destination = readDestination(flags, 'from', own)
    query.set('repository', textAt(destination, 'Repository'))
    query.set('passwordSecret', textAt(destination, 'PasswordSecret'))
    query.set('credentialsSecret', textAt(destination, 'CredentialsSecret'))
  }
  const path = `${VOLUMES_PATH}/${encodeURIComponent(name)}/backups`
  const backups = listAt(await client.get(path, Object.fromEntries(query)))
  printListing(world, flags, {
    rows: backups.map((backup) => ({
      ID: textAt(backup, 'ID'),
      Time: formatMinute(backup, 'CreatedAt'),
      Age: formatAgo(timeAt(backup, 'CreatedAt'), world.nowMs()),
      Size: describeSize(backup),
      Method: textAt(backup, 'Method'),
      Origin: textAt(backup, 'Origin'),
      Node: textAt(backup, 'Node'),
    })),
    headings: {
      ID: 'ID',
      Time: 'TIME',
      Age: 'CREATED',
      Size: 'SIZE',
      Node: 'READ BY',
      Method: 'METHOD',
      Origin: 'ORIGIN',
    },
    columns: [
      { cell: '{{.ID}}', weight: 8 },
      { cell: '{{.Time}}', weight: 7 },
      { cell: '{{.Age}}', weight: 1 },
      { cell: '{{.Size}}', weight: 2 },
      { cell: '{{.Node}}', weight: 3, widthMin: 10, cut: 'middle' },
      { cell: '{{.Method}}', weight: 5 },
      { cell: '{{.Origin}}', weight: 6 },
    ],
    quiet: '{{.ID}}',
    raw: { id: 'ID', time: 'Time', size: 'Size', node: 'Node' },
    configKey: 'volumeBackupsFormat',
    objects: backups,
  })
}

function describeSize(backup: Json): string {
  if (flagAt(backup, 'Empty')) return 'empty'
  return at(backup, 'Size') === undefined ? '' : formatBytes(numberAt(backup, 'Size'))
}
