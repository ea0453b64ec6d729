/** Finds out which programs for volumes the node has, and lists its volumes and copies. */

import { access, constants, opendir, readFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { COPY_LABEL } from '../../../lib/docker/labels.ts'
import type { Log } from '../../../lib/log.ts'
import { systemCodeOf } from '../../../lib/system-error.ts'
import type { NodeCopy, NodeVolume, VolumeSupport } from '../../../proto/gen/objects.ts'
import { getRoomBytes } from '../../../rules/data/growth.ts'
import { NODE_VOLUMES_MAX } from '../../../rules/node-reports.ts'
import { ANONYMOUS_LABEL, driverOf, VOLUME_NAME } from '../../../rules/volume-options.ts'
import type { DockerEngine } from '../../containerd/docker-engine.ts'
import { countExpendable } from '../../runtime/expendable-files.ts'
import { isStorageDaemonFit, PROGRAM } from '../blocks/storage-daemon.ts'
import type { SyncWatch } from '../blocks/sync-watch.ts'
import { KNOWS_SYSTEM_CALLS } from '../checkpoints/remote-file.ts'
import { type Commands, listEntries, readSpace } from '../commands.ts'
import { findLocalFiles, findShownRecord } from '../volume-record.ts'
import type { Databases } from './databases.ts'
import type { Filling } from './filling.ts'
import type { Inventory } from './inventory.ts'
import { exists, isOnBtrfs } from './pools.ts'

export type SupportOptions = {
  readonly host: Commands
  readonly directory: string
  readonly inventory: Inventory
  readonly databases: Databases
  readonly filling: Pick<Filling, 'list'>
  readonly syncs: Pick<SyncWatch, 'listLate'>
  readonly log: Log
  readonly engine?: Pick<DockerEngine, 'listVolumes'> | undefined
}

type Listed = { readonly name: string; readonly files?: string | undefined } & Record<
  'labels' | 'options',
  ReadonlyMap<string, string>
>

export class Support {
  readonly #options: SupportOptions
  /** Whether the kernel has a module for btrfs. That changes only with a reboot. */
  #hasModule: Promise<boolean> | undefined
  #hasStorageDaemon = false
  #copies: readonly NodeCopy[] = []
  #roomBytes: number | undefined

  constructor(options: SupportOptions) {
    this.#options = options
  }

  /** The copies in the last description. */
  get copies(): readonly NodeCopy[] {
    return this.#copies
  }

  async describe(): Promise<VolumeSupport> {
    const { engine, databases, filling, syncs } = this.#options
    const [rsync, restic, btrfs, isListed, own, ofEngine] = await Promise.all([
      isInstalled('rsync'),
      isInstalled('restic'),
      this.#hasBtrfs(),
      this.#readCopies(),
      this.#listOwn(),
      engine === undefined ? [] : engine.listVolumes().catch(() => undefined),
    ])
    const names = new Set(own.map(({ name }) => name))
    const all: readonly Listed[] = [
      ...own,
      ...(ofEngine ?? []).filter(({ name }) => !names.has(name)),
    ]
      .filter(({ name, labels }) => VOLUME_NAME.test(name) && !labels.has(ANONYMOUS_LABEL))
      .sort((a, b) => (a.name < b.name ? -1 : 1))
    const listed = all.slice(0, NODE_VOLUMES_MAX)
    await databases.update(
      new Map(listed.flatMap(({ name, files }) => (files ? [[name, files]] : []))),
    )
    // Only a claimed volume can be a mount, on which a read could hang.
    const claimed = new Set(this.#copies.flatMap(({ kind, name }) => (kind === 'live' ? name : [])))
    const volumes: NodeVolume[] = []
    for (const each of listed) {
      const hasFiles = isListed && !claimed.has(each.name) && (await hasEntries(each.files))
      volumes.push(toNodeVolume(each, databases.get(each.name), hasFiles))
    }
    const copies = this.#copies.slice(0, NODE_VOLUMES_MAX)
    const isPartial =
      ofEngine === undefined ||
      !isListed ||
      Math.max(all.length, this.#copies.length) > NODE_VOLUMES_MAX
    return {
      rsync,
      btrfs,
      restic,
      volumes,
      isPartial,
      listsCopies: true,
      backupSets: true,
      copies,
      mirrors: await this.#canMirror(),
      roomBytes: await this.#readRoom(),
      filling: filling.list(),
      checkpoints: KNOWS_SYSTEM_CALLS,
      syncsBlockFiles: true,
      lateSyncs: syncs.listLate(),
      copySources: new Map(
        all.flatMap(({ name, labels }) => {
          const source = labels.get(COPY_LABEL)
          return source === undefined ? [] : [[name, source]]
        }),
      ),
    }
  }

  /** The folder of the volumes exists only once there is one. */
  async #readRoom(): Promise<number | undefined> {
    const { directory } = this.#options
    const space = await readSpace(directory)
      .catch(() => readSpace(dirname(directory)))
      .catch(() => undefined)
    if (space === undefined) return this.#roomBytes
    const freeBytes = space.freeBytes + (await countExpendable(directory))
    this.#roomBytes = getRoomBytes({ ...space, freeBytes }, this.#roomBytes)
    return this.#roomBytes
  }

  /** Returns whether it has succeeded. A failing disk must not keep the node from registering. */
  async #readCopies(): Promise<boolean> {
    const { inventory, log } = this.#options
    try {
      // A pool can be removed while it is read.
      const found = await inventory.list().catch(() => inventory.list())
      this.#copies = found.map(({ copy }) => copy)
      return true
    } catch (error) {
      log.warn({ error }, 'could not list the copies of volumes')
      return false
    }
  }

  async #listOwn(): Promise<readonly Listed[]> {
    const named = join(this.#options.directory, 'named')
    const listed: Listed[] = []
    for (const name of await listEntries(named)) {
      const record = await findShownRecord(join(named, name)).catch(() => undefined)
      if (record !== undefined)
        listed.push({
          name,
          files: findLocalFiles(join(named, name), record),
          labels: record.labels,
          options: record.engineOptions ?? record.options,
        })
    }
    return listed
  }

  async #canMirror(): Promise<boolean> {
    const found = await Promise.all([
      ...[PROGRAM, 'mkfs.ext4', 'resize2fs', 'losetup', 'perl'].map(isInstalled),
      ...['/dev/fuse', '/dev/loop-control'].map(exists),
    ])
    if (!found.every(Boolean)) return false
    this.#hasStorageDaemon ||= await isStorageDaemonFit(this.#options.host)
    return this.#hasStorageDaemon
  }

  async #hasBtrfs(): Promise<boolean> {
    const { host, directory } = this.#options
    if (!(await isInstalled('btrfs'))) return false
    if (await isOnBtrfs(directory)) return true
    if (!(await isInstalled('mkfs.btrfs')) || !(await exists('/dev/loop-control'))) return false
    if (/\bbtrfs$/m.test(await readFile('/proc/filesystems', 'utf8'))) return true
    this.#hasModule ??= host.run(['modprobe', '--dry-run', 'btrfs']).then(
      ({ exitCode }) => exitCode === 0,
      () => false,
    )
    return this.#hasModule
  }
}

/** Reads only one entry, because a volume can have millions. An unreadable folder may have files. */
async function hasEntries(path: string | undefined): Promise<boolean> {
  if (path === undefined) return false
  try {
    await using folder = await opendir(path, { bufferSize: 1 })
    return (await folder.read()) !== null
  } catch (error) {
    return systemCodeOf(error) !== 'ENOENT'
  }
}

function toNodeVolume(
  { name, options }: Listed,
  database: string,
  hasUnclaimedFiles: boolean,
): NodeVolume {
  // A plain volume of a Docker Engine is a bind mount of the Engine's own folder.
  const isOfEngine = options.get('device')?.endsWith(`/volumes/${name}/_data`) === true
  return {
    name,
    hasOptions: options.size > 0 && !isOfEngine,
    database,
    hasPlugin: driverOf(options) !== 'local',
    hasUnclaimedFiles,
  }
}

async function isInstalled(program: string): Promise<boolean> {
  const folders = [...(process.env['PATH'] ?? '').split(':'), '/usr/sbin', '/sbin']
  const checks = folders.map((folder) => access(join(folder, program), constants.X_OK))
  return (await Promise.allSettled(checks)).some(({ status }) => status === 'fulfilled')
}
