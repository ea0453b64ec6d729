/**
 * Finds the commit of a branch or a tag, and downloads the files of one commit without its history.
 * `commit-files.ts` adds the submodules and the files in Git LFS.
 */
import { chmod, mkdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { MIB } from '../../lib/amount.ts'
import { messageOf, refusal, SwarmError } from '../../lib/errors.ts'
import { DEFAULT_BRANCH, FORMER_DEFAULT_BRANCH } from '../../rules/git/default-branch.ts'
import type { Git } from './git.ts'

const FILES_MAX = 100_000
const TREE_BYTES_MAX = 1024 * MIB
const SHA1_LENGTH = 40
/** These attributes would make files grow after their sizes were checked. */
const ATTRIBUTES = '* -ident -working-tree-encoding\n'
const FETCH = ['fetch', '--quiet', '--no-tags', '--no-recurse-submodules']
const HEADS = 'refs/heads/'
const TAGS = 'refs/tags/'
const ALL_REFS = ['refs/heads/*:refs/heads/*', 'refs/tags/*:refs/tags/*']

export type Branch = { readonly repository: string; readonly branch: string }

export type Size = { readonly files: number; readonly bytes: number }

export type Submodule = {
  readonly path: string
  readonly commit: string
  /** The address as `.gitmodules` has it. Empty if it has none. */
  readonly url: string
}

export type Checkout = {
  /** The folder with the commit's files. It has no `.git`. */
  readonly root: string
  /** The size of these files, together with those that were there before. */
  readonly total: Size
  readonly submodules: readonly Submodule[]
  /** The server that `.lfsconfig` names, or an empty string. */
  readonly lfsUrl: string
}

type Clone = (...args: readonly string[]) => Promise<string>

/** Returns the id of the branch's newest commit, or of the tag's commit. */
export async function findHead(git: Git, branch: Branch): Promise<string> {
  return (await getRef(git, branch)).commit
}

async function getRef(
  git: Git,
  { repository, branch }: Branch,
): Promise<{ readonly ref: string; readonly commit: string }> {
  const named = branch.startsWith(TAGS) ? [branch] : [HEADS + branch, TAGS + branch]
  for (const ref of branch === DEFAULT_BRANCH ? [HEADS + FORMER_DEFAULT_BRANCH, branch] : named) {
    const kind = ref === DEFAULT_BRANCH ? [] : [ref.startsWith(TAGS) ? '--tags' : '--heads']
    // A tag with a message is an object of its own, and the name with `^{}` gives its commit.
    const names = [`${ref}^{}`, ref]
    const lines = (await git(['ls-remote', ...kind, '--', repository, ...names])).split('\n')
    const [line = ''] = names.flatMap((name) => lines.filter((each) => each.endsWith(`\t${name}`)))
    const [commit] = /^(?:[\da-f]{40}|[\da-f]{64})(?=\t)/.exec(line) ?? []
    if (commit !== undefined) return { ref, commit }
  }
  if (branch === DEFAULT_BRANCH)
    throw refusal('the repository has no default branch: push one, or name a branch', 'not-found')
  const listed = await git(['ls-remote', '--symref', '--', repository, DEFAULT_BRANCH])
  const [, own] = /^ref: refs\/heads\/([!-~]{1,200})\tHEAD$/m.exec(listed) ?? []
  const example = own === undefined ? '' : `, such as its default branch ${own}`
  throw refusal(
    `the repository has no branch or tag ${branch}: push it, or name another${example}`,
    'not-found',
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
): Promise<(Checkout & { readonly subject: string }) | undefined> {
  const { ref } = await getRef(git, { repository, branch })
  const clone = await newClone(git, commit, folder)
  await clone(...FETCH, '--depth=1', '--', repository, ref)
  const described = await clone('log', '-1', '--format=%H %<(200,trunc)%s', 'FETCH_HEAD')
  if (!described.startsWith(`${commit} `)) return undefined
  const checkout = await writeFiles(clone, commit, folder, { files: 0, bytes: 0 })
  return { ...checkout, subject: described.slice(commit.length).trim() }
}

/** Like `checkOut`, for a commit that need not be a branch's newest. `used` counts as its size too. */
export async function checkOutPinned(
  git: Git,
  { repository, commit }: { readonly repository: string; readonly commit: string },
  folder: string,
  used: Size,
): Promise<Checkout> {
  const clone = await newClone(git, commit, folder)
  try {
    await clone(...FETCH, '--depth=1', '--', repository, commit)
  } catch (error) {
    if (!/unadvertised object|not our ref/.test(messageOf(error))) throw error
    // With Git's older protocol, a server sends such a commit only as a part of the history.
    await clone(...FETCH, '--', repository, ...ALL_REFS)
    if ((await clone('rev-list', '--ignore-missing', '--max-count=1', commit, '--')) === '')
      throw refusal(`its repository has no commit ${commit}: push that commit`, 'not-found')
  }
  return writeFiles(clone, commit, folder, used)
}

/** Returns the sum of two sizes. Throws SwarmError `resource-exhausted` if it exceeds the limits. */
export function addSize(used: Size, more: Size): Size {
  const total = { files: used.files + more.files, bytes: used.bytes + more.bytes }
  if (total.files <= FILES_MAX && total.bytes <= TREE_BYTES_MAX) return total
  throw new SwarmError(
    'resource-exhausted',
    `the commit is too large: it may have ${FILES_MAX} files and folders with ${TREE_BYTES_MAX / MIB} MiB`,
  )
}

async function newClone(git: Git, commit: string, folder: string): Promise<Clone> {
  const objects = join(folder, 'objects')
  await mkdir(folder, { recursive: true, mode: 0o700 })
  const format = commit.length === SHA1_LENGTH ? [] : ['--object-format=sha256']
  await git(['init', '--quiet', '--bare', '--template=', ...format, objects], folder)
  await mkdir(join(objects, 'info'))
  await writeFile(join(objects, 'info', 'attributes'), ATTRIBUTES)
  return (...args) => git([`--git-dir=${objects}`, ...args], folder)
}

async function writeFiles(
  clone: Clone,
  commit: string,
  folder: string,
  used: Size,
): Promise<Checkout> {
  const listing = await clone('ls-tree', '-r', '-t', '-l', '-z', commit)
  const entries = listing.split('\0', FILES_MAX + 2).slice(0, -1)
  // A small download can repeat one file or folder very often.
  const bytes = entries.reduce((sum, entry) => sum + Number(/ (\d+)\t/.exec(entry)?.[1] ?? 0), 0)
  const total = addSize(used, { files: entries.length, bytes })
  const root = join(folder, 'files')
  await mkdir(root)
  // The folder of a submodule goes into images, so its mode must not depend on the daemon's umask.
  await chmod(root, 0o755)
  await clone(`--work-tree=${root}`, 'read-tree', '--reset', '-u', commit)
  const readSettings = async (name: string): Promise<ReadonlyMap<string, string>> => {
    if (!listing.includes(`\t${name}\0`)) return new Map()
    // An invalid file must not stop a stack that needs nothing of it.
    const flags = ['--no-includes', '--null', '--list', `--blob=${commit}:${name}`]
    return parseSettings(await clone('config', ...flags).catch(() => ''))
  }
  const submodules = listSubmodules(entries, await readSettings('.gitmodules'))
  const lfs = await readSettings('.lfsconfig')
  await rm(join(folder, 'objects'), { recursive: true })
  const lfsUrl = lfs.get('lfs.url') ?? lfs.get('remote.origin.lfsurl') ?? ''
  return { root, total, submodules, lfsUrl }
}

function parseSettings(text: string): ReadonlyMap<string, string> {
  return new Map(
    text.split('\0', FILES_MAX).map((setting) => {
      const [key = '', value = ''] = setting.split(/\n(.*)/s)
      return [key, value]
    }),
  )
}

function listSubmodules(
  entries: readonly string[],
  settings: ReadonlyMap<string, string>,
): readonly Submodule[] {
  const urls = new Map(
    [...settings]
      .filter(([key]) => /^submodule\..*\.path$/s.test(key))
      .map(([key, path]) => [path, settings.get(key.replace(/path$/, 'url'))]),
  )
  return entries.flatMap((entry) => {
    const [, commit, path = ''] = /^160000 commit (\w+)(?: [^\t]*)?\t(.*)/s.exec(entry) ?? []
    return commit === undefined ? [] : { path, commit, url: urls.get(path) ?? '' }
  })
}
