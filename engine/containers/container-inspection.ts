/**
 * Inspects a container's files, resource usage and processes. The files of a running container are
 * accessed through `/proc/PID/root`, which includes the container's mounts. For an exited
 * container, the root file system, volumes and bind mounts can be read, but tmpfs mounts cannot.
 * The code in `engine/files` resolves paths safely.
 */

import { constants, existsSync, readFileSync, readlinkSync } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import { availableParallelism, totalmem } from 'node:os'
import { join } from 'node:path'
import { ignoreNotFound, SwarmError } from '../../lib/errors.ts'
import type {
  ContainerUsage,
  FileChange,
  FileStat,
  ProcessTable,
} from '../../proto/gen/container-streams.ts'
import { isStandaloneId } from '../../rules/standalone-id.ts'
import { type ContainerdClient, inNamespace } from '../containerd/client.ts'
import { getRecord, specOf } from '../containerd/container-records.ts'
import { EXIT_LABEL } from '../containerd/labels.ts'
import type { Rootfs } from '../containerd/rootfs.ts'
import type { LimitedRoots } from '../containerd/size-limited-roots.ts'
import { decodeSpec } from '../containerd/spec/oci.ts'
import {
  type FindMounted,
  fdPathOf,
  O_PATH,
  type OpenedFile,
  openInRoot,
} from '../files/open-in-root.ts'
import { chooseForm, nameInArchive, pack } from '../files/pack.ts'
import { usingPlainArchive } from '../files/plain-archive.ts'
import { type UnpackRules, unpack } from '../files/unpack.ts'
import type { Host } from '../runtime/host.ts'
import type {
  Attach,
  ContainerInspection,
  FileReceiver,
  FileWriting,
  Session,
  Stop,
} from '../runtime/runtime.ts'
import { isWithin } from '../volumes/mount-table.ts'
import type { VolumeStore } from '../volumes/volume-store.ts'
import { Attachment, inputOf } from './attachment.ts'
import type { ContainerRoot } from './container-root.ts'
import { EndedMounts } from './ended-mounts.ts'
import type { ExecProcesses } from './exec-processes.ts'
import type { Cgroups } from './host/cgroup.ts'
import { parseProcessTable, parsePsArgs } from './host/process-table.ts'
import { parseCounters, parseUsage } from './host/usage.ts'
import { isAlive, type Lifecycle, notRunning } from './lifecycle.ts'
import type { Processes } from './processes.ts'
import { findLiveUser } from './running-container-user.ts'

export type InspectionOptions = {
  readonly client: ContainerdClient
  /** The parent directory of the per-task folders. */
  readonly taskDirectory: string
  readonly processes: ExecProcesses
  readonly lifecycle: Lifecycle
  readonly cgroups: Cgroups
  readonly host: Host
  readonly rootfs: Rootfs
  readonly roots: LimitedRoots
  readonly store: VolumeStore
  readonly stopper: Pick<Processes, 'stop'>
  readonly root: ContainerRoot
}

const PS_ARGS_DEFAULT = '-ef'

export class ContainerdInspection implements ContainerInspection {
  readonly #options: InspectionOptions

  constructor(options: InspectionOptions) {
    this.#options = options
  }

  async attach(taskId: string, attach: Attach): Promise<Session> {
    const { client, processes, lifecycle, host, taskDirectory } = this.#options
    const pid = await this.#findPid(taskId)
    if (pid === undefined && attach.sinceMs === undefined) throw notRunning(taskId)
    const input =
      attach.hasInput && pid !== undefined ? inputOf(join(taskDirectory, taskId)) : undefined
    if (input !== undefined && !existsSync(input))
      throw new SwarmError(
        'failed-precondition',
        `container ${taskId} takes no input: create its service with --interactive (ContainerSpec.OpenStdin)`,
      )
    const logFolder = join(host.facts.logDirectory, taskId)
    // By default, a client gets only the output that is written after the client attaches. Take the
    // timestamp for this cutoff now, before the client can send input. A later cutoff could hide
    // the container's response to that input.
    const sinceMs = attach.sinceMs ?? (attach.isFromStart ? 0 : Date.now())
    return new Attachment({
      client,
      processes,
      lifecycle,
      taskId,
      pid: pid ?? 0,
      logFolder,
      input,
      attach: { ...attach, sinceMs },
    })
  }

