/** Sends a backup file of the whole swarm (docs/backup-and-restore.md). */
import { refusal } from '../../../lib/errors.ts'
import {
  BACKUP_PASSWORD_HEADER,
  checkNewPassword,
  MISSING_IMAGES_HEADER,
} from '../../../rules/backup-file.ts'
import type { ApiRequest } from '../../request.ts'
import type { Answer, Api, Route } from '../../route.ts'

/** A header must stay small. The file lists all missing images. */
const MISSING_IMAGES_MAX = 10
const REASON_LENGTH_MAX = 300

export const swarmBackupRoutes: readonly Route[] = [
  {
    method: 'POST',
    path: '/tsswarm/v1/backup',
    permission: 'admin',
    isPatient: true,
    answer: createBackup,
    operation: {
      id: 'createBackup',
      summary: `A backup of the swarm, encrypted with the password in the header ${BACKUP_PASSWORD_HEADER} (base64)`,
      success: {
        status: 200,
        description: `the file. The header ${MISSING_IMAGES_HEADER} names images that no node could send`,
        contentType: 'application/octet-stream',
      },
      refusals: { 400: 'the password is missing or too short', 503: 'this node is no manager' },
    },
  },
]

async function createBackup(api: Api, ask: ApiRequest): Promise<Answer> {
  const password = getPassword(ask)
  checkNewPassword(password)
  const leaving = new AbortController()
  const { catalog, sizeBytes, file } = await api.backend.backups.create(password, leaving.signal)
  const missing = catalog.missingImages
    .slice(0, MISSING_IMAGES_MAX)
    .map(({ name, reason }) => ({ Name: name, Reason: reason.slice(0, REASON_LENGTH_MAX) }))
  return {
    kind: 'stream',
    contentType: 'application/octet-stream',
    headers: {
      'Content-Length': String(sizeBytes),
      [MISSING_IMAGES_HEADER]: Buffer.from(JSON.stringify(missing)).toString('base64'),
    },
    open: (signal) => {
      signal.addEventListener('abort', () => leaving.abort(), { once: true })
      return file
    },
  }
}

function getPassword({ headers }: ApiRequest): Uint8Array {
  const text = String(headers[BACKUP_PASSWORD_HEADER.toLowerCase()] ?? '')
  const password = Buffer.from(text, 'base64')
  if (text === '' || password.toString('base64') !== text)
    throw refusal(`the header ${BACKUP_PASSWORD_HEADER} must hold the backup's password in base64`)
  return password
}
