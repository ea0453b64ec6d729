/**
 * One process of `qemu-storage-daemon`. It outlives the daemon and the keeper, so all that is known
 * about it is in files whose names begin with `path`. `monitor.ts` talks to it.
 */
import { getDiffieHellman } from 'node:crypto'
import { existsSync, statSync } from 'node:fs'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { refusal } from '../../../lib/errors.ts'
import { readText } from '../../../lib/io/read-text.ts'
import type { Commands } from '../commands.ts'
import { newFailure } from '../commands.ts'
import { Monitor } from './monitor.ts'

export const PROGRAM = 'qemu-storage-daemon'
/** The name of each NBD export, and of the node that is exported. */
export const TOP = 'top'
/** The filter of a snapshot comes above this node, and that of a checkpoint below it. */
export const MIDDLE = 'middle'

/** An option of the program, and its value. */
export type Option = readonly ['blockdev' | 'export' | 'object' | 'nbd-server', object]

const START_MS = 20_000
const END_MS = 30_000
const POLL_MS = 2
/**
 * Calls prctl(PR_SET_IO_FLUSHER), which Node.js lacks. Without it, the kernel could make the process
 * wait for memory that only its own writes can free.
 */
const FLUSHER = `syscall(${process.arch === 'arm64' ? 167 : 157}, 57, 1, 0, 0, 0); exec @ARGV or die "$ARGV[0]: $!\\n"`

/** Borrows each descriptor of a process with pidfd_getfd(), and sets TCP_NODELAY on it. */
const NO_DELAY = `$process = syscall(434, $ARGV[0] + 0, 0); opendir D, "/proc/$ARGV[0]/fd";
open S, "<&=", syscall(438, $process, $_ + 0, 0) and setsockopt S, 6, 1, 1 for readdir D`

/** Each process takes 1,024 of the kernel's AIO events, and several may start at once. */
const AIO_EVENTS_SPARE = 16_384

export class StorageDaemon {
  readonly path: string

  constructor(path: string) {
    this.path = path
  }

  get isRunning(): boolean {
    return this.findPid() !== undefined
  }

  /** Whether a signal or a debugger holds the process. */
  get isStopped(): boolean {
    return /^State:\s+[Tt]/m.test(readText(`/proc/${this.findPid()}/status`))
  }

  /** The time of the start, or undefined if the process has never run or was killed on purpose. */
  get startedWallMs(): number | undefined {
    return statSync(`${this.path}.pid`, { throwIfNoEntry: false })?.mtimeMs
  }

  get hasKey(): boolean {
    return existsSync(`${this.path}.tls`)
  }

  /** The kernel reuses PIDs, so the process must name this file. */
  findPid(): number | undefined {
    const pid = Number.parseInt(readText(`${this.path}.pid`), 10)
    return readText(`/proc/${pid}/cmdline`).includes(`${this.path}.pid`) ? pid : undefined
  }

