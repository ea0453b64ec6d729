/**
 * Copies files into an image for COPY and ADD. It follows Docker's rules for which files a pattern
 * selects, where they go, and what the build cache compares.
 */
import { createHash, randomUUID } from 'node:crypto'
import { createReadStream, createWriteStream, lstatSync, readFileSync } from 'node:fs'
import {
  chmod,
  chown,
  copyFile,
  lstat,
  lutimes,
  mkdir,
  mkdtemp,
  opendir,
  readdir,
  readlink,
  rename,
  rm,
  stat,
  writeFile,
} from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { setImmediate } from 'node:timers/promises'
import { matchesPattern } from '../../lib/docker/name-pattern.ts'
import { joinPath } from '../../lib/dockerfile/settings.ts'
import { SwarmError } from '../../lib/errors.ts'
import { systemCodeOf } from '../../lib/system-error.ts'
import { findInRoot } from '../containerd/rootfs.ts'
import { decompress } from '../files/compression.ts'
import { checkPath, newDanglingLink, toRefusal } from '../files/open-in-root.ts'
import { unpack } from '../files/unpack.ts'
import { FILES_MS, type HostPrograms, isArchive } from './context.ts'

export type Source = {
  /** The path of the file or folder on this node, with all symbolic links resolved. */
  readonly path: string
  /** The file name to use if the destination is a folder. */
  readonly name: string
  readonly kind: 'file' | 'folder' | 'archive'
}

export type CopyTools = {
  readonly host: HostPrograms
  /** A folder for temporary files. */
  readonly folder: string
}

export type Owner = { readonly uid: number; readonly gid: number }

export type CopyTarget = {
  /**
   * The target path in the image, as written in the instruction. A path that ends with a slash is a
   * folder.
   */
  readonly path: string
  readonly directory: string
  /** The owner to give all copied files. If undefined, each keeps its original owner. */
  readonly owner: Owner | undefined
  /** The mode for all copied files. Undefined if they keep their mode. */
  readonly mode: string | undefined
  /** Whether the files come from another image rather than the build context. */
  readonly isOfImage?: boolean
}

export const ROOT: Owner = { uid: 0, gid: 0 }
const EXECUTABLE = 0o111
/** Files up to this size are read in one call, which costs far less than a stream. */
const SMALL_FILE_BYTES = 65_536

/**
 * Returns the files and folders in `root` that match a source path or pattern of COPY or ADD. Set
 * `isAdded` to true for ADD, to mark archives for unpacking.
 */
