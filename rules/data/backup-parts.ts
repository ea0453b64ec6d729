/**
 * Decides how the images of a swarm's backup are stored (docs/contributing/backup-format.md). They
 * lie in parts beside the backups, so that a later backup names a part instead of sending it again.
 */
import { MIB } from '../../lib/amount.ts'

export type Blob = { readonly digest: string; readonly sizeBytes: number }

export type Part = { readonly name: string; readonly blobs: readonly Blob[] }

type Dated = { readonly wallMs: number }
type Backup = Dated & { readonly partNames: readonly string[] }

/** The blobs of a part are listed on a command line. */
const BLOBS_MAX = 500
const PART_BYTES = 1_024 * MIB

/**
 * Returns the parts that a backup with these blobs takes over from the one before it, and the blobs
 * of its new parts. A part that is mostly unneeded is given up, because each restore would read it.
 */
export function planParts(
  blobs: readonly Blob[],
  former: readonly Part[],
): { readonly kept: readonly Part[]; readonly fresh: readonly (readonly Blob[])[] } {
  const needed = new Set(blobs.map(({ digest }) => digest))
  const kept = former.filter(
    (part) =>
      2 * sumBytes(part.blobs.filter(({ digest }) => needed.has(digest))) >= sumBytes(part.blobs),
  )
  const stored = new Set(kept.flatMap((part) => part.blobs.map(({ digest }) => digest)))
  const fresh: Blob[][] = []
  for (const blob of blobs.filter(({ digest }) => !stored.has(digest))) {
    const last = fresh.at(-1)
    if (last && last.length < BLOBS_MAX && sumBytes(last) < PART_BYTES) last.push(blob)
    else fresh.push([blob])
  }
  return { kept, fresh }
}

/**
 * Returns the parts that may be removed. `backups` are all that their series has now, oldest first,
 * with those that are about to be removed: that removal may fail. A backup takes over only parts of
 * the newest one, so a part that none names stays unneeded. But a young one may belong to a backup
 * that a former leader is still making.
 */
export function listUnusedParts<T extends Dated & { readonly name: string }>(
  parts: readonly T[],
  backups: readonly Backup[],
): readonly T[] {
  const named = new Set(backups.flatMap(({ partNames }) => partNames))
  const untilWallMs = backups.at(-2)?.wallMs ?? 0
  return parts.filter(({ name, wallMs }) => !named.has(name) && wallMs < untilWallMs)
}

export function sumBytes(blobs: readonly Blob[]): number {
  return blobs.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
}
