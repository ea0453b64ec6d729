/**
 * Stores the backup files of swarms in a repository, one file in each of restic's snapshots. A
 * snapshot has the swarm's id as its host. Its tags are none of a volume's, so neither kind of
 * backup is ever listed, restored or expired as the other.
 */
import type { Writable } from 'node:stream'
import { SwarmError } from '../../../lib/errors.ts'
import { type Json, numberAt, textAt } from '../../../lib/json/json.ts'
import type { BackupResult, SwarmBackupRequest } from './backups.ts'
import { REQUESTED_TAG } from './listing.ts'
import type { Repository } from './repository.ts'

export const SWARM_TAG = 'tsswarm-swarm'
const FILE = 'swarm.backup'

/** Returns restic's flags for the backups to which the request's retention applies. */
export function listSeriesFlags({ swarmId, series }: SwarmBackupRequest): readonly string[] {
  return [`--host=${swarmId}`, `--tag=${SWARM_TAG},series=${series}`]
}

/** Saves the file, and returns the full id of its snapshot. A file that fails leaves none. */
export async function saveSwarmFile(
  repository: Repository,
  { swarmId, series, open, isRequested }: SwarmBackupRequest,
): Promise<BackupResult> {
  let summary: Json
  const onJson = (json: Json): void => {
    if (textAt(json, 'message_type') === 'summary') summary = json
  }
  const marks = [`--host=${swarmId}`, `--tag=${SWARM_TAG}`, `--tag=series=${series}`]
  if (isRequested) marks.push(`--tag=${REQUESTED_TAG}`)
  const args = ['backup', '--json', ...marks, '--stdin', `--stdin-filename=${FILE}`]
  await repository.runUnlocking(args, { onJson, input: open })
  const snapshot = textAt(summary, 'snapshot_id')
  if (snapshot === '') throw new SwarmError('unknown', 'restic did not name the new backup')
  return { snapshot, bytes: numberAt(summary, 'total_bytes_processed') }
}

/** It takes no lock, because a repository that is full or read-only must give its backups back. */
export function copySwarmFile(repository: Repository, id: string, output: Writable): Promise<void> {
  return repository.copy(['dump', '--no-lock', id, `/${FILE}`], output)
}
