/**
 * Keeps the logs of removed tasks for a week, within a size limit, and while the disk has room. A
 * task's log folder moves here just before its container is removed, and gets a record of its owner
 * (`log-owner.ts`). `eviction.ts` chooses what goes first, and `node/logs/kept-sources.ts` reads them.
 */
import { mkdir, readdir, rename, rm, stat, statfs } from 'node:fs/promises'
import { join } from 'node:path'
import { MIB } from '../../../lib/amount.ts'
import { defined } from '../../../lib/assert.ts'
import { DAY_MS } from '../../../lib/clock.ts'
import type { Log } from '../../../lib/log.ts'
import { ignoreMissing } from '../../../lib/system-error.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import { isUnreadable } from '../../../rules/log-driver.ts'
import { type LogPiece, parseLogFileName } from '../log-file.ts'
import type { LogOptions } from '../log-files.ts'
import { findFirstMs, readLogs } from '../logs.ts'
import { trimEndedLogs } from './ended-logs.ts'
import { chooseEvicted } from './eviction.ts'
import { type LogOwner, OWNER_FILE, readOwner, toOwner, writeOwner } from './log-owner.ts'

const KEPT_MS: number = 7 * DAY_MS
/** A crash loop leaves many tiny logs. Each costs memory, and a search has to open each. */
const LOGS_MAX = 5_000
/** Images are pruned below the same share (`engine/containers/containerd.ts`), after the logs. */
const FREE_RATIO_MIN = 0.15
const FREE_BYTES_MIN: number = 1_024 * MIB
/** Deleting so little would not help, so this much stays while `FREE_BYTES_MIN` are free. */
const SPARED_BYTES: number = 64 * MIB
const ENDED_BYTES_MIN: number = 1_024 * MIB
/** A file or a folder takes whole blocks of about this size. */
const BLOCK_BYTES = 4_096

export type Disk = Record<'bavail' | 'blocks' | 'bsize' | 'ffree' | 'files', number>

export type KeptLogsOptions = {
  /** Holds the log folders of the tasks that have a container. */
  readonly logDirectory: string
  /** Must be on the same file system as `logDirectory`. */
  readonly directory: string
  /** With 0, no log is kept. */
  readonly bytesMax: number
  readonly log: Log
  readonly logsMax?: number
  readonly sparedBytes?: number
  readonly wallMs?: () => number
  readonly readDisk?: () => Promise<Disk>
}

type File = { readonly name: string; readonly bytes: number }
/** `files` are the log files, oldest first. `bytes` also counts the folder and the owner's file. */
type Kept = LogOwner & { readonly files: readonly File[]; readonly bytes: number }

export class KeptLogs {
  readonly #options: Required<KeptLogsOptions>
  readonly #logs = new Map<string, Kept>()
  /** Changes to the folder run one after another. */
  #changes: Promise<void> = Promise.resolve()
  #bytes = 0
  /** Whether logs were deleted for lack of room, and the disk has not had room since. */
  #isShortOfRoom = false

