/**
 * Stores `docker exec` instances between the requests that create them, start them and read their
 * exit codes. As in Docker, an instance is known only to the daemon that created it. It expires a
 * few minutes after its command exits. Instances that are never started also expire.
 */
import { randomBytes } from 'node:crypto'
import { SwarmError } from '../../lib/errors.ts'
import type { ContainerStream } from '../backend.ts'

export type ExecConfig = {
  readonly args: readonly string[]
  readonly env: readonly string[]
  readonly user: string
  readonly directory: string
  readonly isPrivileged: boolean
  readonly isTerminal: boolean
  readonly hasInput: boolean
  readonly hasOutput: boolean
  readonly hasErrors: boolean
  readonly detachKeys: string
  /** The height and width of the terminal in characters. An empty list means the default size. */
  readonly size: readonly number[]
}

/** A command that a client runs with `docker exec`, with its current state. */
export type ExecInstance = {
  readonly id: string
  readonly taskId: string
  readonly nodeId: string
  readonly config: ExecConfig
  state: 'created' | 'running' | 'ended'
  pid: number
  exitCode: number | undefined
  /** The connection to the container. Undefined if the command is not running. */
  stream: ContainerStream | undefined
  /** When the command's state last changed, in wall-clock milliseconds. */
  changedMs: number
}

const RETENTION_MS = 10 * 60_000
const EXECS_MAX = 2_000

export class ExecTable {
  readonly #execs = new Map<string, ExecInstance>()
  readonly #wallMs: () => number

  constructor(wallMs: () => number) {
    this.#wallMs = wallMs
  }

  create(wanted: Pick<ExecInstance, 'taskId' | 'nodeId' | 'config'>): ExecInstance {
    this.#forgetOld()
    if (this.#execs.size >= EXECS_MAX)
      throw new SwarmError('resource-exhausted', `${EXECS_MAX} exec instances already exist`)
    const exec: ExecInstance = {
      ...wanted,
      id: randomBytes(32).toString('hex'),
      state: 'created',
      pid: 0,
      exitCode: undefined,
      stream: undefined,
      changedMs: this.#wallMs(),
    }
    this.#execs.set(exec.id, exec)
    return exec
  }

  find(id: string): ExecInstance | undefined {
    return this.#execs.get(id)
  }

  get(id: string): ExecInstance {
    const exec = this.#execs.get(id)
    if (exec !== undefined) return exec
    throw new SwarmError('not-found', `No such exec instance: ${id}`)
  }

  begin(exec: ExecInstance): void {
    if (exec.state !== 'created')
      throw new SwarmError('already-exists', `exec command ${exec.id} has already run`)
    exec.state = 'running'
    exec.changedMs = this.#wallMs()
  }

  end(exec: ExecInstance, exitCode: number): void {
    exec.state = 'ended'
    exec.exitCode = exitCode
    exec.stream = undefined
    exec.changedMs = this.#wallMs()
  }

  #forgetOld(): void {
    const beforeMs = this.#wallMs() - RETENTION_MS
    for (const [id, { state, changedMs }] of this.#execs)
      if (state !== 'running' && changedMs < beforeMs) this.#execs.delete(id)
  }
}
