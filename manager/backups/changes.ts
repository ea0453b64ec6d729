/**
 * Finds out when a swarm with production settings has changed since its last backup. A restore would
 * otherwise lack all that was deployed since the night, although its volumes have backups.
 */
import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { sha256 } from '../../lib/crypto.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import type { Meta } from '../../proto/gen/objects.ts'
import type { Annotations } from '../../proto/gen/specs.ts'
import { getBackupSchedule, getRetryWallMs } from '../model/backup-schedule.ts'
import { hasBackupAddress } from '../model/production.ts'
import { findPreview, hasPreview, isPreviewVolume } from '../model/stack-settings/previews.ts'
import { getKnownWallMs, isFirstBackupDue } from '../model/volumes/backups.ts'
import { getAskedBytes } from '../model/volumes/size.ts'
import { TABLE_NAMES } from '../store/schema.ts'
import type { TableName, Tables, TableViews, View } from '../store/view.ts'

/** A backup waits until nothing has changed for this long, or for `WAIT_MAX_MS` in all. */
const QUIET_MS = 10 * SECOND_MS
const WAIT_MAX_MS = 10 * MINUTE_MS
const PAUSE_MIN_MS = 30 * SECOND_MS
/** Backups after changes take at most a quarter of the leader's time. */
const PAUSE_RATIO = 3

type Labelled = { readonly spec: { readonly annotations: Annotations | undefined } | undefined }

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

const isLabelledPreview = (view: View, { spec }: Labelled): boolean =>
  findPreview(view, spec?.annotations?.labels.get(STACK_LABEL)) !== undefined

/** Finds the objects that come and go with previews, and that are worth no backup of their own. */
const IS_PASSING: { readonly [K in TableName]?: (view: View, object: Tables[K]) => boolean } = {
  services: isLabelledPreview,
  secrets: isLabelledPreview,
  configs: isLabelledPreview,
  networks: isLabelledPreview,
  stackSettings: (_view, settings) => hasPreview(settings),
  logins: (view, { spec }) => findPreview(view, spec?.stack) !== undefined,
  // A removed stack leaves a revision without services.
  stacks: (view, { name, services }) =>
    services.length === 0 || findPreview(view, name) !== undefined,
  volumes: (view, { name, previewId }) => previewId !== '' || isPreviewVolume(view, name),
}

/** Returns a digest of what users have set up. */
export function getFingerprint(view: View): string {
  const lines = TABLE_NAMES.flatMap((table) => describe(view, table))
  return sha256(new TextEncoder().encode(lines.sort().join('\n')))
    .subarray(0, 16)
    .reduce((text, byte) => text + byte.toString(16).padStart(2, '0'), '')
}

function describe<K extends TableName>(view: View, table: K): readonly string[] {
  const pick = SET_UP[table]
  if (pick === undefined) return []
  const tables: TableViews = view
  const lasting = [...tables[table].list()].filter((object) => !IS_PASSING[table]?.(view, object))
  return lasting.map((object) =>
    JSON.stringify([object.id, pick(object)], (_, value) =>
      value instanceof Map ? [...value] : value,
    ),
  )
}

/** Returns whether a backup after a change may begin now. */
export function mayFollowChange(view: View, wallMs: number): boolean {
  const schedule = getBackupSchedule(view)
  const { scheduledWallMs, succeeded, failed } = schedule
  if (!hasBackupAddress(view) || scheduledWallMs === 0 || succeeded === undefined) return false
  if (failed !== undefined) return wallMs >= getRetryWallMs(schedule)
  const tookMs = succeeded.endedWallMs - succeeded.startedWallMs
  const pauseMs = Math.min(Math.max(PAUSE_MIN_MS, PAUSE_RATIO * tookMs), 6 * WAIT_MAX_MS)
  return wallMs >= succeeded.endedWallMs + (succeeded.result?.isChecked ? PAUSE_MIN_MS : pauseMs)
}

/** The first backup of a volume is a change too, so one backup of the swarm follows all of them. */
function awaitsVolume(view: View): boolean {
  return [...view.volumes.list()].some((each) => isFirstBackupDue(each) && !each.backups?.error)
}

/**
 * Returns whether the protection table waits for a later backup of the swarm. A volume's first
 * backup with data can cause that, although it changes nothing in the fingerprint.
 */
function missesVolume(view: View, startedWallMs: number, wallMs: number): boolean {
  return [...view.volumes.list()].some((volume) => {
    const knownWallMs = getKnownWallMs(volume)
    // After the clock was set back, no backup could be late enough.
    const isMissed = startedWallMs < knownWallMs && knownWallMs <= wallMs
    return isMissed && !IS_PASSING.volumes?.(view, volume)
  })
}

export class ChangeWatch {
  #seen = { fingerprint: '', wallMs: 0 }
  #changedWallMs: number | undefined

  /** Returns whether a change has waited for long enough. */
  isDue(view: View, wallMs: number): boolean {
    if (Math.abs(wallMs - this.#seen.wallMs) < QUIET_MS || !hasBackupAddress(view)) return false
    const fingerprint = getFingerprint(view)
    const isQuiet = fingerprint === this.#seen.fingerprint && !awaitsVolume(view)
    const { succeeded } = getBackupSchedule(view)
    const isSaved =
      fingerprint === succeeded?.fingerprint && !missesVolume(view, succeeded.startedWallMs, wallMs)
    this.#seen = { fingerprint, wallMs }
    this.#changedWallMs = isSaved ? undefined : (this.#changedWallMs ?? wallMs)
    return !isSaved && (isQuiet || wallMs >= (this.#changedWallMs ?? wallMs) + WAIT_MAX_MS)
  }
}
