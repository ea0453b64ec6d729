/**
 * `task cp` copies files between this machine and a task's container. As in Docker, if the target
 * is an existing folder, the copy is placed inside it. Otherwise the copy takes the target's name.
 * By default, files copied into the container are owned by root, and files copied out are owned by
 * the local user. Archives from a container are untrusted: their links are not followed, and
 * devices are not created.
 */

import type { Stats } from 'node:fs'
import { constants, existsSync } from 'node:fs'
import {
  chmod,
  copyFile,
  type FileHandle,
  lchown,
  link,
  lstat,
  mkdir,
  open,
  readdir,
  readlink,
  stat,
  symlink,
  unlink,
} from 'node:fs/promises'
import { basename, dirname, join, posix, resolve } from 'node:path'
import { isWindowsAbsolute } from '../../lib/compose/host-path.ts'
import { isCode, SwarmError } from '../../lib/errors.ts'
import { HardLinks } from '../../lib/io/hard-links.ts'
import { readTar, type TarEntry, type TarWriter, writeTar } from '../../lib/io/tar.ts'
import type { Client } from '../client.ts'
import type { Invocation } from '../command.ts'
import { IS_WINDOWS, permissionsOf, withSlashes } from '../local-files.ts'
import { usageError } from '../usage-error.ts'
import { explainBreak } from './download.ts'
import { findContainer } from './relay-stdio.ts'

type CopyLocation = { readonly task: string | undefined; readonly path: string }

const ROOT = { uid: 0, gid: 0 }
const CHUNK_BYTES = 65_536
const { O_CREAT, O_EXCL, O_NOFOLLOW, O_WRONLY } = constants

export async function copy({ args, flags, world, client }: Invocation): Promise<void> {
  const [from, to] = [parseLocation(args[0] ?? ''), parseLocation(args[1] ?? '')]
  if ((from.task === undefined) === (to.task === undefined))
    throw usageError('one side must be TASK:PATH or CONTAINER:PATH, and the other a local path')
  const isOwnerKept = flags.has('archive')
  if (from.task !== undefined) {
    const container = encodeURIComponent(await findContainer(client, from.task))
    const query = { path: from.path, links: '1' }
    const received = explainBreak((onBegin) =>
      client.stream(`/containers/${container}/archive`, { query, onBegin }),
    )
    if (to.path === '-') for await (const data of received) await world.writeBytes('stdout', data)
    else {
      const isMerged = isContents(from.path)
      await unpackLocal(received, { path: to.path, isContents: isMerged, isOwnerKept })
    }
    return
  }
  const container = encodeURIComponent(await findContainer(client, to.task ?? ''))
  const target = `/containers/${container}/archive`
  if (from.path === '-') {
    await client.upload(target, { query: { path: to.path } }, world.stdin)
    return
  }
  const isFolder = (await statLocal(from.path)).isDirectory()
  const into = await findTarget(client, target, to.path)
  const name = into.name ?? (isContents(from.path) ? '' : basename(resolve(from.path)))
  if (into.isFolderWanted && !isFolder)
    throw new SwarmError('not-found', `${to.path}: there is no such folder in the container`)
  await client.upload(
    target,
    { query: { path: into.folder } },
    packLocal(from.path, { name, isOwnerKept, links: new HardLinks() }),
  )
}

/** Parses the source or target of a copy: `web.1:/etc/hosts`, `./file` or `-`. */
function parseLocation(text: string): CopyLocation {
  const [, task, path] = /^([^/:]+):(.*)$/s.exec(text) ?? []
  if (task === undefined || text.startsWith('.') || (IS_WINDOWS && isWindowsAbsolute(text)))
    return { task: undefined, path: withSlashes(text) }
  if (path === undefined || path === '')
    throw usageError(`"${text}" does not specify a path in the container`)
  return { task, path }
}

/** Whether the path refers to a folder's contents rather than the folder itself. */
function isContents(path: string): boolean {
  return /(^|\/)\.$/.test(path)
}

type Target = {
  readonly folder: string
  /** The new name of the copied file or folder. Undefined if it keeps its name. */
  readonly name: string | undefined
  readonly isFolderWanted: boolean
}

/**
 * Finds the destination in the container. If `path` is an existing folder, the copy goes inside it.
 * Otherwise, `path` gives the copy's parent folder and name.
 */
async function findTarget(client: Client, target: string, path: string): Promise<Target> {
  const folder = path.endsWith('/') ? path : `${path}/`
  try {
    if (await client.exists(target, { path: `${folder}.` }))
      return { folder, name: undefined, isFolderWanted: false }
  } catch (error) {
    // The daemon returns this error code if the path is a file rather than a folder.
    if (!isCode(error, 'invalid-argument')) throw error
  }
  return {
    folder: posix.dirname(posix.resolve('/', path)),
    name: posix.basename(posix.resolve('/', path)),
    isFolderWanted: path.endsWith('/'),
  }
}

async function statLocal(path: string): Promise<Stats> {
  try {
    return await stat(path)
  } catch (cause) {
    throw new SwarmError('not-found', `${path}: no such file or directory`, { cause })
  }
}

type PackOptions = {
  readonly name: string
  readonly isOwnerKept: boolean
  readonly links: HardLinks
}

function packLocal(path: string, packing: PackOptions): AsyncGenerator<Uint8Array> {
  return writeTar((writer) => packEntry(path, packing, writer))
}

