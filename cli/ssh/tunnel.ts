/**
 * Reaches the API socket of another host with the system's `ssh`, so the user's configuration, keys
 * and jump hosts apply. One `ssh` forwards a private local socket to it. All connections of a
 * command share that login, and each can be closed in one direction. The host runs no program for
 * this, so the user who logs in must be allowed to open the socket: root, or the group tsswarm.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { connect, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as delay } from 'node:timers/promises'
import { SwarmError } from '../../lib/errors.ts'
import { systemCodeOf } from '../../lib/system-error.ts'
import { API_SOCKET } from '../../rules/api-socket.ts'
import { exchange } from '../http.ts'
import { formatSshAddress, isForwardable, listSshArguments, type SshAddress } from './address.ts'
import { chooseTimeoutS, listTunnelOptions } from './options.ts'
import { type OutputWorld, SshOutput } from './output.ts'

const POLL_MS = 5
/** How long the last messages of `ssh` may take. A jump host's `ssh` can keep their pipe open. */
const LAST_WORDS_MS = 200
/** The path of a socket has at most 104 bytes on macOS. */
const TMPDIR_BYTES_MAX = 70
const NOT_FOUND = 127
const PING = { method: 'GET', target: '/_ping', headers: { Host: 'tsswarm' }, body: undefined }

/**
 * Runs `ssh` until the script's input ends, which also happens if this process is killed. Then the
 * script ends `ssh` and its children for jump hosts, and removes the folder in its first argument.
 * `ssh` ignores Ctrl-C, because commands such as `run` and `ui` still send requests after it.
 */
const SCRIPT = `trap '' INT QUIT
folder=$1
shift
exec 3<&0 </dev/null
(trap '' HUP TERM; read -r _ <&3; pkill -P $$; kill $$; rm -rf "$folder") >/dev/null 2>&1 &
exec ssh "$@" 3<&-`

export type SshWorld = OutputWorld & {
  /** Whether nobody watches, as during Tab completion. `ssh` then asks nothing. */
  readonly isBatch?: boolean
}

export class SshTunnel {
  readonly #address: SshAddress
  readonly #world: SshWorld
  readonly #limitMs: number | undefined
  readonly #folder = newFolder()
  readonly #path = join(this.#folder, 'api.sock')
  readonly #output: SshOutput
  readonly #closed = new AbortController()
  /** Resolves when `ssh` is gone, with the error for the connections that still wait for it. */
  readonly #ended: Promise<unknown>
  #hasEnded = false
  #checked: Promise<void> | undefined

  /** Starts to log in. With `limitMs`, a silent host or daemon is given up after that time. */
  constructor(address: SshAddress, world: SshWorld, limitMs: number | undefined) {
    this.#address = address
    this.#world = world
    this.#limitMs = limitMs
    this.#output = new SshOutput(world, formatSshAddress(address))
    this.#ended = this.#run()
      .catch((error: unknown) => error)
      .finally(() => {
        this.#hasEnded = true
        this.#output.flush()
        rmSync(this.#folder, { recursive: true, force: true })
      })
  }

  get hasEnded(): boolean {
    return this.#hasEnded
  }

  /** Returns a connection to the daemon. If this throws, the daemon has received nothing. */
  async connect(signal: AbortSignal | undefined): Promise<Socket> {
    this.#checked ??= this.#checkDaemon().catch((error: unknown) => {
      this.doubt()
      throw error
    })
    await orAbort(this.#checked, signal)
    return this.#open()
  }

  /** Makes the next connection check again that the daemon answers. */
  doubt(): void {
    this.#checked = undefined
  }

  /** Ends `ssh`, and waits until it is gone. */
  async close(): Promise<void> {
    this.#closed.abort()
    await this.#ended
  }