  async start(host: Commands, options: readonly Option[]): Promise<void> {
    const { path } = this
    await mkdir(dirname(path), { recursive: true, mode: 0o700 })
    await reserveAio(host)
    const argv = [
      ...['perl', '-e', FLUSHER, PROGRAM, '--daemonize', '--pidfile', `${path}.pid`],
      ...['--chardev', `socket,id=qmp,server=on,wait=off,path=${path.replaceAll(',', ',,')}.qmp`],
      ...['--monitor', 'chardev=qmp'],
      ...options.flatMap(([name, value]) => [`--${name}`, JSON.stringify(value)]),
    ]
    const { exitCode, stderr } = await host.run(argv, { timeoutMs: START_MS })
    if (exitCode !== 0) throw newFailure(PROGRAM, exitCode, stderr.replace(/^.*\}: /gm, ''))
  }

  connect(): Promise<Monitor> {
    return Monitor.open(`${this.path}.qmp`)
  }

  /**
   * The NBD server of QEMU 7.2 holds the second of two replies back for 40 ms. A connection inherits
   * this setting from the listening socket. If the kernel refuses, only speed is lost.
   */
  async disableNagle(host: Commands): Promise<void> {
    await host.run(['perl', '-e', NO_DELAY, String(this.findPid())])
  }

  /** Resolves when the process answers no more requests. */
  pause(): Promise<void> {
    return this.#signal('SIGSTOP', /^State:\s+[TZ]/m)
  }

  /** Resolves when the last write of the process has ended, which its last thread waits for. */
  async kill(): Promise<void> {
    await this.#signal('SIGKILL', /^State:\s+Z.*^Threads:\s+1$/ms)
    for (const end of ['pid', 'qmp', 'nbd', 'tls'])
      await rm(`${this.path}.${end}`, { recursive: true, force: true })
  }

  /** Stores the key of a link, and returns the option that makes it the credentials `tls`. */
  async storeKey(key: Uint8Array, endpoint: 'client' | 'server'): Promise<Option> {
    const dir = `${this.path}.tls`
    await mkdir(dir, { recursive: true, mode: 0o700 })
    await writeFile(join(dir, 'keys.psk'), `qemu:${Buffer.from(key).toString('hex')}\n`, {
      mode: 0o600,
    })
    if (endpoint === 'server') await writeFile(join(dir, 'dh-params.pem'), formatDhParameters())
    const priority = 'NORMAL:-VERS-ALL:+VERS-TLS1.3:-CIPHER-ALL:+AES-128-GCM'
    return ['object', { 'qom-type': 'tls-creds-psk', id: 'tls', endpoint, dir, priority }]
  }

  async #signal(signal: NodeJS.Signals, done: RegExp): Promise<void> {
    const pid = this.findPid()
    if (pid === undefined) return
    process.kill(pid, signal)
    for (const untilMs = performance.now() + END_MS; performance.now() < untilMs;) {
      const status = readText(`/proc/${pid}/status`)
      if (status === '' || done.test(status)) return
      await delay(POLL_MS)
    }
    throw refusal(
      `process ${pid} of ${PROGRAM} does not stop: check the node's disk`,
      'unavailable',
    )
  }
}

/** The kernel's default suffices for about 30 mirrors. If it cannot be raised, QEMU names the cause. */
async function reserveAio(host: Commands): Promise<void> {
  const read = (name: string): number => Number(readText(`/proc/sys/fs/${name}`))
  const wanted = read('aio-nr') + AIO_EVENTS_SPARE
  if (wanted > read('aio-max-nr'))
    await host.run(['sh', '-c', 'echo "$0" >/proc/sys/fs/aio-max-nr', String(2 * wanted)])
}

/** Returns whether the installed program has version 7.2 or later, and was built with FUSE. */
export async function isStorageDaemonFit(host: Commands): Promise<boolean> {
  const result = await host
    .run(['sh', '-c', '$0 --version && $0 --help', PROGRAM])
    .catch(() => undefined)
  return Number(/version (\d+\.\d).*\]fuse,/s.exec(result?.stdout ?? '')?.[1]) >= 7.2
}

/** Describes a block file. Two processes have it open while one replaces the other. */
export function fileNode(filename: string): object {
  return { driver: 'file', filename, locking: 'off', aio: 'native', cache: { direct: true } }
}

/** Puts the node `base` under the node `TOP`, so that a snapshot can come between them. */
export function withTop(base: object): readonly Option[] {
  return [
    ['blockdev', { ...base, 'node-name': 'base' }],
    ['blockdev', { driver: 'raw', 'node-name': TOP, file: 'base' }],
  ]
}

/** Adds the node `MIDDLE` under `TOP`, unless it is there. No filter may be in place before that. */
export async function provideMiddle(monitor: Monitor): Promise<void> {
  if (await monitor.hasNode(MIDDLE)) return
  await monitor.call('blockdev-add', { driver: 'raw', 'node-name': MIDDLE, file: 'base' })
  await putUnder(monitor, TOP, MIDDLE)
}

export async function putUnder(monitor: Monitor, node: string, file: string): Promise<void> {
  await monitor.call('blockdev-reopen', { options: [{ driver: 'raw', 'node-name': node, file }] })
}

export function nbdExport(node: string): object {
  return { type: 'nbd', id: 'nbd', name: TOP, 'node-name': node, writable: true }
}

/** TLS 1.3 does not use these parameters, but without them QEMU spends seconds on finding a prime. */
function formatDhParameters(): string {
  // This is PKCS #3: a sequence of a prime with 2,048 bits and the generator 2.
  const der = `308201080282010100${getDiffieHellman('modp14').getPrime('hex')}020102`
  const text = Buffer.from(der, 'hex').toString('base64')
  return `-----BEGIN DH PARAMETERS-----\n${text}\n-----END DH PARAMETERS-----\n`
}
