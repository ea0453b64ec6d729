/**
 * Copies files into an image for COPY and ADD. It follows Docker's rules for where they go, and for
 * what they may replace. `sources.ts` selects the files.
 */

import { randomUUID } from 'node:crypto'
import {
  chmod,
  chown,
  copyFile,
  lstat,
  lutimes,
  mkdir,
  mkdtemp,
  readdir,
  readlink,
  rename,
  rm,
  stat,
} from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { FOLDER_MODE, type ModeChange } from '../../lib/dockerfile/file-mode.ts'
import { joinPath } from '../../lib/dockerfile/settings.ts'
import { refusal } from '../../lib/errors.ts'
import { namesOf } from '../../lib/linux-paths.ts'
import { systemCodeOf } from '../../lib/system-error.ts'
import { findInRoot } from '../containerd/rootfs.ts'
import { checkPath, LINKS_MAX, newDanglingLink, toRefusal } from '../files/open-in-root.ts'
import { type Sandbox, sandboxed } from '../runtime/sandbox.ts'
import { type AddedArchive, findArchive } from './added-archive.ts'
import { CAPABILITY_FLAGS, FILES_MS, type HostPrograms } from './context.ts'
import { FileCount } from './file-count.ts'
import {
  decodeName,
  type Entry,
  encodeName,
  listEntries,
  newPackCommand,
  pathOf,
  type Source,
} from './sources.ts'

export type CopyTools = {
  readonly host: HostPrograms
  /** A folder for temporary files. */
  readonly folder: string
  readonly warn: (text: string) => Promise<void>
}

export type Owner = { readonly uid: number; readonly gid: number }

export type CopyTarget = {
  /**
   * The target path in the image, as written in the instruction. A path that ends with a slash is a
   * folder.
   */
  readonly path: string
  readonly directory: string
  /**
   * The owner to give all copied files. If undefined, files from another image keep their owner,
   * and all others are owned by root.
   */
  readonly owner: Owner | undefined
  /** The mode for all copied files. Undefined if they keep their mode. */
  readonly mode: ModeChange | undefined
  /**
   * BuildKit writes through a link at the destination, and never replaces a folder with a file or
   * the reverse. The classic builder and `--link` replace what is in the way.
   */
  readonly rules: 'classic' | 'buildkit' | 'link'
  /** Whether the instruction has `--exclude`. */
  readonly hasExcludes?: boolean
  /** Whether the files come from another image rather than the build context. */
  readonly isOfImage?: boolean
  readonly mayHaveCapabilities?: boolean
}

export const ROOT: Owner = { uid: 0, gid: 0 }
const EXECUTABLE = 0o111

/**
 * Whether the path's syntax alone marks it as a folder: it is empty, ends with a slash, or has `.`
 * or `..` as its last component.
 */
export function isFolderPath(path: string): boolean {
  return /(?:^|\/)\.{0,2}$/.test(path)
}

/**
 * Copies files and folders into an image. `root` is the folder on this node that contains the
 * image's files.
 */
export async function copySources(
  root: string,
  sources: readonly Source[],
  target: CopyTarget,
  tools: CopyTools,
): Promise<void> {
  const { rules, owner } = target
  const given = joinPath(target.directory, target.path)
  const path = rules === 'classic' ? given : await resolveLinks(root, given)
  const open = async (place: string): Promise<string> => {
    const folder = await makeFolder(root, place, target)
    // With `--link`, BuildKit creates the folder anew, and Dockerfiles rely on its new owner.
    if (rules === 'link' && owner !== undefined && place !== '/')
      await chown(folder, owner.uid, owner.gid)
    return folder
  }
  for (const [at, source] of sources.entries()) {
    if (source.kind === 'folder') {
      const folder = await open(path)
      const entries = await makeRoom(folder, source.entries, { rules, path })
      await copyEntries(source.path, folder, entries, target, tools)
      continue
    }
    if (source.kind === 'archive' && (await addArchive(root, path, source, target, tools))) continue
    const isFolder = isFolderPath(target.path) || (await findInRoot(root, `${path}/`)) !== undefined
    if (!isFolder && at === 1)
      await tools.warn(
        `${given} is no folder, so only the last source is kept: add a / to copy all`,
      )
    const file = isFolder ? join(path, source.name) : rules === 'link' ? given : path
    const to = join(await open(dirname(file)), basename(file))
    await copyOne(source.path, to, target, tools).catch((error: unknown) => {
      throw toRefusal(error, path)
    })
  }
}

