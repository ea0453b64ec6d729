/**
 * Limits how much disk space and how many files an image can use on a node. containerd enforces no
 * such limits, so this file monitors disk usage while an image is downloaded and unpacked, and
 * cancels the work if usage gets too high.
 */

import { statfs } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { SwarmError } from '../../../lib/errors.ts'
import { makeRoom } from '../../runtime/expendable-files.ts'

export type ImageLimits = {
  readonly freeBytesMin: number
  /** The maximum unpacked size of one image, across all of its layers, in bytes. */
  readonly unpackedBytesMax: number
  readonly unpackedFilesMax: number
}

const CHECK_INTERVAL_MS = 500

/**
 * Returns an error if the disk that holds `folder` is too full to store more data for `image`.
 * Otherwise returns undefined.
 */
export async function findDiskFullError(
  image: string,
  folder: string,
  { freeBytesMin }: Pick<ImageLimits, 'freeBytesMin'>,
): Promise<SwarmError | undefined> {
  await makeRoom(folder)
  const { bavail, bsize, files, ffree } = await statfs(folder)
  const freeBytes = bavail * bsize
  const facts = { image, freeBytes }
  if (freeBytes < freeBytesMin) {
    const message = `no space left for ${image}: ${freeBytes} bytes are free in ${folder}`
    return new SwarmError('resource-exhausted', message, { facts, retriable: true })
  }
  // Check for free inodes. A file system without an inode limit reports a total (`files`) of 0.
  if (files === 0 || ffree > files / 100) return undefined
  const message = `no space left for ${image}: ${folder} can hold ${ffree} more files`
  return new SwarmError('resource-exhausted', message, { facts, retriable: true })
}

/**
 * Runs `work` under a limit, such as free disk space. `refuse` checks the limit, and returns an
 * error if it is exceeded. The check runs before, during and after the work. Such an error is
 * thrown, and cancels the work if it is still running.
 */
export async function runWithLimitCheck<T>(
  refuse: () => Promise<SwarmError | undefined>,
  signal: AbortSignal,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const before = await refuse()
  if (before !== undefined) throw before
  const refused = new AbortController()
  const done = new AbortController()
  const watching = watch(refuse, refused, done.signal)
  try {
    const result = await work(AbortSignal.any([signal, refused.signal]))
    // Check once more, because the disk may have filled up since the last poll.
    const after = await refuse()
    if (after !== undefined) throw after
    return result
  } catch (error) {
    throw refused.signal.aborted ? refused.signal.reason : error
  } finally {
    done.abort()
    await watching
  }
}

async function watch(
  refuse: () => Promise<SwarmError | undefined>,
  refused: AbortController,
  signal: AbortSignal,
): Promise<void> {
  while (!signal.aborted) {
    await delay(CHECK_INTERVAL_MS, undefined, { signal }).catch(() => undefined)
    // If the check itself fails, let the monitored operation continue. The check runs again at the
    // next poll.
    const reason = signal.aborted ? undefined : await refuse().catch(() => undefined)
    if (reason === undefined) continue
    refused.abort(reason)
    return
  }
}
