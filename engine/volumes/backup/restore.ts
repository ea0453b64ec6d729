/** Restores one backup of a repository into a folder. */

import { mkdtemp, readdir, rename, rm, statfs } from 'node:fs/promises'
import { MIB } from '../../../lib/amount.ts'
import { SECOND_MS } from '../../../lib/clock.ts'
import { isCode, messageOf, SwarmError } from '../../../lib/errors.ts'
import { type Json, numberAt, textAt } from '../../../lib/json/json.ts'
import { type Contents, NO_CONTENTS } from '../../../rules/data/inodes.ts'
import { countExpendable } from '../../runtime/expendable-files.ts'
import type { Programs } from '../../runtime/programs.ts'
import { sandboxed } from '../../runtime/sandbox.ts'
import type { JobOptions } from '../../runtime/volume-data.ts'
import { findCause, hasCause, toDetail } from './failures.ts'
import { whileLocked } from './locks.ts'
import type { Repository } from './repository.ts'

/** A node that is lost may have left a lock, and its services are down until the restore ends. */
const LOCK_ATTEMPTS = 2

/** Files that are needed only for a while leave at least this much room to the node's tasks. */
const SPARE_BYTES = 256 * MIB

export type RestorePlan = {
  readonly id: string
  readonly totalBytes: number
  readonly folder: string
  readonly spareFolder?: string | undefined
}

/** Returns the number of the backup's files, and their size with the holes of sparse ones. */
export async function readContents(repository: Repository, id: string): Promise<Contents> {
  let contents = NO_CONTENTS
  await repository.run(['stats', '--json', '--no-lock', id], {
    onJson: (json) => {
      contents = { bytes: numberAt(json, 'total_size'), files: numberAt(json, 'total_file_count') }
    },
  })
  return contents
}

export function keepsHoles(repository: Repository): boolean {
  return repository.isAtLeast(15)
}

/** Returns whether `bytes` would take less than half of the room that the disk can spare. */
export async function hasSpareRoom(folder: string, bytes: number): Promise<boolean> {
  const { bavail, bsize } = await statfs(folder)
  return 2 * bytes + SPARE_BYTES <= bavail * bsize + (await countExpendable(folder))
}

/** Restores the backup into the empty `folder`. */
export async function restoreInto(
  programs: Programs,
  repository: Repository,
  plan: RestorePlan,
  options: JobOptions,
): Promise<void> {
  const { folder, spareFolder, totalBytes } = plan
  // An old restic fills the holes of sparse files. A copy from a larger disk brings them back.
  const isDetour =
    spareFolder !== undefined &&
    !keepsHoles(repository) &&
    2 * totalBytes > (await readFreeBytes(folder)) &&
    (await hasSpareRoom(spareFolder, totalBytes))
  const target = await mkdtemp(`${isDetour ? spareFolder : folder}/.restore-`)
  await fetchFiles(repository, { ...plan, folder: target }, options).catch((cause: unknown) => {
    if (keepsHoles(repository) || !isCode(cause, 'resource-exhausted')) throw cause
    const message = `${messageOf(cause)}; if files are sparse, install restic 0.15 or later, which does not fill their holes`
    throw new SwarmError('resource-exhausted', message, { cause })
  })
  await lift(programs, { target, folder, isDetour }, options.signal)
  options.onProgress({ bytes: totalBytes, totalBytes })
}

async function fetchFiles(
  repository: Repository,
  { id, folder, totalBytes }: RestorePlan,
  options: JobOptions,
): Promise<void> {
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
    await runRestore(repository, { id, folder }, report, options.signal)
  } catch (error) {
    // Version 0.11 does not notice a full disk. It only finds afterwards that a file is too short.
    const isFull = isCode(error, 'data-loss') && (await readFreeBytes(folder)) < MIB
    throw isFull ? newFullError(messageOf(error)) : error
  } finally {
    isEstimating = false
    clearInterval(timer)
  }
}

async function runRestore(
  repository: Repository,
  { id, folder: target }: Pick<RestorePlan, 'id' | 'folder'>,
  report: (bytes: number) => void,
  signal: AbortSignal,
): Promise<void> {
  const args = [
    ...['restore', id, `--target=${target}`],
    // Version 0.11 neither prints all errors nor fails because of them.
    ...(repository.isAtLeast(12) ? [] : ['--verify']),
    ...(keepsHoles(repository) ? ['--sparse'] : []),
    ...(repository.isAtLeast(16) ? ['--json'] : []),
    // SELinux gives each file a label, and lets nobody remove it.
    ...(repository.isAtLeast(18) ? ['--exclude-xattr=security.selinux'] : []),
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
    const run = (): Promise<number> => repository.runUnlocking(args, { target, onText, onJson })
    await whileLocked(run, signal, LOCK_ATTEMPTS)
  } catch (error) {
    // The lock only keeps a prune from failing the restore. A repository that is full, read-only
    // or locked by a dead node must still give its backups back.
    if (!hasCause(error, 'locked', 'full', 'sftp-failure', 'denied', 's3-keys')) throw error
    await repository.run([...args, '--no-lock'], { target, onText, onJson })
  }
}

function newFileError(text: string): SwarmError {
  if (findCause([text]) === 'full') return newFullError(text)
  if (text.includes('security.selinux'))
    return new SwarmError(
      'failed-precondition',
      `SELinux refuses the labels of the backup's files: install restic 0.18 or later on the node (${toDetail(text)})`,
    )
  return new SwarmError('data-loss', `a file could not be restored: ${toDetail(text)}`)
}

function newFullError(text: string): SwarmError {
  const message = `there is no space left for the restored files: free some space, choose another node, or raise the volume's size (${toDetail(text)})`
  return new SwarmError('resource-exhausted', message)
}

/** A backup holds the volume's top folder. This gives its entries and its attributes to `folder`. */
async function lift(
  programs: Programs,
  { target, folder, isDetour }: Record<'target' | 'folder', string> & { isDetour: boolean },
  signal: AbortSignal,
): Promise<void> {
  const [entry, ...others] = await readdir(target, { withFileTypes: true })
  if (entry?.isDirectory() !== true || others.length > 0)
    throw new SwarmError('data-loss', 'the backup is not one of a volume: restore it with restic')
  const top = `${target}/${entry.name}`
  const within = (parent: string, name: Buffer): Buffer =>
    Buffer.concat([Buffer.from(`${parent}/`), name])
  for (const name of isDetour ? [] : await readdir(top, { encoding: 'buffer' }))
    await rename(within(top, name), within(folder, name))
  // Node.js cannot copy extended attributes, which include access control lists.
  const argv = ['cp', '-aT', '--sparse=always', '--', top, folder]
  const { io, ended } = await programs.start(sandboxed(argv, { reads: [top], writes: [folder] }), {
    signal,
  })
  io.resume()
  const { code, stderr } = await ended
  signal.throwIfAborted()
  if (code !== 0) throw newFileError(stderr)
  await rm(target, { recursive: true })
}

async function readFreeBytes(folder: string): Promise<number> {
  const { bfree, bsize } = await statfs(folder)
  return bfree * bsize
}
