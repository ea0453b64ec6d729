/**
 * Runs the system's `git` against a server that a user has chosen. Git gets none of the host's
 * settings, keys or hooks, only one transport, and limits for its files and its memory.
 * `checkout.ts` has the commands.
 */
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { constants } from 'node:os'
import { join } from 'node:path'
import type { Programs } from '../../engine/runtime/programs.ts'
import { NOT_INSTALLED, sandboxed } from '../../engine/runtime/sandbox.ts'
import { parseSshCredentials } from '../../engine/volumes/backup/credentials.ts'
import { withSshAgent } from '../../engine/volumes/backup/ssh-access.ts'
import { MIB } from '../../lib/amount.ts'
import { SwarmError } from '../../lib/errors.ts'
import { quote } from '../../lib/shell/quote.ts'
import { parseRepository } from '../../rules/git-settings.ts'
import { parseHttpsCredentials, splitAuthorities } from './credentials.ts'

export const FILE_BYTES_MAX: number = 256 * MIB
export const TOKEN_HINT = 'store a valid token as the credentials'
const MEMORY_KIB_MAX = 2 * MIB
const OUTPUT_BYTES_MAX = 32 * MIB
const BLOCK_BYTES = 512
const FILE_TOO_LARGE: number = 128 + constants.signals.SIGXFSZ
/** With this umask, the files of a commit are public, so a mounted one becomes a config. */
const LIMITED = `umask 022; ulimit -c 0; ulimit -f ${FILE_BYTES_MAX / BLOCK_BYTES}; ulimit -v ${MEMORY_KIB_MAX}; exec "$@"`
const OVER_LIMIT = /signal 25|File too large|File size limit|out of memory/i
const SETTINGS = [
  'core.hooksPath=/dev/null',
  // A redirect could lead to a server for which the user has no grant.
  'http.followRedirects=false',
  'fetch.fsckObjects=true',
  // The download stays one file, so the limit for files applies to all of it.
  'fetch.unpackLimit=1',
  'pack.threads=1',
  'gc.auto=0',
  'maintenance.auto=false',
]
/** Everybody can read a program's arguments, so the token is in its environment. */
const HELPER = `credential.helper=!f() { printf 'username=%s\\npassword=%s\\n' "$LOGIN" "$TOKEN"; }; f`
const HINTS: readonly (readonly [RegExp, string])[] = [
  [/returned error: 30\d/, 'redirects are not followed, so use the exact address, often with .git'],
  [/could not read Username|Authentication failed/, TOKEN_HINT],
  [/certificate/i, "add the certificate of the server's CA to the credentials"],
  [/Host key verification/, "put the output of 'ssh-keyscan HOST' into the credentials"],
  [/Permission denied \(/, 'add the public key to the repository as a deploy key'],
  [
    /git-lfs-authenticate/,
    'the server does not offer LFS over SSH, so turn that on, or follow its HTTPS address',
  ],
  [
    /not found|not be found|does not appear to be a git repo|returned error: 40[134]/i,
    'check the address, and that the credentials may read this repository',
  ],
]

export type GitHost = {
  readonly programs: Programs
  /** The folder for sockets and the keys of servers. It is not on a disk. */
  readonly runDirectory: string
}

export type GitRemote = {
  readonly repository: string
  /** The data of the secret, if the repository needs one. */
  readonly credentials: Uint8Array | undefined
}

/**
 * Runs git in a folder, outside of which it sees no data. Returns its output.
 * Throws SwarmError `resource-exhausted` if it exceeds a limit, `not-found` if the user must change
 * something first, and `unavailable` for any other failure.
 */
export type Git = (args: readonly string[], folder?: string) => Promise<string>

/** `ssh` runs a command on the server of a remote with an SSH address. */
export type UseGit<T> = (git: Git, ssh: (args: readonly string[]) => Promise<string>) => Promise<T>

type Access = { readonly settings: readonly string[]; readonly env: Record<string, string> }

/** Calls `use` with a git that can log in to the remote. */
export async function withGit<T>(
  { programs, runDirectory }: GitHost,
  { repository, credentials }: GitRemote,
  timeoutMs: number,
  cancel: AbortSignal,
  use: UseGit<T>,
): Promise<T> {
  const late = AbortSignal.timeout(timeoutMs)
  const signal = AbortSignal.any([cancel, late])
  const { transport } = parseRepository(repository)
  await mkdir(runDirectory, { recursive: true, mode: 0o700 })
  const home = await mkdtemp(`${runDirectory}/`)
  const useWith = (access: Access, ssh: readonly string[] = []): Promise<T> => {
    const settings = [...SETTINGS, ...access.settings].flatMap((each) => ['-c', each])
    const env = {
      ...access.env,
      HOME: home,
      GIT_CONFIG_NOSYSTEM: '1',
      GIT_ATTR_NOSYSTEM: '1',
      GIT_CEILING_DIRECTORIES: runDirectory,
      GIT_ALLOW_PROTOCOL: transport,
      GIT_TERMINAL_PROMPT: '0',
    }
    return use(
      (args, cwd = home) =>
        run(programs, ['git', ...settings, ...args], home, { signal, env, cwd }),
      (args) => run(programs, [...ssh, ...args], home, { signal, env, cwd: home }),
    )
  }
  try {
    if (transport === 'https')
      return await useWith(await prepareHttps(home, repository, credentials))
    const keys = parseSshCredentials(Buffer.from(splitAuthorities(credentials).rest))
    return await withSshAgent({ programs, directory: home, credentials: keys, signal }, (ssh) =>
      useWith({ settings: [], env: { GIT_SSH_COMMAND: ssh.map(quote).join(' ') } }, ssh),
    )
  } catch (error) {
    if (!late.aborted) throw error
    throw new SwarmError('unavailable', `git did not finish within ${timeoutMs / 1_000} s`)
  } finally {
    await rm(home, { recursive: true, force: true })
  }
}

async function prepareHttps(
  home: string,
  url: string,
  credentials: Uint8Array | undefined,
): Promise<Access> {
  if (credentials === undefined) return { settings: [], env: {} }
  const { login, authorities } = parseHttpsCredentials(credentials, url)
  const file = join(home, 'ca.pem')
  await writeFile(file, authorities)
  return {
    settings: [...(login ? [HELPER] : []), ...(authorities ? [`http.sslCAInfo=${file}`] : [])],
    env: login ? { LOGIN: login.user, TOKEN: login.token } : {},
  }
}

async function run(
  programs: Programs,
  command: readonly string[],
  home: string,
  options: Required<Parameters<Programs['start']>[1]>,
): Promise<string> {
  const flooded = new AbortController()
  const signal = AbortSignal.any([options.signal, flooded.signal])
  const argv = ['sh', '-c', LIMITED, 'sh', ...command]
  const { cwd } = options
  const [program = ''] = command
  const sandbox = { program, reads: [home], writes: [cwd], isClient: true, cwd }
  const { io, ended } = await programs.start(sandboxed(argv, sandbox), { ...options, signal })
  const pieces: Buffer[] = []
  let bytes = 0
  const closed = new Promise((resolve) => io.once('close', resolve))
  io.end().on('data', (piece: Buffer) => {
    bytes += piece.length
    if (bytes > OUTPUT_BYTES_MAX) flooded.abort()
    else pieces.push(piece)
  })
  const [{ code, stderr }] = await Promise.all([ended, closed])
  options.signal.throwIfAborted()
  if (flooded.signal.aborted)
    throw new SwarmError('resource-exhausted', 'the repository has too many files or branches')
  if (code === 0) return Buffer.concat(pieces).toString()
  if (code === NOT_INSTALLED && program === 'git')
    throw new SwarmError('unavailable', 'git is not installed: install it on every manager')
  throw newFailure(code, stderr)
}

function newFailure(code: number, stderr: string): SwarmError {
  const lines = stderr.split(/[\r\n]+/).map((line) => line.replace(/^(?:fatal|error): /, '').trim())
  // A server's own lines must not decide that a commit has failed.
  const own = lines.filter((line) => !line.startsWith('remote:'))
  if (code === FILE_TOO_LARGE || own.some((line) => OVER_LIMIT.test(line)))
    return new SwarmError(
      'resource-exhausted',
      `the commit is too large: its download and each file may have ${FILE_BYTES_MAX / MIB} MiB`,
    )
  const said = lines.filter(
    (line) => /\w/.test(line) && !/^(?:Please make|and the repo)/.test(line),
  )
  const cause = said.slice(-3).join('; ').replace(/\.$/, '') || `git ended with exit code ${code}`
  const [, hint] = HINTS.find(([pattern]) => pattern.test(stderr)) ?? []
  if (hint === undefined) return new SwarmError('unavailable', cause)
  return new SwarmError('not-found', `${cause}: ${hint}`)
}
