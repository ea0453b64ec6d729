/**
 * Chooses the snapshot that a promotion takes. A standby that repeats a job without the managers
 * has several, and the volumes of one task must all get those of one moment. So a snapshot is whole
 * only when its partners, the other volumes' snapshots of that moment, have arrived too.
 */
import { readFile, rename, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { refusal } from '../../../lib/errors.ts'
import { labelsAt, parseJson } from '../../../lib/json/json.ts'
import { ignoreMissing } from '../../../lib/system-error.ts'
import { VOLUME_NAME } from '../../../rules/volume-options.ts'
import { NEWEST_SNAPSHOT } from '../../../rules/volume-settings.ts'
import { type Commands, syncFolders } from '../commands.ts'
import { exists, type Pool, type Pools } from './pools.ts'
import {
  compareSnapshots,
  dropSnapshots,
  isOwnSnapshot,
  listSnapshots,
  type Snapshot,
} from './snapshots.ts'

/** Names the partners of a snapshot, until they have all arrived. */
const PARTNERS = 'partners.json'
/** Marks a snapshot of which the managers are never told. */
const REPEAT = 'repeat'
/** Has the `restoreEpoch` of the swarm that has ordered the snapshot. */
const RESTORE = 'restore'
/** Has the `NodeCopy.code` of a pool's snapshots. It lies in the pool's folder, as it seldom changes. */
const CODE = 'code'

/** Writes the notes beside a snapshot that is about to arrive at `path`. */
export async function writeNotes(
  path: string,
  partners: ReadonlyMap<string, string>,
  { isRepeat, restoreEpoch }: { readonly isRepeat: boolean; readonly restoreEpoch: number },
): Promise<void> {
  if (![...partners.keys()].every((name) => VOLUME_NAME.test(name)))
    throw refusal("the volume's home offers a snapshot of a volume with an invalid name")
  if (partners.size > 0)
    await writeFile(join(dirname(path), PARTNERS), JSON.stringify(Object.fromEntries(partners)))
  if (isRepeat) await writeFile(join(dirname(path), REPEAT), '')
  if (restoreEpoch > 0) await writeFile(join(dirname(path), RESTORE), String(restoreEpoch))
}

/** Notes the code of a snapshot that is about to arrive, unless that is unknown or noted already. */
export async function noteCode(pool: Pool, code: string): Promise<void> {
  if (code === '' || code === (await readCode(pool))) return
  const path = join(pool.folder, CODE)
  await writeFile(`${path}.new`, code, { flush: true })
  await rename(`${path}.new`, path)
  await syncFolders(pool.folder)
}

export async function readCode({ folder }: Pool): Promise<string> {
  return (await readFile(join(folder, CODE), 'utf8').catch(ignoreMissing)) ?? ''
}

export async function readRestoreEpoch({ path }: Snapshot): Promise<number> {
  const epoch = Number(await readFile(join(dirname(path), RESTORE), 'utf8').catch(ignoreMissing))
  return Number.isSafeInteger(epoch) && epoch > 0 ? epoch : 0
}

/**
 * Returns the best of one volume's snapshots for a job's id, or for `NEWEST_SNAPSHOT`. Later repeats
 * of other jobs count too, because the managers may have confirmed a job without the node knowing.
 */
export async function chooseSnapshot(
  pools: Pools,
  snapshots: readonly Snapshot[],
  jobId: string,
): Promise<Snapshot | undefined> {
  const sorted = snapshots.toSorted(compareSnapshots)
  const isAny = jobId === NEWEST_SNAPSHOT
  const named = isAny ? await findNewest(sorted) : sorted.findLast((each) => each.jobId === jobId)
  // After a move, the standby repeats its job with the new home.
  for (const each of sorted.filter((each) => each.epoch === named?.epoch || each.jobId === jobId)) {
    if (each === named && !isAny) break
    const counts = isAny || each.jobId === jobId || (await exists(join(dirname(each.path), REPEAT)))
    if (counts && (await findPartners(pools, each)) !== undefined) return each
  }
  return named
}

/** A standby that has become the home takes snapshots of other data, which must not hide its copy. */
async function findNewest(sorted: readonly Snapshot[]): Promise<Snapshot | undefined> {
  for (const each of sorted) if (!(await isOwnSnapshot(each))) return each
  return sorted[0]
}

/** Records that a snapshot has made its moment whole, and deletes the repeats that it outdates. */
export async function settleSnapshot(
  host: Commands,
  pools: Pools,
  arrived: Snapshot,
): Promise<void> {
  const partners = await findPartners(pools, arrived)
  const concerned = [arrived, ...(partners ?? [])]
  if (partners !== undefined)
    for (const { path } of concerned) await rm(join(dirname(path), PARTNERS), { force: true })
  for (const { pool, volumeId, jobId } of concerned) {
    const all = await listSnapshots(await pools.listMounted(pool.name), volumeId)
    const ofJob = all.filter((each) => each.jobId === jobId)
    const chosen = await chooseSnapshot(pools, ofJob, jobId)
    // The next copy builds on the newest one.
    await dropSnapshots(
      host,
      ofJob.slice(1).filter((each) => each !== chosen),
    )
  }
}

/** Returns the partners that a snapshot has waited for, or undefined if one is missing. */
async function findPartners(
  pools: Pools,
  { path }: Snapshot,
): Promise<readonly Snapshot[] | undefined> {
  const text = await readFile(join(dirname(path), PARTNERS), 'utf8').catch(ignoreMissing)
  const partners: Snapshot[] = []
  for (const [volume, name] of labelsAt(parseJson(text ?? '{}'))) {
    const all = await listSnapshots(await pools.listMounted(volume))
    const partner = all.find((each) => each.name === name)
    if (partner === undefined) return undefined
    partners.push(partner)
  }
  return partners
}
