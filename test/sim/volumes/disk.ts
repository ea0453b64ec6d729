/**
 * The disk on which a simulated host keeps its volumes. For each name, one copy is in place, and
 * containers mount that one. All other copies lie aside. `jobs.ts` carries out the managers' orders.
 */
import { emptyNodeCopy, type NodeCopy } from '../../../proto/gen/objects.ts'
import type { KeptCopy } from '../../../proto/gen/volumes.ts'
import { NEWEST_SNAPSHOT } from '../../../rules/volume-settings.ts'
import type { History } from './writes.ts'

export type Copy = {
  readonly name: string
  readonly key: string
  /** The volume and the epoch with which the copy is marked, or '' and 0. */
  volumeId: string
  epoch: number
  restoreEpoch?: number
  code?: string | undefined
  readonly hasSnapshots: boolean
  readonly hasBlockFile?: boolean
  /** The link that the block file names. */
  linkId?: string
  /** The received snapshot from which the copy was made, or the mirror that has its file. */
  origin?: Snapshot | undefined
  history: History
  /** The history of the checkpoint from which the copy was made. */
  extracted?: History
  /** What is left after a power cut. */
  synced: History
  /** The write that lies in a bad sector. */
  unreadable?: History
  /** Whether a block has changed by itself. No read fails for that. */
  isRotten?: boolean | undefined
}

export type Mark = { readonly volumeId: string; readonly epoch: number }

export type Snapshot = Mark & {
  readonly name: string
  readonly jobId: string
  /** Only that of a mirror changes. */
  history: History
  unreadable?: History
  isRotten?: boolean | undefined
  readonly isMirror?: boolean
  readonly isReceived: boolean
  /** Whether the node has fetched it without the managers. */
  readonly isRepeat: boolean
  readonly restoreEpoch?: number
  code?: string | undefined
  readonly moment: Moment
}

/** A checkpoint. The nodes that have it share this object. */
export type Point = {
  readonly volumeId: string
  readonly name: string
  readonly id: string
  readonly history: History
  /** The time during which the writes were held. */
  readonly heldMs: number
  releasedMs: number
}

/** The snapshots that a home has taken together. Both fields go by the ids of the readers' jobs. */
export type Moment = {
  readonly histories: ReadonlyMap<string, History>
  readonly underWay: Set<string>
}

export class VolumeDisk {
  readonly #copies = new Set<Copy>()
  readonly #inPlace = new Map<string, Copy>()
  /** The newest snapshot comes first. */
  #snapshots: readonly Snapshot[] = []
  #made = 0
  /** No write and no job ends before this time. */
  hangsUntilMs = 0
  /** No checkpoint finds room before this time. */
  fullUntilMs = 0
  readonly points: Set<Point> = new Set()
  /** The checkpoints that must not give way, by the volume's id. */
  readonly pins: Map<string, readonly string[]> = new Map()
  /** These give way last, and in this order. */
  readonly kept: Map<string, readonly string[]> = new Map()
  readonly moments: Map<string, Moment> = new Map()
  /** The ids of the volumes that have files in the staging area. */
  readonly staged: Set<string> = new Set()

