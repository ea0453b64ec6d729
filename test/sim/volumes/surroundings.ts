/** What the volumes of a simulated host need from their cluster. `H` is the type of the hosts. */
import type { StackMarks } from '../../../proto/gen/backups.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import type { VolumeOrder } from '../../../proto/gen/volumes.ts'
import type { MarkedBackup } from '../../../rules/data/backup-choice.ts'
import type { Schedule } from '../schedule.ts'
import type { Copy, Point, Snapshot } from './disk.ts'
import type { History, Write } from './writes.ts'

export type Mounted = { readonly task: Task; readonly copy: Copy; readonly isWritable: boolean }

/** A backup in the one repository that all hosts can reach. */
export type Backup = MarkedBackup & {
  readonly stack: StackMarks | undefined
  /** The simulated time of its data. `wallMs` is from its node's clock. */
  readonly atMs: number
  readonly name: string
  readonly history: History
}

/** A checker of the data. It hears of a start or a deletion just before it happens. */
export interface DataWatcher<H> {
  starts(host: H, mounted: Mounted): void
  wrote(host: H, mounted: Mounted): void
  deletes(host: H, copy: Copy): void
  deletesSnapshot?(host: H, snapshot: Snapshot): void
  /** Returns whether the host's volume has the label of the preview that the order names. */
  erases?(host: H, order: VolumeOrder): boolean
  made?(copy: Copy): void
  readFiles?(backupId: string, copy: Copy, history: History): void
}

export interface CheckpointWatcher {
  saved(point: Point): void
  /** The managers have ordered this deletion. */
  dropped(nodeId: string, point: Point): void
  /** A rewind is about to write its note. */
  overwrites(copy: Copy, point: Point, note: Write): void
}

export interface Surroundings<H> {
  readonly schedule: Schedule
  readonly watcher: DataWatcher<H>
  /** Present if the hosts keep checkpoints. */
  readonly checkpointWatcher?: CheckpointWatcher | undefined
  /** The backups of volumes, the oldest one first. */
  readonly backups: Backup[]
  /** The probability that a job fails now. */
  readonly jobFailure: number
  readonly isRepositoryDown?: boolean
  readonly wereCloned?: ReadonlySet<string>
  /** Returns the volumes of the node `toId`, if its daemon answers the node `fromId`. */
  reach(fromId: string, toId: string): H | undefined
  /** Returns whether the host with this node id or address has power, and `fromId` reaches it. */
  answers?(fromId: string, to: string): boolean
  /** Reads the clock of this node. */
  wallMs(nodeId: string): number
  trace(line: string): void
}
