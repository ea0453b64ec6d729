/**
 * Runs restic 0.11 or later on one repository. restic repeats a failed request for up to 15 minutes,
 * whatever the cause, so this file reads along and ends restic when waiting cannot help.
 */
import { mkdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { Readable, Writable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { formatMilliseconds, MIB } from '../../../lib/amount.ts'
import { isCode, messageOf, refusal, SwarmError } from '../../../lib/errors.ts'
import { isObject, type Json, parseJson, textAt } from '../../../lib/json/json.ts'
import type { BackupAccess } from '../../../proto/gen/volumes.ts'
import { findRepositoryKind } from '../../../rules/volume-settings.ts'
import type { Program, Programs } from '../../runtime/programs.ts'
import { sandboxed } from '../../runtime/sandbox.ts'
import { parsePassword, parseS3Credentials, parseSshCredentials } from './credentials.ts'
import { findCause, hasCause, newFailure } from './failures.ts'
import { withSsh } from './ssh-access.ts'
import { GAVE_UP, newWholeInput, type OpenInput } from './whole-input.ts'

const OLDEST_MINOR = 11
const LINE_LENGTH_MAX: number = 32 * MIB
const COMPLAINTS_MAX = 100
const PROBE_RETRIES_MAX = 3
/** A request may fail for this many times `answerMs`. */
const RETRY_ANSWERS = 3
const CLEAN_CACHE = '--cleanup-cache'
/** The idle class of I/O could starve a backup for good. */
const LOW_PRIORITY = ['nice', '-n', '10', 'ionice', '-t', '-c', '2', '-n', '7']
/** restic has buffers for each core. From version 0.16 on, it collects its garbage this early by itself. */
const LOW_MEMORY = ['env', 'GOMAXPROCS=2', 'GOGC=50']
const PROXY_VARIABLES = /^(?:https?|no)_proxy$/i

export type ResticHost = {
  readonly programs: Programs
  /** For restic's cache and temporary files, which are all encrypted. */
  readonly cacheDirectory: string
  /** For the sockets of ssh's agents. */
  readonly sshDirectory: string
  /** How long a server may take to show the repository, and the pause between two such checks. */
  readonly answerMs: number
  /** The command that sets the priority of a program, and then starts it. */
  readonly prefix: readonly string[]
}

/** Returns a host whose programs leave the processor and the disk to others. */
export function withLowPriority(host: ResticHost): ResticHost {
  const programs = host.programs.background ?? host.programs
  return { ...host, programs, prefix: [...LOW_MEMORY, ...LOW_PRIORITY] }
}

export type RunOptions = {
  /** The folder that restic reads. It runs in the folder above. */
  readonly source?: string
  /** The folder that restic fills. */
  readonly target?: string
  /** Gets each line that is JSON. If it throws, restic is ended. */
  readonly onJson?: (json: Json) => void
  /** Gets each other line. If it throws, restic is ended. */
  readonly onText?: (line: string) => void
  /** An exit code that is no failure. */
  readonly allowedCode?: number
  /** Opens restic's input. If the stream throws, restic is ended before it saves. */
  readonly input?: OpenInput
  /** What restic reads when it asks for a password. */
  readonly answer?: string
}

type Session = {
  readonly host: ResticHost
  readonly address: string
  readonly minor: number
  readonly flags: readonly string[]
  readonly env: Readonly<Record<string, string>>
  /** The folders that every command needs. */
  readonly folders: readonly string[]
  readonly signal: AbortSignal
}

/** Calls `use` with a repository, which may not exist. No program is left when this settles. */
export async function withRepository<T>(
  host: ResticHost,
  access: BackupAccess,
  signal: AbortSignal,
  use: (repository: Repository) => Promise<T>,
): Promise<T> {
  const { programs, cacheDirectory, sshDirectory: directory } = host
  const address = access.repository
  const kind = findRepositoryKind(address)
  if (kind === undefined) throw refusal('the repository must be a folder, sftp:… or s3:…')
  const env = {
    RESTIC_REPOSITORY: address,
    RESTIC_PASSWORD: parsePassword(access.password),
    RESTIC_PROGRESS_FPS: '1',
    TMPDIR: join(cacheDirectory, 'tmp'),
    ...(kind === 's3'
      ? { ...readProxyVariables(), ...parseS3Credentials(access.credentials) }
      : {}),
  }
  const credentials = kind === 'sftp' ? parseSshCredentials(access.credentials) : undefined
  const minor = await readMinorVersion(programs, signal)
  await mkdir(env.TMPDIR, { recursive: true, mode: 0o700 })
  const cache = kind === 'folder' ? ['--no-cache'] : [`--cache-dir=${cacheDirectory}`, CLEAN_CACHE]
  const own = kind === 'folder' ? [address, env.TMPDIR] : [cacheDirectory]
  const open = (flags: readonly string[], ...folders: readonly string[]): Promise<T> =>
    use(
      new Repository({
        host,
        address,
        minor,
        flags: [...cache, ...flags],
        env,
        folders: [...own, ...folders],
        signal,
      }),
    )
  if (credentials === undefined) return open([])
  return withSsh({ programs, directory, repository: address, credentials, signal }, open)
}

export class Repository {
  readonly #session: Session

  constructor(session: Session) {
    this.#session = session
  }

  get address(): string {
    return this.#session.address
  }

  /** Returns whether restic has at least the version 0.`minor`. */
  isAtLeast(minor: number): boolean {
    return this.#session.minor >= minor
  }

  /** Throws, within a bounded time, unless the repository exists and the password opens it. */
  async probe(signal: AbortSignal = this.#session.signal): Promise<void> {
    const { address, host } = this.#session
    const late = new AbortController()
    const lines = [`timed out after ${formatMilliseconds(host.answerMs)}`]
    const timer = setTimeout(() => late.abort(newFailure(address, lines)), host.answerMs)
    let retries = 0
    const onText = (line: string): void => {
      if (isRetry(line) && ++retries >= PROBE_RETRIES_MAX) throw newFailure(address, [line])
    }
    try {
      // In version 0.11, `cat config` would write a lock despite the flag.
      const args = ['list', 'keys', '--no-lock', '-o', 's3.retries=3']
      await this.#run(args, { onText }, AbortSignal.any([signal, late.signal]))
    } finally {
      clearTimeout(timer)
    }
  }

  /** Creates the repository. restic sees only a folder that exists. */
  async create(): Promise<void> {
    const { address } = this
    if (findRepositoryKind(address) === 'folder')
      await mkdir(address, { recursive: true, mode: 0o700 }).catch((error: unknown) => {
        throw newFailure(address, [messageOf(error)])
      })
    await this.run(['init'])
  }

  /** Runs a command of restic, and returns its exit code. A failure throws its cause. */
  run(args: readonly string[], options: RunOptions = {}): Promise<number> {
    return this.#watch((signal) => this.#run(args, options, signal))
  }

  /** Runs a command that prints a file, and copies the file to `output` without ending it. */
  copy(args: readonly string[], output: Writable): Promise<void> {
    const { address, flags } = this.#session
    // Old versions print a line into the file when they clean up their cache.
    const argv = ['restic', ...flags.filter((flag) => flag !== CLEAN_CACHE), '--quiet', ...args]
    return this.#watch(async (signal) => {
      const { io, ended } = await this.#start(argv, {}, signal)
      const copied = pipeline(io.end(), output, { end: false, signal })
      const [{ code, stderr }] = await Promise.all([ended, copied]).finally(() =>
        signal.throwIfAborted(),
      )
      if (code !== 0) throw newFailure(address, stderr.split('\n').filter(Boolean))
    })
  }

  /** Like `run`, but tries again after it has removed the locks of restics that are dead. */
  async runUnlocking(args: readonly string[], options: RunOptions = {}): Promise<number> {
    try {
      return await this.run(args, options)
    } catch (error) {
      if (!hasCause(error, 'locked')) throw error
    }
    await this.run(['unlock'])
    return this.run(args, options)
  }

  /** Calls `use` with a signal that is aborted if an S3 server falls silent meanwhile. */
  async #watch<T>(use: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const { address, signal } = this.#session
    if (findRepositoryKind(address) !== 's3') return use(signal)
    const over = new AbortController()
    const both = AbortSignal.any([signal, over.signal])
    const watching = this.#watchServer(both).catch((error) => over.abort(error))
    try {
      return await use(both)
    } finally {
      over.abort()
      await watching
    }
  }

  /** Throws when the server has missed two checks in a row. ssh does the same by itself. */
  async #watchServer(signal: AbortSignal): Promise<never> {
    for (let misses = 0; ;) {
      await delay(this.#session.host.answerMs, undefined, { signal })
      try {
        await this.probe(signal)
        misses = 0
      } catch (error) {
        if (hasCause(error, 'unreachable') && ++misses === 2) throw error
      }
    }
  }

  async #run(args: readonly string[], options: RunOptions, signal: AbortSignal): Promise<number> {
    const { host, address, flags } = this.#session
    const { onJson, onText, allowedCode = 0 } = options
    const over = new AbortController()
    const input = options.input && newWholeInput(join(host.cacheDirectory, 'tmp'), options.input)
    const shell = input?.argv ?? ['sh', '-c', 'exec restic "$@" 2>&1', 'restic']
    const argv = [...shell, ...flags, ...args]
    const both = AbortSignal.any([signal, over.signal])
    const { io, ended } = await this.#start(argv, options, both)
    if (input === undefined) io.end(options.answer)
    input?.feed(io, both).catch((error) => over.abort(error))
    const complaints: string[] = []
    const isOverdue = newRetryLimit(RETRY_ANSWERS * host.answerMs)
    try {
      for await (const line of readLines(io)) {
        const json = /^[[{]/.test(line) ? parseJson(line) : undefined
        if (json !== undefined) onJson?.(json)
        const complaint = json === undefined ? line : findComplaint(json)
        if (complaint === '') continue
        if (complaint === GAVE_UP) throw newFailure(address, complaints)
        onText?.(complaint)
        if (complaints.push(complaint) > COMPLAINTS_MAX) complaints.shift()
        if (isHopeless(complaint) || isOverdue(complaint)) throw newFailure(address, [complaint])
      }
    } catch (error) {
      over.abort(error)
    }
    const { code, stderr } = await ended
    await input?.clean()
    both.throwIfAborted()
    // The stream may still be open if restic was killed.
    over.abort()
    if (code === 0 || code === allowedCode) return code
    throw newFailure(address, [...complaints, ...stderr.split('\n').filter(Boolean)])
  }

  #start(
    argv: readonly string[],
    { source, target }: RunOptions,
    signal: AbortSignal,
  ): Promise<Program> {
    const { host, env, folders } = this.#session
    const cwd = dirname(source ?? '/')
    const writes = target === undefined ? folders : [...folders, target]
    const sandbox = { program: 'restic', live: source, writes, isClient: true, cwd }
    return host.programs.start(sandboxed([...host.prefix, ...argv], sandbox), { signal, env, cwd })
  }
}

