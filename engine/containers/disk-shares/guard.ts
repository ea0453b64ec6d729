/**
 * Keeps the tasks of a token with a scope from filling the node's disk. Few file systems have quotas,
 * so the node measures their folders while the disk is short of room. It stops the tasks that write
 * beyond their share, and refuses new ones. `rules/data/disk-shares.ts` decides.
 *
 * A quick writer can fill the disk before it is stopped. The node then deletes the container's own
 * files. If that is not enough, it deletes a file of ballast, so that its manager can store commands.
 */
import { existsSync } from 'node:fs'
import { mkdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { MIB } from '../../../lib/amount.ts'
import { HOUR_MS, MINUTE_MS } from '../../../lib/clock.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { CoalescedRuns } from '../../../lib/io/coalesced-runs.ts'
import { raceTimeout } from '../../../lib/io/timeout.ts'
import type { Log } from '../../../lib/log.ts'
import { makeRoom } from '../../runtime/expendable-files.ts'
import { eraseFolder, runCommand } from '../../volumes/commands.ts'
import { Baselines } from './baselines.ts'
import {
  type Folder,
  type FolderSources,
  identify,
  listContainerFolders,
  listScopedContainers,
  listVolumeFolders,
} from './folders.ts'
import { Meter } from './meter.ts'

export type DiskGuardOptions = FolderSources & {
  readonly log: Log
  readonly stop: (taskId: string, reason: string) => Promise<void>
}

const LOOK_MS = 500
/** A task waits at most this long for the baselines of its volumes. An empty one takes a moment. */
const BASELINE_WAIT_MS = 1_000
/** A scope whose files were deleted has room again, but it would fill the disk again at once. */
const PAUSE_MS = MINUTE_MS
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
  readonly #stopping = new Set<string>()
  /** A scope whose files were deleted starts no task before `untilMs`, a time on the monotonic clock. */
  readonly #paused = new Map<string, { readonly reason: string; readonly untilMs: number }>()
  /** A volume stays in this list while the disk is short of room, so it counts after its tasks are gone. */
  #volumes: readonly Folder[] = []
  #isShort = false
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
    this.#firstLook = this.#logFailure(this.#baselines.load().then(() => this.#look()))
    void this.#watch()
  }

  /** Runs `prepare`, or throws SwarmError `resource-exhausted` if the task's scope has no share left. */
  async admit(share: string, prepare: () => Promise<void>): Promise<void> {
    if (share === '') return prepare()
    await raceTimeout(this.#firstLook, BASELINE_WAIT_MS)
    const { untilMs = 0, reason: former } = this.#paused.get(share) ?? {}
    const reason = performance.now() < untilMs ? former : this.#reasons.get(share)
    if (reason !== undefined) throw new SwarmError('resource-exhausted', reason)
    await prepare()
    this.#hasNewFolders = true
    await raceTimeout(this.#logFailure(this.#additions.request()), BASELINE_WAIT_MS)
  }

  listWarnings(): readonly string[] {
    return [...this.#reasons.values()]
  }

  close(): void {
    this.#closed.abort()
  }

  async #watch(): Promise<void> {
    const { signal } = this.#closed
    await this.#firstLook
    while (await delay(LOOK_MS, true, { signal, ref: false }).catch(() => false))
      await this.#logFailure(this.#look())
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
      for (const [taskId, folders] of Map.groupBy(writers, ({ writerId }) => writerId)) {
        const reason = reasons.get(folders[0]?.share ?? '')
        if (taskId && reason && !this.#stopping.has(taskId))
          void this.#stop(taskId, reason, folders)
      }
    }
    this.#reasons = reasons
    this.#isLookUnfinished = false
    if (isShort) await this.#dropBallastIfFull()
    else this.#noteRoom()
  }

  #noteRoom(): void {
    const isDue = this.#isShort || performance.now() >= this.#renewalMs
    this.#isShort = false
    this.#roomyAtMs = Date.now()
    this.#volumes = []
    if (!isDue) return
    this.#renewalMs = performance.now() + HOUR_MS
    void this.#logFailure(this.#renewals.request())
  }

  /** Returns the folders that still grow beyond their scope's share. */
  async #listWriters(meter: Meter, hasChanged: boolean): Promise<readonly Folder[]> {
    const sources = this.#options
    const containers = await listScopedContainers(sources)
    if (containers.length > 0) await makeRoom(sources.stateDirectory)
    const former = this.#volumes.map((each) => ({ ...each, writerId: undefined }))
    const used = await listVolumeFolders(sources, containers)
    const unused = (await identify(sources, former)).filter(({ id }) =>
      used.every((each) => each.id !== id),
    )
    this.#volumes = [...unused, ...used]
    const own = await listContainerFolders(sources, containers, this.#roomyAtMs)
    const folders = [...own, ...this.#volumes]
    const uses = await meter.measureQuickly(folders, hasChanged)
    const grown = meter.shares.record(await meter.read(sources.stateDirectory), uses)
    return folders.filter(({ id }) => grown.has(id))
  }

  /** Stops a task. If its container's own files have filled the disk, it deletes them. */
  async #stop(taskId: string, reason: string, grown: readonly Folder[]): Promise<void> {
    const { host, log, stop, stateDirectory } = this.#options
    log.warn({ task: taskId, reason }, 'stopping a task')
    this.#stopping.add(taskId)
    try {
      await stop(taskId, reason)
      // If a volume has filled the disk, deleting the container's files would free little.
      const scratch = grown.find(
        ({ isScratch, id, share }) => isScratch && this.#bytes.shares.findLargest(share)?.id === id,
      )
      // While there is room, a user can still copy files out of the ended container.
      if (!scratch || (await this.#bytes.read(stateDirectory)).free >= FULL_BYTES) return
      this.#paused.set(scratch.share, { reason, untilMs: performance.now() + PAUSE_MS })
      await eraseFolder(host, scratch.path)
      await mkdir(scratch.path)
    } catch (error) {
      log.warn({ task: taskId, error }, 'a task could not be stopped, or its files not deleted')
    } finally {
      this.#stopping.delete(taskId)
    }
  }

  /** A task that is still being stopped would take this room too. */
  async #dropBallastIfFull(): Promise<void> {
    const { used, total } = await this.#bytes.read(this.#options.stateDirectory)
    if (total - used < FULL_BYTES && this.#stopping.size === 0)
      await rm(this.#ballast, { force: true })
  }

  /** Measures the baselines of the scoped tasks' volumes, and allocates the ballast if it is missing. */
  async #provide(measure: (volumes: readonly Folder[]) => Promise<void>): Promise<void> {
    const containers = await listScopedContainers(this.#options)
    const volumes = await listVolumeFolders(this.#options, containers)
    const { total } = await this.#bytes.read(this.#options.stateDirectory)
    const bytes = Math.floor(Math.min(BALLAST_BYTES_MAX, total * BALLAST_RATIO_MAX))
    const measuring = measure(volumes.filter(({ isWhole }) => !isWhole))
    const isWanted = containers.length > 0 && !this.#isShort && !existsSync(this.#ballast)
    const allocate = ['fallocate', '--length', String(bytes), this.#ballast]
    await Promise.all([measuring, isWanted && runCommand(this.#options.host, allocate)])
  }
}

function describe(meter: Meter, share: string, taken: number, free: number): string {
  const amounts = `${meter.format(taken)} taken, ${meter.format(free)} left`
  const largest = meter.shares.findLargest(share)?.description
  return `the tasks of the token ${share} have used up their share of the node's disk (${amounts}): enlarge the disk, or remove ${largest}`
}
