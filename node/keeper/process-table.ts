/**
 * Manages the tasks that run as plain processes. A small shell starts each process, waits for it
 * and writes its exit code to a file, so a daemon or keeper crash neither kills the process nor
 * loses its exit code. A restarted keeper finds the processes through their folders. The output
 * goes to named pipes that the process itself keeps open (`log-collector.ts`). The daemon decides
 * when and how to stop a process.
 *
 *   TASK/process.json  identifies the process
 *   TASK/code          its exit code, written by the shell
 *   TASK/killed        exists if SIGKILL was requested, which also kills the shell
 *   TASK/exit.json     the final result, which never changes
 */
import { spawn } from 'node:child_process'
import {
  closeSync,
  existsSync,
  constants as fileConstants,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { constants } from 'node:os'
import { join } from 'node:path'
import type { ProcessStatus } from '../../engine/process/process.ts'
import { SwarmError } from '../../lib/errors.ts'
import { findJsonFile } from '../../lib/io/json-file.ts'
import { replaceFile } from '../../lib/io/safe-file.ts'
import { splitVariable } from '../../lib/variable.ts'
import {
  identityOf,
  isAlive,
  type ProcessIdentity,
  readProcessIdentity,
} from './process-identity.ts'
import type { StartProcessRequest } from './protocol.ts'

/** How often the keeper polls for the exit of tasks that a previous keeper process started. */
const CHECK_INTERVAL_MS = 250
const KILLED_CODE = 137
const DAMAGED_EXIT = {
  label: '',
  pid: 0,
  exitCode: -1,
  error: 'its record is damaged',
  exitedAtMs: 0,
}

/**
 * The wrapper script that runs a task's command and waits for it. The wrapper and the command share
 * a dedicated process group. The wrapper traps signals sent to that group, so that only the command
 * reacts to them.
 *
 * When the command exits, the wrapper writes the exit code to a file atomically. It then kills the
 * rest of the group, as happens when a container's main process exits.
 */
const WAITER = `
[ -w /proc/self/oom_score_adj ] && echo 0 2>/dev/null >/proc/self/oom_score_adj
for signal in HUP INT QUIT TERM USR1 USR2 ALRM; do trap : $signal; done
folder=$1
shift
"$@"
echo $? >"$folder/code.new" && mv "$folder/code.new" "$folder/code"
kill -KILL 0
`

type ProcessRecord = ProcessIdentity & { readonly label: string }

type Output = { readonly stdout: string; readonly stderr: string }

export class ProcessTable {
  readonly #directory: string
  readonly #onExit: (status: ProcessStatus) => void
  readonly #running: Map<string, ProcessRecord> = new Map()
  /**
   * The ids of tasks that were started before this process restarted. Their processes are not
   * children of this process. So there is no exit notification, and they have to be polled.
   */
  readonly #adopted: Set<string> = new Set()
  #timer: NodeJS.Timeout | undefined

  /**
   * Resumes watching the task processes that were started before this process restarted. `onExit`
   * is called once for each task process that exits.
   */
  constructor(directory: string, onExit: (status: ProcessStatus) => void) {
    this.#directory = directory
    this.#onExit = onExit
    mkdirSync(directory, { recursive: true, mode: 0o700 })
    for (const taskId of readdirSync(directory)) {
      if (existsSync(this.#path(taskId, 'exit.json'))) continue
      this.#running.set(taskId, this.#readRecord(taskId))
      this.#adopted.add(taskId)
    }
    this.#checkAdopted()
  }

  /**
   * Starts the task's process with its output connected to the task's pipes. Does nothing if it was
   * already started.
   */
  start(request: StartProcessRequest, output: Output): ProcessStatus {
    const { taskId } = request
    if (existsSync(this.#path(taskId))) return this.status(taskId)
    mkdirSync(this.#path(taskId), { mode: 0o700 })
    try {
      const { label } = request
      const record = { ...identityOf(this.#spawn(request, output)), label }
      replaceFile(this.#path(taskId, 'process.json'), JSON.stringify(record))
      this.#running.set(taskId, record)
    } catch (error) {
      rmSync(this.#path(taskId), { recursive: true, force: true })
      throw error
    }
    return this.status(taskId)
  }

  status(taskId: string): ProcessStatus {
    const record = this.#running.get(taskId)
    if (record !== undefined) {
      const { pid, label } = record
      return { taskId, label, pid, state: 'running', exitCode: 0, error: '', exitedAtMs: 0 }
    }
    if (!existsSync(this.#path(taskId, 'exit.json'))) {
      throw new SwarmError('not-found', `task "${taskId}" has no process`)
    }
    const exit = findJsonFile(this.#path(taskId, 'exit.json'), (fields) => ({
      label: fields.text('label'),
      pid: fields.integer('pid'),
      exitCode: fields.integer('exitCode'),
      error: fields.text('error'),
      exitedAtMs: fields.integer('exitedAtMs'),
    }))
    return { taskId, state: 'exited', ...(exit ?? DAMAGED_EXIT) }
  }

  isRunning(taskId: string): boolean {
    const identity = this.#running.get(taskId)
    return identity !== undefined && isAlive(identity)
  }

  get isAnyRunning(): boolean {
    return this.#running.size > 0
  }

  list(): readonly ProcessStatus[] {
    return readdirSync(this.#directory).map((taskId) => this.status(taskId))
  }

  /**
   * Sends the signal to the task's process and its child processes. Does nothing if the process has
   * ended.
   */
  signal(taskId: string, signal: number): void {
    const identity = this.#running.get(taskId)
    if (identity === undefined || !isAlive(identity)) return
    if (signal === constants.signals.SIGKILL) writeFileSync(this.#path(taskId, 'killed'), '')
    process.kill(-identity.pid, signal)
  }

  remove(taskId: string): void {
    if (this.#running.has(taskId)) {
      throw new SwarmError(
        'failed-precondition',
        `the process of task "${taskId}" is still running`,
      )
    }
    rmSync(this.#path(taskId), { recursive: true, force: true })
  }

  /** Stops watching the processes, but leaves them running. */
  end(): void {
    clearTimeout(this.#timer)
    this.#running.clear()
    this.#adopted.clear()
  }

  killAll(): void {
    for (const taskId of this.#running.keys()) this.signal(taskId, constants.signals.SIGKILL)
    this.end()
    rmSync(this.#directory, { recursive: true, force: true })
  }

  /**
   * Starts the shell that runs the task's command. Returns the shell's process id, which is also
   * the id of the process group.
   */
  #spawn(request: StartProcessRequest, output: Output): number {
    const { taskId, argv, env, directory } = request
    // Open the task's output pipes read-write, so that each pipe always has a reader. Otherwise the
    // task's writes would fail while the log collector is down.
    const stdout = openSync(output.stdout, fileConstants.O_RDWR)
    const stderr = openSync(output.stderr, fileConstants.O_RDWR)
    try {
      const child = spawn(
        '/bin/sh',
        ['-c', WAITER, 'tsswarm-process', this.#path(taskId), ...argv],
        {
          cwd: directory,
          env: Object.fromEntries(env.map(splitVariable)),
          stdio: ['ignore', stdout, stderr],
          detached: true,
        },
      )
      child.on('error', () => undefined)
      child.on('exit', (code, signal) => {
        const died = signal === null ? (code ?? 0) : 128 + constants.signals[signal]
        this.#noteExit(taskId, died)
      })
      child.unref()
      if (child.pid === undefined) {
        throw new SwarmError(
          'failed-precondition',
          `the process of task "${taskId}" cannot be started in directory "${directory}"`,
        )
      }
      return child.pid
    } finally {
      closeSync(stdout)
      closeSync(stderr)
    }
  }

  #checkAdopted(): void {
    for (const taskId of this.#adopted) {
      const identity = this.#running.get(taskId)
      if (identity !== undefined && isAlive(identity)) continue
      this.#noteExit(taskId, undefined)
    }
    if (this.#adopted.size > 0)
      this.#timer = setTimeout(() => this.#checkAdopted(), CHECK_INTERVAL_MS)
  }

  #noteExit(taskId: string, waiterCode: number | undefined): void {
    const record = this.#running.get(taskId)
    if (record === undefined) return
    const exitCode = this.#exitCode(taskId, waiterCode)
    const ended = {
      label: record.label,
      pid: record.pid,
      exitCode: exitCode ?? -1,
      error: exitCode === undefined ? 'exit code lost' : '',
      exitedAtMs: Date.now(),
    }
    replaceFile(this.#path(taskId, 'exit.json'), JSON.stringify(ended))
    this.#running.delete(taskId)
    this.#adopted.delete(taskId)
    this.#onExit(this.status(taskId))
  }

  #exitCode(taskId: string, waiterCode: number | undefined): number | undefined {
    const code = this.#path(taskId, 'code')
    const written = existsSync(code) ? Number.parseInt(readFileSync(code, 'utf8'), 10) : Number.NaN
    if (!Number.isNaN(written)) return written
    return existsSync(this.#path(taskId, 'killed')) ? KILLED_CODE : waiterCode
  }

  /**
   * Reads the saved identity (PID, start time and boot id) of a task's process. The file is missing
   * if the keeper crashed while starting the process. If it is missing or damaged, returns a
   * placeholder that matches no process, so the task counts as exited.
   */
  #readRecord(taskId: string): ProcessRecord {
    const record = findJsonFile(this.#path(taskId, 'process.json'), (fields) => ({
      ...readProcessIdentity(fields),
      label: fields.text('label'),
    }))
    return record ?? { pid: 0, startTime: '', bootId: 'none', label: '' }
  }

  #path(taskId: string, file = ''): string {
    return join(this.#directory, taskId, file)
  }
}
