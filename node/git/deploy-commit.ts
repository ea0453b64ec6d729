/**
 * Downloads a commit, and runs the program that deploys it (`cli/git/main.ts`). That program reaches
 * the API through a socket of its own, on which it has the rights of the following's owner.
 * Its builds have those of the token that chose the repository.
 * If it asks for submodules or files in Git LFS, they are fetched, and it runs again.
 */
import { once } from 'node:events'
import { mkdir, mkdtemp, readlink, rm } from 'node:fs/promises'
import { createServer, type Server, type Socket } from 'node:net'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { stripVTControlCharacters } from 'node:util'
import type { Delegation } from '../../api/access/delegation.ts'
import { sandboxed } from '../../engine/runtime/sandbox.ts'
import { MINUTE_MS } from '../../lib/clock.ts'
import { isCode, messageOf } from '../../lib/errors.ts'
import { LOG_LENGTH_MAX } from '../../manager/git/reports.ts'
import { type Branch, findOtherAuthor } from '../../manager/model/following/branches.ts'
import { type CommitBuilt, type CommitRun, emptyCommitBuilt } from '../../proto/gen/branches.ts'
import type { FollowOwner } from '../../proto/gen/following.ts'
import {
  type CommitNeeds,
  type CommitOrder,
  EXIT_INCOMPLETE,
  EXIT_REFUSED,
  EXIT_UNAVAILABLE,
} from '../../rules/commit-order.ts'
import { COMMIT_VARIABLE } from '../../rules/git-settings.ts'
import { CommitFiles, type CommitSource } from './commit-files.ts'
import type { GitHost } from './git.ts'

const BUILD_MINUTES = 60
/** The most characters that one path adds to a `CommitNeeds`. */
const INDEX_LENGTH_MAX = 7
const PROGRAM = fileURLToPath(new URL('../../cli/git/main.ts', import.meta.url))
/** The folder of this package, or the one in which npm has put its libraries beside it. */
const CODE_FOLDER = join(PROGRAM, '../../..').replace(/(?<=\/node_modules)\/.*/, '')
const NODE_FLAGS = ['--max-old-space-size=512', '--disable-warning=ExperimentalWarning']

export type CommitHost = GitHost & {
  /** The folder on disk for the files of commits. */
  readonly directory: string
  readonly serveDelegated: (connection: Socket, delegation: Delegation) => void
}

export type CommitJob = Pick<CommitSource, 'credentials' | 'checkHost'> & {
  readonly branch: Branch
  readonly run: CommitRun
  readonly owner: FollowOwner
}

type Result = Omit<CommitBuilt, 'runId'>

type Attempt = Pick<CommitOrder, 'root' | 'missing'> & {
  readonly subject: string
  readonly late: AbortSignal
}

