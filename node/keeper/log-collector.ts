/**
 * Copies the output of containers from named pipes (FIFOs) to their log files. Each task has its
 * pipes in a subfolder of `pipes/`. Output is not split into lines: each log record holds the data
 * of one read (`engine/logs/log-file.ts`).
 *
 * If the keeper is killed, the containers keep the pipes open, and the next keeper takes them over.
 * The new keeper also recovers the most recently read output from a journal (`log-journal.ts`).
 *
 * Pipes are opened for reading *and* writing, so that reads never return EOF. They are read through
 * `net.Socket`, because `fs` streams would block libuv's small thread pool.
 */
import {
  closeSync,
  constants,
  existsSync,
  fstatSync,
  ftruncateSync,
  mkdirSync,
  openSync,
  readdirSync,
  readSync,
  rmSync,
  statSync,
  writeFileSync,
  writeSync,
} from 'node:fs'
import { Socket } from 'node:net'
import { join } from 'node:path'
import {
  COMPRESSED_SUFFIX,
  encodeLogPiece,
  LOG_HEAD_BYTES,
  LOG_PIECE_BYTES,
  LOG_TAIL_BYTES,
  logFileName,
  parseLogFileNames,
} from '../../engine/logs/log-file.ts'
import { SwarmError } from '../../lib/errors.ts'
import { CoalescedRuns } from '../../lib/io/coalesced-runs.ts'
import { findJsonFile } from '../../lib/io/json-file.ts'
import { sleepSync } from '../../lib/io/sleep-sync.ts'
import type { Log } from '../../lib/log.ts'
import { systemCodeOf } from '../../lib/system-error.ts'
import { LOG_LIMITS, type LogLimits } from '../../rules/log-driver.ts'
import type { CommandRunner } from './command-runner.ts'
import {
  type LogDestination,
  LogJournal,
  type LogStream,
  readJournal,
  stampOf,
} from './log-journal.ts'
import { type CommandResult, readLogLimits } from './protocol.ts'

/**
 * The pause between reads of a container's output pipe. The pause lets small writes accumulate. A
 * busy container gets a shorter pause, because a full pipe would block the container.
 *
 * This process runs at real-time priority (`launch.ts`), so it must not monopolize a CPU. Every
 * pause therefore lasts at least as long as the previous read took.
 */
const PAUSE_MS = 20
const BUSY_PAUSE_MS = 1
/**
 * Thresholds that adapt the pause between reads of a pipe. A read of more than `LARGE_READ_BYTES`
 * shortens the next pause, and a read of less than `SMALL_READ_BYTES` lengthens it.
 */
const LARGE_READ_BYTES: number = LOG_PIECE_BYTES / 2
const SMALL_READ_BYTES: number = LOG_PIECE_BYTES / 16
/**
 * The maximum number of consecutive reads from one pipe. Between two such reads, the collector
 * waits `REFILL_MS`, so that the container can refill the pipe.
 */
const READS_MAX = 8
const REFILL_MS = 0.2
const COMMAND_TIMEOUT_MS = 10_000
/**
 * A Perl script that grows a pipe's buffer from 64 KiB to 1 MiB, which Node.js cannot do itself.
 * The script calls `fcntl` with F_SETPIPE_SZ (1031). The pipe keeps the larger buffer as long as it
 * is open. Without Perl, the pipe keeps its default size.
 */
const GROW_PIPE_SCRIPT = 'open F, "+<", shift and fcntl F, 1031, 1 << 20'
const STREAMS = ['stdout', 'stderr'] as const
/** The maximum size of a record in a log file. Each record contains the data of one read. */
const RECORD_BYTES_MAX: number = LOG_HEAD_BYTES + LOG_PIECE_BYTES + LOG_TAIL_BYTES

export type LogCollectorOptions = {
  readonly commands: CommandRunner
  readonly logDirectory: string
  readonly pipeDirectory: string
  readonly journalPath: string
  /** Returns the wall-clock time in fractional milliseconds. */
  readonly now: () => number
  readonly log: Log
}

