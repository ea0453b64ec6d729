/**
 * Simulates the processes that a runtime starts inside containers, as for `docker exec`. It
 * provides a few fake commands that read, write, wait and exit, and it records the requests.
 */

import { open } from 'node:fs/promises'
import { posix } from 'node:path'
import { PassThrough, Readable } from 'node:stream'
import { finished } from 'node:stream/promises'
import type { ContainerStream } from '../api/backend.ts'
import { resolveUser } from '../engine/containerd/spec/user.ts'
import { chooseAddresses } from '../engine/containers/forward/listeners.ts'
import { O_PATH, type OpenedFile, openInRoot } from '../engine/files/open-in-root.ts'
import { chooseForm, pack, packContents } from '../engine/files/pack.ts'
import { unpack } from '../engine/files/unpack.ts'
import type {
  Attach,
  ContainerInspection,
  Diagnosis,
  Exec,
  FileReceiver,
  FileWriting,
  OutputPiece,
  RuntimeDescription,
  Session,
  Stop,
  TaskPorts,
  TerminalSize,
} from '../engine/runtime/runtime.ts'
import { SwarmError } from '../lib/errors.ts'
import { readTar, writeTar } from '../lib/io/tar.ts'
import { silentLog } from '../lib/log.ts'
import { ContainerStreams } from '../node/agent/container-streams.ts'
import {
  type ContainerUsage,
  emptyContainerUsage,
  type FileChange,
  type FileStat,
  type ProcessTable,
} from '../proto/gen/container-streams.ts'
import { emptyPlatform, emptyResources } from '../proto/gen/types.ts'

/**
 * A simulated process that supports these commands:
 * - `cat` echoes its input.
 * - `say OUT ERR CODE` writes OUT to stdout and ERR to stderr, and exits with CODE.
 * - `sleep` waits for a signal.
 * - `flood` writes until it is stopped.
 *
 * Any other command fails as not found.
 */
export class TestProcess implements Session {
  readonly pid = 4_711
  readonly exec: Exec
  readonly sizes: TerminalSize[] = []
  readonly attached: Attach[] = []
  /**
   * The number of output chunks that clients have read from the fake command `flood`, which writes
   * endlessly.
   */
  taken = 0
  isClosed = false
  readonly #exit = Promise.withResolvers<number>()
  readonly #input: Uint8Array[] = []
  #isInputEnded = false
  #hasExited = false
  #wake: () => void = () => undefined

  constructor(exec: Exec) {
    this.exec = exec
  }

  async copyOutput(take: (piece: OutputPiece) => Promise<void>): Promise<void> {
    const [name, ...words] = this.exec.args
    if (name === 'say') {
      const [out = '', err = '', code = '0'] = words
      if (out !== '') await take({ kind: 'stdout', data: Buffer.from(out) })
      if (err !== '') await take({ kind: 'stderr', data: Buffer.from(err) })
      this.#end(Number(code))
    }
    const flood = new Uint8Array(65_536)
    while (name === 'flood' && !this.#hasExited) {
      await take({ kind: 'stdout', data: flood })
      this.taken += 1
    }
    while (name === 'cat' && !this.#hasExited) {
      const [data] = this.#input.splice(0, 1)
      if (data !== undefined) await take({ kind: 'stdout', data })
      else if (this.#isInputEnded) this.#end(0)
      else
        await new Promise<void>((resolve) => {
          this.#wake = resolve
        })
    }
  }

  async write(data: Uint8Array): Promise<void> {
    this.#input.push(data)
    this.#wake()
  }

  async endInput(): Promise<void> {
    // The stdin of a container's main process stays open, even if an attached client closes its own
    // input.
    if (this.attached.length > 0) return
    this.#isInputEnded = true
    this.#wake()
  }

  async resize(size: TerminalSize): Promise<void> {
    this.sizes.push(size)
  }

  async signal(number: number): Promise<void> {
    this.#end(128 + number)
  }

  waitForExit(): Promise<number> {
    return this.#exit.promise
  }

  async kill(): Promise<void> {
    this.#end(137)
  }

  async close(): Promise<void> {
    this.isClosed = true
  }

  #end(exitCode: number): void {
    this.#hasExited = true
    this.#exit.resolve(exitCode)
    this.#wake()
  }
}

