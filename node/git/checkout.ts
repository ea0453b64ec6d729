/** Finds the newest commit of a branch, and downloads the files of that commit without its history. */
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { MIB } from '../../lib/amount.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Git } from './git.ts'

const FILES_MAX = 100_000
const TREE_BYTES_MAX = 1024 * MIB
const SHA1_LENGTH = 40
/** These attributes would make files grow after their sizes were checked. */
const ATTRIBUTES = '* -ident -working-tree-encoding\n'

export type Branch = { readonly repository: string; readonly branch: string }

export type Checkout = {
  /** The folder with the commit's files. It has no `.git`. */
  readonly root: string
  readonly subject: string
  readonly submodules: readonly string[]
}

/** Returns the id of the branch's newest commit. */
export async function findHead(git: Git, { repository, branch }: Branch): Promise<string> {
  const ref = `refs/heads/${branch}`
  const listed = await git(['ls-remote', '--heads', '--', repository, ref])
  const [id] = listed.split('\n').flatMap((line) => (line.endsWith(`\t${ref}`) ? line : []))
  const [commit] = /^(?:[\da-f]{40}|[\da-f]{64})(?=\t)/.exec(id ?? '') ?? []
  if (commit !== undefined) return commit
  throw new SwarmError(
    'not-found',
    `the repository has no branch ${branch}: push it, or name another`,
  )
}

/**
 * Writes the commit's files into a subfolder of the empty `folder`. Returns undefined if the branch
 * has moved on. Throws SwarmError `resource-exhausted` if the commit is too large.
 */
export async function checkOut(
  git: Git,
  { repository, branch, commit }: Branch & { readonly commit: string },
  folder: string,
): Promise<Checkout | undefined> {
  const [objects, root] = [join(folder, 'objects'), join(folder, 'files')]
  const inside = (...args: readonly string[]) => git([`--git-dir=${objects}`, ...args], folder)
  await mkdir(root, { recursive: true, mode: 0o700 })
  const format = commit.length === SHA1_LENGTH ? [] : ['--object-format=sha256']
  await git(['init', '--quiet', '--bare', '--template=', ...format, objects], folder)
  await mkdir(join(objects, 'info'))
  await writeFile(join(objects, 'info', 'attributes'), ATTRIBUTES)
  const only = ['--depth=1', '--no-tags', '--no-recurse-submodules']
  await inside('fetch', '--quiet', ...only, '--', repository, `refs/heads/${branch}`)
  const described = await inside('log', '-1', '--format=%H %<(200,trunc)%s', 'FETCH_HEAD')
  if (!described.startsWith(`${commit} `)) return undefined
  const submodules = checkTree(await inside('ls-tree', '-r', '-t', '-l', '-z', commit))
  await inside(`--work-tree=${root}`, 'read-tree', '--reset', '-u', commit)
  return { root, subject: described.slice(commit.length).trim(), submodules }
}

/** A small download can repeat one file or folder very often. Returns the paths of submodules. */
function checkTree(listing: string): readonly string[] {
  const entries = listing.split('\0', FILES_MAX + 2).slice(0, -1)
  const bytes = entries.reduce((sum, entry) => sum + Number(/ (\d+)\t/.exec(entry)?.[1] ?? 0), 0)
  if (entries.length > FILES_MAX || bytes > TREE_BYTES_MAX)
    throw new SwarmError(
      'resource-exhausted',
      `the commit is too large: it may have ${FILES_MAX} files and folders with ${TREE_BYTES_MAX / MIB} MiB`,
    )
  return entries.flatMap((entry) => /^160000 [^\t]*\t(.*)/s.exec(entry)?.[1] ?? [])
}