type TaskLog = {
  readonly taskId: string
  readonly pipes: readonly Pipe[]
  readonly limits: LogLimits
  /**
   * The current log file's number, its file descriptor, and the total length of its complete
   * records.
   */
  fileIndex: number
  file: number
  offset: number
  /** Whether the last write to the log file failed. Consecutive failures are logged only once. */
  isFailing: boolean
  /**
   * True if the task's log file could not be opened. While the flag is set, `file` refers to
   * `/dev/null`, and each write first tries to open a new log file.
   */
  isClosed: boolean
}

type Pipe = {
  readonly stream: LogStream
  readonly file: number
  readonly socket: Socket
  /** The pause between reads of this pipe lasts `restMs`, of which `leftMs` remain. */
  restMs: number
  leftMs: number
  /**
   * Whether the pipe's kernel buffer has been enlarged. This happens the first time the pipe is
   * found full.
   */
  isWide: boolean
}

export class LogCollector {
  readonly #options: LogCollectorOptions
  readonly #tasks: Map<string, TaskLog> = new Map()
  readonly #journal: LogJournal
  /**
   * The pipes that the collector will read again after a pause. The pause lets a container's small
   * writes accumulate.
   */
  #paused: { readonly task: TaskLog; readonly pipe: Pipe }[] = []
  /** The paths of the pipes to create. Tasks that start together share one `mkfifo` process. */
  readonly #missing: string[] = []
  readonly #mkfifo = new CoalescedRuns(() =>
    this.#run(['mkfifo', '-m', '0600', ...this.#missing.splice(0)]),
  )
  #hasEnded = false

  /**
   * Resumes reading the containers' output pipes after this process has restarted. The previous
   * process might have died between reading output and writing it to the log file. That output is
   * first recovered from the journal file (`log-journal.ts`).
   */
  constructor(options: LogCollectorOptions) {
    this.#options = options
    mkdirSync(options.pipeDirectory, { recursive: true, mode: 0o700 })
    this.#replayJournal()
    this.#journal = new LogJournal(options.journalPath, {
      bufferBytes: LOG_PIECE_BYTES,
      wallMs: options.now(),
    })
    this.#warmUp()
    for (const taskId of readdirSync(options.pipeDirectory)) {
      const isWhole = STREAMS.every((stream) => existsSync(this.#fifo(taskId, stream)))
      // If a task's stdout or stderr pipe is missing, an earlier instance of this program crashed
      // while creating the pipes. Skip the task: the daemon got no reply, and will request the
      // pipes again.
      if (isWhole) this.#adopt(taskId)
    }
  }

  /**
   * Creates the task's pipes if needed, starts reading them, and returns their paths. If the pipes
   * are already open, `limits` is ignored.
   */
  async open(taskId: string, limits: LogLimits): Promise<Readonly<Record<LogStream, string>>> {
    const paths = { stdout: this.#fifo(taskId, 'stdout'), stderr: this.#fifo(taskId, 'stderr') }
    if (this.#tasks.has(taskId)) return paths
    mkdirSync(join(this.#options.pipeDirectory, taskId), { recursive: true, mode: 0o700 })
    const missing = Object.values(paths).filter((path) => !existsSync(path))
    if (missing.length > 0) {
      // Save the task's log limits before creating its pipes, so that a keeper that finds the pipes
      // after a crash also finds the limits.
      writeFileSync(this.#limitsPath(taskId), JSON.stringify(limits), { mode: 0o600 })
      this.#missing.push(...missing)
      const { stderr } = await this.#mkfifo.request()
      // The exit code is ignored, because `mkfifo` also fails for the pipes of other tasks, and for
      // pipes that a concurrent call for the same task created first.
      if (!missing.every((path) => existsSync(path))) {
        throw new SwarmError(
          'internal',
          `pipes for task "${taskId}" cannot be created: ${stderr}`,
          {
            retriable: true,
          },
        )
      }
    }
    if (!this.#tasks.has(taskId)) this.#open(taskId)
    return paths
  }

  /**
   * Writes the remaining contents of the task's pipes to its log and removes the pipes. The log
   * files are kept.
   */
  close(taskId: string): void {
    const task = this.#tasks.get(taskId)
    if (task !== undefined) {
      for (const pipe of task.pipes) {
        while (this.#read(task, pipe) > 0);
        pipe.socket.destroy()
      }
      closeSync(task.file)
      this.#tasks.delete(taskId)
    }
    rmSync(join(this.#options.pipeDirectory, taskId), { recursive: true, force: true })
  }

  /**
   * Stops reading, and leaves the pipes and their contents for the keeper process that replaces
   * this one. Safe to call more than once.
   */
  end(): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    for (const task of this.#tasks.values()) {
      for (const pipe of task.pipes) pipe.socket.destroy()
      closeSync(task.file)
    }
    this.#tasks.clear()
    this.#journal.close()
  }

  /**
   * Runs dummy data through the code that saves container output, so that V8 compiles it early.
   * Otherwise real output would wait in memory during compilation, and a crash could lose it.
   */
  #warmUp(): void {
    const file = openSync('/dev/null', constants.O_RDWR)
    const nothing: TaskLog = {
      taskId: '',
      pipes: [],
      limits: LOG_LIMITS,
      fileIndex: 0,
      file,
      offset: 0,
      isFailing: false,
      isClosed: false,
    }
    readAvailable(file, this.#journal.buffer)
    this.#write(nothing, this.#begin(nothing, 'stdout'), 0)
    closeSync(file)
  }

  #fifo(taskId: string, stream: LogStream): string {
    return join(this.#options.pipeDirectory, taskId, stream)
  }

  #limitsPath(taskId: string): string {
    return join(this.#options.pipeDirectory, taskId, 'limits')
  }

  #readLimits(taskId: string): LogLimits {
    return findJsonFile(this.#limitsPath(taskId), readLogLimits) ?? LOG_LIMITS
  }

  /**
   * Takes over a task's output pipes from the previous keeper process. Opening the task's log file
   * can fail, for example on a full disk. The task's output is then read and discarded until a new
   * log file can be created. This way the task does not block, and the keeper does not crash.
   */
  #adopt(taskId: string): void {
    try {
      this.#open(taskId)
    } catch (error) {
      this.#options.log.error({ task: taskId, error }, 'log lines lost')
      this.#open(taskId, openSync('/dev/null', constants.O_RDWR))
    }
  }

  /**
   * Opens a task's pipes and log file. Throws on failure. `nowhere` is an optional descriptor for
   * /dev/null that replaces the log file, so that the pipes can be drained even without a log.
   */
  #open(taskId: string, nowhere?: number): void {
    const directory = join(this.#options.logDirectory, taskId)
    if (nowhere === undefined) mkdirSync(directory, { recursive: true, mode: 0o700 })
    const fileIndex = listLogFiles(directory).at(-1) ?? 1
    const file = nowhere ?? openLogFile(directory, fileIndex)
    const pipes: Pipe[] = []
    const isClosed = nowhere !== undefined
    const offset = isClosed ? sizeOf(directory, fileIndex) : fstatSync(file).size
    const limits = this.#readLimits(taskId)
    const task: TaskLog = {
      taskId,
      pipes,
      limits,
      fileIndex,
      file,
      offset,
      // If the log file could not be opened, the `#adopt` method has already reported the error.
      // Setting `isFailing` prevents a second report.
      isFailing: isClosed,
      isClosed,
    }
    for (const stream of STREAMS) pipes.push(this.#openPipe(task, stream))
    this.#tasks.set(taskId, task)
    for (const pipe of pipes) {
      const sizeBytes = this.#read(task, pipe)
      if (sizeBytes > 0) this.#pause(task, pipe, sizeBytes)
      else pipe.socket.resume()
    }
  }

  #openPipe(task: TaskLog, stream: LogStream): Pipe {
    const path = this.#fifo(task.taskId, stream)
    const file = openSync(path, constants.O_RDWR | constants.O_NONBLOCK)
    const socket = new Socket({
      fd: file,
      readable: true,
      writable: false,
      onread: {
        // All pipes can share one buffer, because each read is saved before the next begins.
        buffer: this.#journal.buffer,
        callback: (sizeBytes) => {
          this.#write(task, this.#begin(task, stream), sizeBytes)
          this.#pause(task, pipe, sizeBytes)
          return false
        },
      },
    })
    socket.pause()
    const pipe: Pipe = { stream, file, socket, restMs: PAUSE_MS, leftMs: 0, isWide: false }
    socket.on('error', (error) => {
      this.#options.log.error({ task: task.taskId, stream, error: error.message }, 'pipe failed')
    })
    return pipe
  }

  /**
   * Schedules the next read of a container's output pipe, after a short pause.
   *
   * A crash loses output that was read but not yet saved, so speed matters. The read therefore uses
   * the file descriptor directly. With a `net.Socket`, output would stay unsaved four times as
   * long.
   */
  #pause(task: TaskLog, pipe: Pipe, sizeBytes: number): void {
    beginPause(pipe, sizeBytes)
    this.#paused.push({ task, pipe })
    if (this.#paused.length === 1) this.#wait(pipe.leftMs)
  }

  #wait(ms: number): void {
    setTimeout(() => this.#readDuePipes(ms), ms)
  }

  #readDuePipes(waitedMs: number): void {
    const beginMs = this.#options.now()
    this.#paused = this.#paused.filter(({ task, pipe }) => {
      if (pipe.socket.destroyed) return false
      pipe.leftMs -= waitedMs
      if (pipe.leftMs > 0) return true
      const sizeBytes = this.#drain(task, pipe)
      if (sizeBytes >= LOG_PIECE_BYTES) this.#growPipe(task, pipe)
      const isQuiet = sizeBytes === 0 && pipe.restMs === PAUSE_MS
      if (isQuiet) pipe.socket.resume()
      else beginPause(pipe, sizeBytes)
      return !isQuiet
    })
    if (this.#paused.length === 0) return
    const tookMs = Math.ceil(Math.max(0, this.#options.now() - beginMs))
    this.#wait(Math.max(tookMs, Math.min(...this.#paused.map(({ pipe }) => pipe.leftMs))))
  }

  /**
   * Enlarges the kernel buffer of a container's output pipe. This spawns a process and uses kernel
   * memory, so it is done only for containers that log heavily.
   */
  #growPipe(task: TaskLog, pipe: Pipe): void {
    if (pipe.isWide) return
    pipe.isWide = true
    const argv = ['perl', '-e', GROW_PIPE_SCRIPT, this.#fifo(task.taskId, pipe.stream)]
    this.#run(argv).catch(() => undefined)
  }

  #run(argv: readonly string[]): Promise<CommandResult> {
    const request = { key: argv.join(' '), argv, input: '', timeoutMs: COMMAND_TIMEOUT_MS }
    return this.#options.commands.run({ kind: 'run', ...request })
  }

  /**
   * Reads a container's output pipe until it is empty, but at most `READS_MAX` times, so that other
   * pipes do not starve. Returns the number of bytes read.
   */
  #drain(task: TaskLog, pipe: Pipe): number {
    let sumBytes = 0
    for (let reads = 0; reads < READS_MAX; reads++) {
      const sizeBytes = this.#read(task, pipe)
      sumBytes += sizeBytes
      if (sizeBytes < LOG_PIECE_BYTES) break
      // The container is writing fast, so wait briefly for more output. Block the thread, because a
      // timer takes at least 1 ms. At 50 MB/s, the pipe could fill up in that time.
      sleepSync(REFILL_MS)
    }
    return sumBytes
  }

  /**
   * Reads the pipe once and saves the data. Returns the number of bytes, or 0 if the pipe is empty.
   */
  #read(task: TaskLog, pipe: Pipe): number {
    const place = this.#begin(task, pipe.stream)
    const sizeBytes = readAvailable(pipe.file, this.#journal.buffer)
    if (sizeBytes > 0) this.#write(task, place, sizeBytes)
    return sizeBytes
  }

  #begin(task: TaskLog, stream: LogStream): LogDestination {
    const { taskId, fileIndex, offset } = task
    const place = { taskId, stream, fileIndex, offset, timestampMs: this.#options.now() }
    this.#journal.begin(place)
    return place
  }

  /**
   * Saves the container output that was just read: first to the crash-recovery journal, then to the
   * log file.
   */
  #write(task: TaskLog, place: LogDestination, sizeBytes: number): void {
    // With the log driver `none`, the output is read but not stored.
    if (task.limits.fileBytes === 0) return
    try {
      this.#journal.put(sizeBytes)
      if (task.isClosed) this.#rotate(task)
      task.offset += writeAll(task.file, task.offset, this.#journal.record(place, sizeBytes))
      // Rotate a full log file now, while all output is saved. At the next write, new output would
      // be waiting in memory, and a crash during the rotation would lose it.
      if (task.offset + RECORD_BYTES_MAX > task.limits.fileBytes) this.#rotate(task)
      task.isFailing = false
    } catch (error) {
      // A full disk must not block containers, so drop their output and log the error.
      if (!task.isFailing) this.#options.log.error({ task: task.taskId, error }, 'log lines lost')
      task.isFailing = true
    }
  }

  #rotate(task: TaskLog): void {
    const directory = join(this.#options.logDirectory, task.taskId)
    if (task.isClosed) mkdirSync(directory, { recursive: true, mode: 0o700 })
    const next = openLogFile(directory, task.fileIndex + 1)
    closeSync(task.file)
    task.file = next
    task.fileIndex += 1
    task.offset = 0
    task.isClosed = false
    for (const index of listLogFiles(directory).slice(0, -task.limits.fileCount)) {
      const path = join(directory, logFileName(index))
      for (const each of [path, path + COMPRESSED_SUFFIX]) rmSync(each, { force: true })
    }
  }

  /**
   * Replays the journal after a keeper crash, by writing the last chunk of container output to its
   * recorded offset in the log file. The write is idempotent, so output that was already saved is
   * not duplicated.
   */
  #replayJournal(): void {
    const piece = readJournal(this.#options.journalPath)
    if (piece === undefined) return
    const { taskId, fileIndex, offset } = piece.place
    const directory = join(this.#options.logDirectory, taskId)
    if (!listLogFiles(directory).includes(fileIndex)) return
    const file = openLogFile(directory, fileIndex)
    const record = encodeLogPiece({ ...stampOf(piece.place), text: piece.data })
    ftruncateSync(file, offset + writeAll(file, offset, record))
    closeSync(file)
  }
}

function writeAll(file: number, offset: number, bytes: Uint8Array): number {
  for (let at = 0; at < bytes.length;) {
    at += writeSync(file, bytes, at, bytes.length - at, offset + at)
  }
  return bytes.length
}

/**
 * Sets how long to wait until a container's output pipe is read again. The wait shrinks after a
 * large read and grows after a small one.
 */
function beginPause(pipe: Pipe, sizeBytes: number): void {
  if (sizeBytes > LARGE_READ_BYTES) pipe.restMs = BUSY_PAUSE_MS
  else if (sizeBytes < SMALL_READ_BYTES) pipe.restMs = Math.min(2 * pipe.restMs, PAUSE_MS)
  pipe.leftMs = pipe.restMs
}

/**
 * Returns the numbers of the log files in the folder, in ascending order. The list is empty if the
 * folder does not exist.
 */
function listLogFiles(directory: string): readonly number[] {
  if (statSync(directory, { throwIfNoEntry: false })?.isDirectory() !== true) return []
  return parseLogFileNames(readdirSync(directory))
}

function sizeOf(directory: string, index: number): number {
  try {
    return statSync(join(directory, logFileName(index))).size
  } catch {
    return 0
  }
}

function openLogFile(directory: string, index: number): number {
  return openSync(join(directory, logFileName(index)), constants.O_RDWR | constants.O_CREAT, 0o600)
}

/**
 * Reads from the pipe without blocking. Returns the number of bytes read, or 0 if the pipe is
 * empty.
 */
function readAvailable(file: number, buffer: Uint8Array): number {
  try {
    // Pass all optional arguments to `readSync`, because computing their defaults takes time.
    return readSync(file, buffer, 0, buffer.length, -1)
  } catch (error) {
    if (systemCodeOf(error) === 'EAGAIN') return 0
    throw error
  }
}
