/**
 * Stores a volume's labels, options and creation time in a file next to the volume's data. Volumes
 * created by older tsswarm versions lack this file and are treated as having no labels.
 */

import { readdir, readFile, rename, stat, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { PREVIEW_LABEL, SEALED_LABEL } from '../../lib/docker/labels.ts'
import { isCode, SwarmError } from '../../lib/errors.ts'
import { at, flagAt, integerAt, isObject, labelsAt, parseJson } from '../../lib/json/json.ts'
import { ignoreMissing } from '../../lib/system-error.ts'
import type { DamagedRecord } from '../../proto/gen/container-streams.ts'

export type VolumeRecord = {
  readonly labels: ReadonlyMap<string, string>
  readonly options: ReadonlyMap<string, string>
  /**
   * Set only for a volume that tsswarm took over from a Docker Engine: the options for mounting the
   * existing data. They are kept out of `options`, because Compose rejects a volume whose `options`
   * differ from the Compose file.
   */
  readonly engineOptions?: ReadonlyMap<string, string> | undefined
  readonly createdMs: number
  /** Whether the volume was made before its first use, and still gets that mount's labels. */
  readonly awaitsLabels?: boolean
}

const FILE = 'volume.json'
const DAMAGE_ADVICE =
  'restore the file from a backup, or remove the file to keep the data as a volume without labels and options'

/** Returns the record of a volume that is made before a container mounts it. */
export function newBlankRecord(): VolumeRecord {
  return { labels: new Map(), options: new Map(), createdMs: Date.now(), awaitsLabels: true }
}

/**
 * Returns the record of a volume that exists, after a mount has asked for it. A preview's label
 * never gets onto older files, and goes for good when anything else uses the volume.
 */
export async function toUsedRecord(
  folder: string,
  known: VolumeRecord,
  mount: Pick<VolumeRecord, 'labels' | 'options'>,
): Promise<VolumeRecord> {
  if (known.labels.get(SEALED_LABEL) !== mount.labels.get(SEALED_LABEL))
    refuseSealed(basename(folder), known)
  const isFirst = mount.options.size === 0 && known.awaitsLabels === true
  const labels = new Map([...known.labels, ...(isFirst ? mount.labels : [])])
  const previewId = labels.get(PREVIEW_LABEL)
  const isShared =
    previewId !== undefined &&
    (previewId !== mount.labels.get(PREVIEW_LABEL) || (isFirst && !(await isEmpty(folder))))
  if (isShared) labels.delete(PREVIEW_LABEL)
  if (isFirst) return { ...known, labels, awaitsLabels: false }
  return isShared ? { ...known, labels } : known
}

/** Throws if the volume is a preview's copy that its cleaning job has not released. */
export function refuseSealed(name: string, record: VolumeRecord | undefined): void {
  if (record?.labels.has(SEALED_LABEL))
    throw new SwarmError(
      'failed-precondition',
      `volume ${name} is a preview's copy that has not been cleaned, so nothing may read it: wait for the preview, or remove the volume if that is gone`,
    )
}

/** Lets all containers mount the volume, if it has this seal. */
export async function removeSeal(folder: string, seal: string): Promise<void> {
  const record = await findRecord(folder)
  if (record?.labels.get(SEALED_LABEL) !== seal) return
  const labels = new Map([...record.labels].filter(([key]) => key !== SEALED_LABEL))
  await writeRecord(folder, { ...record, labels })
}

/** Returns whether the end of this preview may delete the volume. One that was never used may go too. */
export async function isOfPreview(folder: string, previewId: string): Promise<boolean> {
  const record = await findShownRecord(folder)
  if (record === undefined || record.options.size > 0 || record.engineOptions) return false
  if (record.labels.get(SEALED_LABEL) === previewId) return true
  return record.awaitsLabels ? isEmpty(folder) : record.labels.get(PREVIEW_LABEL) === previewId
}

function isEmpty(folder: string): Promise<boolean> {
  return readdir(join(folder, '_data')).then(
    (entries) => entries.length === 0,
    () => false,
  )
}

/** Returns where a volume's files are on the node's disk, unless options put them elsewhere. */
export function findLocalFiles(folder: string, record: VolumeRecord): string | undefined {
  if ((record.engineOptions ?? record.options).size === 0) return join(folder, '_data')
  // A plain volume of a Docker Engine is a bind mount of the Engine's own folder.
  return /^\/.*\/_data$/.exec(record.engineOptions?.get('device') ?? '')?.[0]
}

/** Describes the damage to a volume's record. Returns undefined if the record is intact. */
export async function findRecordDamage(
  name: string,
  folder: string,
): Promise<DamagedRecord | undefined> {
  try {
    await findRecord(folder)
    return undefined
  } catch {
    const reason = `${join(folder, FILE)} cannot be read`
    return { name: `volume ${name}`, reason, advice: DAMAGE_ADVICE }
  }
}

/**
 * Reads the metadata record of the volume in `folder`, or returns undefined if there is no volume.
 * It does not touch the volume's data, which may be on an unresponsive server. Throws SwarmError
 * `data-loss` if the record is damaged.
 */
export async function findRecord(folder: string): Promise<VolumeRecord | undefined> {
  const path = join(folder, FILE)
  const damaged = (cause?: unknown): SwarmError =>
    new SwarmError('data-loss', `${path} cannot be read: ${DAMAGE_ADVICE}`, { cause })
  const text = await readFile(path, 'utf8')
    .catch(ignoreMissing)
    .catch((cause: unknown) => {
      throw damaged(cause)
    })
  if (text !== undefined) {
    const json = parseJson(text)
    if (!isObject(at(json, 'options'))) throw damaged()
    const engineOptions = labelsAt(json, 'engineOptions')
    return {
      ...(engineOptions.size === 0 ? {} : { engineOptions }),
      ...(flagAt(json, 'awaitsLabels') ? { awaitsLabels: true } : {}),
      labels: labelsAt(json, 'labels'),
      options: labelsAt(json, 'options'),
      createdMs: integerAt(json, 'createdMs'),
    }
  }
  const data = await stat(join(folder, '_data')).catch(ignoreMissing)
  if (data === undefined) return undefined
  return { labels: new Map(), options: new Map(), createdMs: Math.floor(data.birthtimeMs) }
}

/**
 * Reads a volume's metadata record for display in a list. Unlike `findRecord`, it does not throw if
 * the record is damaged. It returns a record without labels or options, so that users can still see
 * and remove the volume.
 *
 * Do not use this function to mount a volume. The lost options may have specified that the volume's
 * data is stored elsewhere.
 */
export async function findShownRecord(folder: string): Promise<VolumeRecord | undefined> {
  return findRecord(folder).catch((error: unknown) => {
    if (!isCode(error, 'data-loss')) throw error
    return { labels: new Map(), options: new Map(), createdMs: 0 }
  })
}

/** Writes a volume's metadata record to its folder. */
export async function writeRecord(folder: string, record: VolumeRecord): Promise<void> {
  const { labels, options, engineOptions, createdMs, awaitsLabels } = record
  const json = {
    labels: Object.fromEntries(labels),
    options: Object.fromEntries(options),
    engineOptions: engineOptions && Object.fromEntries(engineOptions),
    createdMs,
    awaitsLabels: awaitsLabels || undefined,
  }
  const path = join(folder, FILE)
  // Make the file readable only by root, because the volume's options may contain a network share's
  // password.
  await writeFile(`${path}.new`, JSON.stringify(json), { mode: 0o600, flush: true })
  await rename(`${path}.new`, path)
}
