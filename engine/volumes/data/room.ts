/**
 * Decides when the snapshots of a volume must give way to its task. A snapshot holds on to the data
 * that the task overwrites, and a deleted one frees its room only after a while.
 */

import { open } from 'node:fs/promises'
import { MIB } from '../../../lib/amount.ts'
import { SECOND_MS } from '../../../lib/clock.ts'
import { refusal } from '../../../lib/errors.ts'
import { CoalescedRuns } from '../../../lib/io/coalesced-runs.ts'
import { readText } from '../../../lib/io/read-text.ts'
import { type Commands, readSpace, type Space, syncFileSystem } from '../commands.ts'
import { exists, type Pool, type Subvolume } from './pools.ts'

/** Which snapshots must go: none, those not sent lately, those not being sent, or all. */
export type Shortage = 'none' | 'idle' | 'unused' | 'all'

export const ROOM_CHECK_MS = 250
const IDLE_RATIO = 0.1
const UNUSED_RATIO = 0.03
/** With less free room than this, the pace of the writes counts. */
const PACE_RATIO = 0.25
/** The free room must last this long at that pace. */
const PACE_MS = 10 * SECOND_MS
/** Uncounted writes matter if they could leave less free room than this. */
const COUNT_RATIO = 0.33
/** Fewer uncounted bytes than this, or than this part of the free room, are not worth a sync. */
const UNCOUNTED_BYTES_MIN = 8 * MIB
const UNCOUNTED_RATIO_MIN = 0.1
/** The superblock of btrfs has the id of the file system at this offset. */
const ID_OFFSET = 0x10020
const ID_BYTES = 16

export class RoomWatch {
  #samples: readonly { readonly atMs: number; readonly freeBytes: number }[] = []

  judge({ freeBytes, totalBytes }: Space, nowMs: number): Shortage {
    const recent = this.#samples.filter(
      ({ atMs }, at, all) => nowMs - atMs <= PACE_MS || at === all.length - 1,
    )
    this.#samples = [...recent, { atMs: nowMs, freeBytes }]
    const takenBytes = Math.max(...this.#samples.map((each) => each.freeBytes)) - freeBytes
    if (freeBytes < Math.min(takenBytes, totalBytes * PACE_RATIO)) return 'all'
    if (freeBytes < totalBytes * UNUSED_RATIO) return 'unused'
    return freeBytes < totalBytes * IDLE_RATIO ? 'idle' : 'none'
  }
}

/** Returns the free room in a pool. btrfs counts new writes only at a commit, up to 30 s later. */
export async function readRoom(host: Commands, { root, image }: Pool): Promise<Space> {
  const space = await readSpace(root)
  const { freeBytes, totalBytes } = space
  const bytes = image === undefined ? 0 : await readUncountedBytes(image)
  const isFew = bytes < Math.max(UNCOUNTED_BYTES_MIN, freeBytes * UNCOUNTED_RATIO_MIN)
  if (isFew || freeBytes - bytes > totalBytes * COUNT_RATIO) return space
  // Only the commit shows how much room the writes have given back.
  await syncFileSystem(host, root)
  return readSpace(root)
}

async function readUncountedBytes(image: string): Promise<number> {
  await using file = await open(image)
  const { buffer } = await file.read(Buffer.alloc(ID_BYTES), 0, ID_BYTES, ID_OFFSET)
  const id = buffer.toString('hex').replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')
  return ['data', 'mixed']
    .flatMap((kind) => [`${kind}/bytes_reserved`, `${kind}/bytes_may_use`])
    .reduce((sum, name) => sum + Number(readText(`/sys/fs/btrfs/${id}/allocation/${name}`)), 0)
}

export function newNoRoom(name: string): Error {
  return refusal(
    `volume ${name} has no room for snapshots beside its task's writes: raise its size with 'tsswarm volume update ${name} --size SIZE'`,
    'aborted',
  )
}

/** Runs a job that takes this snapshot, and ends it if the snapshot must give way. */
export async function whileRoomLasts<T>(
  host: Commands,
  { pool, path }: Subvolume,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const abort = new AbortController()
  const room = new RoomWatch()
  const check = async (): Promise<void> => {
    if (!(await exists(path))) return
    if (room.judge(await readRoom(host, pool), performance.now()) === 'all') abort.abort()
  }
  const checks = new CoalescedRuns(check)
  // A disk that fails here fails the job too.
  const timer = setInterval(() => checks.request().catch(() => undefined), ROOM_CHECK_MS)
  try {
    return await work(abort.signal)
  } catch (error) {
    throw abort.signal.aborted ? newNoRoom(pool.name) : error
  } finally {
    clearInterval(timer)
  }
}
