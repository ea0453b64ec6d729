/**
 * The snapshots that a simulated host keeps for a set of backups, in the place of
 * engine/volumes/data/backup-snapshots.ts. They end with the daemon.
 */
import type { VolumeHome, VolumeOrder } from '../../../proto/gen/volumes.ts'
import type { Schedule } from '../schedule.ts'
import type { Copy, VolumeDisk } from './disk.ts'
import type { History } from './writes.ts'

export type Fixed = {
  readonly setId: string
  /** Snapshots with the same one are from one instant. */
  readonly pointId: string
  readonly history: History
  readonly atMs: number
  /** Whether a job has read it before. */
  isKept: boolean
}

type Owner = { readonly disk: VolumeDisk; readonly homes: readonly VolumeHome[] }

export class SimBackupSnapshots {
  readonly #world: { readonly schedule: Schedule }
  readonly #host: Owner
  /** By the volume's id. */
  readonly #fixed = new Map<string, Fixed>()

  constructor(world: { readonly schedule: Schedule }, host: Owner) {
    this.#world = world
    this.#host = host
  }

  dropUnwanted(): void {
    for (const [volumeId, { setId }] of this.#fixed)
      if (this.#findSetId(volumeId) !== setId) this.#fixed.delete(volumeId)
  }

  /** Block files share the instant of a checkpoint. */
  followHold(order: VolumeOrder): void {
    const { volumeId, checkpoint } = order
    const [setId, copy] = [this.#findSetId(volumeId), this.#host.disk.find(order)]
    if (setId && copy && checkpoint && !checkpoint.isAlone && !this.#fixed.has(volumeId))
      this.#fix(copy, setId, checkpoint.checkpointId)
  }

  /** Returns the snapshot for a job. Only one that compares leaves it for the next. */
  use(copy: Copy, { backupPart, jobId }: VolumeOrder): Fixed {
    const { stage, marks } = backupPart ?? {}
    const setId = marks?.setId ?? ''
    const isComparing = stage === 'comparing'
    if (isComparing && !copy.hasBlockFile) this.#fixInPause(setId, jobId)
    const known = this.#fixed.get(copy.volumeId)
    const fixed = known?.setId === setId ? known : this.#fix(copy, setId, '')
    const found = { ...fixed }
    fixed.isKept = true
    if (!isComparing) this.#fixed.delete(copy.volumeId)
    return found
  }

  /** Subvolumes share a pause of their containers. */
  #fixInPause(setId: string, pointId: string): void {
    const copies = this.#host.homes
      .filter(({ backupSetId }) => backupSetId === setId)
      .flatMap(({ id: volumeId, epoch }) => this.#host.disk.find({ volumeId, epoch }) ?? [])
      .filter(({ hasSnapshots, hasBlockFile }) => hasSnapshots && !hasBlockFile)
    const isFirst = copies.every(({ volumeId }) => !this.#fixed.has(volumeId))
    if (isFirst && copies.length > 1) for (const copy of copies) this.#fix(copy, setId, pointId)
  }

  #fix({ volumeId, history }: Copy, setId: string, pointId: string): Fixed {
    const fixed = { setId, pointId, history, atMs: this.#world.schedule.nowMs, isKept: false }
    this.#fixed.set(volumeId, fixed)
    return fixed
  }

  #findSetId(volumeId: string): string | undefined {
    return this.#host.homes.find(({ id }) => id === volumeId)?.backupSetId
  }
}