async function packEntry(path: string, packing: PackOptions, writer: TarWriter): Promise<void> {
  const { name, isOwnerKept, links } = packing
  const found = await lstat(path)
  const { uid, gid } = isOwnerKept ? found : ROOT
  const common = {
    name,
    mode: permissionsOf(found),
    uid,
    gid,
    modifiedMs: Math.max(0, Math.floor(found.mtimeMs)),
    sizeBytes: 0,
    target: '',
  }
  const earlier = found.nlink > 1 ? links.add(name, await lstat(path, { bigint: true })) : undefined
  if (earlier !== undefined) await writer.add({ ...common, kind: 'same', target: earlier })
  else if (found.isSymbolicLink())
    await writer.add({ ...common, kind: 'link', target: await readlink(path) })
  else if (found.isDirectory()) {
    if (name !== '') await writer.add({ ...common, kind: 'folder' })
    for (const child of await readdir(path)) {
      const inner = name === '' ? child : `${name}/${child}`
      await packEntry(join(path, child), { ...packing, name: inner }, writer)
    }
  } else if (found.isFile())
    await writer.add(
      { ...common, kind: 'file', sizeBytes: found.size },
      readLocalFile(path, found.size),
    )
  else throw new SwarmError('invalid-argument', `${path}: devices and pipes are not copied`)
}

async function* readLocalFile(path: string, sizeBytes: number): AsyncGenerator<Uint8Array> {
  await using file = await open(path)
  for (let left = sizeBytes; left > 0;) {
    const chunk = new Uint8Array(Math.min(CHUNK_BYTES, left))
    const { bytesRead } = await file.read(chunk, 0, chunk.length)
    if (bytesRead === 0)
      throw new SwarmError('aborted', `${path} was truncated while it was being copied`)
    yield chunk.subarray(0, bytesRead)
    left -= bytesRead
  }
}

/**
 * Extracts an archive to this machine. The archive contains a single file or folder. If `path` is
 * an existing folder, the item is placed inside it. Otherwise the item is saved as `path`.
 */
async function unpackLocal(
  chunks: AsyncIterable<Uint8Array>,
  {
    path,
    isContents: isMerged,
    isOwnerKept,
  }: { readonly path: string; readonly isContents: boolean; readonly isOwnerKept: boolean },
): Promise<void> {
  const isFolder = await stat(path).then(
    (found) => found.isDirectory(),
    () => false,
  )
  // The first entry is the item itself. It has no name if it is `/` or `.`.
  let isNamed: boolean | undefined
  const place = (name: string): readonly string[] => {
    const names = name.split('/').filter((part) => part !== '' && part !== '.')
    if (names.includes('..') || (IS_WINDOWS && /[\\:]/.test(name)))
      throw new SwarmError('data-loss', `the archive has a path outside the destination: ${name}`)
    isNamed ??= names.length > 0
    return isNamed && (isMerged || !isFolder) ? names.slice(1) : names
  }
  // A hard link may lead only to a file that this archive has brought.
  const files = new Set<string>()
  const base = resolve(path)
  if (!isFolder) await statLocal(dirname(base))
  for await (const { entry, data } of readTar(chunks)) {
    const names = place(entry.name)
    const made = join(base, ...names)
    // If the user asked to preserve ownership, apply the archive's owners to new files and folders.
    // Existing folders keep their current owner.
    const isGiven = isOwnerKept && !(entry.kind === 'folder' && existsSync(made))
    const file = await createLocalEntry(base, names, entry)
    files.delete(made)
    if (entry.kind === 'same') {
      const earlier = join(base, ...place(entry.target))
      if (!files.has(earlier))
        throw new SwarmError(
          'data-loss',
          `the archive has a hard link to a file that it does not contain: ${entry.target}`,
        )
      // Some file systems have no hard links.
      await link(earlier, made).catch(() => copyFile(earlier, made, constants.COPYFILE_EXCL))
    }
    if (isGiven) await setOwner(made, entry)
    if (file === undefined) continue
    files.add(made)
    try {
      for await (const piece of data) await file.appendFile(piece)
    } finally {
      await file.close()
    }
  }
}

async function setOwner(path: string, { uid, gid }: TarEntry): Promise<void> {
  try {
    await lchown(path, uid, gid)
  } catch (cause) {
    const message = `cannot change the owner of ${path} to ${uid}:${gid}: run as root, or leave out --archive`
    throw new SwarmError('permission-denied', message, { cause })
  }
}

/**
 * Creates an archive entry (a file, folder or link) under the local folder `base`. For a file, it
 * returns an open handle for writing the data.
 */
async function createLocalEntry(
  base: string,
  names: readonly string[],
  { kind, mode, target, name }: TarEntry,
): Promise<FileHandle | undefined> {
  const path = join(base, ...names)
  // Refuse paths that go through a symlink under `base`, because the untrusted archive may have
  // created a link that points anywhere.
  for (let depth = 1; depth < names.length; depth++) {
    const parent = join(base, ...names.slice(0, depth))
    if (!(await lstat(parent)).isDirectory())
      throw new SwarmError(
        'failed-precondition',
        `${parent} is not a folder: refusing to write through it`,
      )
  }
  const there = await lstat(path).catch(() => undefined)
  if (kind === 'folder') {
    if (there === undefined) await mkdir(path)
    else if (!there.isDirectory() && names.length > 0)
      throw new SwarmError('failed-precondition', `${path} is not a folder`)
    if (there === undefined) await chmod(path, (mode & 0o777) | 0o700)
    return undefined
  }
  if (there?.isDirectory())
    throw new SwarmError(
      'failed-precondition',
      `${path} is a folder: cannot overwrite it with "${name}"`,
    )
  if (there !== undefined) await unlink(path)
  if (kind === 'link') await symlink(target, path)
  if (kind !== 'file') return undefined
  return open(path, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW, mode & 0o777)
}
