/** Reads the access to a destination of backups from a request, and tests it from this node. */
import { MINUTE_MS } from '../../lib/clock.ts'
import { messageOf, refusal, SwarmError } from '../../lib/errors.ts'
import { findNightlyBackup, getProduction } from '../../manager/model/production.ts'
import { getBackupAccess } from '../../manager/model/volumes/backups.ts'
import { planProduction, trimPlace } from '../../manager/requests/production/plan.ts'
import { viewAfter } from '../../manager/store/draft.ts'
import type { View } from '../../manager/store/view.ts'
import type { ProductionUpdate } from '../../proto/gen/production.ts'
import type { BackupAccess } from '../../proto/gen/volumes.ts'
import type { AccessJson } from '../../rules/api/backups.ts'
import { findRepositoryKind } from '../../rules/volume-settings.ts'
import type { Api } from '../route.ts'
import { newPlanContext } from '../stacks/plan-context.ts'

const PROBE_MS = 3 * MINUTE_MS

export function readAccess({
  Repository,
  Password = '',
  Credentials = '',
}: AccessJson): BackupAccess {
  const decode = (text: string): Uint8Array => new Uint8Array(Buffer.from(text, 'base64'))
  const access = {
    repository: Repository,
    password: decode(Password),
    credentials: decode(Credentials),
    formerPasswords: [],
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

/** Throws unless this node can write, read and delete at the place above the repositories. */
export async function probePlace(
  { backend }: Api,
  place: string,
  credentials: Uint8Array,
): Promise<void> {
  const trimmed = trimPlace(place)
  const signal = AbortSignal.timeout(PROBE_MS)
  await backend.storedBackups.probePlace(trimmed, credentials, signal).catch((error: unknown) => {
    if (!signal.aborted && !(error instanceof SwarmError)) throw error
    // A refusal by the destination must not look like one of the caller's token, or like an outage.
    const cause = signal.aborted ? `${trimmed} does not answer` : messageOf(error)
    throw refusal(cause, 'failed-precondition')
  })
}

/** Tests the destination and the keys that the swarm would have after this change. */
export async function probeProduction(
  api: Api,
  view: View,
  request: ProductionUpdate,
): Promise<void> {
  const { changes } = planProduction(view, request, newPlanContext(view, api.wallMs()))
  const after = viewAfter(view, changes)
  const production = getProduction(after)
  const destination = findNightlyBackup(production, 'swarm')?.destination
  if (destination === undefined) return
  await probePlace(api, production.backupTo, getBackupAccess(after, destination).credentials)
}