  async #run(): Promise<SwarmError> {
    const { env, isBatch = false } = this.#world
    const args = [
      ...listTunnelOptions(isBatch, await this.#findTimeoutS()),
      ...['-N', '-L', `${this.#path}:${this.#address.socketPath ?? API_SOCKET}`],
      ...listSshArguments(this.#address),
    ]
    this.#closed.signal.throwIfAborted()
    const ssh = spawn('/bin/sh', ['-c', SCRIPT, 'sh', this.#folder, ...args], {
      // The `ssh` for a jump host does not get the options. Without a terminal, it cannot ask.
      detached: isBatch,
      env: isBatch ? { ...env, SSH_ASKPASS_REQUIRE: 'never' } : env,
      stdio: ['pipe', 'ignore', 'pipe'],
    })
    const stop = (): void => void ssh.stdin.destroy()
    this.#closed.signal.addEventListener('abort', stop)
    const lines = createInterface({ input: ssh.stderr }).on('line', (line) => {
      if (this.#closed.signal.aborted) return
      this.#output.add(line)
      // `ssh` stays logged in without the forwarding if it cannot open the local socket, or if the
      // host's key has changed and the user's configuration tolerates that.
      if (line.includes(this.#path) || line.startsWith('Port forwarding is disabled')) stop()
    })
    const isSilent = once(lines, 'close')
    await once(ssh, 'exit')
    await Promise.race([isSilent, delay(LAST_WORDS_MS, undefined, { ref: false })])
    ssh.stderr.destroy()
    return this.#explainExit(ssh)
  }

  async #findTimeoutS(): Promise<number | undefined> {
    const limitMs = this.#limitMs
    if (limitMs === undefined) return undefined
    const options = { env: this.#world.env, signal: this.#closed.signal }
    // An error is ignored here, because the login reports it too.
    const configuration = await new Promise<string>((resolve) =>
      execFile('ssh', ['-G', ...listSshArguments(this.#address)], options, (_, out) =>
        resolve(out),
      ),
    )
    return chooseTimeoutS(configuration, limitMs)
  }

  #explainExit({ exitCode }: ChildProcess): SwarmError {
    const last = this.#closed.signal.aborted ? undefined : this.#output.takeLast()
    const login = listSshArguments(this.#address).filter((arg) => arg !== '--')
    const cause = last?.replace(/^ssh: |\.$/g, '') ?? 'ssh has exited'
    const advice =
      exitCode === NOT_FOUND
        ? "ssh is not installed: install OpenSSH's client"
        : `${cause}: check that "ssh ${login.join(' ')}" logs in`
    const host = formatSshAddress(this.#address)
    return new SwarmError('unavailable', `no connection to ${host}: ${advice}`)
  }

  /** Connects to the local socket, which `ssh` opens when it has logged in. */
  async #open(): Promise<Socket> {
    while (!this.#hasEnded) {
      const socket = connect(this.#path)
      try {
        await once(socket, 'connect')
        return socket
      } catch (error) {
        if (!['ENOENT', 'ECONNREFUSED', 'EAGAIN'].includes(systemCodeOf(error))) throw error
      }
      await delay(POLL_MS)
    }
    throw await this.#ended
  }

  /**
   * Throws unless the daemon answers. `ssh` accepts a connection even if nothing listens on the
   * host, and a request that failed on it could not be told from one that had arrived.
   */
  async #checkDaemon(): Promise<void> {
    const socket = await this.#open()
    this.#output.flush()
    if (this.#limitMs !== undefined) socket.setTimeout(this.#limitMs, () => socket.destroy())
    try {
      await exchange(socket, PING)
    } catch (cause) {
      throw new SwarmError(
        'unavailable',
        `the tsswarm daemon at ${formatSshAddress(this.#address)} does not answer: check that it runs, that the user is root or in the group tsswarm, and that sshd allows forwarding`,
        { cause, facts: { isSocketClosed: true } },
      )
    } finally {
      socket.destroy()
    }
  }
}

function newFolder(): string {
  const isUsable = isForwardable(tmpdir()) && Buffer.byteLength(tmpdir()) <= TMPDIR_BYTES_MAX
  return mkdtempSync(join(isUsable ? tmpdir() : '/tmp', 'tsswarm-ssh-'))
}

function orAbort(work: Promise<void>, signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(signal?.reason)
    if (signal?.aborted) abort()
    signal?.addEventListener('abort', abort)
    work.then(resolve, reject).finally(() => signal?.removeEventListener('abort', abort))
  })
}