  async signal(taskId: string, number: number): Promise<void> {
    if ((await this.#findPid(taskId)) === undefined) throw notRunning(taskId)
    const request = { containerId: taskId, execId: '', signal: number, all: false }
    try {
      await this.#options.client.tasks.kill(request, inNamespace())
    } catch (error) {
      // The container may exit just before the signal is sent. Report this race with the usual
      // error for a container that is not running.
      ignoreNotFound(error)
      throw notRunning(taskId)
    }
  }

  async stop(taskId: string, stop: Stop): Promise<void> {
    await this.#options.stopper.stop(taskId, stop)
  }

  async checkUser(taskId: string, user: string): Promise<void> {
    await using root = await this.#openRunning(taskId)
    if (root === undefined) throw notRunning(taskId)
    await findLiveUser(fdPathOf(root), user)
  }

  async findFile(taskId: string, path: string): Promise<FileStat> {
    return this.#withFile(taskId, path, async (found) => newFileStat(found, path))
  }

  async readFiles(taskId: string, path: string, take: FileReceiver): Promise<void> {
    await this.#withFile(taskId, path, async (found, findMounted) => {
      await take.found(await newFileStat(found, path))
      const packing = { ...found, ...chooseForm(path), findMounted }
      for await (const data of pack(found.handle, packing)) await take.data(data)
    })
  }

  async exportFiles(taskId: string, take: FileReceiver['data']): Promise<void> {
    await this.#options.root.export(taskId, take)
  }

  listChanges(taskId: string): Promise<readonly FileChange[]> {
    return this.#options.root.listChanges(taskId)
  }

  async writeFiles(
    taskId: string,
    { folder, replacesKinds, isForUser }: FileWriting,
    given: AsyncIterable<Uint8Array>,
  ): Promise<void> {
    const { host, taskDirectory } = this.#options
    const rules = { replacesKinds, owner: isForUser ? await this.#findUser(taskId) : undefined }
    await usingPlainArchive(
      given,
      { host, folder: join(taskDirectory, taskId) },
      async (archive) => {
        await using root = await this.#openRunning(taskId)
        if (root === undefined) await this.#writeToStopped(taskId, folder, archive, rules)
        else await unpack(fdPathOf(root), folder, archive, rules)
      },
    )
  }

  /** Returns the user that the container runs as, or undefined if that is root. */
  async #findUser(taskId: string): Promise<UnpackRules['owner']> {
    const { spec } = await this.#options.processes.getRecord(taskId)
    if (spec === undefined) return undefined
    const { uid, gid } = decodeSpec(spec.value).process.user
    return uid === 0 && gid === 0 ? undefined : { uid, gid }
  }

