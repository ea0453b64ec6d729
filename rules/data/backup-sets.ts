/**
 * Finds the backups of a stack's volumes that belong together (docs/volume-backups.md). Such a set is
 * complete if each of its volumes has stored a backup, or was unchanged and still has its earlier one.
 * A restore of the swarm takes only a complete set, and the retention keeps such sets whole.
 */
import { HOUR_MS } from '../../lib/clock.ts'
import type { StackMarks } from '../../proto/gen/backups.ts'
import type { BackupRetention } from '../../proto/gen/specs.ts'
import { type BackupWish, chooseBackup, getOrigin, type MarkedBackup } from './backup-choice.ts'
import { type DatedBackup, listKept } from './backup-retention.ts'

export type BackupSet<T> = {
  readonly marks: StackMarks
  /** The first backup that was stored for the set. It gives the set its time. */
  readonly first: T
  readonly byVolume: ReadonlyMap<string, T>
}

export type Fitting<T> = {
  readonly backup: T
  /** The marks of the set. An unchanged volume's backup has those of an earlier one. */
  readonly marks: StackMarks | undefined
  /** The time of the volume's newest backup, or 0 if that is `backup`. */
  readonly newerWallMs: number
}

/** The code of a backup that was made during a deployment, or whose code is unknown. It fits none. */
export const CHANGING = 'changing'
/** A restore gives up at most this much data for a backup that fits a known revision. */
export const FIT_LOSS_MS: number = 2 * HOUR_MS

/** `backups` are those of the volumes, oldest first. Other volumes of a set do not count. */
export function listCompleteSets<T extends MarkedBackup>(
  backups: readonly T[],
  volumeIds: readonly string[],
): readonly BackupSet<T>[] {
  const own = backups.filter(({ owner }) => volumeIds.includes(owner.volumeId))
  const ofVolume = Map.groupBy(own, ({ owner }) => owner.volumeId)
  return [...Map.groupBy(own, ({ stack }) => stack?.setId).values()].flatMap((stored) => {
    const [first] = stored
    if (!first?.stack?.setId) return []
    const byVolume = new Map<string, T>()
    for (const [volumeId, earlierId] of first.stack.members) {
      const backup =
        stored.findLast(({ owner }) => owner.volumeId === volumeId) ??
        ofVolume.get(volumeId)?.find(({ id }) => earlierId !== '' && id.startsWith(earlierId))
      if (backup !== undefined) byVolume.set(volumeId, backup)
      else if (volumeIds.includes(volumeId)) return []
    }
    return [{ marks: first.stack, first, byVolume }]
  })
}

/** Returns the ids of the volume's backups in the complete sets that the retention keeps. */
export function listKeptInSets<T extends DatedBackup>(
  backups: readonly T[],
  made: T,
  partnerIds: readonly string[],
  keep: BackupRetention | undefined,
): readonly string[] {
  if (keep === undefined) return []
  const { volumeId } = made.owner
  const sets = listCompleteSets(backups, [volumeId, ...partnerIds]).map(({ first, byVolume }) => {
    const isAsked = (each: T): boolean =>
      each.isRequested && each.stack?.setId === first.stack?.setId
    return { ...first, byVolume, isRequested: [...byVolume.values()].some(isAsked) }
  })
  return listKept(sets, keep, made.wallMs).flatMap(
    ({ byVolume }) => byVolume.get(volumeId)?.id ?? [],
  )
}

/**
 * Does what `chooseBackup` does, unless the terms are those of a stack. `all` then includes the backups
 * of the partners, and each of them comes to the same set.
 */
export function chooseFitting<T extends MarkedBackup>(
  all: readonly T[],
  wish: BackupWish,
): Fitting<T> | string {
  const { partners = new Map(), codes = [], setId } = wish.terms?.stack ?? {}
  const own = all.filter(({ owner }) => !partners.has(owner.volumeId))
  const newest = chooseBackup(own, wish)
  if (typeof newest === 'string') return newest
  if (!wish.terms?.stack) return { backup: newest, marks: newest.stack, newerWallMs: 0 }
  const { volumeId } = newest.owner
  const lastOwners = new Map(all.map(({ owner }) => [owner.volumeId, owner]))
  const isOfPresentData = ({ owner }: T): boolean =>
    getOrigin(owner, lastOwners.get(owner.volumeId) ?? owner) === 'this-volume'
  const sets = listCompleteSets(all, partners.size > 0 ? [volumeId, ...partners.keys()] : [])
    .filter(
      ({ marks, byVolume }) => marks.setId === setId || byVolume.values().every(isOfPresentData),
    )
    .map(({ marks, first, byVolume }) => ({
      marks,
      wallMs: first.wallMs,
      backup: byVolume.get(volumeId),
    }))
  const singles = own
    .filter(({ owner }) => getOrigin(owner, newest.owner) === 'this-volume')
    .map((backup) => ({ marks: backup.stack, wallMs: backup.wallMs, backup }))
  const chooseAmong = <C extends (typeof singles | typeof sets)[number]>(
    choices: readonly C[],
  ): C | undefined => {
    const fromMs = (choices.at(-1)?.wallMs ?? 0) - FIT_LOSS_MS
    const fits = ({ marks, wallMs }: C): boolean =>
      wallMs >= fromMs && codes.includes(marks?.code ?? '')
    return choices.findLast(fits) ?? choices.at(-1)
  }
  const set = sets.find(({ marks }) => marks.setId === setId) ?? chooseAmong(sets)
  const { backup = newest, marks } = (set?.backup ? set : chooseAmong(singles)) ?? {}
  if (backup === newest) return { backup, marks, newerWallMs: 0 }
  // An earlier backup must pass the same tests as the newest one.
  const tested = chooseBackup(own.slice(0, own.indexOf(backup) + 1), wish)
  return typeof tested === 'string' ? tested : { backup, marks, newerWallMs: newest.wallMs }
}
