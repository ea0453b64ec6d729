/**
 * Manages this node's volumes, each in its own folder. `named/NAME` stays until a user removes the
 * volume. `anonymous/TASK/N` is removed with its container. Operations on the same volume are
 * serialized.
 *
 * A volume's options can specify a device or network share. The device is mounted at `_data` in the
 * volume's folder when the first container that uses the volume is created. It is unmounted when
 * the last such container exits. A plugin's volume is treated like such a device. See docs/mounts.md.
 */

import { randomUUID } from 'node:crypto'
import { lookup } from 'node:dns/promises'
import {
  type FileHandle,
  lstat,
  mkdir,
  open,
  readdir,
  rename,
  rm,
  writeFile,
} from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { sha256 } from '../../lib/crypto.ts'
import { isEqual } from '../../lib/equal.ts'
import { messageOf, SwarmError } from '../../lib/errors.ts'
import { KeyedLock } from '../../lib/io/keyed-lock.ts'
import { ignoreMissing } from '../../lib/system-error.ts'
import type { DamagedRecord } from '../../proto/gen/container-streams.ts'
import {
  ANONYMOUS_LABEL,
  checkVolume,
  driverOf,
  findVolumeDevice,
  type Volume,
  type VolumeDevice,
  type VolumeRequest,
  withDriver,
} from '../../rules/volume-options.ts'
import type { DockerEngine, EngineVolume } from '../containerd/docker-engine.ts'
import { measureFiles } from '../files/measure.ts'
import { O_PATH } from '../files/open-in-root.ts'
import { listPlugins } from '../plugins/client.ts'
import type { Host } from '../runtime/host.ts'
import type { LocalVolumes } from '../runtime/node-stores.ts'
import type { Release, ReleaseWish, Removal, StoredData } from '../runtime/volume-sharing.ts'
import { eraseFolder } from './commands.ts'
import { mountCommand, mountTimeoutMs, planDeviceMount } from './device-mount.ts'
import { isWithin, listMountPoints } from './mount-table.ts'
import { PluginVolume } from './plugin-volumes.ts'
import { untilSetAside } from './set-aside.ts'
import {
  findRecord,
  findRecordDamage,
  findShownRecord,
  newBlankRecord,
  toUsedRecord,
  type VolumeRecord,
  writeRecord,
} from './volume-record.ts'

export type VolumeUser = {
  readonly taskId: string
  /** The named volumes that the container uses. */
  readonly names: readonly string[]
  readonly state: 'created' | 'started' | 'ended'
}

export type VolumeStoreOptions = {
  readonly directory: string
  /** Returns all containers that have a record in containerd. */
  readonly listUsers: () => Promise<readonly VolumeUser[]>
  /** Ends a container whose volume can never work again. */
  readonly killUser?: (taskId: string, reason: string) => Promise<unknown>
  /**
   * A client for the Docker Engine on this host. If a new tsswarm volume has the same name as a
   * Docker volume, it reuses that volume's files.
   */
  readonly engine?: Pick<DockerEngine, 'findVolume'> | undefined
  /** Mounts the file system of a volume with snapshots. Does nothing for any other volume. */
  readonly attach?: (folder: string) => Promise<unknown>
  /** Throws if the named volume has its home on another node. */
  readonly requireLocal?: (name: string) => Promise<void>
  /** Returns whether the volume in the folder has or had a home. */
  readonly isMarked?: (folder: string) => Promise<boolean>
  readonly listStored?: () => Promise<readonly StoredData[] | undefined>
  /** Called when a container starts with a named volume, or when its folder has come or gone. */
  readonly expectChange?: (name: string) => void
  /** Called before an unused volume is removed. It may refuse, keep it, or delete the folder itself. */
  readonly beforeRemove?: (name: string, folder: string, wish: ReleaseWish) => Promise<Release>
}

type RemovalWish = ReleaseWish & { readonly isMeant?: (folder: string) => Promise<boolean> }

/** A named volume's folder, which may not exist, while no other operation can use it. */
export type LockedVolume = {
  readonly folder: string
  /** Returns whether the node has the volume. A volume of the Docker Engine is taken over. */
  readonly adopt: () => Promise<boolean>
  readonly unmount: () => Promise<void>
  /** Says that the folder has come or gone. */
  readonly changed: () => void
}

