/**
 * Lets restic or git reach a server over SSH. ssh reads a private key only from a file or from an
 * agent, so each use of a repository gets an agent of its own, which holds the key in memory.
 */
import { once } from 'node:events'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { refusal } from '../../../lib/errors.ts'
import type { ProgramExit, ProgramOptions, Programs } from '../../runtime/programs.ts'
import { NOT_INSTALLED, sandboxed } from '../../runtime/sandbox.ts'
import type { SshCredentials } from './credentials.ts'
import { newFailure, toDetail } from './failures.ts'

/** Matches `sftp:USER@HOST:PATH` and `sftp://USER@HOST:PORT/PATH`, once `rules/` has accepted them. */
const ADDRESS = /^sftp:(?:\/\/(?:([^@/]+)@)?\[?([^/]+?)\]?(?::(\d+))?\/|(?:([^@:]+)@)?([^:]+):)/
const SSH_FAILED = 255
const OPTIONS = [
  'BatchMode=yes',
  'PreferredAuthentications=publickey',
  // Without this, ssh would offer root's own keys to a server that a user has chosen.
  'IdentityFile=none',
  'StrictHostKeyChecking=yes',
  'GlobalKnownHostsFile=/dev/null',
  'CheckHostIP=no',
  'UpdateHostKeys=no',
  'ConnectTimeout=30',
  'ServerAliveInterval=15',
  'ServerAliveCountMax=4',
]

export type SshRequest = {
  readonly programs: Programs
  /** The folder for the agent's socket and the server's public keys. */
  readonly directory: string
  readonly repository: string
  readonly credentials: SshCredentials
  readonly signal: AbortSignal
}

/** Logs in once, and then calls `use` with the flags that restic needs. */
export function withSsh<T>(
  request: SshRequest,
  use: (flags: readonly string[], folder: string) => Promise<T>,
): Promise<T> {
  const { programs, repository, signal } = request
  return withSshAgent(request, async (command, folder) => {
    const ssh = [...command, ...listTarget(repository), '-s', 'sftp']
    // restic often loses the words of an ssh that exits at once, and says "file already closed".
    const { code, stderr } = await run(programs, ssh, { signal, folder }, '')
    if (code === SSH_FAILED) throw newFailure(repository, stderr.trim().split(/\r?\n/))
    return use(['-o', `sftp.command=${ssh.map((word) => `'${word}'`).join(' ')}`], folder)
  })
}

/** Calls `use` with an ssh command that has only these credentials, and the folder that it needs. */
export async function withSshAgent<T>(
  { programs, directory, credentials, signal }: Omit<SshRequest, 'repository'>,
  use: (command: readonly string[], folder: string) => Promise<T>,
): Promise<T> {
  await mkdir(directory, { recursive: true, mode: 0o700 })
  const folder = await mkdtemp(`${directory}/`)
  const socket = join(folder, 'agent')
  const knownHosts = join(folder, 'hosts')
  const over = new AbortController()
  let agentEnded: Promise<ProgramExit> | undefined
  try {
    await writeFile(knownHosts, credentials.knownHosts)
    const agent = await programs.start(
      sandboxed(['ssh-agent', '-D', '-a', socket], { writes: [folder] }),
      {
        signal: AbortSignal.any([signal, over.signal]),
      },
    )
    agentEnded = agent.ended
    // The agent prints its address when it listens.
    await Promise.race([once(agent.io, 'data'), agent.ended])
    const env = { SSH_AUTH_SOCK: socket }
    const added = await run(
      programs,
      ['ssh-add', '-'],
      { signal, env, folder },
      credentials.privateKey,
    )
    if (added.code !== 0) throw refusal(`the private key cannot be used: ${toDetail(added.stderr)}`)
    const files = [`IdentityAgent=${socket}`, `UserKnownHostsFile=${knownHosts}`]
    const options = [...OPTIONS, ...files].map((option) => `-o${option}`)
    return await use(['ssh', '-F', '/dev/null', ...options], folder)
  } finally {
    over.abort()
    await agentEnded
    await rm(folder, { recursive: true, force: true })
  }
}

/** Returns the arguments with which ssh finds the server of a repository. */
export function listTarget(repository: string): readonly string[] {
  const [, urlUser, urlHost, port, plainUser, plainHost = ''] = ADDRESS.exec(repository) ?? []
  const user = urlUser ?? plainUser
  return [...(user ? ['-l', user] : []), ...(port ? ['-p', port] : []), urlHost ?? plainHost]
}

async function run(
  programs: Programs,
  argv: readonly string[],
  { folder, ...options }: ProgramOptions & { readonly folder: string },
  input: string,
): Promise<ProgramExit> {
  const sandbox = { reads: [folder], isClient: true }
  const { io, ended } = await programs.start(sandboxed(argv, sandbox), options)
  io.resume().end(input)
  const exit = await ended
  options.signal.throwIfAborted()
  if (exit.code === NOT_INSTALLED) throw refusal(exit.stderr.trim(), 'not-found')
  return exit
}
