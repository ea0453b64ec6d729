/** Restores one backup of a repository into a folder. */
import { mkdtemp, readdir, rename, rmdir, statfs } from 'node:fs/promises'
import { MIB } from '../../../lib/amount.ts'
import { SECOND_MS } from '../../../lib/clock.ts'
import { isCode, messageOf, SwarmError } from '../../../lib/errors.ts'
import { type Json, numberAt, textAt } from '../../../lib/json/json.ts'
import type { Programs } from '../../runtime/programs.ts'
import type { JobOptions } from '../../runtime/volume-data.ts'
import { findCause, hasCause, toDetail } from './failures.ts'
import { whileLocked } from './locks.ts'
import type { Repository } from './repository.ts'

/** A node that is lost may have left a lock, and its services are down until the restore ends. */
const LOCK_ATTEMPTS = 2

/** Restores the backup into the empty `folder`, and returns the size of its files. */
export async function restoreInto(
  programs: Programs,
  repository: Repository,
  { id, folder }: { readonly id: string; readonly folder: string },
  options: JobOptions,
): Promise<number> {
  let totalBytes = 0
  await repository.run(['stats', '--json', '--no-lock', id], {
    onJson: (json) => {
      totalBytes = numberAt(json, 'total_size')
    },
  })
  const target = await mkdtemp(`${folder}/.restore-`)
  // Before version 0.16, restic reports no progress. The free space gives an estimate.
  const freeBytes = await readFreeBytes(folder)
  const report = (bytes: number): void =>
    options.onProgress({ bytes: Math.max(0, Math.min(bytes, totalBytes)), totalBytes })
  const estimate = async (): Promise<void> => {
    const nowFreeBytes = await readFreeBytes(folder).catch(() => freeBytes)
    if (isEstimating) report(freeBytes - nowFreeBytes)
  }
  let isEstimating = !repository.isAtLeast(16)
  const timer = setInterval(estimate, SECOND_MS)
  try {
    await runRestore(repository, ['restore', id, `--target=${target}`], report, options.signal)
  } catch (error) {
    // Version 0.11 does not notice a full disk. It only finds afterwards that a file is too short.
    const isFull = isCode(error, 'data-loss') && (await readFreeBytes(folder)) < MIB
    throw isFull ? newFullError(messageOf(error)) : error
  } finally {
    isEstimating = false
    clearInterval(timer)
  }
  await lift(programs, target, folder, options.signal)
  report(totalBytes)
  return totalBytes
}

async function runRestore(
  repository: Repository,
  command: readonly string[],
  report: (bytes: number) => void,
  signal: AbortSignal,
): Promise<void> {
  const args = [
    ...command,
    // Version 0.11 neither prints all errors nor fails because of them.
    ...(repository.isAtLeast(12) ? [] : ['--verify']),
    ...(repository.isAtLeast(15) ? ['--sparse'] : []),
    ...(repository.isAtLeast(16) ? ['--json'] : []),
  ]
  const onText = (line: string): void => {
    if (line.startsWith('ignoring error for ')) throw newFileError(line.replace(/^.*? for /, ''))
  }
  const onJson = (json: Json): void => {
    const type = textAt(json, 'message_type')
    if (type === 'status') report(numberAt(json, 'bytes_restored'))
    if (type === 'error') throw newFileError(textAt(json, 'error', 'message'))
  }
  try {
    const run = (): Promise<number> => repository.runUnlocking(args, { onText, onJson })
    await whileLocked(run, signal, LOCK_ATTEMPTS)
  } catch (error) {
    // The lock only keeps a prune from failing the restore. A repository that is full, read-only
    // or locked by a dead node must still give its backups back.
    if (!hasCause(error, 'locked', 'full', 'sftp-failure', 'denied', 's3-keys')) throw error
    await repository.run([...args, '--no-lock'], { onText, onJson })
  }
}

function newFileError(text: string): SwarmError {
  if (findCause([text]) === 'full') return newFullError(text)
  return new SwarmError('data-loss', `a file could not be restored: ${toDetail(text)}`)
}

function newFullError(text: string): SwarmError {
  const message = `there is no space left for the restored files: free some space, choose another node, or raise the volume's size (${toDetail(text)})`
  return new SwarmError('resource-exhausted', message)
}

/** A backup holds the volume's top folder. This gives its entries and its attributes to `folder`. */
async function lift(
  programs: Programs,
  target: string,
  folder: string,
  signal: AbortSignal,
): Promise<void> {
  const [entry, ...others] = await readdir(target, { withFileTypes: true })
  if (entry?.isDirectory() !== true || others.length > 0)
    throw new SwarmError('data-loss', 'the backup is not one of a volume: restore it with restic')
  const top = `${target}/${entry.name}`
  const within = (parent: string, name: Buffer): Buffer =>
    Buffer.concat([Buffer.from(`${parent}/`), name])
  for (const name of await readdir(top, { encoding: 'buffer' }))
    await rename(within(top, name), within(folder, name))
  // Node.js cannot copy extended attributes, which include access control lists.
  const { io, ended } = await programs.start(['cp', '-aT', '--', top, folder], { signal })
  io.resume()
  const { code, stderr } = await ended
  signal.throwIfAborted()
  if (code !== 0) throw newFileError(stderr)
  await rmdir(top)
  await rmdir(target)
}

async function readFreeBytes(folder: string): Promise<number> {
  const { bfree, bsize } = await statfs(folder)
  return bfree * bsize
}