export async function findSources(
  root: string,
  given: string,
  { isAdded, name }: { readonly isAdded: boolean; readonly name: string },
): Promise<readonly Source[]> {
  const refuse = (reason: string): never => {
    throw new SwarmError('invalid-argument', `${name} failed: ${reason}`)
  }
  if (/^(?:\.\.$|\.\.\/)/.test(given.replace(/^\/+/, '').replace(/^(?:\.\/)+/, '')))
    refuse(`forbidden path outside the build context: ${given} ()`)
  const clean = joinPath('/', given)
  const hasPattern = /[*?[]/.test(clean)
  const paths = hasPattern ? await listMatches(root, clean.slice(1)) : [clean]
  const sources: Source[] = []
  for (const each of paths) {
    const path = await findInRoot(root, each)
    if (path === undefined)
      return refuse(
        `file not found in build context or excluded by .dockerignore: stat ${each.replace(/^\//, '')}: file does not exist`,
      )
    const info = await stat(path)
    const isFolder = info.isDirectory()
    // Refuse special files, because reading a device or a pipe might block forever.
    if (!isFolder && !info.isFile()) refuse(`${each.replace(/^\//, '')} is not a file or folder`)
    const kind = isFolder ? 'folder' : isAdded && (await isArchive(path)) ? 'archive' : 'file'
    sources.push({ path, name: basename(each), kind })
  }
  return sources
}

/**
 * Whether the path's syntax alone marks it as a folder: it is empty, ends with a slash, or has `.`
 * or `..` as its last component.
 */
export function isFolderPath(path: string): boolean {
  return /(?:^|\/)\.{0,2}$/.test(path)
}

/**
 * Returns the string that identifies the source files in the image history, such as `file:DIGEST`
 * or `dir:DIGEST`. The digest covers their names, modes and contents. A source folder's own name is
 * left out, because only its contents are copied.
 */
export async function digestSources(sources: readonly Source[]): Promise<string> {
  const digests: string[] = []
  for (const source of sources) {
    const hash = createHash('sha256')
    await addToHash(hash, source.path, source.kind === 'folder' ? '' : source.name)
    const digest = hash.digest('hex')
    digests.push(`${source.kind === 'folder' ? 'dir' : 'file'}:${digest}`)
  }
  const [first = '', ...others] = digests
  if (others.length === 0) return first
  return `multi:${createHash('sha256').update(digests.join(',')).digest('hex')}`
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
  const path = joinPath(target.directory, target.path)
  for (const source of sources) {
    if (source.kind === 'folder') {
      const folder = await makeFolder(root, path, target)
      await copyFolder(source.path, folder, target, tools)
    } else if (source.kind === 'archive' && (await addArchive(root, path, source, target, tools)))
      continue
    else {
      const there = await findInRoot(root, path)
      const isFolder =
        isFolderPath(target.path) || (there !== undefined && (await stat(there)).isDirectory())
      const folder = await makeFolder(root, isFolder ? path : dirname(path), target)
      const to = join(folder, isFolder ? source.name : basename(path))
      await copyOne(source.path, to, target, tools).catch((error: unknown) => {
        throw toRefusal(error, path)
      })
    }
  }
}

/**
 * Creates a folder and any missing parents in the image, and returns its path on the host. No
 * process is running in the image, so none can swap the folder for a symlink afterwards.
 */
export async function makeFolder(
  root: string,
  path: string,
  { owner = ROOT }: Pick<CopyTarget, 'owner'>,
): Promise<string> {
  checkPath(path)
  const found = await findInRoot(root, path)
  if (found !== undefined) {
    if ((await stat(found)).isDirectory()) return found
    throw new SwarmError('invalid-argument', `cannot copy to non-directory: ${path}`)
  }
  const folder = join(await makeFolder(root, dirname(path), { owner }), basename(path))
  await mkdir(folder).catch((error: unknown) => {
    // The name exists but was not found, so it is a link that leads nowhere or in a circle.
    throw systemCodeOf(error) === 'EEXIST' ? newDanglingLink(path) : toRefusal(error, path)
  })
  await chmod(folder, 0o755)
  await chown(folder, owner.uid, owner.gid)
  return folder
}

async function copyOne(
  from: string,
  to: string,
  target: CopyTarget,
  tools: CopyTools,
): Promise<void> {
  const { owner, mode, isOfImage } = target
  const { mode: ownMode, atimeMs, mtimeMs, uid, gid } = await stat(from)
  if ((await lstat(to).catch(() => undefined))?.isDirectory() === true)
    throw new SwarmError(
      'invalid-argument',
      `cannot replace the folder ${basename(to)} with a file`,
    )
  await rm(to, { force: true })
  // Use `tar` to copy an executable that comes from another image. A plain copy would lose the
  // executable's file capabilities.
  if (isOfImage === true && (ownMode & EXECUTABLE) !== 0) {
    const part = await mkdtemp(join(dirname(to), '.copy-'))
    try {
      await copyEntries(dirname(from), part, { ...target, name: basename(from) }, tools)
      await rename(join(part, basename(from)), to)
    } finally {
      await rm(part, { recursive: true, force: true })
    }
    return
  }
  await copyFile(from, to)
  await chown(to, owner?.uid ?? uid, owner?.gid ?? gid)
  await chmod(to, mode === undefined ? ownMode & 0o7777 : Number.parseInt(mode, 8))
  await lutimes(to, atimeMs / 1_000, mtimeMs / 1_000)
}

async function copyFolder(
  from: string,
  to: string,
  target: CopyTarget,
  tools: CopyTools,
): Promise<void> {
  if ((await readdir(from)).length > 0) await copyEntries(from, to, { ...target, name: '' }, tools)
}

/**
 * Copies the entry `name` from the folder `from`, or all entries if `name` is empty. It uses `tar`,
 * which preserves symlinks, hard links and file capabilities. If the destination is a symlink,
 * `tar` replaces it instead of following it.
 */
async function copyEntries(
  from: string,
  to: string,
  { owner, mode, name }: Pick<CopyTarget, 'owner' | 'mode'> & { readonly name: string },
  { host, folder }: CopyTools,
): Promise<void> {
  const attributes = '--xattrs --xattrs-include=security.capability'
  const script = `
set -e
cd "$1"
if [ -n "$7" ]; then printf '%s\\0' "./$7"; else find . -mindepth 1 -maxdepth 1 -print0; fi |
  tar --create --file="$3" --format=pax --null --verbatim-files-from --files-from=- ${attributes} \\
    --numeric-owner \${4:+--owner="$4"} \${5:+--group="$5"} \${6:+--mode="$6"} \\
    --warning=no-file-ignored
tar --extract --file="$3" --directory="$2" --same-owner --same-permissions --numeric-owner ${attributes}`
  const place = join(folder, `copy-${randomUUID()}.tar`)
  try {
    const ids = owner === undefined ? ['', ''] : [String(owner.uid), String(owner.gid)]
    const command = ['sh', '-c', script, 'sh', from, to, place, ...ids, mode ?? '', name]
    const { exitCode, stderr } = await host.run(command, { timeoutMs: FILES_MS })
    if (exitCode === 0) return
    throw new SwarmError('invalid-argument', `files could not be copied: ${stderr.trim()}`)
  } finally {
    await rm(place, { force: true })
  }
}

/**
 * Unpacks the file `source` into a folder in the image. Returns false if `tar` cannot read the
 * file, for example because it is a compressed file that holds no archive.
 */
async function addArchive(
  root: string,
  path: string,
  source: Source,
  target: CopyTarget,
  tools: CopyTools,
): Promise<boolean> {
  const { host } = tools
  const test = await host.run(['tar', '--list', `--file=${source.path}`], { timeoutMs: FILES_MS })
  if (test.exitCode !== 0) return false
  // The `tar` program extracts faster than our `unpack` function, but it could follow an existing
  // symlink out of the image's folder. So use `tar` only if the image is still empty.
  const isEmpty = (await readdir(root)).length === 0
  const folder = await makeFolder(root, path, target)
  if (isEmpty) {
    const options = ['--same-owner', '--same-permissions', '--numeric-owner', '--xattrs']
    const { exitCode, stderr } = await host.run(
      [
        ...['tar', '--extract', `--file=${source.path}`, `--directory=${folder}`, ...options],
        '--xattrs-include=security.capability',
      ],
      { timeoutMs: FILES_MS },
    )
    if (exitCode === 0) return true
    throw new SwarmError('invalid-argument', `${source.name}: ${stderr.trim()}`)
  }
  const plain = join(tools.folder, `plain-${randomUUID()}.tar`)
  try {
    const { signal } = new AbortController()
    const isPacked = await decompress(source.path, plain, { host, signal })
    await unpack(root, path, createReadStream(isPacked ? plain : source.path))
    return true
  } finally {
    await rm(plain, { force: true })
  }
}

/** Returns the paths in `root` that match a pattern, in alphabetical order. */
async function listMatches(root: string, pattern: string): Promise<readonly string[]> {
  const depth = pattern.split('/').length
  const found: string[] = []
  const visit = async (folder: string, level: number): Promise<void> => {
    const parts = pattern.split('/').slice(0, level).join('/')
    // Read a few entries at a time, so that matching a large folder does not block the thread.
    for await (const entry of await opendir(join(root, folder), { bufferSize: 8 })) {
      const path = folder === '' ? entry.name : `${folder}/${entry.name}`
      if (!matchesPattern(parts, path)) continue
      if (level === depth) found.push(path)
      else if (entry.isDirectory()) await visit(path, level + 1)
    }
  }
  await visit('', 1)
  return found.toSorted()
}

async function addToHash(
  hash: ReturnType<typeof createHash>,
  path: string,
  name: string,
): Promise<void> {
  // The calls for a small file block, so other work gets a turn before each file.
  await setImmediate()
  const info = lstatSync(path)
  const kind = info.isDirectory() ? 'd' : info.isSymbolicLink() ? 'l' : 'f'
  hash.update(`${kind}\0${name}\0${info.mode & 0o7777}\0${kind === 'f' ? info.size : 0}\0`)
  if (kind === 'l') hash.update(await readlink(path))
  else if (kind === 'd')
    for (const child of (await readdir(path)).toSorted())
      await addToHash(hash, join(path, child), `${name}/${child}`)
  else if (info.isFile() && info.size <= SMALL_FILE_BYTES) hash.update(readFileSync(path))
  else if (info.isFile()) for await (const chunk of createReadStream(path)) hash.update(chunk)
}

/**
 * Stores the text of a here-document or a downloaded file, so that it can be copied into an image.
 */
export async function newSource(
  folder: string,
  name: string,
  content: string | AsyncIterable<Uint8Array>,
  mode: number,
): Promise<Source> {
  const path = join(folder, name)
  if (typeof content === 'string') await writeFile(path, content)
  else await pipeline(content, createWriteStream(path))
  await chmod(path, mode)
  return { path, name, kind: 'file' }
}
