/**
 * The marker says which copy of which volume a folder holds. It lies beside the folder `_data`, so
 * containers cannot change it, and a rename moves both at once.
 */
import { readFile, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { flagAt, integerAt, parseJson, textAt } from '../../../lib/json/json.ts'
import { ignoreMissing } from '../../../lib/system-error.ts'
import { VOLUME_NAME } from '../../../rules/volume-options.ts'
import { syncFolders } from '../commands.ts'

export type Marker = {
  readonly volumeId: string
  /** The volume's name. Older versions leave it empty. */
  readonly name: string
  readonly epoch: number
  /** The job that made the copy. */
  readonly jobId: string
  /** The copy's `VolumeStamp`, or 0 if no job has read the copy yet. */
  readonly stampWallMs: number
  /** The time of the latest snapshot that was offered to another node, or 0. */
  readonly sentWallMs: number
  /** Whether the managers or a standby have known a later state of this copy. */
  readonly isSetBack: boolean
  /** See `NodeCopy.restoreEpoch`. */
  readonly restoreEpoch: number
  /** See `NodeCopy.code`. */
  readonly code: string
}

type Identity = Pick<Marker, 'volumeId' | 'name' | 'epoch' | 'jobId'>

/** The form of the ids of volumes and jobs. They become parts of paths. */
export const ID: RegExp = /^[\w-]{1,64}$/
const FILE = 'copy.json'
const FIELDS: (keyof Marker)[] = [
  'volumeId',
  'name',
  'epoch',
  'jobId',
  'stampWallMs',
  'sentWallMs',
  'isSetBack',
  'restoreEpoch',
  'code',
]

/** Returns undefined if the folder has no marker, or a damaged one. */
export async function findMarker(folder: string): Promise<Marker | undefined> {
  const json = parseJson((await readFile(join(folder, FILE), 'utf8').catch(ignoreMissing)) ?? '')
  const volumeId = textAt(json, 'volumeId')
  if (!ID.test(volumeId)) return undefined
  const name = VOLUME_NAME.exec(textAt(json, 'name'))?.[0] ?? ''
  return {
    volumeId,
    name,
    epoch: integerAt(json, 'epoch'),
    jobId: textAt(json, 'jobId'),
    stampWallMs: integerAt(json, 'stampWallMs'),
    sentWallMs: integerAt(json, 'sentWallMs'),
    isSetBack: flagAt(json, 'isSetBack'),
    restoreEpoch: integerAt(json, 'restoreEpoch'),
    code: textAt(json, 'code'),
  }
}

export async function writeMarker(
  folder: string,
  marker: Identity & Partial<Marker>,
): Promise<void> {
  const path = join(folder, FILE)
  const text = JSON.stringify(marker, FIELDS)
  await writeFile(`${path}.new`, text, { flush: true })
  await rename(`${path}.new`, path)
  await syncFolders(folder)
}

/** Gives a copy another identity. Its data still belongs to the code that has used it. */
export async function renewMarker(
  folder: string,
  marker: Identity & Pick<Marker, 'code'>,
): Promise<void> {
  await writeMarker(folder, { ...marker, code: (await findMarker(folder))?.code || marker.code })
}

export async function removeMarker(folder: string): Promise<void> {
  await rm(join(folder, FILE), { force: true })
  await syncFolders(folder)
}