/** Returns where a path leads in the image. The path and the targets of links need not exist. */
export async function resolveLinks(root: string, path: string): Promise<string> {
  let resolved = '/'
  let links = 0
  const waiting = [...namesOf(path)]
  for (let name = waiting.shift(); name !== undefined; name = waiting.shift()) {
    const next = join(resolved, name)
    const target = await readlink(join(root, next)).catch(() => undefined)
    if (target === undefined) {
      resolved = next
      continue
    }
    links += 1
    if (links > LINKS_MAX) throw refusal(`${path}: too many links`)
    if (target.startsWith('/')) resolved = '/'
    waiting.unshift(...namesOf(target))
  }
  return resolved
}

/**
 * Creates a folder and any missing parents in the image, and returns its path on the host. No
 * process is running in the image, so none can swap the folder for a symlink afterwards.
 */
export async function makeFolder(
  root: string,
  path: string,
  { owner = ROOT, mode }: Partial<Pick<CopyTarget, 'owner' | 'mode'>>,
): Promise<string> {
  checkPath(path)
  const found = await findInRoot(root, path)
  if (found !== undefined) {
    if ((await stat(found)).isDirectory()) return found
    throw refusal(`cannot copy to non-directory: ${path}`)
  }
  const folder = join(await makeFolder(root, dirname(path), { owner, mode }), basename(path))
  await mkdir(folder).catch((error: unknown) => {
    // The name exists but was not found, so it is a link that leads nowhere or in a circle.
    throw systemCodeOf(error) === 'EEXIST' ? newDanglingLink(path) : toRefusal(error, path)
  })
  await chmod(folder, mode?.folderMode ?? FOLDER_MODE)
  await chown(folder, owner.uid, owner.gid)
  return folder
}

async function copyOne(
  from: string,
  to: string,
  target: CopyTarget,
  tools: CopyTools,
): Promise<void> {
  const { mode, isOfImage, owner = isOfImage ? undefined : ROOT } = target
  const { mode: ownMode, atimeMs, mtimeMs, uid, gid } = await stat(from)
  if ((await lstat(to).catch(() => undefined))?.isDirectory() === true)
    throw refusal(`cannot replace the folder ${basename(to)} with a file`)
  await rm(to, { force: true })
  const newMode = mode?.apply(ownMode, false) ?? ownMode & 0o7777
  // A plain copy would lose the file capabilities of a program.
  if (target.mayHaveCapabilities === true && ((ownMode | newMode) & EXECUTABLE) !== 0) {
    const part = await mkdtemp(join(dirname(to), '.copy-'))
    try {
      const entry = { name: encodeName(basename(from)), kind: 'file' } as const
      await copyEntries(dirname(from), part, [entry], target, tools)
      await rename(join(part, basename(from)), to)
    } finally {
      await rm(part, { recursive: true, force: true })
    }
    return
  }
  await copyFile(from, to)
  await chown(to, owner?.uid ?? uid, owner?.gid ?? gid)
  await chmod(to, newMode)
  await lutimes(to, atimeMs / 1_000, mtimeMs / 1_000)
}

/**
 * Handles the entries that exist in the destination as another kind of file, and returns the
 * entries to copy. A parent folder that exists is left out, so that it keeps its owner and mode.
 */
async function makeRoom(
  folder: string,
  entries: readonly Entry[],
  { rules, path }: Pick<CopyTarget, 'rules' | 'path'>,
): Promise<readonly Entry[]> {
  // Only real folders are searched, so that no link leads out of the image.
  const existing = new Set(['.'])
  for (const { name, kind } of entries) {
    if (!existing.has(dirname(name))) continue
    const there = await lstat(pathOf(folder, name)).catch(() => undefined)
    if (there === undefined) continue
    const isFolder = kind === 'folder' || kind === 'parent'
    if (isFolder && there.isDirectory()) existing.add(name)
    if (isFolder === there.isDirectory()) continue
    const place = join(path, decodeName(name))
    if (rules !== 'buildkit') await rm(pathOf(folder, name), { recursive: true })
    else if (!isFolder)
      throw refusal(`cannot replace the folder ${place} with a file: remove it first`)
    else {
      const hint = there.isSymbolicLink() ? 'a link: copy to its target' : 'a file: remove it first'
      throw refusal(`cannot copy to non-directory: ${place} is ${hint}`)
    }
  }
  return entries.filter(({ name, kind }) => kind !== 'parent' || !existing.has(name))
}