export type VolumeFiles = {
  readonly data: string
  /**
   * Whether the volume is backed by a device or server specified in its options. If so, other hosts
   * may be changing its files concurrently.
   */
  readonly isDevice: boolean
  /** Whether `data` is a link into the volume's own file system, which a rename cannot replace. */
  readonly isSubvolume: boolean
}

export type NewVolume = Pick<VolumeRequest, 'labels' | 'options'>

const STAT_TIMEOUT_MS = 10_000
const PLUGIN_CHECK_MS = 5_000
const BACKUP_POLL_MS = 500

export class VolumeStore implements LocalVolumes {
  readonly #host: Host
  readonly #options: VolumeStoreOptions
  /** Serializes operations on each volume. Keyed by the volume's folder. */
  readonly #lock = new KeyedLock()
  /** Containers that are being created and have no record in containerd yet, by task ID. */
  readonly #reservations = new Map<string, VolumeUser>()

  /**
   * Whether any volume on this node might have a file system mounted, such as an NFS share. If
   * false, as on most nodes, the search for unused mounts is skipped.
   */
  #hasMounts = false
  /** The volumes whose files a copy or a backup reads. */
  readonly #holds = new Set<{ readonly folder: string }>()
  #onChange: () => Promise<void> = () => Promise.resolve()

  plugins: readonly string[] = []
  #timer: NodeJS.Timeout | undefined
  /** The folders of the plugins' volumes that are being checked. */
  readonly #checked = new Set<string>()

  constructor(host: Host, options: VolumeStoreOptions) {
    this.#host = host
    this.#options = options
  }

  /**
   * Returns a volume's folder. A named volume is identified by its name, and an anonymous one by
   * task ID and mount index.
   */
  folderOf(place: string | { readonly taskId: string; readonly at: number }): string {
    const { directory } = this.#options
    return typeof place === 'string'
      ? join(directory, 'named', place)
      : join(directory, 'anonymous', place.taskId, String(place.at))
  }

  /**
   * Marks these volumes as in use by a task whose container is still being created. Normally,
   * containerd's record of a container shows which volumes it uses, but that record does not exist
   * yet. Once it does, `unreserve` removes the mark.
   */
  reserve(taskId: string, names: readonly string[]): void {
    this.#reservations.set(taskId, { taskId, names, state: 'created' })
  }

  unreserve(taskId: string): void {
    this.#reservations.delete(taskId)
  }

