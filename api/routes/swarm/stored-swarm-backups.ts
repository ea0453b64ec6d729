/**
 * Lists and fetches the backups of swarms in a repository. This node runs restic itself. A request
 * that brings its own password and keys needs no swarm, so it works on a new host after a disaster.
 */
import type { StoredSwarmBackup } from '../../../engine/volumes/backup/backups.ts'
import { isCode, messageOf, refusal } from '../../../lib/errors.ts'
import { getBackupSchedule } from '../../../manager/model/backup-schedule.ts'
import { getBackupAccess } from '../../../manager/model/volumes/backups.ts'
import type { BackupAccess } from '../../../proto/gen/volumes.ts'
import type { AccessJson } from '../../../rules/api/backups.ts'
import { findRepositoryKind } from '../../../rules/volume-settings.ts'
import type { Api, Route } from '../../route.ts'
import { serve, serveRaw } from '../../serve.ts'

const LIST_MS = 180_000

export const storedSwarmBackupRoutes: readonly Route[] = [
  serve('POST /stored-backups/list', async (api, _ask, { body }) => {
    const { access, backups } = await readRepository(api, body.From)
    return backups.map(({ id, wallMs, bytes, swarmId }) => ({
      ID: id,
      CreatedAt: new Date(wallMs).toISOString(),
      Size: bytes || undefined,
      SwarmID: swarmId,
      Repository: access.repository,
      Node: api.backend.local().hostname,
    }))
  }),
  serveRaw('POST /stored-backups/fetch', async (api, _ask, { body }) => {
    const listing = await readRepository(api, body.From)
    const { id, wallMs } = chooseBackup(listing, body.Backup ?? '')
    return {
      kind: 'stream',
      contentType: 'application/octet-stream',
      headers: { 'Tsswarm-Backup': id, 'Last-Modified': new Date(wallMs).toUTCString() },
      open: (signal) => api.backend.storedBackups.readSwarmBackup(listing.access, id, signal),
    }
  }),
]

type Listing = { readonly access: BackupAccess; readonly backups: readonly StoredSwarmBackup[] }

async function readRepository(api: Api, from: AccessJson | undefined): Promise<Listing> {
  const { backend } = api
  const { hostname, clusterId } = backend.local()
  const access = from === undefined ? await getOwnAccess(api) : readAccess(from)
  const signal = AbortSignal.timeout(LIST_MS)
  const all = await backend.storedBackups.listSwarmBackups(access, signal).catch((error) => {
    if (signal.aborted) throw refusal(`${access.repository} does not answer`, 'deadline-exceeded')
    // A refusal by the repository must not look like a refusal of the caller's token.
    if (isCode(error, 'permission-denied')) throw refusal(messageOf(error), 'failed-precondition')
    throw isCode(error, 'not-found')
      ? refusal(`${hostname}: ${messageOf(error)}`, 'not-found')
      : error
  })
  return {
    access,
    backups: all.filter(({ swarmId }) => from !== undefined || swarmId === clusterId),
  }
}

async function getOwnAccess({ backend }: Api): Promise<BackupAccess> {
  const view = await backend.read('linearizable')
  const destination = getBackupSchedule(view).settings?.destination
  if (destination !== undefined) return getBackupAccess(view, destination)
  throw refusal('the swarm has no destination for backups: name one with --from')
}

function readAccess({ Repository, Password = '', Credentials = '' }: AccessJson): BackupAccess {
  const decode = (text: string): Uint8Array => new Uint8Array(Buffer.from(text, 'base64'))
  const access = {
    repository: Repository,
    password: decode(Password),
    credentials: decode(Credentials),
  }
  const kind = findRepositoryKind(access.repository)
  // The message leaves the value out, because a URL may contain a password.
  if (kind === undefined)
    throw refusal('the repository must be /PATH, sftp:USER@HOST:PATH or s3:HOST/BUCKET[/PATH]')
  if (kind === 'folder' && access.credentials.length > 0)
    throw refusal('a folder takes no credentials')
  if (kind !== 'folder' && access.credentials.length === 0)
    throw refusal(`${kind.toUpperCase()} needs credentials: add --credentials-file`)
  return access
}

function chooseBackup({ access, backups }: Listing, id: string): StoredSwarmBackup {
  const matches = backups.filter((backup) => backup.id.startsWith(id))
  const chosen = matches.at(-1)
  if (chosen === undefined)
    throw refusal(
      id === ''
        ? `${access.repository} has no backup of the swarm: check the address`
        : `${access.repository} has no backup ${id} of the swarm: see 'tsswarm backup ls'`,
      'not-found',
    )
  if (id !== '' && matches.length > 1)
    throw refusal(`the ids of ${matches.length} backups begin with ${id}: give more of the id`)
  if (matches.some(({ swarmId }) => swarmId !== chosen.swarmId))
    throw refusal(
      `${access.repository} has backups of several swarms: find yours with 'tsswarm backup ls', and name it with --backup`,
    )
  return chosen
}
