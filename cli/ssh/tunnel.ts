/**
 * Reaches the API socket of another host with the system's `ssh`, so the user's configuration, keys
 * and jump hosts apply. One `ssh` forwards a private local socket to it. All connections of a
 * command share that login, and each can be closed in one direction. The host runs no program for
 * this, so the user who logs in must be allowed to open the socket: root, or the group tsswarm.
 * Windows and SELinux can forbid the forwarding. The tunnel then uses `relay.ts` instead.
 */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { createInterface } from 'node:readline'
import type { Duplex } from 'node:stream'
import { setTimeout as delay } from 'node:timers/promises'
import { SwarmError } from '../../lib/errors.ts'
import { systemCodeOf } from '../../lib/system-error.ts'
import { API_SOCKET } from '../../rules/api-socket.ts'
import { exchange } from '../http.ts'
import { IS_WINDOWS } from '../local-files.ts'
import { formatSshAddress, isForwardable, listSshArguments, type SshAddress } from './address.ts'
import { chooseTimeoutS, listTunnelOptions } from './options.ts'
import { type OutputWorld, SshOutput } from './output.ts'
import type { Relay } from './relay.ts'
import { READER } from './script.ts'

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

/** A relay ends with the input of `ssh`, so nothing else has to watch it. */
const RELAY_SCRIPT = `trap '' INT QUIT; exec ssh "$@"`

export type SshWorld = OutputWorld & {
  /** Whether nobody watches, as during Tab completion. `ssh` then asks nothing. */
  readonly isBatch?: boolean
}

export class SshTunnel {
  readonly #address: SshAddress
  readonly #world: SshWorld
  readonly #limitMs: number | undefined
  /** The local socket. A tunnel with a relay has none. */
  readonly #path: string | undefined
  readonly #relay = Promise.withResolvers<Relay>()
  /** Whether the forwarding has ever worked, or has been refused before that. */
  #forwarding: 'works' | 'refused' | undefined
  /** The tunnel with a relay that has replaced this one, or is about to. */
  #successor: SshTunnel | undefined
  readonly #output: SshOutput
  readonly #closed = new AbortController()
  /** Resolves when `ssh` is gone, with the error for the connections that still wait for it. */
  readonly #ended: Promise<unknown>
  #hasEnded = false
  #checked: Promise<void> | undefined

  /** Starts to log in. With `limitMs`, a silent host or daemon is given up after that time. */
  constructor(
    address: SshAddress,
    world: SshWorld,
    limitMs: number | undefined,
    hasRelay: boolean = IS_WINDOWS,
  ) {
    this.#path = hasRelay ? undefined : join(newFolder(), 'api.sock')
    this.#address = address
    this.#world = world
    this.#limitMs = limitMs
    this.#output = new SshOutput(world, formatSshAddress(address))
    this.#ended = this.#run()
      .catch((error: unknown) => error)
      .finally(() => {
        this.#hasEnded = true
        this.#output.flush()
        if (this.#path !== undefined) rmSync(dirname(this.#path), { recursive: true, force: true })
      })
  }

  get hasEnded(): boolean {
    return (this.#successor ?? this).#hasEnded
  }

  /** Returns a connection to the daemon. If this throws, the daemon has received nothing. */
  async connect(signal: AbortSignal | undefined): Promise<Duplex> {
    this.#checked ??= this.#findWay().catch((error: unknown) => {
      this.doubt()
      throw error
    })
    await orAbort(this.#checked, signal)
    return (this.#successor ?? this).#open()
  }

  /** Makes the next connection check again that the daemon answers. */
  doubt(): void {
    this.#checked = undefined
  }

  /** Ends `ssh`, and waits until it is gone. */
  async close(): Promise<void> {
    this.#closed.abort()
    await Promise.all([this.#ended, this.#successor?.close()])
  }

  /** Checks the daemon, and changes to a relay if only that reaches it. */
  async #findWay(): Promise<void> {
    if (this.#successor !== undefined) return this.#successor.#checkDaemon()
    try {
      await this.#checkDaemon()
      this.#forwarding = 'works'
    } catch (error) {
      if (this.#path === undefined || this.#forwarding !== 'refused' || this.#closed.signal.aborted)
        throw error
      const successor = new SshTunnel(this.#address, this.#world, this.#limitMs, true)
      this.#successor = successor
      await successor.#checkDaemon().catch(async () => {
        this.#successor = undefined
        await successor.close()
        throw error
      })
      this.#closed.abort()
    }
  }

  async #run(): Promise<SwarmError> {
    const { env, isBatch = false } = this.#world
    const path = this.#path
    const remote = this.#address.socketPath ?? API_SOCKET
    const args = [
      ...listTunnelOptions(isBatch, await this.#findTimeoutS()),
      ...(path === undefined
        ? ['-T', '-o', 'RemoteCommand=none']
        : ['-N', '-L', `${path}:${remote}`]),
      ...listSshArguments(this.#address),
    ]
    this.#closed.signal.throwIfAborted()
    const script =
      path === undefined
        ? [RELAY_SCRIPT, 'sh', ...args, READER]
        : [SCRIPT, 'sh', dirname(path), ...args]
    const ssh = spawn(
      IS_WINDOWS ? 'ssh' : '/bin/sh',
      IS_WINDOWS ? [...args, READER] : ['-c', ...script],
      {
        // The `ssh` for a jump host does not get the options. Without a terminal, it cannot ask.
        detached: isBatch,
        env: isBatch ? { ...env, SSH_ASKPASS_REQUIRE: 'never' } : env,
      },
    )
    const exited = once(ssh, 'exit').then(
      ([code]) => code,
      () => NOT_FOUND,
    )
    if (path === undefined)
      void import('./relay.ts').then(({ openRelay }) => openRelay(ssh, remote, this.#relay.resolve))
    else ssh.stdout.resume()
    const stop = (): void => void (path === undefined ? ssh.kill() : ssh.stdin.destroy())
    this.#closed.signal.addEventListener('abort', stop)
    const lines = createInterface({ input: ssh.stderr }).on('line', (line) => {
      if (this.#closed.signal.aborted) return
      this.#output.add(line)
      // `ssh` stays logged in without the forwarding if it cannot open the local socket, or if the
      // host's key has changed and the user's configuration tolerates that.
      const isLocal = path !== undefined && line.includes(path)
      if (isLocal) this.#forwarding ??= 'refused'
      const refusal =
        path === undefined ? 'IDENTIFICATION HAS CHANGED' : 'Port forwarding is disabled'
      if (isLocal || line.includes(refusal)) stop()
    })
    const isSilent = once(lines, 'close')
    const exitCode = await exited
    await Promise.race([isSilent, delay(LAST_WORDS_MS, undefined, { ref: false })])
    ssh.stderr.destroy()
    ssh.stdout.destroy()
    return this.#explainExit(exitCode)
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

  #explainExit(exitCode: unknown): SwarmError {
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
  async #open(): Promise<Duplex> {
    if (this.#path === undefined) {
      const ended = this.#ended.then((error) => Promise.reject(error))
      return (await (this.#hasEnded ? ended : Promise.race([ended, this.#relay.promise])))()
    }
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
    const late = this.#limitMs === undefined ? undefined : AbortSignal.timeout(this.#limitMs)
    late?.addEventListener('abort', () => socket.destroy())
    try {
      await exchange(socket, PING)
    } catch (cause) {
      if (!late?.aborted) this.#forwarding ??= 'refused'
      throw new SwarmError(
        'unavailable',
        `the tsswarm daemon at ${formatSshAddress(this.#address)} does not answer: check that it runs, and that the user is root or in the group tsswarm`,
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
