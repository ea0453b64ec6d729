/**
 * Finds out when a swarm with production settings has changed since its last backup. A restore would
 * otherwise lack all that was deployed since the night, although its volumes have backups.
 */
import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { sha256 } from '../../lib/crypto.ts'
import type { Meta } from '../../proto/gen/objects.ts'
import { getBackupSchedule } from '../model/backup-schedule.ts'
import { isProduction } from '../model/production.ts'
import { getRetryPauseMs, isFirstBackupDue } from '../model/volumes/backups.ts'
import { getAskedBytes } from '../model/volumes/size.ts'
import { TABLE_NAMES } from '../store/schema.ts'
import type { TableName, Tables, TableViews, View } from '../store/view.ts'

/** A backup waits until nothing has changed for this long, or for `WAIT_MAX_MS` in all. */
const QUIET_MS = 10 * SECOND_MS
const WAIT_MAX_MS = 10 * MINUTE_MS
const PAUSE_MIN_MS = 30 * SECOND_MS
/** Backups after changes take at most a quarter of the leader's time. */
const PAUSE_RATIO = 3

const toVersion = ({ meta }: { readonly meta: Meta | undefined }): unknown => meta?.version

/**
 * Each function selects the fields of an object that users set. The fingerprint has those fields and
 * the object's ID, but no runtime status. It leaves out the tables without a function.
 */
const SET_UP: { readonly [K in TableName]: ((object: Tables[K]) => unknown) | undefined } = {
  secrets: toVersion,
  configs: toVersion,
  tokens: toVersion,
  roles: toVersion,
  apiCas: toVersion,
  routings: toVersion,
  stackSettings: toVersion,
  clusters: ({ spec, production }) => [spec, production],
  nodes: ({ spec }) => spec,
  networks: ({ spec }) => spec,
  destinations: ({ spec }) => spec,
  branches: ({ settings }) => settings,
  logins: ({ generation }) => generation,
  services: ({ specVersion }) => specVersion,
  stacks: () => '',
  certificates: () => '',
  volumes: (volume) => {
    const { nodeId, settings, backups } = volume
    return [nodeId !== '', settings, getAskedBytes(volume), backups?.repository, backups?.series]
  },
  tasks: undefined,
  reports: undefined,
}

/** Returns a digest of what users have set up. */
export function getFingerprint(view: View): string {
  const lines = TABLE_NAMES.flatMap((table) => describe(view, table))
  return sha256(new TextEncoder().encode(lines.sort().join('\n')))
    .subarray(0, 16)
    .reduce((text, byte) => text + byte.toString(16).padStart(2, '0'), '')
}

function describe<K extends TableName>(view: TableViews, table: K): readonly string[] {
  const pick = SET_UP[table]
  if (pick === undefined) return []
  return [...view[table].list()].map((object) =>
    JSON.stringify([object.id, pick(object)], (_, value) =>
      value instanceof Map ? [...value] : value,
    ),
  )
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
