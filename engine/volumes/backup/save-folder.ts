/** Saves the files of a volume as one of restic's snapshots, and says whether it is complete. */
import { lstat, readdir, realpath } from 'node:fs/promises'
import { constants } from 'node:os'
import { basename, dirname, resolve } from 'node:path'
import { SwarmError } from '../../../lib/errors.ts'
import { type Json, numberAt, textAt } from '../../../lib/json/json.ts'
import { ignoreMissing } from '../../../lib/system-error.ts'
import { BACKUP_ID_LENGTH } from '../../../rules/data/backup-choice.ts'
import type { JobOptions } from '../../runtime/volume-data.ts'
import type { BackupRequest, BackupResult } from './backups.ts'
import { toDetail } from './failures.ts'
import { listMarkFlags } from './listing.ts'
import type { Repository } from './repository.ts'

/** restic's exit code after it has saved a backup without the files that it could not read. */
const INCOMPLETE = 3
const NOTHING_LEFT =
  'the volume has data, but none of it was read, so the backup was discarded: check what it excludes'

/** A backup with a `flaw` must not be kept. */
export type Saved = BackupResult & { readonly flaw: string | undefined }

export async function saveFolder(
  repository: Repository,
  { name, owner, method, folder, exclude, stack, isRequested = false }: BackupRequest,
  { onProgress }: JobOptions,
): Promise<Saved> {
  let summary: Json
  const errors: Json[] = []
  const onJson = (json: Json): void => {
    const type = textAt(json, 'message_type')
    if (type === 'summary') summary = json
    if (type === 'error') errors.push(json)
    if (type === 'status')
      onProgress({ bytes: numberAt(json, 'bytes_done'), totalBytes: numberAt(json, 'total_bytes') })
  }
  // restic stores the owner and the mode only of a folder that it is given by name.
  const path = await realpath(folder)
  const cwd = dirname(path)
  const isEmpty = !(await holdsData(Buffer.from(path)))
  const marks = listMarkFlags(name, { owner, method, isEmpty, isRequested, stack })
  const excluded = exclude.map((pattern) => `--exclude=${anchor(path, pattern)}`)
  const args = ['backup', '--json', ...marks, ...excluded, '--', basename(path)]
  const startMs = Date.now()
  const code = await repository.runUnlocking(args, {
    source: path,
    onJson,
    allowedCode: INCOMPLETE,
  })
  const snapshot = textAt(summary, 'snapshot_id').slice(0, BACKUP_ID_LENGTH)
  if (snapshot === '') throw new SwarmError('unknown', 'restic did not name the new backup')
  const bytes = numberAt(summary, 'total_bytes_processed')
  onProgress({ bytes, totalBytes: bytes })
  if (code === INCOMPLETE)
    for (const error of errors.length > 0 ? errors : [{ error: { message: 'restic names none' } }])
      if (method !== 'live' || !(await hasVanished(error, cwd, startMs)))
        return { snapshot, bytes, flaw: describeUnread(error) }
  return { snapshot, bytes, flaw: bytes === 0 && !isEmpty ? NOTHING_LEFT : undefined }
}

/** restic matches whole paths, so a bare `tmp` would also match a folder above the volume. */
function anchor(path: string, pattern: string): string {
  return `${path.replace(/[\\*?[]/g, '\\$&')}${pattern.startsWith('/') ? '' : '/**/'}${pattern}`
}

/** Returns whether any file at or below the path has content. Names need not be valid UTF-8. */
async function holdsData(path: Buffer): Promise<boolean> {
  const stats = await lstat(path).catch(ignoreMissing)
  if (!stats?.isDirectory()) return stats?.isFile() === true && stats.size > 0
  for (const name of (await readdir(path, 'buffer').catch(ignoreMissing)) ?? [])
    if (await holdsData(Buffer.concat([path, Buffer.from('/'), name]))) return true
  return false
}

/** Returns whether restic's error is about a file that a task deleted during the backup. */
async function hasVanished(error: Json, cwd: string, startMs: number): Promise<boolean> {
  const [message, errno] = [textAt(error, 'error', 'message'), numberAt(error, 'error', 'Err')]
  if (message !== '') return message.trim().endsWith('no such file or directory')
  if (errno !== 0) return errno === constants.errno.ENOENT
  // Before version 0.17, most errors name only the file. It may have been created again since.
  const item = textAt(error, 'item')
  if (item === '' || item.includes('\ufffd')) return false
  const stats = await lstat(resolve(cwd, item)).catch(ignoreMissing)
  return stats === undefined || stats.birthtimeMs > startMs
}

function describeUnread(error: Json): string {
  const detail = toDetail(textAt(error, 'error', 'message') || textAt(error, 'item'))
  return `a file could not be read, so the backup was discarded: ${detail}; check the node's disk, or exclude the file`
}
