/** A PostgreSQL client that inserts rows without end, and records each acknowledged one. */
import { spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { sleep } from '../../deploy/quickstart/cluster.ts'
import { postgresProgram } from './postgres-image.ts'

const PAUSE_MS = 50
const RETRY_MS = 250

export type Row = {
  readonly id: string
  /** When the client sent the row and when it got the answer, on the clock of `performance`. */
  readonly sentMs: number
  readonly acknowledgedMs: number
  /** The start time of the server, which tells two servers apart. */
  readonly server: string
}

export class RowWriter {
  readonly rows: Row[] = []
  /** How often the client has lost its server, or has found none. */
  failures = 0
  readonly #abort = new AbortController()
  readonly #done: Promise<void>

  /** `prefix` is a command that runs the client somewhere else, such as `nsenter`. */
  constructor(url: string, prefix: readonly string[] = []) {
    this.#done = this.#run([...prefix, postgresProgram('psql'), '-qAtX', '-vON_ERROR_STOP=1', url])
  }

  async stop(): Promise<void> {
    this.#abort.abort()
    await this.#done
  }

  async #run(argv: readonly string[]): Promise<void> {
    while (!this.#abort.signal.aborted) {
      await this.#writeUntilFailure(argv)
      this.failures++
      await sleep(RETRY_MS)
    }
  }

  async #writeUntilFailure([program = '', ...args]: readonly string[]): Promise<void> {
    const psql = spawn(program, args, { stdio: ['pipe', 'pipe', 'ignore'] })
    const closed = once(psql, 'close')
    const kill = (): boolean => psql.kill('SIGKILL')
    this.#abort.signal.addEventListener('abort', kill)
    // A client that has lost its server exits, and the loop below then ends.
    psql.stdin.on('error', () => {})
    const send = (): Pick<Row, 'id' | 'sentMs'> => {
      const id = randomUUID()
      psql.stdin.write(`insert into rows values ('${id}') returning pg_postmaster_start_time();\n`)
      return { id, sentMs: performance.now() }
    }
    let sent = send()
    for await (const server of createInterface({ input: psql.stdout })) {
      this.rows.push({ ...sent, acknowledgedMs: performance.now(), server })
      await sleep(PAUSE_MS)
      sent = send()
    }
    await closed
    this.#abort.signal.removeEventListener('abort', kill)
  }
}