  /**
   * Creates and mounts the volume if necessary, then calls `work` with the path to its files.
   * Throws if the volume already exists with different options than `wanted`.
   */
  use<T>(folder: string, wanted: NewVolume, work: (files: VolumeFiles) => Promise<T>): Promise<T> {
    return this.#lock.run(folder, async () => {
      const record = await this.#ensure(folder, wanted)
      const isDevice = await this.#mount(folder, record)
      const data = join(folder, '_data')
      const isSubvolume = !isDevice && (await lstat(data)).isSymbolicLink()
      return work({ data, isDevice, isSubvolume })
    })
  }

  /** Calls `onChange` when a named volume has come or gone. `create` waits for it. */
  watch(onChange: () => Promise<void>): void {
    this.#onChange = onChange
  }

  /** Keeps `plugins` current, and ends the containers whose plugin has lost their mount. */
  watchPlugins(): void {
    const check = async (): Promise<void> => {
      for (const folder of await this.#listMounted()) void this.#checkPlugin(folder)
      const before = this.plugins
      this.plugins = (await listPlugins('Volume')).map(({ name }) => name)
      if (!isEqual(before, this.plugins)) await this.#onChange()
    }
    // The next check makes up for a failed one.
    const tryCheck = (): void => void check().catch(() => undefined)
    this.#timer = setInterval(tryCheck, PLUGIN_CHECK_MS).unref()
    tryCheck()
  }

  close(): void {
    clearInterval(this.#timer)
  }

  /** Has the node describe its volumes again. */
  reportChange(): Promise<void> {
    return this.#onChange()
  }

  /** Throws if a volume that no task asks for has its home on another node. */
  async requireLocal({ name, labels }: Omit<VolumeRequest, 'options'>): Promise<void> {
    if (!labels.has(ANONYMOUS_LABEL)) await this.#options.requireLocal?.(name)
  }

  async listStored(): Promise<readonly StoredData[]> {
    return (await this.#options.listStored?.()) ?? []
  }

  async hadHome(name: string): Promise<boolean> {
    return (await this.#options.isMarked?.(this.folderOf(name))) ?? false
  }

  withLock<T>(name: string, work: (volume: LockedVolume) => Promise<T>): Promise<T> {
    const folder = this.folderOf(name)
    const adopt = async (): Promise<boolean> => {
      if ((await findRecord(folder)) !== undefined) return true
      const ofEngine = await this.#options.engine?.findVolume(name)
      if (ofEngine === undefined) return false
      const { labels, options: engineOptions } = ofEngine
      await this.#add(folder, { ...newBlankRecord(), labels, engineOptions })
      return true
    }
    const unmount = (): Promise<void> => this.#unmount(folder)
    const changed = (): void => {
      this.#options.expectChange?.(name)
      void this.#onChange()
    }
    return this.#lock.run(folder, () => work({ folder, adopt, unmount, changed }))
  }

  /** Mounts a named volume's device, and keeps it mounted until the returned function is called. */
  async hold(name: string): Promise<() => Promise<void>> {
    const hold = { folder: this.folderOf(name) }
    await this.#lock.run(hold.folder, async () => {
      const record = await findRecord(hold.folder)
      if (record !== undefined && (await this.#mount(hold.folder, record))) this.#holds.add(hold)
    })
    return async () => {
      if (this.#holds.delete(hold)) await this.unmountUnused()
    }
  }

  /**
   * Opens a volume's `_data` folder, given its path. Returns undefined for any other path. If the
   * volume is backed by a device, this method mounts the device. The returned handle stays valid
   * even after `unmountUnused` unmounts the device, because that unmount is lazy.
   */
  async open(data: string): Promise<FileHandle | undefined> {
    const folder = dirname(data)
    if (!isWithin(folder, this.#options.directory) || !data.endsWith('/_data')) return undefined
    return this.#lock.run(folder, async () => {
      const record = await findRecord(folder)
      if (record === undefined) return undefined
      await this.#mount(folder, record)
      return open(data, O_PATH)
    })
  }

  /**
   * Mounts the devices of the task's volumes if they are no longer mounted, for example after a
   * reboot.
   */
  async mountFor(taskId: string, names: readonly string[]): Promise<void> {
    for (const name of names) this.#options.expectChange?.(name)
    const anonymous = await readFolders(join(this.#options.directory, 'anonymous', taskId))
    const folders = [
      ...names.map((name) => this.folderOf(name)),
      ...anonymous.map((at) => this.folderOf({ taskId, at: Number(at) })),
    ]
    for (const folder of folders)
      await this.#lock.run(folder, async () => {
        const record = await findRecord(folder)
        if (record !== undefined) await this.#mount(folder, record)
      })
  }

  /**
   * Finishes any volume removals and unmounts that were interrupted when the previous daemon
   * exited.
   */
  async clean(): Promise<void> {
    const { directory } = this.#options
    const staged = join(directory, 'staged')
    for (const name of await readFolders(staged))
      eraseFolder(this.#host, join(staged, name)).catch(() => undefined)
    this.#hasMounts = (await this.#listDevices()).length > 0
    await this.unmountUnused()
  }

  /**
   * Unmounts the devices of volumes whose containers have all ended. Failures are ignored, and the
   * unmount is retried the next time a container ends.
   */
  async unmountUnused(): Promise<void> {
    for (const folder of await this.#listMounted()) {
      // Check whether the volume is in use before taking its lock, to avoid a needless wait.
      // Copying an image's files into the volume can hold the lock for a long time.
      if (await this.#isUsed(folder)) continue
      const plugin = await this.#findPlugin(folder)
      const unmounting = this.#lock
        .run(folder, async () => {
          if (await this.#isUsed(folder)) return
          await this.#unmount(folder)
          await plugin?.release()
        })
        .catch(() => undefined)
      // The end of another container must not wait for a plugin that hangs.
      if (plugin === undefined) await unmounting
    }
  }

  async removeAnonymous(taskId: string): Promise<void> {
    const folder = join(this.#options.directory, 'anonymous', taskId)
    for (const at of await readFolders(folder)) await this.#removeFromPlugin(join(folder, at))
    await this.#delete(folder)
  }

  async usersOf(...folders: readonly string[]): Promise<readonly VolumeUser[]> {
    const users = await this.#listUsers()
    return users.filter((user) => folders.some((folder) => this.#refersTo(user, folder)))
  }

  async list(): Promise<readonly Volume[]> {
    const users = await this.#listUsers()
    const { directory } = this.#options
    const named = await readFolders(join(directory, 'named'))
    const tasks = await readFolders(join(directory, 'anonymous'))
    const anonymous = await Promise.all(
      tasks.map(async (taskId) =>
        (await readFolders(join(directory, 'anonymous', taskId))).map((at) => ({
          name: nameAnonymous(taskId, at),
          folder: this.folderOf({ taskId, at: Number(at) }),
          labels: [[ANONYMOUS_LABEL, '']] as const,
        })),
      ),
    )
    const places = [
      ...named.map((name) => ({ name, folder: this.folderOf(name), labels: [] })),
      ...anonymous.flat(),
    ]
    const volumes = await Promise.all(
      places.map(async ({ name, folder, labels }) => {
        const record = await findShownRecord(folder)
        if (record === undefined) return []
        const taskIds = users
          .filter((user) => this.#refersTo(user, folder))
          .map(({ taskId }) => taskId)
        const mountpoint = join(folder, '_data')
        return {
          ...record,
          name,
          mountpoint,
          taskIds,
          labels: new Map([...record.labels, ...labels]),
        }
      }),
    )
    return volumes.flat()
  }

  async listDamaged(): Promise<readonly DamagedRecord[]> {
    const found = await Promise.all(
      (await this.list()).map(({ name, mountpoint }) =>
        findRecordDamage(name, dirname(mountpoint)),
      ),
    )
    return found.filter((each) => each !== undefined)
  }

  async get(name: string): Promise<Volume> {
    const found = (await this.list()).find((volume) => volume.name === name)
    if (found === undefined) throw new SwarmError('not-found', `get ${name}: no such volume`)
    return found
  }

  async create(wanted: VolumeRequest): Promise<Volume> {
    const { name } = wanted
    checkVolume(wanted)
    await this.requireLocal(wanted)
    const folder = this.folderOf(name)
    await this.#lock.run(folder, () => this.#ensure(folder, wanted))
    await this.#onChange()
    return this.get(name)
  }

  /** `isMeant` is asked while nothing else can begin to use the volume. */
  async remove(name: string, wish: RemovalWish = {}): Promise<Removal> {
    let release = await this.#tryToRemove(name, wish)
    // The backup needs the volume's lock.
    while (typeof release === 'object') {
      await delay(BACKUP_POLL_MS)
      release = await this.#tryToRemove(name, { ...wish, awaitedId: release.awaitedId })
    }
    return release
  }

  async #tryToRemove(name: string, { isMeant, ...wish }: RemovalWish): Promise<Release> {
    const { mountpoint } = await this.get(name)
    const folder = join(mountpoint, '..')
    const kept = await this.#lock.run(folder, async () => {
      if (isMeant !== undefined && !(await isMeant(folder))) return undefined
      const users = await this.usersOf(folder)
      if (users.length > 0) {
        const taskIds = users.map(({ taskId }) => taskId).join(', ')
        throw new SwarmError('already-exists', `remove ${name}: volume is in use - [${taskIds}]`)
      }
      const isNamed = folder === this.folderOf(name)
      const release = isNamed ? await this.#options.beforeRemove?.(name, folder, wish) : undefined
      if (release !== undefined) return release === 'kept' ? lstat(folder) : release
      await this.#removeFromPlugin(folder)
      await this.#delete(folder)
      return undefined
    })
    if (kept !== undefined && 'awaitedId' in kept) return kept
    if (kept !== undefined) await untilSetAside(folder, kept.ino)
    await this.#onChange()
    return kept && 'kept'
  }

  async measure(name: string): Promise<number> {
    const { mountpoint } = await this.get(name)
    return measureFiles(this.#host, `${mountpoint}/`)
  }

  /** Returns the mount points in volumes' folders. Pools, block files and the mounts for looks stay. */
  async #listDevices(): Promise<readonly string[]> {
    const { directory } = this.#options
    const points = await listMountPoints(directory)
    const others = ['pools', 'blocks', 'looks'].map((name) => join(directory, name))
    return points.filter((point) => !others.some((other) => isWithin(point, other)))
  }

  async #listMounted(): Promise<readonly string[]> {
    if (!this.#hasMounts) return []
    const { directory } = this.#options
    const points = await this.#listDevices()
    const folders = points.map((point) => point.slice(0, point.indexOf('/_data', directory.length)))
    return [...new Set(folders)]
  }

  #pluginOf(folder: string, options: NewVolume['options']): PluginVolume | undefined {
    if (driverOf(options) === 'local') return undefined
    const last = basename(folder)
    const name =
      folder === this.folderOf(last) ? last : nameAnonymous(basename(dirname(folder)), last)
    return new PluginVolume(this.#host, name, folder, options)
  }

  async #findPlugin(folder: string): Promise<PluginVolume | undefined> {
    const record = await findShownRecord(folder).catch(() => undefined)
    return record && this.#pluginOf(folder, record.options)
  }

  async #removeFromPlugin(folder: string): Promise<void> {
    const plugin = await this.#findPlugin(folder)
    if (plugin === undefined) return
    await this.#unmount(folder)
    await plugin.remove()
  }

  async #checkPlugin(folder: string): Promise<void> {
    const plugin = await this.#findPlugin(folder)
    if (plugin === undefined || this.#checked.has(folder)) return
    this.#checked.add(folder)
    await this.#lock.run(folder, () => this.#keepIfAlive(folder, plugin)).catch(() => undefined)
    this.#checked.delete(folder)
  }

  /** Returns whether the volume is mounted. A dead mount is removed with its containers. */
  async #keepIfAlive(folder: string, plugin: PluginVolume): Promise<boolean> {
    if ((await listMountPoints(folder)).length === 0) return false
    if (!(await plugin.isDead())) return true
    const reason = `the plugin of volume ${basename(folder)} has lost its mount`
    const running = (await this.usersOf(folder)).filter(({ state }) => state === 'started')
    await Promise.all(running.map(({ taskId }) => this.#options.killUser?.(taskId, reason)))
    await this.#unmount(folder)
    return false
  }

  async #isUsed(folder: string): Promise<boolean> {
    if ([...this.#holds].some((hold) => hold.folder === folder)) return true
    return (await this.usersOf(folder)).some(({ state }) => state !== 'ended')
  }

  async #listUsers(): Promise<readonly VolumeUser[]> {
    // List the containers that are being created before listing the existing ones. If a container's
    // creation finishes between the two steps, it then appears in both lists. In the opposite
    // order, it would appear in neither.
    const expected = [...this.#reservations.values()]
    const recorded = await this.#options.listUsers()
    const known = new Set(recorded.map(({ taskId }) => taskId))
    return [...recorded, ...expected.filter(({ taskId }) => !known.has(taskId))]
  }

  #refersTo({ taskId, names }: VolumeUser, folder: string): boolean {
    const own = join(this.#options.directory, 'anonymous', taskId)
    return folder.startsWith(`${own}/`) || names.some((name) => this.folderOf(name) === folder)
  }

  async #ensure(folder: string, { labels, options }: NewVolume): Promise<VolumeRecord> {
    const known = await findRecord(folder)
    if (known !== undefined) {
      const used = await toUsedRecord(folder, known, { labels, options })
      if (used !== known) await writeRecord(folder, used)
      const driver = driverOf(known.options)
      const fitting = [new Map(), withDriver(new Map(), driver), known.options]
      if (fitting.some((each) => isEqual(options, each))) return known
      const name = basename(folder)
      throw new SwarmError(
        'already-exists',
        `create ${name}: driver '${driver}' already has volume '${name}' with other options: volume name must be unique`,
      )
    }
    await this.#pluginOf(folder, options)?.create()
    const ofEngine = await this.#findInEngine(folder, { labels, options })
    const record = {
      labels: new Map([...(ofEngine?.labels ?? []), ...labels]),
      options,
      engineOptions: ofEngine?.options,
      createdMs: Date.now(),
    }
    await this.#add(folder, record)
    return record
  }

  async #add(folder: string, record: VolumeRecord): Promise<void> {
    const staged = join(this.#options.directory, 'staged', randomUUID())
    await mkdir(join(staged, '_data'), { recursive: true })
    await writeRecord(staged, record)
    await mkdir(dirname(folder), { recursive: true })
    await rename(staged, folder)
    const isNamed = folder === this.folderOf(basename(folder))
    if (isNamed && !record.labels.has(ANONYMOUS_LABEL)) void this.#onChange()
  }

  /**
   * Looks for a volume with the same name in this host's Docker Engine, so that its files can be
   * reused. Throws if the Engine does not respond, because a missed volume could make a database
   * start without its existing data.
   */
  async #findInEngine(folder: string, wanted: NewVolume): Promise<EngineVolume | undefined> {
    const name = basename(folder)
    const isNamed = folder === this.folderOf(name) && !wanted.labels.has(ANONYMOUS_LABEL)
    return isNamed && wanted.options.size === 0 ? this.#options.engine?.findVolume(name) : undefined
  }

  /** Mounts the device specified in the volume's options. Returns false if there is none. */
  async #mount(folder: string, { options, engineOptions }: VolumeRecord): Promise<boolean> {
    const plugin = this.#pluginOf(folder, options)
    if (plugin !== undefined) {
      this.#hasMounts = true
      if (!(await this.#keepIfAlive(folder, plugin))) await plugin.mount()
      return true
    }
    const device = findVolumeDevice(engineOptions ?? options)
    if (device === undefined) {
      await this.#options.attach?.(folder)
      return false
    }
    this.#hasMounts = true
    const data = join(folder, '_data')
    const isMounted = (await listMountPoints(folder)).length > 0
    const reason = isMounted ? '' : await this.#tryMount(device, data)
    // Verify the mount before containers use it. If the mount were missing, containers would write
    // to the node's own disk. If the file server were unresponsive, the containers and the daemon
    // would hang.
    const isThere = (await listMountPoints(folder)).length > 0 && (await this.#isResponsive(data))
    if (isThere) return true
    throw new SwarmError(
      'failed-precondition',
      `error while mounting volume '${data}': failed to mount local volume: ${reason || 'it does not answer'}`,
    )
  }

  /**
   * Tries to mount the device of a volume. Returns the error message, or an empty string if the
   * mount succeeded.
   */
  async #tryMount(device: VolumeDevice, data: string): Promise<string> {
    const resolve = async (name: string): Promise<string> => (await lookup(name)).address
    let line: string
    try {
      line = await planDeviceMount(device, data, resolve)
    } catch (error) {
      return `error resolving passed in network volume address: ${messageOf(error)}`
    }
    const table = join(dirname(data), 'fstab')
    await writeFile(table, line, { mode: 0o600 })
    try {
      const timeoutMs = mountTimeoutMs(device)
      const { stderr } = await this.#host.run(mountCommand(table, data), { timeoutMs })
      // The first line of `mount`'s output is the error. The rest is generic advice.
      return stderr.trim().split('\n')[0] ?? ''
    } catch {
      return 'the mount timed out'
    } finally {
      await rm(table)
    }
  }

  async #isResponsive(data: string): Promise<boolean> {
    const look = this.#host.run(['stat', '--file-system', data], { timeoutMs: STAT_TIMEOUT_MS })
    return look.then(
      ({ exitCode }) => exitCode === 0,
      () => false,
    )
  }

  /**
   * Unmounts everything that is mounted in the folder. Throws SwarmError `unavailable` if that
   * fails.
   */
  async #unmount(folder: string): Promise<void> {
    const points = await listMountPoints(folder)
    // Unmount only the outermost mount, which also unmounts everything inside it.
    const top = points.at(-1)
    if (top === undefined) return
    const { stderr } = await this.#host.run(['umount', '--no-canonicalize', '--lazy', top])
    if ((await listMountPoints(folder)).length >= points.length)
      throw new SwarmError('unavailable', `${top} cannot be unmounted: ${stderr.trim()}`, {
        retriable: true,
      })
    await this.#unmount(folder)
  }

  /**
   * Removes the volume's folder. If the volume is on a device, the device is unmounted first, so
   * the files there are not deleted.
   */
  async #delete(folder: string): Promise<void> {
    await this.#unmount(folder)
    const staged = join(this.#options.directory, 'staged', randomUUID())
    await mkdir(dirname(staged), { recursive: true })
    const isThere = await rename(folder, staged).then(() => true, ignoreMissing)
    if (isThere) await eraseFolder(this.#host, staged)
  }
}

/** Returns an anonymous volume's name in Docker's format: a long hex string. */
function nameAnonymous(taskId: string, at: string): string {
  return Buffer.from(sha256(new TextEncoder().encode(`${taskId}/${at}`))).toString('hex')
}

async function readFolders(directory: string): Promise<readonly string[]> {
  return readdir(directory).catch(() => [])
}
