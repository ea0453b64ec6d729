/**
 * Connects to the ports of containers, for `service forward`. Node.js cannot open a socket in another
 * network namespace, so a worker runs in the task's (`forward-worker.ts`). It needs nothing from the
 * image. A task's connections share one worker, because its start takes longer than a connection.
 */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { readlink, rm } from 'node:fs/promises'
import { connect, type Socket } from 'node:net'
import { extname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { messageOf, SwarmError } from '../../../lib/errors.ts'
import type { ForwardPort } from '../../../proto/gen/container-streams.ts'
import type { Program, Programs } from '../../runtime/programs.ts'
import type { TaskPorts } from '../../runtime/runtime.ts'
import { checkRoom, type Forward, TASKS_MAX } from './forward-limits.ts'
import { chooseAddresses, readListeners } from './listeners.ts'

/** The worker has the same extension as this file: `.ts` in a checkout, `.js` in a release. */
const WORKER = fileURLToPath(
  new URL(`./forward-worker${extname(import.meta.filename)}`, import.meta.url),
)
const NODE_FLAGS = ['--expose-gc', '--max-semi-space-size=1', '--v8-pool-size=1']
const IDLE_MS = 60_000

export type TaskPortsOptions = {
  readonly programs: Programs
  /** The folder for the workers' sockets. Only the daemon's user may have access to it. */
  readonly runDirectory: string
  /** Returns the first process of a container. Throws unless it runs and has a network of its own. */
  readonly getPid: (taskId: string) => Promise<number>
}

type Worker = {
  readonly path: string
  readonly stop: AbortController
  readonly ready: Promise<void>
  readonly ended: Promise<void>
  readonly idle: NodeJS.Timeout
}

export class ContainerPorts implements TaskPorts {
  readonly #options: TaskPortsOptions
  readonly #workers = new Map<string, Worker>()
  readonly #open = new Set<Forward>()

  constructor(options: TaskPortsOptions) {
    this.#options = options
  }

  async connect({ taskId, port, caller, onlyCheck }: ForwardPort): Promise<Socket | undefined> {
    const forward = { taskId, caller }
    checkRoom([...this.#open], forward)
    this.#open.add(forward)
    const release = (): void => {
      this.#open.delete(forward)
      this.#workers.get(taskId)?.idle.refresh()
    }
    let link: Socket | undefined
    try {
      const pid = await this.#options.getPid(taskId)
      const addresses = chooseAddresses(await readListeners(pid), port)
      const worker = this.#workers.get(taskId) ?? this.#start(taskId, pid)
      await worker.ready
      if (!onlyCheck) link = (await openLink(worker.path, port, addresses)).once('close', release)
      return link
    } finally {
      if (link === undefined) release()
    }
  }

  /** Ends a task's worker, which would keep the namespace and its addresses alive. */
  async end(taskId: string): Promise<void> {
    const worker = this.#workers.get(taskId)
    this.#workers.delete(taskId)
    worker?.stop.abort()
    await worker?.ended
  }

  async close(): Promise<void> {
    await Promise.all([...this.#workers.keys()].map((taskId) => this.end(taskId)))
  }

  #endIfIdle(taskId: string): void {
    if (![...this.#open].some((forward) => forward.taskId === taskId)) void this.end(taskId)
  }

  #start(taskId: string, pid: number): Worker {
    const { programs, runDirectory } = this.#options
    for (const id of this.#workers.keys()) if (this.#workers.size >= TASKS_MAX) this.#endIfIdle(id)
    const path = join(runDirectory, `${randomBytes(6).toString('hex')}.sock`)
    const stop = new AbortController()
    const argv = ['nsenter', `--net=/proc/${pid}/ns/net`, '--', process.execPath, ...NODE_FLAGS]
    const started = programs.start([...argv, WORKER, path], { signal: stop.signal })
    const ready = this.#untilReady(started, taskId, pid)
    ready.catch(() => stop.abort())
    const idle = setTimeout(() => this.#endIfIdle(taskId), IDLE_MS).unref()
    const ended = started
      .then((program) => program.ended)
      .finally(() => {
        clearTimeout(idle)
        if (this.#workers.get(taskId)?.path === path) this.#workers.delete(taskId)
        return rm(path, { force: true })
      })
      .then(ignore, ignore)
    const worker = { path, stop, ready, ended, idle }
    this.#workers.set(taskId, worker)
    return worker
  }

  async #untilReady(started: Promise<Program>, taskId: string, pid: number): Promise<void> {
    const { io, ended } = await started
    const exit = await Promise.race([once(io, 'data').then(ignore, () => ended), ended])
    // If the container has exited, its PID may have led the worker into another namespace.
    if ((await this.#options.getPid(taskId)) !== pid || exit !== undefined)
      throw newWorkerError(exit?.stderr.trim() || 'it was stopped')
  }
}

/** Throws if the process is in the host's network namespace, because any program may listen there. */
export async function checkOwnNetwork(pid: number): Promise<void> {
  const [own, host] = await Promise.all(
    [pid, 'self'].map((each) => readlink(`/proc/${each}/ns/net`).catch(ignore)),
  )
  if (own === undefined || host === undefined)
    throw new SwarmError('unavailable', 'its process has just exited: try again')
  if (own === host)
    throw new SwarmError(
      'failed-precondition',
      'it uses the network of its host, where a port may belong to any program: reach the port with "ssh -L" to that host',
    )
}

async function openLink(path: string, port: number, addresses: readonly string[]): Promise<Socket> {
  const link = connect(path).on('error', ignore)
  link.write([port, ...addresses].join(' '))
  const answer = await once(link, 'readable').then(
    () => String(link.read(1) ?? ''),
    (error: unknown) => Promise.reject(newWorkerError(messageOf(error))),
  )
  if (answer === '+') return link
  const code = `${answer}${link.read() ?? ''}`
  link.destroy()
  if (code === '') throw newWorkerError('it has exited')
  throw new SwarmError(
    'unavailable',
    `port ${port} did not take the connection (${code}): try again, or read "tsswarm service logs"`,
  )
}

function newWorkerError(reason: string): SwarmError {
  const message = `the process that enters its network has failed (${reason}): try again, or run "tsswarm doctor"`
  return new SwarmError('unavailable', message)
}

function ignore(): undefined {
  return undefined
}
