/**
 * Keeps the tasks of a token with a scope from filling the node's disk. Few file systems have quotas,
 * so the node measures their folders while the disk is short of room. It stops the tasks that write
 * beyond their share, and refuses new ones. `rules/data/disk-shares.ts` decides.
 *
 * `brake.ts` pauses a quick writer, and seccomp limits what one call can allocate. Many such calls
 * can still fill the disk. The node then deletes the container's own files, and frees the room that a
 * volume's files have allocated but not written. If that is not enough, it deletes a file of ballast,
 * so that its manager can store commands.
 */
import { existsSync } from 'node:fs'
import { mkdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { formatMilliseconds, MIB } from '../../../lib/amount.ts'
import { HOUR_MS, MINUTE_MS } from '../../../lib/clock.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { CoalescedRuns } from '../../../lib/io/coalesced-runs.ts'
import { KeyedLock } from '../../../lib/io/keyed-lock.ts'
import { raceTimeout } from '../../../lib/io/timeout.ts'
import type { Log } from '../../../lib/log.ts'
import type { Container } from '../../../proto/gen/containerd/containers.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import { makeRoom } from '../../runtime/expendable-files.ts'
import { eraseFolder, runCommand } from '../../volumes/commands.ts'
import type { Freezer } from '../../volumes/freezer.ts'
import { Baselines } from './baselines.ts'
import { runBrake } from './brake.ts'
import {
  type Folder,
  type FolderSources,
  identify,
  listContainerFolders,
  listScopedContainers,
  listVolumeFolders,
} from './folders.ts'
import { Meter } from './meter.ts'
import { releaseUnwritten } from './unwritten.ts'

export type DiskGuardOptions = FolderSources & {
  readonly log: Log
  readonly freezer: Pick<Freezer, 'runFrozen'>
  readonly stop: (taskId: string, reason: string) => Promise<void>
  /** This must work without the disk, which may be too busy to answer. */
  readonly kill: (taskId: string) => Promise<void>
}

/** `untilMs` is a time on the monotonic clock. */
type Pause = { readonly lengthMs: number; readonly untilMs: number }

const LOOK_MS = 500
/** While a task stops, the room is read this often. */
const BRAKE_MS = 50
/** A task waits at most this long for the baselines of its volumes. An empty one takes a moment. */
const BASELINE_WAIT_MS = 1_000
const BALLAST_BYTES_MAX = 128 * MIB
/** A larger ballast would end the shortage when it goes, and so give the scope a new share. */
const BALLAST_RATIO_MAX = 1 / 40
/** A manager needs 32 MiB to start. */
const FULL_BYTES = 40 * MIB

export class DiskGuard {
  readonly #options: DiskGuardOptions
  readonly #closed = new AbortController()
  readonly #bytes: Meter
  readonly #meters: readonly Meter[]
  readonly #ballast: string
  readonly #baselines: Baselines
  readonly #additions = new CoalescedRuns(() => this.#provide((all) => this.#baselines.add(all)))
  readonly #renewals = new CoalescedRuns(() =>
    this.#provide((all) => this.#baselines.renew(all, () => !this.#isShort)),
  )
  readonly #looks = new CoalescedRuns(() => this.#tend())
  /** These are the tasks of all scopes, also those that an earlier daemon has started. */
  readonly #tasks = new Set<string>()
  /** Two runs of `releaseUnwritten` would keep each other from the same file. */
  readonly #freeing = new KeyedLock()
  #stoppingCount = 0
  /** This map names the service and the version of each task. */
  readonly #versions = new Map<string, string>()
  /** A version whose room was freed would fill the disk again at once, so its next task must wait. */
  readonly #pauses = new Map<string, Pause>()
  /** A volume stays in this list until the baselines are renewed, so it counts after its tasks are gone. */
  #volumes: readonly Folder[] = []
  #isShort = false
  /** A writer that needed the brake gets no time to stop, because it would fill the disk in it. */
  #isBraking = false
  /** The disk last had enough room at this wall-clock time. */
  #roomyAtMs = Date.now()
  /** The baselines are measured again at this time on the monotonic clock. */
  #renewalMs = 0
  #hasNewFolders = false
  /** A look that fails leaves this set, so the next one measures again. */
  #isLookUnfinished = false
  /** This map holds the error message for each token that has used up its share. */
  #reasons: ReadonlyMap<string, string> = new Map()
  readonly #firstLook: Promise<void>

  constructor(options: DiskGuardOptions) {
    const { host, stateDirectory } = options
    this.#options = options
    this.#bytes = new Meter(host, 'bytes')
    this.#meters = [this.#bytes, new Meter(host, 'files')]
    this.#ballast = join(stateDirectory, 'ballast')
    this.#baselines = new Baselines(this.#meters, join(stateDirectory, 'disk-baselines.json'))
    this.#firstLook = this.#baselines.load().then(() => this.#looks.request())
    void this.#watch()
  }

  /**
   * Runs `prepare` with the most that the task may allocate in one call. Throws SwarmError
   * `resource-exhausted` if the task's scope has no share left.
   */
  async admit(task: Task, prepare: (allocationBytesMax?: number) => Promise<void>): Promise<void> {
    const { id, share, serviceId, specVersion } = task
    if (share === '') return prepare()
    await raceTimeout(this.#firstLook, BASELINE_WAIT_MS)
    const version = `${serviceId} ${specVersion}`
    const reason = this.#reasons.get(share) ?? describePause(this.#pauses.get(version))
    if (reason !== undefined) throw new SwarmError('resource-exhausted', reason)
    const room = await this.#bytes.read(this.#options.stateDirectory)
    await prepare(this.#bytes.shares.getAllocationMax(room))
    this.#tasks.add(id)
    this.#versions.set(id, version)
    this.#hasNewFolders = true
    await raceTimeout(this.#logFailure(this.#additions.request()), BASELINE_WAIT_MS)
  }

  /** The task's container is removed. */
  forget(taskId: string): void {
    this.#tasks.delete(taskId)
    this.#versions.delete(taskId)
  }

  listWarnings(): readonly string[] {
    return [...this.#reasons.values()]
  }

  close(): void {
    this.#closed.abort()
  }

  async #watch(): Promise<void> {
    const { signal } = this.#closed
    const { stateDirectory, freezer, log } = this.#options
    await this.#firstLook
    void runBrake(
      {
        meter: this.#bytes,
        stateDirectory,
        freezer,
        listTasks: () => [...this.#tasks],
        onPause: (pause) => this.#lookDuring(pause),
        onError: (error) => log.debug({ error }, 'the tasks of scopes could not be paused'),
      },
      signal,
    )
    while (await delay(LOOK_MS, true, { signal, ref: false }).catch(() => false))
      await this.#looks.request()
  }

  async #lookDuring(pause: Promise<void>): Promise<void> {
    this.#isBraking = true
    await Promise.all([pause, this.#looks.request()]).finally(() => {
      this.#isBraking = false
    })
  }

  async #listContainers(): Promise<readonly Container[]> {
    const containers = await listScopedContainers(this.#options)
    for (const { id } of containers) this.#tasks.add(id)
    return containers
  }

  /** containerd may need the ballast's room before it can answer, so that goes after a failed look too. */
  async #tend(): Promise<void> {
    await this.#logFailure(this.#look())
    if (this.#isShort) await this.#logFailure(this.#dropBallastIfFull())
  }

  /** A measurement fails if a container is removed meanwhile. The next one makes up for it. */
  #logFailure(work: Promise<void>): Promise<void> {
    return work.catch((error: unknown) =>
      this.#options.log.debug({ error }, 'the shares of the disk could not be measured'),
    )
  }

  async #look(): Promise<void> {
    const { stateDirectory } = this.#options
    const hasNewFolders = this.#hasNewFolders || this.#isLookUnfinished
    const reasons = new Map<string, string>()
    let isShort = false
    this.#hasNewFolders = false
    this.#isLookUnfinished = true
    for (const meter of this.#meters) {
      const { shares } = meter
      const room = await meter.read(stateDirectory)
      const hasChanged = shares.observe(room) || hasNewFolders
      if (!shares.isShort(room)) continue
      isShort = this.#isShort = true
      const writers =
        hasChanged || meter.hasLateResult ? await this.#listWriters(meter, hasChanged) : []
      const left = await meter.read(stateDirectory)
      for (const [share, taken] of shares.listExceeded(left))
        reasons.set(share, describe(meter, share, taken, left.free))
      for (const [share, folders] of Map.groupBy(writers, (each) => each.share)) {
        const reason = reasons.get(share)
        if (reason !== undefined) void this.#stop(share, reason, folders)
      }
    }
    this.#reasons = reasons
    this.#isLookUnfinished = false
    if (!isShort) this.#noteRoom()
  }

  #noteRoom(): void {
    const isDue = this.#isShort || performance.now() >= this.#renewalMs
    this.#isShort = false
    this.#roomyAtMs = Date.now()
    if (!isDue) return
    this.#renewalMs = performance.now() + HOUR_MS
    this.#volumes = []
    void this.#logFailure(this.#renewals.request())
  }

  /** Returns the folders that still grow beyond their scope's share. */
  async #listWriters(meter: Meter, hasChanged: boolean): Promise<readonly Folder[]> {
    const sources = this.#options
    const containers = await this.#listContainers()
    if (containers.length > 0) await makeRoom(sources.stateDirectory)
    this.#noteVolumes(await listVolumeFolders(sources, containers))
    const own = await listContainerFolders(sources, containers, this.#roomyAtMs)
    const folders = [...own, ...(await identify(sources, this.#volumes))]
    const uses = await meter.measureQuickly(folders, hasChanged)
    const grown = meter.shares.record(await meter.read(sources.stateDirectory), uses)
    return folders.filter(({ id }) => grown.has(id))
  }

  #noteVolumes(used: readonly Folder[]): void {
    const unused = this.#volumes.filter(({ path }) => used.every((each) => each.path !== path))
    this.#volumes = [...unused.map((each) => ({ ...each, isWriting: false })), ...used]
  }

  /** Stops the writers of a scope's folders. If they go far beyond its share, it kills them and frees what it can. */
  async #stop(share: string, reason: string, grown: readonly Folder[]): Promise<void> {
    const { host, log, stop, kill, stateDirectory } = this.#options
    const { shares } = this.#bytes
    let wasBraked = false
    const isOverrun = async (): Promise<boolean> => {
      wasBraked ||= this.#isBraking
      return wasBraked || shares.isOverrun(await this.#bytes.read(stateDirectory))
    }
    // If a volume has filled the disk, deleting a container's files would free little.
    const largestId = shares.findLargest(share)?.id
    const scratch = grown.find(({ kind, id }) => kind === 'scratch' && id === largestId)
    const volumes = new Set(grown.flatMap(({ kind, path }) => (kind === 'volume' ? path : [])))
    const tasks = new Set(grown.flatMap(({ taskId, isWriting }) => (isWriting ? taskId : [])))
    this.#stoppingCount++
    try {
      const stopped = Promise.allSettled([...tasks].map((id) => stop(id, reason)))
      if (tasks.size > 0) log.warn({ tasks: [...tasks], reason }, 'stopping tasks')
      while (!(await isOverrun())) if (await raceTimeout(stopped, BRAKE_MS)) return
      for (const { taskId } of grown) this.#pause(taskId)
      await Promise.all([...tasks].map(kill))
      await this.#freeing.run(share, async () => {
        for (const path of volumes) if (await isOverrun()) await releaseUnwritten(host, path)
        // While there is room, a user can still copy files out of the ended container.
        if (!scratch || !(await isOverrun())) return
        await eraseFolder(host, scratch.path)
        await mkdir(scratch.path)
      })
    } catch (error) {
      log.warn({ reason, error }, 'a task could not be stopped, or its room not freed')
    } finally {
      this.#stoppingCount--
    }
  }

  /** The first pause takes a minute. Each further one takes twice as long, up to an hour. */
  #pause(taskId: string): void {
    const version = this.#versions.get(taskId)
    const former = this.#pauses.get(version ?? '') ?? { lengthMs: MINUTE_MS / 2, untilMs: 0 }
    if (version === undefined || performance.now() < former.untilMs) return
    const lengthMs = Math.min(2 * former.lengthMs, HOUR_MS)
    this.#pauses.set(version, { lengthMs, untilMs: performance.now() + lengthMs })
  }

  /** A task that is still being stopped would take this room too. */
  async #dropBallastIfFull(): Promise<void> {
    const { free } = await this.#bytes.read(this.#options.stateDirectory)
    if (free < FULL_BYTES && this.#stoppingCount === 0) await rm(this.#ballast, { force: true })
  }

  /** Measures the baselines of the scoped tasks' volumes, and allocates the ballast if it is missing. */
  async #provide(measure: (volumes: readonly Folder[]) => Promise<void>): Promise<void> {
    const containers = await this.#listContainers()
    const volumes = await listVolumeFolders(this.#options, containers)
    this.#noteVolumes(volumes)
    const { total } = await this.#bytes.read(this.#options.stateDirectory)
    const bytes = Math.floor(Math.min(BALLAST_BYTES_MAX, total * BALLAST_RATIO_MAX))
    const measuring = measure(volumes.filter(({ isWhole }) => !isWhole))
    const isWanted = containers.length > 0 && !this.#isShort && !existsSync(this.#ballast)
    const allocate = ['fallocate', '--length', String(bytes), this.#ballast]
    await Promise.all([measuring, isWanted && runCommand(this.#options.host, allocate)])
  }
}

function describePause(pause: Pause | undefined): string | undefined {
  if (pause === undefined || performance.now() >= pause.untilMs) return undefined
  return `an earlier task has filled the node's disk, so this version waits for ${formatMilliseconds(pause.lengthMs)}: deploy one that writes less, or enlarge the disk`
}

function describe(meter: Meter, share: string, taken: number, free: number): string {
  const amounts = `${meter.format(taken)} taken, ${meter.format(free)} left`
  const largest = meter.shares.findLargest(share)?.description
  return `the tasks of the token ${share} have used up their share of the node's disk (${amounts}): enlarge the disk, or remove ${largest}`
}