const FIRST: Exec = {
  args: [],
  env: [],
  user: '',
  directory: '',
  isPrivileged: false,
  terminal: undefined,
  hasInput: true,
  hasOutput: true,
}

/**
 * Fakes a container's files, resource usage and signals. The files are real files in a temporary
 * directory. The reported CPU time increases by one second with each request.
 */
class TestInspection implements ContainerInspection {
  readonly #root: string
  readonly #containers: TestContainers
  #seconds = 0

  constructor(root: string, containers: TestContainers) {
    this.#root = root
    this.#containers = containers
  }

  async attach(_taskId: string, attach: Attach): Promise<Session> {
    const process = new TestProcess({ ...FIRST, args: ['cat'] })
    process.attached.push(attach)
    this.#containers.processes.push(process)
    return process
  }

  /**
   * Signals the container's main process. This test double keeps one process object per attached
   * client, and signals them all.
   */
  async signal(_taskId: string, number: number): Promise<void> {
    this.#containers.signals.push(number)
    const { processes, isDeaf } = this.#containers
    if (isDeaf) return
    for (const process of processes) if (process.attached.length > 0) await process.signal(number)
  }

  async stop(taskId: string, stop: Stop): Promise<void> {
    this.#containers.stops.push({ ...stop, taskId })
  }

  async checkUser(_taskId: string, user: string): Promise<void> {
    resolveUser(user, { passwd: 'web:x:33:33::/:/bin/sh', group: '' })
  }

  findFile(_taskId: string, path: string): Promise<FileStat> {
    return this.#find(path, async (_found, stat) => stat)
  }