  constructor(options: KeptLogsOptions) {
    const readDisk = () => statfs(options.logDirectory)
    this.#options = {
      logsMax: LOGS_MAX,
      sparedBytes: SPARED_BYTES,
      wallMs: Date.now,
      readDisk,
      ...options,
    }
    void this.#change(() => this.#load())
  }

  get bytes(): number {
    return this.#bytes
  }

  get warnings(): readonly string[] {
    if (!this.#isShortOfRoom) return []
    return [
      'the logs of removed tasks are deleted early, because the disk of the state directory has less than 15 % or 1 GiB free: free up space on this node',
    ]
  }

  /** Takes over the log of a task that has ended. It never fails, because the task must go anyway. */
  keep(task: Task): Promise<void> {
    const { logDirectory, bytesMax, wallMs } = this.#options
    const isWanted = task.serviceId !== '' && !isUnreadable(task.spec?.logDriver ?? task.logDriver)
    if (!isWanted || bytesMax === 0) return Promise.resolve()
    return this.#change(async () => {
      const from = join(logDirectory, task.id)
      const beganMs = await findFirstMs(from)
      if (beganMs === undefined || this.#logs.has(task.id)) return
      await writeOwner(from, toOwner(task, { beganMs, keptMs: Math.ceil(wallMs()) }))
      await mkdir(this.#options.directory, { recursive: true, mode: 0o700 })
      await rename(from, this.#folderOf(task.id))
      await this.#add(task.id)
      await this.#trim(0)
    })
  }

  /** Deletes the logs that are too old, and more until the disk has room and `freeBytes` free. */
  trim(freeBytes = 0): Promise<void> {
    return this.#change(() => this.#trim(freeBytes))
  }

  /** Bounds the logs that are not here yet. A lower limit for the kept ones does not shorten them. */
  trimEnded(tasks: readonly Task[]): Promise<void> {
    const { logDirectory, bytesMax } = this.#options
    return this.#change(() =>
      trimEndedLogs(logDirectory, tasks, Math.max(bytesMax, ENDED_BYTES_MIN)),
    )
  }

  clear(): Promise<void> {
    return this.#change(async () => {
      this.#logs.clear()
      this.#bytes = 0
      await rm(this.#options.directory, { recursive: true, force: true })
    })
  }

  async list(): Promise<readonly LogOwner[]> {
    await this.#changes
    return [...this.#logs.values()]
  }

  has(taskId: string): boolean {
    return this.#logs.has(taskId)
  }

  /** Labels can be large, so they stay on the disk. Returns undefined if the log is gone. */
  async findLabels(taskId: string): Promise<ReadonlyMap<string, string> | undefined> {
    return (await readOwner(this.#folderOf(taskId)).catch(ignoreMissing))?.labels
  }

  read(taskId: string, options: LogOptions): AsyncIterable<LogPiece> {
    return readLogs({ folder: this.#folderOf(taskId), isOver: async () => true }, options)
  }

  #folderOf(taskId: string): string {
    return join(this.#options.directory, taskId)
  }

  #change(work: () => Promise<void>): Promise<void> {
    this.#changes = this.#changes
      .then(work)
      .catch((error: unknown) =>
        this.#options.log.warn({ error }, 'could not keep or delete the log of a removed task'),
      )
    return this.#changes
  }

  async #load(): Promise<void> {
    for (const taskId of (await readdir(this.#options.directory).catch(ignoreMissing)) ?? [])
      await this.#add(taskId)
  }

  /** Deletes the folder if it has no valid owner, because nobody could read it. */
  async #add(taskId: string): Promise<void> {
    const folder = this.#folderOf(taskId)
    const found = await readOwner(folder).catch(() => undefined)
    if (found?.taskId !== taskId) return rm(folder, { recursive: true, force: true })
    const { labels: _, ...owner } = found
    const files: File[] = []
    let bytes = BLOCK_BYTES
    for (const name of (await readdir(folder)).sort()) {
      const isLog = parseLogFileName(name) !== undefined
      // The files of the log driver are of no more use, and can hold environment variables.
      if (!isLog && name !== OWNER_FILE) await rm(join(folder, name), { force: true })
      const { size = 0 } = (await stat(join(folder, name)).catch(ignoreMissing)) ?? {}
      const file = { name, bytes: Math.ceil(size / BLOCK_BYTES) * BLOCK_BYTES }
      if (isLog && size > 0) files.push(file)
      bytes += file.bytes
    }
    this.#logs.set(taskId, { ...owner, files, bytes })
    this.#bytes += bytes
  }

  async #trim(freeBytes: number): Promise<void> {
    const { bytesMax, logsMax, sparedBytes, wallMs } = this.#options
    const oldestMs = wallMs() - KEPT_MS
    for (const log of this.#logs.values()) if (log.keptMs < oldestMs) await this.#delete(log)
    while (this.#logs.size > logsMax) await this.#delete(this.#choose(() => 1))
    while (this.#bytes > bytesMax) await this.#deleteOldestFile()
    while (this.#logs.size > 0 || this.#isShortOfRoom) {
      const disk = await this.#options.readDisk()
      const isLow = disk.bavail < FREE_RATIO_MIN * disk.blocks
      const mustYield = isAlmostFull(disk) || (isLow && this.#bytes > sparedBytes)
      this.#isShortOfRoom = mustYield || (isLow && this.#isShortOfRoom)
      const missingBytes = freeBytes - disk.bavail * disk.bsize
      // No log is given up for a request that would not fit anyway.
      const isNeeded = missingBytes > 0 && missingBytes <= this.#bytes
      if (this.#logs.size === 0 || !(mustYield || isNeeded)) return
      await this.#deleteOldestFile()
    }
  }

  #choose(weigh: (log: Kept) => number): Kept {
    return defined(chooseEvicted([...this.#logs.values()], weigh), 'a kept log')
  }

  async #deleteOldestFile(): Promise<void> {
    const log = this.#choose(({ bytes }) => bytes)
    const [oldest, ...files] = log.files
    if (oldest === undefined || files.length === 0) return this.#delete(log)
    this.#logs.set(log.taskId, { ...log, files, bytes: log.bytes - oldest.bytes })
    this.#bytes -= oldest.bytes
    await rm(join(this.#folderOf(log.taskId), oldest.name), { force: true })
  }

  #delete({ taskId, bytes }: Kept): Promise<void> {
    this.#logs.delete(taskId)
    this.#bytes -= bytes
    return rm(this.#folderOf(taskId), { recursive: true, force: true })
  }
}

function isAlmostFull({ bavail, bsize, ffree, files }: Disk): boolean {
  return bavail * bsize < FREE_BYTES_MIN || ffree < FREE_RATIO_MIN * files
}