/** Copies entries with `tar`, which preserves symlinks, hard links and file capabilities. */
async function copyEntries(
  from: string,
  to: string,
  entries: readonly Entry[],
  target: CopyTarget,
  { host, folder }: CopyTools,
): Promise<void> {
  if (entries.length === 0) return
  const { mode, isOfImage, owner = isOfImage ? undefined : ROOT } = target
  const archive = join(folder, `copy-${randomUUID()}.tar`)
  const pack = await newPackCommand(
    from,
    entries.map(({ name }) => name),
    folder,
  )
  const ids = owner === undefined ? [] : [`--owner=:${owner.uid}`, `--group=:${owner.gid}`]
  try {
    await runTar([...pack, ...ids, `--file=${archive}`], { reads: [from], writes: [folder] }, host)
    await extract(archive, to, host)
  } finally {
    await rm(archive, { force: true })
  }
  if (mode === undefined) return
  for (const { name, kind } of entries) {
    if (kind === 'link') continue
    const own = await lstat(pathOf(from, name))
    await chmod(pathOf(to, name), mode.apply(own.mode, own.isDirectory()))
  }
}

function extract(
  archive: string,
  folder: string,
  host: HostPrograms,
  owners = '--same-owner',
): Promise<void> {
  const command = [
    ...['tar', '--extract', `--file=${archive}`, '--no-unquote', `--directory=${folder}`],
    ...[owners, '--same-permissions', '--numeric-owner'],
    ...CAPABILITY_FLAGS,
  ]
  return runTar(command, { reads: [archive], writes: [folder] }, host)
}

async function runTar(
  command: readonly string[],
  sandbox: Sandbox,
  host: HostPrograms,
): Promise<void> {
  const { exitCode, stderr } = await host.run(sandboxed(command, sandbox), { timeoutMs: FILES_MS })
  if (exitCode !== 0) throw refusal(`files could not be copied: ${stderr.trim()}`)
}

/** Unpacks the file `source` into a folder in the image. Returns false if it is no archive. */
async function addArchive(
  root: string,
  path: string,
  source: Source,
  target: CopyTarget,
  tools: CopyTools,
): Promise<boolean> {
  const { host } = tools
  const archive = await findArchive(source, host, tools.folder)
  if (archive === undefined) return false
  if (target.mode !== undefined || target.hasExcludes)
    await tools.warn(
      `--chmod and --exclude do not apply to the files in the archive ${source.name}`,
    )
  const owner = target.rules === 'classic' ? undefined : target.owner
  const isEmpty = (await readdir(root)).length === 0
  const folder = await makeFolder(root, path, { owner: target.owner })
  // `tar` could follow an existing symlink out of the image's folder, so it unpacks an archive only
  // into an empty folder.
  if (isEmpty && owner === undefined) {
    const { uid, gid, mode } = await stat(folder)
    await extract(archive.path, folder, host)
    // An entry for `.` must not change the destination.
    await chown(folder, uid, gid)
    await chmod(folder, mode)
    return true
  }
  const unpacked = await mkdtemp(join(tools.folder, 'unpacked-'))
  try {
    await extract(archive.path, unpacked, host, owner && '--no-same-owner')
    const entries = await listUnpacked(unpacked, archive)
    const merging = { ...target, path, owner, mode: undefined, isOfImage: true }
    await mergeUnpacked(root, unpacked, entries, merging, tools)
    return true
  } finally {
    await rm(unpacked, { recursive: true, force: true })
  }
}

/** Lists an unpacked archive. A folder without an entry in the archive is only a parent. */
async function listUnpacked(folder: string, { names }: AddedArchive): Promise<readonly Entry[]> {
  return (await listEntries(folder, new FileCount('ADD'))).map(({ name, kind }) => ({
    name,
    kind: kind === 'folder' && !names.has(name) ? 'parent' : kind,
  }))
}

/**
 * Copies an unpacked archive into the image. If the image has a link in the place of a folder, such
 * as `/bin`, the link stays and its target gets the files.
 */
async function mergeUnpacked(
  root: string,
  from: string,
  entries: readonly Entry[],
  target: CopyTarget,
  tools: CopyTools,
): Promise<void> {
  const path = await resolveLinks(root, target.path)
  const folder = await makeFolder(root, path, { owner: target.owner })
  const direct: Entry[] = []
  const links: { readonly name: string; readonly entries: Entry[] }[] = []
  for (const { name, kind } of entries) {
    const link = links.at(-1)
    const isFolder = kind === 'folder' || kind === 'parent'
    if (link !== undefined && name.startsWith(`${link.name}/`))
      link.entries.push({ name: name.slice(link.name.length + 1), kind })
    else if (isFolder && (await readlink(pathOf(folder, name)).catch(() => '')) !== '')
      links.push({ name, entries: [] })
    else direct.push({ name, kind })
  }
  const copied = await makeRoom(folder, direct, { rules: 'classic', path })
  await copyEntries(from, folder, copied, target, tools)
  for (const link of links) {
    const name = decodeName(link.name)
    const below = { ...target, path: join(path, name) }
    await mergeUnpacked(root, join(from, name), link.entries, below, tools)
  }
}
