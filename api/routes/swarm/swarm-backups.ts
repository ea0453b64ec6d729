/** Sends, verifies and restores backup files of the whole swarm (docs/backups.md). */
import { Readable } from 'node:stream'
import { finished } from 'node:stream/promises'
import { messageOf, refusal } from '../../../lib/errors.ts'
import type { MissingImage } from '../../../rules/api/backups.ts'
import {
  BACKUP_PASSWORD_HEADER,
  checkNewPassword,
  MISSING_IMAGES_HEADER,
} from '../../../rules/data/backup-file.ts'
import { reportToJson } from '../../backup/report-json.ts'
import type { BackupUpload } from '../../backup/swarm-backups.ts'
import type { ApiRequest } from '../../request.ts'
import type { Answer, Api, Route } from '../../route.ts'
import { serve, serveRaw } from '../../serve.ts'
import { readInitRequest } from '../../shape/specs.ts'

/** A header must stay small. The file lists all missing images. */
const MISSING_IMAGES_MAX = 10
const REASON_LENGTH_MAX = 300

export const swarmBackupRoutes: readonly Route[] = [
  serveRaw('POST /backup/create', createBackup),
  withWholeBody(
    serve('POST /backup/verify', async ({ backend }, ask) =>
      reportToJson(await backend.backups.check(readUpload(ask, []), undefined)),
    ),
  ),
  withWholeBody(
    serve(
      'POST /backup/restore',
      async ({ backend }, ask, { plan, survivor = [], ...settings }) => {
        const upload = readUpload(ask, survivor)
        const host = readInitRequest(settings)
        return plan
          ? reportToJson(await backend.backups.check(upload, host))
          : { NodeID: await backend.backups.restore(upload, host) }
      },
    ),
  ),
]

async function createBackup(api: Api, ask: ApiRequest): Promise<Answer> {
  const password = getPassword(ask)
  checkNewPassword(password)
  const leaving = new AbortController()
  const { catalog, sizeBytes, file } = await api.backend.backups.create(password, leaving.signal)
  const missing: readonly MissingImage[] = catalog.missingImages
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

function readUpload(ask: ApiRequest, survivors: readonly string[]): BackupUpload {
  const { body } = ask
  if (!(body instanceof Readable)) throw refusal('the body must be a backup file')
  return { file: readBody(body), password: getPassword(ask), survivors }
}

/**
 * Reads the rest of a refused file. The server would cut a long upload off, and the client would
 * then see a broken connection instead of, say, a wrong password.
 */
function withWholeBody(route: Route): Route {
  const answer: Route['answer'] = (api, ask) =>
    route.answer(api, ask).catch(async (error: unknown) => {
      if (ask.body instanceof Readable) await finished(ask.body.resume()).catch(() => undefined)
      throw error
    })
  return { ...route, answer }
}

/** The request must outlive a reader that stops early. */
async function* readBody(body: Readable): AsyncGenerator<Uint8Array, void> {
  try {
    yield* body.iterator({ destroyOnReturn: false })
  } catch (error) {
    throw refusal(`the upload broke off: ${messageOf(error)}`)
  }
}

function getPassword({ headers }: ApiRequest): Uint8Array {
  const text = String(headers[BACKUP_PASSWORD_HEADER.toLowerCase()] ?? '')
  const password = Buffer.from(text, 'base64')
  if (text === '' || password.toString('base64') !== text)
    throw refusal(`the header ${BACKUP_PASSWORD_HEADER} must hold the backup's password in base64`)
  return password
}