  /**
   * Unpacks an archive in a standalone container (created by `docker run` or `docker create`) that
   * is not running.
   */
  async #writeToStopped(
    taskId: string,
    folder: string,
    archive: AsyncIterable<Uint8Array>,
    unpacking: UnpackRules,
  ): Promise<void> {
    if (!isStandaloneId(taskId)) throw notRunning(taskId)
    const { processes, lifecycle, rootfs, roots, store, taskDirectory } = this.#options
    await lifecycle.settle(taskId)
    const record = await processes.getRecord(taskId)
    const planned = specOf(record).mounts
    const mounts = new EndedMounts({ store, taskDirectory })
    try {
      await rootfs.withWritableRoot({ taskId, key: record.snapshotKey, roots }, async (root) => {
        await mounts.register(root, planned)
        const rules = { isLastFollowed: true, findMounted: mounts.find }
        const found = await openInRoot(root, folder, rules)
        try {
          mounts.requireAvailable(found.path)
          const mount = planned.findLast(({ destination }) => isWithin(found.path, destination))
          if (mount?.options.some((option) => option === 'ro' || option === 'rro') === true)
            throw new SwarmError('permission-denied', 'mounted volume is marked read-only')
          if (mount === undefined) await unpack(root, folder, archive, unpacking)
          else await unpack(fdPathOf(found.handle), '/', archive, unpacking)
        } finally {
          await found.handle.close()
        }
      })
    } finally {
      await store.unmountUnused()
    }
  }

  async measure(taskId: string): Promise<ContainerUsage | undefined> {
    const pid = await this.#findPid(taskId)
    if (pid === undefined) return undefined
    const { cgroups } = this.#options
    return parseUsage({
      version: cgroups.version,
      cgroup: (hierarchy, file) => cgroups.readText(taskId, hierarchy, file),
      host: readFileSync('/proc/stat', 'utf8'),
      interfaces: readInterfaces(pid),
      hostMemoryBytes: totalmem(),
      cpus: availableParallelism(),
      nowMs: Date.now(),
    })
  }

  readCounters(taskId: string): ReturnType<typeof parseCounters> {
    const { cgroups } = this.#options
    return parseCounters({
      version: cgroups.version,
      cgroup: (hierarchy, file) => cgroups.readText(taskId, hierarchy, file),
    })
  }

  async listProcesses(taskId: string, psArgs: string): Promise<ProcessTable> {
    if ((await this.#findPid(taskId)) === undefined) throw notRunning(taskId)
    const args = parsePsArgs(psArgs.trim() || PS_ARGS_DEFAULT)
    const { exitCode, stdout, stderr } = await this.#options.host.run(['ps', ...args])
    if (exitCode !== 0)
      throw new SwarmError('invalid-argument', `ps ${args.join(' ')}: ${stderr.trim()}`)
    return parseProcessTable(stdout, new Set(this.#options.cgroups.listPids(taskId)))
  }

  async #withFile<T>(
    taskId: string,
    path: string,
    use: (found: OpenedFile, findMounted?: FindMounted) => Promise<T>,
  ): Promise<T> {
    await using running = await this.#openRunning(taskId)
    if (running !== undefined) return await withOpenFile(fdPathOf(running), path, { use })
    const { client, lifecycle, rootfs, roots, store, taskDirectory } = this.#options
    await lifecycle.settle(taskId)
    const record = await getRecord(client, taskId)
    // If a service container has never run, its file system is incomplete. Do not let clients
    // access it.
    if (!record.labels.has(EXIT_LABEL) && !isStandaloneId(taskId)) throw notRunning(taskId)
    const mounts = new EndedMounts({ store, taskDirectory })
    const { find: findMounted } = mounts
    try {
      return await rootfs.withReadOnlyRoot(
        { taskId, key: record.snapshotKey, roots },
        async (root) => {
          await mounts.register(root, specOf(record).mounts)
          const useKept = (found: OpenedFile): Promise<T> => {
            mounts.requireAvailable(found.path)
            return use(found, findMounted)
          }
          return withOpenFile(root, path, { use: useKept, findMounted })
        },
      )
    } finally {
      await store.unmountUnused()
    }
  }

  /**
   * Opens the root directory that the container's processes see. Returns undefined if the container
   * is not running.
   */
  async #openRunning(taskId: string): Promise<FileHandle | undefined> {
    const pid = await this.#findPid(taskId)
    if (pid === undefined) return undefined
    const flags = O_PATH | constants.O_DIRECTORY
    const root = await open(`/proc/${pid}/root`, flags).catch(() => undefined)
    // Guard against PID reuse. The container's process may have exited before `/proc/PID/root` was
    // opened, and another process may have taken its PID. If the container is still running with
    // this PID, the opened directory must be its root.
    if (root !== undefined && (await this.#findPid(taskId)) === pid) return root
    await root?.close()
    return undefined
  }

  async #findPid(taskId: string): Promise<number | undefined> {
    const process = await this.#options.lifecycle.findProcess(taskId)
    return process !== undefined && isAlive(process) ? process.pid : undefined
  }
}

type OpenFileOptions<T> = {
  readonly use: (found: OpenedFile) => Promise<T>
  readonly findMounted?: FindMounted
}

async function withOpenFile<T>(root: string, path: string, using: OpenFileOptions<T>): Promise<T> {
  const { use, ...rules } = using
  const found = await openInRoot(root, path, { ...rules, isLastFollowed: false })
  try {
    return await use(found)
  } finally {
    await found.handle.close()
  }
}

async function newFileStat({ handle, target }: OpenedFile, path: string): Promise<FileStat> {
  const { size, mode, mtimeMs } = await handle.stat()
  const modifiedMs = Math.max(0, Math.floor(mtimeMs))
  return { name: nameInArchive(path), sizeBytes: size, mode, modifiedMs, target }
}

/**
 * Returns a process's network counters as text. Returns an empty string if the container uses host
 * networking, because the counters would be the host's.
 */
function readInterfaces(pid: number): string {
  try {
    const isHost = readlinkSync(`/proc/${pid}/ns/net`) === readlinkSync('/proc/self/ns/net')
    return isHost ? '' : readFileSync(`/proc/${pid}/net/dev`, 'utf8')
  } catch {
    // The process has exited, so its files in /proc are gone.
    return ''
  }
}
