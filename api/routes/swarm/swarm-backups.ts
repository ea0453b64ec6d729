/** Sends, verifies and restores backup files of the whole swarm (docs/backup-and-restore.md). */
import { Readable } from 'node:stream'
import { finished } from 'node:stream/promises'
import { messageOf, refusal } from '../../../lib/errors.ts'
import {
  BACKUP_PASSWORD_HEADER,
  checkNewPassword,
  MISSING_IMAGES_HEADER,
} from '../../../rules/data/backup-file.ts'
import { REPORT_SCHEMA, reportToJson } from '../../backup/report-json.ts'
import type { BackupUpload } from '../../backup/swarm-backups.ts'
import { isSet } from '../../query.ts'
import type { ApiRequest } from '../../request.ts'
import { type Answer, type Api, json, type Route } from '../../route.ts'
import { readInitRequest } from '../../shape/specs.ts'

/** A header must stay small. The file lists all missing images. */
const MISSING_IMAGES_MAX = 10
const REASON_LENGTH_MAX = 300
const UNREADABLE = 'the password is wrong, or the backup is truncated, damaged or too new'
const TEXT = { type: 'string' }
const RESTORE_QUERY = {
  plan: { description: 'only says what would happen', schema: { type: 'boolean' } },
  survivor: { description: 'a node that still exists, or *. It can be repeated', schema: TEXT },
  ListenAddr: { description: 'as for /swarm/init', schema: TEXT },
  AdvertiseAddr: { description: 'as for /swarm/init', schema: TEXT },
  DataPathAddr: { description: 'as for /swarm/init', schema: TEXT },
  Availability: { description: 'as for /swarm/init', schema: TEXT },
}

export const swarmBackupRoutes: readonly Route[] = [
  {
    method: 'POST',
    path: '/tsswarm/v1/backup/create',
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
  {
    method: 'POST',
    path: '/tsswarm/v1/backup/verify',
    permission: 'admin',
    isPatient: true,
    isStreamed: true,
    answer: withWholeBody(verifyBackup),
    operation: {
      id: 'verifyBackup',
      summary: `Reads the backup in the body, with the password in ${BACKUP_PASSWORD_HEADER}. It needs no swarm.`,
      success: {
        status: 200,
        description: 'what a restore on a new host would do',
        contentType: 'application/json',
        schema: REPORT_SCHEMA,
      },
      refusals: { 400: UNREADABLE },
    },
  },
  {
    method: 'POST',
    path: '/tsswarm/v1/backup/restore',
    permission: 'admin',
    isPatient: true,
    isStreamed: true,
    answer: withWholeBody(restoreBackup),
    operation: {
      id: 'restoreBackup',
      summary: 'Makes this node the only manager of the swarm whose backup is in the body',
      query: RESTORE_QUERY,
      success: {
        status: 200,
        description: "this node's NodeID, or with plan the same report as verifyBackup",
        contentType: 'application/json',
        schema: {
          anyOf: [
            REPORT_SCHEMA,
            { type: 'object', required: ['NodeID'], properties: { NodeID: TEXT } },
          ],
        },
      },
      refusals: { 400: UNREADABLE, 503: 'this node is in a swarm' },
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

async function verifyBackup({ backend }: Api, ask: ApiRequest): Promise<Answer> {
  return json(reportToJson(await backend.backups.check(readUpload(ask, {}), undefined)))
}

async function restoreBackup({ backend }: Api, ask: ApiRequest): Promise<Answer> {
  const upload = readUpload(ask, RESTORE_QUERY)
  const { plan: _plan, survivor: _survivor, ...settings } = Object.fromEntries(ask.query)
  const host = readInitRequest(settings)
  return isSet(ask.query, 'plan')
    ? json(reportToJson(await backend.backups.check(upload, host)))
    : json({ NodeID: await backend.backups.restore(upload, host) })
}

function readUpload(ask: ApiRequest, parameters: object): BackupUpload {
  const { query, body } = ask
  const unknown = [...query.keys()].find((key) => !Object.hasOwn(parameters, key))
  if (unknown !== undefined) throw refusal(`unknown parameter ${unknown}`)
  if (!(body instanceof Readable)) throw refusal('the body must be a backup file')
  return { file: readBody(body), password: getPassword(ask), survivors: query.getAll('survivor') }
}

/**
 * Reads the rest of a refused file. The server would cut a long upload off, and the client would
 * then see a broken connection instead of, say, a wrong password.
 */
function withWholeBody(answer: Route['answer']): Route['answer'] {
  return (api, ask) =>
    answer(api, ask).catch(async (error: unknown) => {
      if (ask.body instanceof Readable) await finished(ask.body.resume()).catch(() => undefined)
      throw error
    })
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