function isRetry(line: string): boolean {
  return line.includes('returned error, retrying')
}

/** A failed removal does not count, because it can follow a backup that is complete. */
function isHopeless(line: string): boolean {
  if (!isRetry(line) || line.startsWith('Remove(')) return false
  return !['unreachable', 'damaged', 'sftp-failure', undefined].includes(findCause([line]))
}

/** Returns a function that says whether a line is about a request that has failed for too long. */
function newRetryLimit(limitMs: number): (line: string) => boolean {
  const sinceMs = new Map<string, number>()
  return (line) => {
    const request = line.slice(0, line.indexOf(' '))
    if (line.includes('operation successful')) sinceMs.delete(request)
    if (!isRetry(line)) return false
    const firstMs = sinceMs.getOrInsertComputed(request, () => performance.now())
    return performance.now() - firstMs > limitMs
  }
}

/** Returns the text of an error that ends restic, or an empty string for any other JSON. */
function findComplaint(json: Json): string {
  return isObject(json) && json['message_type'] === 'exit_error' ? textAt(json, 'message') : ''
}

async function* readLines(output: Readable): AsyncGenerator<string> {
  let rest = ''
  for await (const piece of output.setEncoding('utf8')) {
    const lines = String(piece).split('\n')
    lines[0] = rest + lines[0]
    rest = lines.pop() ?? ''
    if (rest.length > LINE_LENGTH_MAX)
      throw refusal('restic lists too many backups: delete some', 'resource-exhausted')
    // Old versions clear the terminal's line before they print, even without a terminal.
    yield* lines.map((line) => line.replace(/^(?:\p{Cc}\[2K|\r)+/u, ''))
  }
  yield rest
}

async function readMinorVersion(programs: Programs, signal: AbortSignal): Promise<number> {
  const { io, ended } = await programs.start(['restic', 'version'], { signal }).catch((cause) => {
    if (!isCode(cause, 'not-found')) throw cause
    throw new SwarmError('failed-precondition', 'backups need restic: install it on this node')
  })
  const [output] = await Promise.all([text(io), ended])
  signal.throwIfAborted()
  const [, major = '0', minor = '0'] = /^restic (\d+)\.(\d+)/.exec(output) ?? []
  if (major !== '0') return Number.POSITIVE_INFINITY
  if (Number(minor) >= OLDEST_MINOR) return Number(minor)
  const message = `backups need restic 0.${OLDEST_MINOR} or later, but 'restic version' prints "${output.trim()}"`
  throw new SwarmError('failed-precondition', message)
}

function readProxyVariables(): Readonly<Record<string, string>> {
  const variables = Object.entries(process.env).filter(([name]) => PROXY_VARIABLES.test(name))
  return Object.fromEntries(variables.map(([name, value = '']) => [name, value]))
}
