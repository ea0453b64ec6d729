/**
 * Bounds the volumes behind `RUN --mount=type=cache` (docs/disk-space.md). The time of a volume's
 * folder says when a build has last used it. `run-mounts.ts` creates the volumes, and
 * `confined-builds.ts` has further bounds for those of tokens.
 */
import { stat, utimes } from 'node:fs/promises'
import { dirname } from 'node:path'
import { MIB } from '../../lib/amount.ts'
import { DAY_MS, MINUTE_MS } from '../../lib/clock.ts'
import { isCode, SwarmError } from '../../lib/errors.ts'
import { ignoreMissing } from '../../lib/system-error.ts'
import type { LocalVolumes } from '../runtime/node-stores.ts'

const NAME = /^build-cache-(?:of\..+\.)?[0-9a-f]{16}$/
const UNUSED_MS_MAX = 7 * DAY_MS
/** A build that has just used a cache may need it for its next step. */
const SETTLED_MS = 10 * MINUTE_MS
const BYTES_MAX = 20_480 * MIB
const DISK_SHARE_MAX = 0.1

type Volumes = Pick<LocalVolumes, 'list' | 'get' | 'measure' | 'remove' | 'hadHome'>

export async function markCacheUsed(volumes: Volumes, name: string): Promise<void> {
  try {
    const now = new Date()
    await utimes(dirname((await volumes.get(name)).mountpoint), now, now).catch(ignoreMissing)
  } catch (error) {
    if (!isCode(error, 'not-found')) throw error
  }
}

/** Removes the caches that are unused for a week, and then the least recently used while they are too large. */
export async function trimCaches(
  volumes: Volumes,
  diskBytes: number,
  nowMs: number,
): Promise<void> {
  const caches = []
  for (const { name, mountpoint, options } of await volumes.list()) {
    if (!NAME.test(name) || options.size > 0 || (await volumes.hadHome?.(name))) continue
    const readUsedMs = async (): Promise<number> =>
      (await stat(dirname(mountpoint)).catch(ignoreMissing))?.mtimeMs ?? nowMs
    caches.push({
      name,
      readUsedMs,
      usedMs: await readUsedMs(),
      bytes: await volumes.measure(name),
    })
  }
  let surplus = caches.reduce((sum, { bytes }) => sum + bytes, 0)
  surplus -= Math.min(BYTES_MAX, DISK_SHARE_MAX * diskBytes)
  for (const { name, readUsedMs, bytes } of caches.sort((a, b) => a.usedMs - b.usedMs)) {
    // A build may have begun during the measurements.
    if (nowMs - (await readUsedMs()) < (surplus > 0 ? SETTLED_MS : UNUSED_MS_MAX)) continue
    try {
      await volumes.remove(name)
      surplus -= bytes
    } catch (error) {
      // A container has mounted the cache.
      if (!(error instanceof SwarmError)) throw error
    }
  }
}
