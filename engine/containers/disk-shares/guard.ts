/**
 * Keeps the tasks of a token with a scope from filling the node's disk. Few file systems have quotas,
 * so this file measures their folders while the disk is short of room. It stops the tasks that write
 * beyond their share, and refuses new ones. `rules/data/disk-shares.ts` decides.
 */
import { stat, statfs } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { formatBytes, MIB } from '../../lib/amount.ts'
import { ignoreNotFound, SwarmError } from '../../lib/errors.ts'
import { raceTimeout } from '../../lib/io/timeout.ts'
import type { Log } from '../../lib/log.ts'
import { ignoreMissing } from '../../lib/system-error.ts'
import type { Container } from '../../proto/gen/containerd/containers.ts'
import { type DiskRoom, DiskShares, type FolderUse } from '../../rules/data/disk-shares.ts'
import { type ContainerdClient, inNamespace } from '../containerd/client.ts'
import { listRecords } from '../containerd/container-records.ts'
import { SHARE_LABEL } from '../containerd/labels.ts'
import { findUpperDir, listLowerDirs } from '../containerd/rootfs.ts'
import { makeRoom } from '../runtime/expendable-files.ts'
import type { Host } from '../runtime/host.ts'
import { countFiles, measureDiskUse } from '../volumes/commands.ts'
import type { VolumeStore } from '../volumes/volume-store.ts'
import { readVolumeUser } from '../volumes/volume-users.ts'

export type DiskGuardOptions = {
  readonly client: ContainerdClient
  readonly host: Host
  readonly log: Log
  readonly stateDirectory: string
  /** The folder of the root file systems that have a size. */
  readonly rootsDirectory: string
  readonly store: Pick<VolumeStore, 'list'>
  readonly stop: (taskId: string, reason: string) => Promise<void>
}

/** A disk can run out of bytes or of files. */
type Meter = {
  readonly shares: DiskShares
  readonly walks: Map<string, { amount?: number | undefined; isRunning: boolean }>
  readonly read: (path: string) => Promise<DiskRoom>
  readonly measure: typeof measureDiskUse
  readonly format: (amount: number) => string
}

/** `writerId` is the running task that can write to the folder. */
type Folder = Omit<FolderUse, 'amount'> & { readonly writerId?: string | undefined }

const LOOK_MS = 500

