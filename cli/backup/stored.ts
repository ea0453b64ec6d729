/**
 * `backup ls` and `backup fetch` have a daemon read the swarm's backups from a repository. With
 * `--from`, they send the password and the keys along, so the daemon needs no swarm.
 */
import { formatBytes } from '../../lib/amount.ts'
import { listAt, textAt, timeAt } from '../../lib/json/json.ts'
import type { AccessJson } from '../../rules/api/backups.ts'
import { findRepositoryKind } from '../../rules/volume-settings.ts'
import type { Client } from '../client.ts'
import { isRefusedFor } from '../client.ts'
import type { Invocation } from '../command.ts'
import { Prompt } from '../prompt.ts'
import { formatAgo } from '../text/ago.ts'
import { printListing } from '../text/list.ts'
import { readBytes } from '../text/read-text.ts'
import { usageError } from '../usage-error.ts'
import { formatMinute } from '../volume/phrases.ts'
import { download } from './download.ts'
import { readPassword } from './password.ts'

export async function listStored(given: Invocation): Promise<void> {
  const { flags, world } = given
  const { client, body } = await readSource(given)
  const backups = await client.ask('POST /stored-backups/list', { body })
  printListing(world, flags, {
    rows: backups.map((backup) => ({
      ID: backup.ID,
      Time: formatMinute(backup.CreatedAt),
      Age: formatAgo(timeAt(backup.CreatedAt), world.nowMs()),
      Size: backup.Size === undefined ? '' : formatBytes(backup.Size),
      Swarm: backup.SwarmID,
      Node: backup.Node,
    })),
    columns: [
      { cell: '{{.ID}}', weight: 8 },
      { cell: '{{.Time}}', weight: 7 },
      { cell: '{{.Age}}', heading: 'CREATED', weight: 1 },
      { cell: '{{.Size}}', weight: 2 },
      { cell: '{{.Swarm}}', weight: 4, widthMin: 8, cut: 'middle' },
      { cell: '{{.Node}}', heading: 'READ BY', weight: 3, widthMin: 10, cut: 'middle' },
    ],
    quiet: '{{.ID}}',
    raw: { id: 'ID', time: 'Time', size: 'Size', swarm: 'Swarm', node: 'Node' },
    configKey: 'backupsFormat',
    objects: backups,
  })
}

export async function fetchStored(given: Invocation): Promise<void> {
  const { args, flags, world } = given
  const [path = ''] = args
  const id = flags.text('backup')
  if (id === '') throw usageError('--backup must not be empty')
  const { client, body } = await readSource(given)
  const input = { body: { ...body, Backup: id } }
  const { headers, bytes } = await download(given, {
    open: (call) => client.askForBytes('POST /stored-backups/fetch', input, call),
    path,
  })
  const fetched = {
    File: path,
    ID: headers.get('tsswarm-backup') ?? '',
    CreatedAt: new Date(headers.get('last-modified') ?? 0).toISOString(),
    Size: bytes,
  }
  world.print(
    flags.has('json')
      ? JSON.stringify(fetched)
      : `Saved backup ${fetched.ID} of ${formatMinute(fetched.CreatedAt)} in ${path} (${formatBytes(bytes)}).`,
  )
}

type Source = { readonly client: Client; readonly body: { readonly From?: AccessJson } }

async function readSource({ flags, world, client }: Invocation): Promise<Source> {
  const [from, file, node] = ['from', 'credentials-file', 'node'].map(flags.text)
  if (node === '') throw usageError('--node must not be empty')
  const named = node === undefined ? client : client.atNode(node)
  if (from === undefined && file !== undefined) throw usageError('--credentials-file needs --from')
  if (from === undefined)
    return { client: named.node === undefined ? await findReader(client) : named, body: {} }
  const Credentials = file === undefined ? '' : readBytes(file, file).toString('base64')
  const Password = Buffer.from(await readPassword(world, new Prompt(world))).toString('base64')
  return { client: named, body: { From: { Repository: from, Password, Credentials } } }
}

/** A folder may exist only on the manager that has made the last backup. */
async function findReader(client: Client): Promise<Client> {
  const schedule = await client.ask('GET /backup-schedule', {}).catch((error: unknown) => {
    // The daemon's own advice is to create a swarm, which would stand in the way of a restore.
    if (!isRefusedFor(error, 'no-manager')) throw error
    throw usageError('this node is no manager, so it knows no repository: name one with --from')
  })
  const repository = schedule.Settings?.Destination.Repository ?? ''
  const isThere =
    findRepositoryKind(repository) === 'folder' && schedule.Succeeded?.Repository === repository
  if (!isThere) return client
  const nodes = listAt(await client.get('/nodes'))
  const id = schedule.Succeeded?.NodeID ?? ''
  const maker = nodes.find((each) => textAt(each, 'ID') === id)
  return textAt(maker, 'ManagerStatus', 'Reachability') === 'reachable' ? client.atNode(id) : client
}
