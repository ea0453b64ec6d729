/** Passes on the pauses that `tsswarm upgrade` asks for while the managers have no quorum. */
import { watchFile } from 'node:fs'
import { readText } from '../lib/io/read-text.ts'
import { PAUSE_FILE } from '../rules/data/fence.ts'

const POLL_MS = 1_000

/** Calls `pause` with the length of each new pause, and with 0 at its end. */
export function watchUpgradePause(pause: (returnMs: number) => void): void {
  watchFile(PAUSE_FILE, { interval: POLL_MS }, () => {
    const returnMs = Number(readText(PAUSE_FILE))
    pause(Number.isSafeInteger(returnMs) ? returnMs : 0)
  })
}