export class DiskGuard {
  readonly #options: DiskGuardOptions
  readonly #closed = new AbortController()
  readonly #meters: readonly Meter[] = [
    {
      shares: new DiskShares(10_240 * MIB),
      walks: new Map(),
      read: (path) =>
        statfs(path).then(({ bavail, bfree, blocks, bsize }) => ({
          free: bavail * bsize,
          used: (blocks - bfree) * bsize,
          total: blocks * bsize,
        })),
      measure: measureDiskUse,
      format: formatBytes,
    },
    {
      shares: new DiskShares(1_000_000),
      walks: new Map(),
      read: (path) =>
        statfs(path).then(({ ffree, files }) => ({
          free: ffree,
          used: files - ffree,
          total: files,
        })),
      measure: countFiles,
      format: (amount) => `${amount} files`,
    },
  ]
  /** An image's layer counts if it came after this time. */
  #roomyAtMs = Date.now()
  #hasNewFolders = false
  /** Why a scope has no share left, by the name of its token. */
  #reasons: ReadonlyMap<string, string> = new Map()

  constructor(options: DiskGuardOptions) {
    this.#options = options
    void this.#watch()
  }

  /** Throws SwarmError `resource-exhausted` if the scope has no share left. */
  admit(share: string): void {
    const reason = this.#reasons.get(share)
    if (reason !== undefined) throw new SwarmError('resource-exhausted', reason)
  }

  /** Says that a task has new folders. A volume should be measured before much is written to it. */
  expectFolders(): void {
    this.#hasNewFolders = true
  }

  listWarnings(): readonly string[] {
    return [...this.#reasons.values()]
  }

  close(): void {
    this.#closed.abort()
  }

  async #watch(): Promise<void> {
    const { signal } = this.#closed
    // A look fails if a container is removed meanwhile. The next one makes up for it.
    while (await delay(LOOK_MS, true, { signal, ref: false }).catch(() => false))
      await this.#look().catch((error: unknown) =>
        this.#options.log.debug({ error }, 'the shares of the disk could not be measured'),
      )
  }

  async #look(): Promise<void> {
    const { stateDirectory } = this.#options
    const hasNewFolders = this.#hasNewFolders
    const reasons = new Map<string, string>()
    let isShort = false
    this.#hasNewFolders = false
    for (const meter of this.#meters) {
      const { shares, walks, read, format } = meter
      const room = await read(stateDirectory)
      const isDue = shares.observe(room)
      if (!shares.isShort(room)) {
        walks.clear()
        continue
      }
      isShort = true
      const writers = isDue || hasNewFolders ? await this.#measure(meter) : []
      const left = await read(stateDirectory)
      for (const [share, taken] of shares.listExceeded(left))
        reasons.set(share, describe(share, format(taken), format(left.free)))
      for (const { share, writerId } of writers) this.#stop(writerId, reasons.get(share))
    }
    if (!isShort) this.#roomyAtMs = Date.now()
    this.#reasons = reasons
  }

  /** Returns the folders that still grow beyond their scope's share. */
  async #measure(meter: Meter): Promise<readonly Folder[]> {
    const { shares, walks, read } = meter
    const { stateDirectory } = this.#options
    const folders = await this.#listFolders()
    if (folders.length > 0) await makeRoom(stateDirectory)
    const { dev } = await stat(stateDirectory)
    const all = new Map([...shares.listFolders(), ...folders].map((each) => [each.folder, each]))
    const uses: FolderUse[] = []
    for (const [folder, each] of all) {
      // A volume with a file system of its own has reserved its room.
      const isOnDisk = (await stat(folder).catch(ignoreMissing))?.dev === dev
      const amount = isOnDisk ? await this.#walk(meter, folder) : undefined
      if (amount !== undefined) uses.push({ ...each, amount })
      if (!isOnDisk) walks.delete(folder)
    }
    const grown = shares.record(await read(stateDirectory), uses)
    return folders.filter(({ folder }) => grown.has(folder))
  }

  /** Returns the last known amount. A large folder must not delay the look at the others. */
  async #walk({ walks, measure }: Meter, folder: string): Promise<number | undefined> {
    const walk = walks.getOrInsert(folder, { isRunning: false })
    if (walk.isRunning) return walk.amount
    walk.isRunning = true
    const walking = measure(this.#options.host, folder)
      .catch(() => walk.amount)
      .then((amount) => Object.assign(walk, { amount, isRunning: false }))
    await raceTimeout(walking, LOOK_MS)
    return walk.amount
  }

  async #listFolders(): Promise<readonly Folder[]> {
    const { client, host, store } = this.#options
    const records = await listRecords(client, [`labels."${SHARE_LABEL}"`])
    // A volume with options is on another disk, or on a server that may hang.
    const volumes = (records.length === 0 ? [] : await store.list()).filter(
      ({ options }) => options.size === 0,
    )
    const lists = await Promise.all(
      records.map(async (record) => {
        const share = record.labels.get(SHARE_LABEL) ?? ''
        const writerId = readVolumeUser(record).state === 'started' ? record.id : undefined
        const { own, layers } = await this.#listContainerFolders(record)
        return [
          ...layers.map((folder) => ({ folder, share, isWhole: true })),
          ...own.map((folder) => ({ folder, share, writerId, isWhole: true })),
          // Earlier logs do not count, because most tasks have some.
          { folder: join(host.facts.logDirectory, record.id), share, writerId, isWhole: false },
          ...volumes
            .filter(({ taskIds }) => taskIds.includes(record.id))
            .map(({ mountpoint }) => ({ folder: mountpoint, share, writerId, isWhole: false })),
        ]
      }),
    )
    return lists.flat()
  }

  /** Returns the folders that go with the container, and its image's layers that count. */
  async #listContainerFolders({
    id,
    snapshotter,
    snapshotKey: key,
  }: Container): Promise<Readonly<Record<'own' | 'layers', readonly string[]>>> {
    const { client, rootsDirectory } = this.#options
    const { mounts = [] } =
      (await client.snapshots.mounts({ snapshotter, key }, inNamespace()).catch(ignoreNotFound)) ??
      {}
    const layers: string[] = []
    for (const folder of listLowerDirs(mounts))
      if ((await stat(dirname(folder))).mtimeMs > this.#roomyAtMs) layers.push(folder)
    const root = findUpperDir(mounts) ?? mounts[0]?.source ?? []
    return {
      own: [root, join(rootsDirectory, id)].flat(),
      layers,
    }
  }

  /** The next measurement does not wait for a task's last seconds. */
  #stop(taskId: string | undefined, reason: string | undefined): void {
    if (taskId === undefined || reason === undefined) return
    const { log, stop } = this.#options
    log.warn({ task: taskId, reason }, 'stopping a task')
    stop(taskId, reason).catch((error: unknown) =>
      log.warn({ task: taskId, error }, 'a task could not be stopped'),
    )
  }
}

function describe(share: string, taken: string, free: string): string {
  return `the tasks of the token ${share} have used up their share of the node's disk (${taken} taken, ${free} left): remove stacks or files there, or enlarge the disk`
}