  readFiles(_taskId: string, path: string, take: FileReceiver): Promise<void> {
    return this.#find(path, async (found, stat) => {
      await take.found(stat)
      for await (const data of pack(found.handle, { ...found, ...chooseForm(path) }))
        await take.data(data)
    })
  }

  async exportFiles(_taskId: string, take: FileReceiver['data']): Promise<void> {
    await using folder = await open(this.#root, O_PATH)
    for await (const data of packContents(folder)) await take(data)
  }

  async listChanges(): Promise<readonly FileChange[]> {
    return [
      { path: '/data', kind: 'modified' },
      { path: '/data/a', kind: 'added' },
      { path: '/old', kind: 'deleted' },
    ]
  }

  /**
   * Unpacks the archive. Tests might not run as root, so the current user owns all files. The
   * owners that the archive names are only recorded in `owners`.
   */
  writeFiles(
    _taskId: string,
    { folder, replacesKinds }: FileWriting,
    archive: AsyncIterable<Uint8Array>,
  ): Promise<void> {
    const { owners } = this.#containers
    const own = { uid: process.getuid?.() ?? 0, gid: process.getgid?.() ?? 0 }
    const owned = writeTar(async ({ add }) => {
      for await (const { entry, data } of readTar(archive)) {
        owners.push(`${entry.uid}:${entry.gid}`)
        await add({ ...entry, ...own }, data)
      }
    })
    return unpack(this.#root, folder, owned, { replacesKinds })
  }

  readCounters(): { readonly cpuUs: number; readonly memoryBytes: number } {
    return { cpuUs: 0, memoryBytes: 0 }
  }

  async measure(): Promise<ContainerUsage> {
    this.#seconds += 1
    const us = this.#seconds * 1_000_000
    return {
      ...emptyContainerUsage,
      atMs: this.#seconds * 1_000,
      cpuUs: us,
      hostCpuUs: 4 * us,
      cpus: 4,
      memoryBytes: 3 * 1_048_576,
      memoryFileBytes: 1_048_576,
      processes: 2,
      memoryLimitBytes: 8 * 1_048_576,
      readBytes: 1_000,
      writtenBytes: 2_000,
    }
  }

  async listProcesses(_taskId: string, psArgs: string): Promise<ProcessTable> {
    return { titles: ['PID', 'CMD'], processes: [{ cells: ['7', `httpd ${psArgs}`.trim()] }] }
  }

  async #find<T>(path: string, use: (found: OpenedFile, stat: FileStat) => Promise<T>): Promise<T> {
    const found = await openInRoot(this.#root, path, { isLastFollowed: false })
    try {
      const { size, mode, mtimeMs } = await found.handle.stat()
      const name = posix.basename(posix.normalize(path))
      const { target } = found
      return await use(found, {
        name,
        sizeBytes: size,
        mode,
        modifiedMs: Math.floor(mtimeMs),
        target,
      })
    } finally {
      await found.handle.close()
    }
  }
}

const DESCRIPTION: RuntimeDescription = {
  platform: emptyPlatform,
  resources: emptyResources,
  engineVersion: '',
  plugins: [],
  warnings: ['nothing can be flushed: install conntrack'],
}

/**
 * Simulates the containers of one node, and the agent that connects clients to them. Clients that
 * attach to a container are connected to a simulated `cat`.
 */
export class TestContainers {
  readonly processes: TestProcess[] = []
  /** The signals that the containers' main processes have received. */
  readonly signals: number[] = []
  /** The owner and group of each file that clients wrote, as `uid:gid`. */
  readonly owners: string[] = []
  /** Whether the containers' main processes ignore all signals. */
  isDeaf = false
  readonly stops: (Stop & { readonly taskId: string })[] = []
  readonly streams: ContainerStreams
  /** By default, only port 80 is open, and it closes each connection at once. */
  ports: TaskPorts | undefined = {
    connect: async ({ port, onlyCheck }) => {
      chooseAddresses([{ address: '0.0.0.0', port: 80 }], port)
      return onlyCheck ? undefined : new PassThrough().end()
    },
  }
  /** Returns a description of the node. Tests may replace this function. */
  describe: () => Promise<RuntimeDescription> = () => Promise.resolve(DESCRIPTION)

  /** Creates the simulated containers. `root` is the temporary directory for their files. */
  constructor(root = '/nonexistent', diagnosis?: Diagnosis, apiSocket?: string) {
    const inspection = new TestInspection(root, this)
    const getPorts = (): TaskPorts | undefined => this.ports
    this.streams = new ContainerStreams({
      runtime: {
        get ports() {
          return getPorts()
        },
        exec: (_taskId, exec) => this.#exec(exec),
        inspection,
        volumeSharing: {
          look: (wanted) => Readable.from([Buffer.from(`${JSON.stringify(wanted)}\n`)]),
          upload: (_wanted, archive) => finished(Readable.from(archive).resume()),
          merge: async ({ step }, archive) => {
            await finished(Readable.from(archive).resume())
            if (step === 'write') throw new SwarmError('already-exists', 'a file has changed')
            const paths = { Unsummed: [], Changed: [], Conflicts: [], Held: [] }
            return { ...paths, Missing: 0, IsCurrent: true }
          },
        },
        listBackups: async () => [
          { id: '1a2b3c4d', wallMs: 1_700_000_000_000, bytes: 7, marks: undefined },
        ],
        describe: () => this.describe(),
        ...(diagnosis === undefined ? {} : { diagnosis }),
      },
      stateDirectory: '/',
      apiSocket,
      listTasks: () => [],
      log: silentLog,
      dial: () => {
        throw new Error('nobody is dialed here')
      },
    })
  }

  /**
   * Opens a stream for one operation, such as `docker exec`, on a fake container. Returns the
   * manager's end of the stream.
   */
  open(): ContainerStream {
    const stream = this.streams.openLocal()
    return {
      signal: stream.signal,
      send: (message) => stream.send(message),
      close: () => stream.cancel(),
      [Symbol.asyncIterator]: () => stream[Symbol.asyncIterator](),
    }
  }

  async #exec(exec: Exec): Promise<Session> {
    const [name = ''] = exec.args
    if (!['cat', 'say', 'sleep', 'flood'].includes(name))
      throw new SwarmError('not-found', `exec: "${name}": executable file not found in $PATH`)
    const process = new TestProcess(exec)
    this.processes.push(process)
    return process
  }
}
