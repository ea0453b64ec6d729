/**
 * Runs the CLI in a simulated environment that captures its output and advances the clock only when
 * the command sleeps. The CLI talks to test daemons over real sockets. A daemon is either the
 * production API on a TestBackend, or a mock server that returns scripted replies and records
 * requests.
 */
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer, type RequestListener, type Server } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { newApi } from '../api/server/server.ts'
import type { Terminal, World } from '../cli/command.ts'
import { run } from '../cli/run.ts'
import { type Json, parseJson } from '../lib/json/json.ts'
import { silentLog } from '../lib/log.ts'
import { lazyApiSigner } from '../node/io/lazy-signer.ts'
import { TestBackend, WALL_MS } from './backend.ts'

export type CliResult = { readonly code: number; readonly out: string; readonly err: string }

export type CliOptions = {
  readonly env?: Readonly<Record<string, string>>
  readonly stdin?: string
  /** Replace the input and the binary output, for a test that talks to the command. */
  readonly streams?: Pick<World, 'stdin' | 'writeBytes'>
  /** The text that the simulated user types. If set, stdin acts as a terminal. */
  readonly answer?: string
  readonly columns?: number
  readonly terminal?: Terminal
  /**
   * Called once before the command starts. `send` sends a signal such as `SIGTERM` to the command.
   */
  readonly onStart?: (send: (name: string) => void) => void
  /** Called each time the command under test sleeps. Calling `interrupt` simulates Ctrl-C. */
  readonly onSleep?: (interrupt: () => void) => void
  /**
   * If true, the fake clock never advances, so the command's timeouts never fire. A sleep then
   * lasts until the command aborts it.
   */
  readonly isClockStopped?: boolean
}

/** Runs one CLI command against the daemon at `host`. */
export async function runCli(
  host: string,
  args: readonly string[],
  options: CliOptions = {},
): Promise<CliResult> {
  let out = ''
  let err = ''
  let nowMs = WALL_MS
  const listeners = new Set<() => void>()
  const signalled = new Set<(name: string) => void>()
  const world: World = {
    env: { TSSWARM_HOST: host, TERM: 'xterm', ...options.env },
    stdin: (async function* () {
      yield Buffer.from(options.answer ?? options.stdin ?? '')
    })(),
    isStdinTty: options.answer !== undefined,
    write: (text) => {
      out += text
    },
    writeBytes: async (stream, data) => {
      const text = Buffer.from(data).toString()
      if (stream === 'stdout') out += text
      else err += text
    },
    terminal: options.terminal,
    print: (line) => {
      out += `${line}\n`
    },
    warn: (line) => {
      err += `${line}\n`
    },
    columns: options.columns,
    nowMs: () => nowMs,
    sleep: async (ms, signal) => {
      if (options.isClockStopped && !signal.aborted) await once(signal, 'abort')
      nowMs += ms
      options.onSleep?.(() => {
        for (const listener of listeners) listener()
      })
    },
    onInterrupt: (listener) => {
      listeners.add(listener)
      return () => listeners.delete(listener)
    },
    onSignal: (listener) => {
      signalled.add(listener)
      return () => signalled.delete(listener)
    },
    ...options.streams,
  }
  options.onStart?.((name) => {
    for (const listener of signalled) listener(name)
    if (name === 'SIGINT') for (const listener of listeners) listener()
  })
  const code = await run(args, world)
  return { code, out, err }
}

/**
 * A test daemon. It serves the production HTTP API on its own socket, and a TestBackend stands in
 * for the cluster.
 */
export class CliSwarm {
  readonly backend: TestBackend
  readonly host: string
  readonly #folder: string
  readonly #api: ReturnType<typeof newApi>

  private constructor(backend: TestBackend) {
    this.backend = backend
    this.#folder = mkdtempSync(join(tmpdir(), 'tsswarm-cli-'))
    this.host = `unix://${join(this.#folder, 'api.sock')}`
    this.#api = newApi({ backend, log: silentLog, signer: lazyApiSigner, wallMs: () => WALL_MS })
  }

  static async start(backend: TestBackend = new TestBackend()): Promise<CliSwarm> {
    const swarm = new CliSwarm(backend)
    await swarm.#api.listen({ kind: 'unix', path: join(swarm.#folder, 'api.sock') })
    return swarm
  }

  /** Leaves out the table with which each deployment ends. Its own tests call `runCli`. */
  async run(...args: readonly string[]): Promise<CliResult> {
    const result = await runCli(this.host, args)
    return { ...result, err: result.err.replace(/\nSERVICE +SURVIVES.*/s, '') }
  }

  /** Runs a command with `--json` and returns its parsed output. */
  async json(...args: readonly string[]): Promise<Json> {
    return parseJson((await this.run(...args, '--json')).out)
  }

  async close(): Promise<void> {
    await this.#api.close()
    rmSync(this.#folder, { recursive: true, force: true })
  }
}

export type Asked = {
  /** The request's method and URL, for example `POST /services/create?x=1`. */
  readonly call: string
  readonly headers: Readonly<Record<string, string | readonly string[] | undefined>>
  readonly body: Json
}
export type Told = { readonly status?: number; readonly body?: Json | Buffer }

/** A mock daemon that listens on its own socket and calls `answer` to produce each reply. */
export class ScriptedDaemon {
  readonly asked: Asked[] = []
  readonly host: string
  readonly #folder: string
  readonly #server: Server

  private constructor(answer: (asked: Asked) => Told | Promise<Told>) {
    this.#folder = mkdtempSync(join(tmpdir(), 'tsswarm-cli-'))
    this.host = `unix://${join(this.#folder, 'api.sock')}`
    const onRequest: RequestListener = async (request, response) => {
      // The command checks the daemon's version before its first change.
      if (request.url === '/_ping') return void response.end('OK')
      const chunks: Buffer[] = []
      try {
        for await (const chunk of request) chunks.push(chunk)
      } catch {
        // The client has broken off its upload.
        return
      }
      const asked: Asked = {
        call: `${request.method} ${decodeURIComponent(request.url ?? '')}`,
        headers: request.headers,
        body: parseJson(Buffer.concat(chunks).toString()),
      }
      this.asked.push(asked)
      const { status = 200, body } = await answer(asked)
      response.writeHead(status)
      response.end(Buffer.isBuffer(body) || body === undefined ? body : JSON.stringify(body))
    }
    this.#server = createServer(onRequest)
  }

  static async start(answer: (asked: Asked) => Told | Promise<Told>): Promise<ScriptedDaemon> {
    const daemon = new ScriptedDaemon(answer)
    await new Promise<void>((resolve) =>
      daemon.#server.listen(join(daemon.#folder, 'api.sock'), resolve),
    )
    return daemon
  }

  run(args: readonly string[], options: CliOptions = {}): Promise<CliResult> {
    return runCli(this.host, args, options)
  }

  get calls(): readonly string[] {
    return this.asked.map(({ call }) => call)
  }

  async close(): Promise<void> {
    await new Promise((resolve) => this.#server.close(resolve))
    rmSync(this.#folder, { recursive: true, force: true })
  }
}