export async function deployCommit(
  host: CommitHost,
  job: CommitJob,
  signal: AbortSignal,
): Promise<Result> {
  const { branch, run, credentials, checkHost } = job
  await mkdir(host.directory, { recursive: true, mode: 0o700 })
  // A manager that leads again repeats its run, while the first attempt may still remove its files.
  const folder = await mkdtemp(`${host.directory}/`)
  const source = { ...branch.settings, commit: run.commit, credentials, checkHost }
  try {
    const files = new CommitFiles(host, source, folder, signal)
    const subject = await files.open()
    if (subject === undefined) return emptyCommitBuilt
    const late = AbortSignal.timeout(BUILD_MINUTES * MINUTE_MS)
    for (;;) {
      const attempt = { root: files.root, missing: files.listMissing(), subject, late }
      const result = await runProgram(host, job, attempt, signal)
      if (!('indexes' in result)) return { ...result, log: result.log + files.formatNotes() }
      const failure = await files.fetch(result)
      if (failure !== undefined) return { ...failure, log: '', subject }
    }
  } catch (error) {
    const isRefused = isCode(error, 'resource-exhausted')
    return { ...emptyCommitBuilt, error: messageOf(error) || 'the cause is unknown', isRefused }
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

async function runProgram(
  { programs, runDirectory, serveDelegated }: CommitHost,
  { branch, run, owner }: CommitJob,
  { root, missing, subject, late }: Attempt,
  signal: AbortSignal,
): Promise<Result | CommitNeeds> {
  await mkdir(runDirectory, { recursive: true, mode: 0o700 })
  const home = await mkdtemp(`${runDirectory}/`)
  const { stack, settings } = branch
  const servers: Server[] = []
  const serveAs = async (identity: FollowOwner, name: string): Promise<string> => {
    const delegation = { identity, commitRunId: run.id, commitSubject: subject }
    const server = createServer((connection) => serveDelegated(connection, delegation))
    servers.push(server)
    await once(server.listen(join(home, name)), 'listening')
    return join(home, name)
  }
  try {
    const socket = await serveAs(owner, 'api')
    const author = findOtherAuthor(branch)
    const buildSocket = author && (await serveAs(author, 'own'))
    const { NODE_COMPILE_CACHE } = process.env
    const reads = [
      ...(await listCodeFolders()),
      root,
      home,
      ...(NODE_COMPILE_CACHE ? [NODE_COMPILE_CACHE] : []),
    ]
    const argv = [process.execPath, ...NODE_FLAGS, PROGRAM]
    const { io, ended } = await programs.start(sandboxed(argv, { reads, cwd: root }), {
      signal: AbortSignal.any([signal, late]),
      // Without this variable, it would use the logins of the host's Docker client.
      env: { DOCKER_CONFIG: home, ...(NODE_COMPILE_CACHE && { NODE_COMPILE_CACHE }) },
      cwd: root,
    })
    const { files, profiles, variableFiles, prune } = settings
    const variables = [...settings.variables, [COMMIT_VARIABLE, run.commit] as const]
    const order: CommitOrder = {
      socket,
      buildSocket,
      root,
      stack,
      files,
      profiles,
      variableFiles,
      variables,
      prune,
      missing,
    }
    let log = ''
    const closed = new Promise((resolve) => io.once('close', resolve))
    io.setEncoding('utf8').on('data', (text: string) => {
      log = `${log}${text}`.slice(-LOG_LENGTH_MAX - INDEX_LENGTH_MAX * missing.length)
    })
    io.end(JSON.stringify(order))
    const [{ code, stderr }] = await Promise.all([ended, closed])
    if (code === EXIT_INCOMPLETE) return JSON.parse(log.slice(log.lastIndexOf('\n') + 1))
    const cause = late.aborted
      ? { error: `it was not built within ${BUILD_MINUTES} minutes`, isRefused: true }
      : explainExit(code, stderr)
    return { ...cause, log: stripVTControlCharacters(log.slice(-LOG_LENGTH_MAX)), subject }
  } finally {
    for (const server of servers) server.close()
    await rm(home, { recursive: true, force: true })
  }
}

/** A start cache has only links to the libraries (`cli/start-cache.ts`). */
async function listCodeFolders(): Promise<readonly string[]> {
  const links = ['.', '..'].map((folder) => join(CODE_FOLDER, folder, 'node_modules'))
  const targets = await Promise.all(links.map((link) => readlink(link).catch(() => [])))
  return [CODE_FOLDER, ...targets.flat(), ...links.slice(1)]
}

function explainExit(code: number, stderr: string): Pick<Result, 'error' | 'isRefused'> {
  if (code === 0) return { error: '', isRefused: false }
  if (code === EXIT_REFUSED || code === EXIT_UNAVAILABLE)
    return { error: stderr, isRefused: code === EXIT_REFUSED }
  if (stderr.includes('out of memory'))
    return { error: 'its Compose files need too much memory', isRefused: true }
  return { error: `the deployment ended with exit code ${code}: ${stderr}`, isRefused: false }
}
