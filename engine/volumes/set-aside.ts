/** Lets `volume rm` wait for the `tidy` job that sets the files of a removed volume aside. */
import { lstat } from 'node:fs/promises'
import { basename } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { MINUTE_MS } from '../../lib/clock.ts'
import { SwarmError } from '../../lib/errors.ts'
import { ignoreMissing } from '../../lib/system-error.ts'

const POLL_MS = 50

/** Resolves when the folder with this inode is gone, so that the name's next user finds no files. */
export async function untilSetAside(folder: string, inode: number): Promise<void> {
  for (let waitedMs = 0; waitedMs < MINUTE_MS; waitedMs += POLL_MS) {
    if ((await lstat(folder).catch(ignoreMissing))?.ino !== inode) return
    await delay(POLL_MS)
  }
  const name = basename(folder)
  throw new SwarmError(
    'unavailable',
    `remove ${name}: its files are still being set aside: see 'tsswarm volume status ${name}'`,
  )
}
