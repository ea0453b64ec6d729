/**
 * Decides when the snapshots of a volume must give way to its task. A snapshot holds on to the data
 * that the task overwrites, and a deleted one frees its room only after a while.
 */
import { SECOND_MS } from '../../../lib/clock.ts'
import { refusal } from '../../../lib/errors.ts'
import { readSpace, type Space } from './commands.ts'

/** Which snapshots must go: none, those not sent lately, those not being sent, or all. */
export type Shortage = 'none' | 'idle' | 'unused' | 'all'

export const ROOM_CHECK_MS = 250
const IDLE_RATIO = 0.1
const UNUSED_RATIO = 0.03
/** With less free room than this, the pace of the writes counts. */
const PACE_RATIO = 0.25
/** The free room must last this long at that pace. */
const PACE_MS = 5 * SECOND_MS

export class RoomWatch {
  #samples: readonly { readonly atMs: number; readonly freeBytes: number }[] = []

  judge({ freeBytes, totalBytes }: Space, nowMs: number): Shortage {
    const recent = this.#samples.filter(({ atMs }) => nowMs - atMs <= PACE_MS)
    this.#samples = [...recent, { atMs: nowMs, freeBytes }]
    const takenBytes = Math.max(...this.#samples.map((each) => each.freeBytes)) - freeBytes
    if (freeBytes < Math.min(takenBytes, totalBytes * PACE_RATIO)) return 'all'
    if (freeBytes < totalBytes * UNUSED_RATIO) return 'unused'
    return freeBytes < totalBytes * IDLE_RATIO ? 'idle' : 'none'
  }
}

export function newNoRoom(name: string): Error {
  return refusal(
    `volume ${name} has no room for snapshots beside its task's writes: raise its size with 'tsswarm volume set ${name} --size SIZE'`,
    'aborted',
  )
}

/** Runs a job that takes a snapshot at `path`, and ends it if that snapshot must give way. */
export async function whileRoomLasts<T>(
  name: string,
  path: string,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const abort = new AbortController()
  const room = new RoomWatch()
  const timer = setInterval(async () => {
    const space = await readSpace(path).catch(() => undefined)
    if (space !== undefined && room.judge(space, performance.now()) === 'all') abort.abort()
  }, ROOM_CHECK_MS)
  try {
    return await work(abort.signal)
  } catch (error) {
    throw abort.signal.aborted ? newNoRoom(name) : error
  } finally {
    clearInterval(timer)
  }
}
