/**
 * Finds out when a swarm with production settings has changed since its last backup. A restore would
 * otherwise lack all that was deployed since the night, although its volumes have backups.
 */
import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { sha256 } from '../../lib/crypto.ts'
import { getBackupSchedule } from '../model/backup-schedule.ts'
import { isProduction } from '../model/production.ts'
import { getRetryPauseMs, isFirstBackupDue } from '../model/volumes/backups.ts'
import { getAskedBytes } from '../model/volumes/size.ts'
import type { View } from '../store/view.ts'

/** A backup waits until nothing has changed for this long, or for `WAIT_MAX_MS` in all. */
const QUIET_MS = 10 * SECOND_MS
const WAIT_MAX_MS = 10 * MINUTE_MS
const PAUSE_MIN_MS = 30 * SECOND_MS
/** Backups after changes take at most a quarter of the leader's time. */
const PAUSE_RATIO = 3

/** Returns a digest of what users have set up. Tasks and states do not count. */
export function getFingerprint(view: View): string {
  const { secrets, configs, networks, tokens, roles, nodes, logins, destinations, stacks } = view
  const lines = [
    ...[secrets, configs, networks, tokens, roles, nodes, logins, destinations, stacks].flatMap(
      (table) => [...table.list()].map(({ id }) => id),
    ),
    ...[...view.branches.list(), ...view.certificates.list()].map(({ id }) => id),
    ...[...view.services.list()].map(({ id, specVersion }) => `${id} ${specVersion}`),
    ...[...view.volumes.list()].map((volume) => {
      const { id, nodeId, backups } = volume
      return [id, nodeId !== '', getAskedBytes(volume), backups?.repository, backups?.series].join()
    }),
  ]
  return sha256(new TextEncoder().encode(lines.sort().join('\n')))
    .subarray(0, 16)
    .reduce((text, byte) => text + byte.toString(16).padStart(2, '0'), '')
}

/** Returns whether a backup after a change may begin now. */
export function mayFollowChange(view: View, wallMs: number): boolean {
  const { scheduledWallMs, succeeded, failed, failures } = getBackupSchedule(view)
  if (!isProduction(view) || scheduledWallMs === 0 || succeeded === undefined) return false
  if (failed !== undefined) return wallMs >= failed.endedWallMs + getRetryPauseMs(failures)
  const tookMs = succeeded.endedWallMs - succeeded.startedWallMs
  const pauseMs = Math.min(Math.max(PAUSE_MIN_MS, PAUSE_RATIO * tookMs), 6 * WAIT_MAX_MS)
  return wallMs >= succeeded.endedWallMs + (succeeded.result?.isChecked ? PAUSE_MIN_MS : pauseMs)
}

/** The first backup of a volume is a change too, so one backup of the swarm follows all of them. */
function awaitsVolume(view: View): boolean {
  return [...view.volumes.list()].some((each) => isFirstBackupDue(each) && !each.backups?.error)
}

export class ChangeWatch {
  #seen = { fingerprint: '', wallMs: 0 }
  #changedWallMs: number | undefined

  /** Returns whether a change has waited for long enough. */
  isDue(view: View, wallMs: number): boolean {
    if (Math.abs(wallMs - this.#seen.wallMs) < QUIET_MS || !isProduction(view)) return false
    const fingerprint = getFingerprint(view)
    const isQuiet = fingerprint === this.#seen.fingerprint && !awaitsVolume(view)
    const isSaved = fingerprint === getBackupSchedule(view).succeeded?.fingerprint
    this.#seen = { fingerprint, wallMs }
    this.#changedWallMs = isSaved ? undefined : (this.#changedWallMs ?? wallMs)
    return !isSaved && (isQuiet || wallMs >= (this.#changedWallMs ?? wallMs) + WAIT_MAX_MS)
  }
}