  list(): readonly Copy[] {
    return [...this.#copies]
  }

  listNames(): readonly string[] {
    return [...this.#inPlace.keys()].sort()
  }

  find({ volumeId, epoch }: Mark): Copy | undefined {
    return this.list().find((copy) => copy.volumeId === volumeId && copy.epoch === epoch)
  }

  findInPlace(name: string): Copy | undefined {
    return this.#inPlace.get(name)
  }

  /** Adds a copy that lies aside. */
  add(made: Omit<Copy, 'synced' | 'key'>): Copy {
    const { history: synced, origin } = made
    const { unreadable, isRotten } = origin ?? {}
    const code = made.code || origin?.code
    const copy = { ...made, synced, unreadable, isRotten, code, key: `copy-${++this.#made}` }
    this.#copies.add(copy)
    return copy
  }

  /** The copy that was in place lies aside afterwards. */
  putInPlace(copy: Copy): Copy {
    this.#inPlace.set(copy.name, copy)
    return copy
  }

  setAside(copy: Copy): void {
    if (this.#inPlace.get(copy.name) === copy) this.#inPlace.delete(copy.name)
  }

  delete(copy: Copy): void {
    this.setAside(copy)
    this.#copies.delete(copy)
  }

  /** A copy and the mirror from which it was made are one file. */
  breakSector(file: Copy | Snapshot): void {
    const copy = this.list().find((each) => each === file || each.origin === file)
    for (const each of [file, copy, copy?.origin]) if (each) each.unreadable ??= file.history
  }

  heal(): void {
    this.hangsUntilMs = 0
    this.fullUntilMs = 0
    for (const each of [...this.#copies, ...this.#snapshots]) each.unreadable = undefined
  }

  /** Returns the snapshots of one volume, or of all. The newest one comes first. */
  listSnapshots(volumeId?: string): readonly Snapshot[] {
    return this.#snapshots.filter((each) => (volumeId ?? each.volumeId) === each.volumeId)
  }

  /** Returns the snapshot that a promotion takes, as in engine/volumes/data/standby-snapshots.ts. */
  findSnapshot(volumeId: string, name: string): Snapshot | undefined {
    return chooseSnapshot(this.listSnapshots(volumeId), name)
  }

  findMirror(volumeId: string): Snapshot | undefined {
    return this.listSnapshots(volumeId).find(({ isMirror }) => isMirror)
  }

  addSnapshot(snapshot: Snapshot): void {
    this.#snapshots = [snapshot, ...this.#snapshots].sort((a, b) => b.epoch - a.epoch)
  }

  deleteSnapshot(snapshot: Snapshot): void {
    this.#snapshots = this.#snapshots.filter((each) => each !== snapshot)
  }

  /** Returns the snapshot that the node lists as a standby with this key. */
  findStandby(key: string): Snapshot | undefined {
    return this.#listStandbys().find((each) => keyOfStandby(each) === key)
  }

  /** Returns the data that an entry in the managers' list of kept copies stands for. */
  listKept(volumeId: string, { epoch, key, snapshot }: KeptCopy): readonly (Copy | Snapshot)[] {
    return [
      key ? this.list().find((copy) => copy.key === key) : this.find({ volumeId, epoch }),
      key ? this.findStandby(key) : this.findSnapshot(volumeId, snapshot),
    ].flatMap((each) => each ?? [])
  }

  /** Lists the copies as the node reports them. */
  describeCopies(): readonly NodeCopy[] {
    const copies = this.list().flatMap((copy): readonly NodeCopy[] => {
      const { name, volumeId, epoch, key, restoreEpoch = 0, code = '' } = copy
      const common = { ...emptyNodeCopy, name, volumeId, epoch, code }
      if (this.#inPlace.get(name) !== copy) return [{ ...common, kind: 'kept', key }]
      return epoch === 0 ? [] : [{ ...common, kind: 'live', restoreEpoch }]
    })
    const standbys = this.#listStandbys().map((snapshot): NodeCopy => {
      const { name, volumeId, epoch, restoreEpoch = 0, code = '' } = snapshot
      return {
        ...emptyNodeCopy,
        code,
        restoreEpoch,
        kind: 'standby',
        name,
        volumeId,
        epoch,
        key: keyOfStandby(snapshot),
      }
    })
    return [...copies, ...standbys.sort((a, b) => (a.key < b.key ? -1 : 1))]
  }

  #listStandbys(): readonly Snapshot[] {
    const received = this.#snapshots.filter(({ isReceived }) => isReceived)
    const used = received.filter((each) => this.list().some(({ origin }) => origin === each))
    const isUsed = (snapshot: Snapshot): boolean =>
      used.some(
        (each) =>
          keyOfStandby(each) === keyOfStandby(snapshot) &&
          received.indexOf(each) <= received.indexOf(snapshot),
      )
    return [...Map.groupBy(received, ({ volumeId }) => volumeId).values()]
      .flatMap((all) => chooseSnapshot(all, NEWEST_SNAPSHOT) ?? [])
      .filter((each) => !isUsed(each))
  }
}

function chooseSnapshot(all: readonly Snapshot[], name: string): Snapshot | undefined {
  const isAny = name === NEWEST_SNAPSHOT
  const named = isAny
    ? (all.find(({ isReceived }) => isReceived) ?? all[0])
    : all.findLast(({ jobId }) => jobId === name)
  const isWhole = ({ jobId, isRepeat, moment }: Snapshot): boolean =>
    (isAny || isRepeat || jobId === name) && moment.underWay.size === 0
  const ofEpoch = all.filter(({ epoch, jobId }) => epoch === named?.epoch || jobId === name)
  return ofEpoch.find((each) => isWhole(each) || (each === named && !isAny)) ?? named
}

function keyOfStandby({ volumeId, epoch }: Mark): string {
  return `${volumeId}.${epoch}.standby`
}
