/**
 * Packs the build context (the folder that an image is built from) into a tar archive. Files that
 * `.dockerignore` excludes are left out, except for the Dockerfile, which the daemon always needs.
 */
import type { Hash } from 'node:crypto'
import {
  createReadStream,
  existsSync,
  lstatSync,
  readFileSync,
  realpathSync,
  statSync,
} from 'node:fs'
import { readdir, readlink } from 'node:fs/promises'
import { join, relative } from 'node:path'
import { type IgnoreRules, parseIgnoreRules } from '../../lib/dockerfile/ignore.ts'
import { joinPieces, type TarEntry, type TarWriter, writeTar } from '../../lib/io/tar.ts'
import { permissionsOf, withSlashes } from '../local-files.ts'
import { readText } from '../text/read-text.ts'

export type ExtraFile = { readonly name: string; readonly text: string }

export type ContextFiles = {
  /** The path of the Dockerfile in the archive. */
  readonly dockerfile: string
  /**
   * An extra file from outside the build context, such as a Dockerfile, to include in the archive.
   * The daemon can read this file, but does not copy it into the image.
   */
  readonly extra?: ExtraFile
  /** The text of a file such as `Dockerfile.dockerignore`, which replaces `.dockerignore`. */
  readonly ownRules?: string | undefined
}

/** Returns the path of a Dockerfile if it exists. The default name can also be in lower case. */
export function findDockerfile(path: string): string | undefined {
  return [path, path.replace(/(?<=^|\/)Dockerfile$/, 'dockerfile')].find(
    (each) => existsSync(each) && !statSync(each).isDirectory(),
  )
}

/**
 * Returns the name under which the build context archive holds the Dockerfile. `source` is the
 * Dockerfile's path or text.
 */
export function locateDockerfile(
  folder: string,
  source: { readonly path: string } | { readonly text: string },
): ContextFiles {
  const ownRules = 'path' in source ? findText(`${source.path}.dockerignore`) : undefined
  if ('path' in source && isInside(folder, source.path))
    return { dockerfile: withSlashes(relative(folder, source.path)), ownRules }
  // A Dockerfile from outside the build context is added to the archive under an unused name. The
  // name must be the same in every build, because a new name would invalidate the build cache.
  let name = '.dockerfile.outside'
  while (existsSync(join(folder, name))) name += '.1'
  const text = 'text' in source ? source.text : readText(source.path, source.path)
  return { dockerfile: name, extra: { name, text }, ownRules }
}

/** Whether a file is in the folder, and no link leads to it. The target of a link may not be sent. */
function isInside(folder: string, path: string): boolean {
  const name = withSlashes(relative(folder, path))
  return !name.startsWith('../') && realpathSync(path) === join(realpathSync(folder), name)
}

function findText(path: string): string | undefined {
  return existsSync(path) ? readText(path, path) : undefined
}

/** Returns the build context as a tar stream. */
export function packContext(folder: string, files: ContextFiles): AsyncGenerator<Uint8Array> {
  return joinPieces(writeTar((writer) => addFiles(writer, folder, files)))
}

/** Feeds the files of the build context into a hash, ignoring their modification times. */
export function hashContext(hash: Hash, folder: string, files: ContextFiles): Promise<void> {
  const add: TarWriter['add'] = async ({ modifiedMs: _modifiedMs, ...entry }, data = []) => {
    hash.update(JSON.stringify(entry))
    for await (const piece of data) hash.update(piece)
  }
  return addFiles({ add }, folder, files)
}

async function addFiles(
  writer: TarWriter,
  folder: string,
  { dockerfile, extra, ownRules }: ContextFiles,
): Promise<void> {
  const name = ownRules === undefined ? '.dockerignore' : `${dockerfile}.dockerignore`
  const ignored = ownRules ?? findText(join(folder, name))
  const needed = [dockerfile, name]
  const selection = { folder, rules: parseIgnoreRules(ignored ?? ''), needed }
  if (extra === undefined) return packFolder(writer, { ...selection, omitted: '' }, '')
  const lines = [ignored ?? name, extra.name, ownRules === undefined ? '' : name]
  await addText(writer, { name, text: lines.join('\n') })
  await packFolder(writer, { ...selection, omitted: name }, '')
  await addText(writer, extra)
}

async function addText(writer: TarWriter, { name, text }: ExtraFile): Promise<void> {
  const data = Buffer.from(text)
  const entry = { ...ENTRY_DEFAULTS, name, sizeBytes: data.length, modifiedMs: 0 }
  await writer.add({ ...entry, kind: 'file', mode: 0o644 }, [data])
}

type Selection = {
  readonly folder: string
  readonly rules: IgnoreRules
  /** Files that are sent even if `.dockerignore` excludes them. */
  readonly needed: readonly string[]
  /** The name of a file to leave out of the archive, or an empty string. */
  readonly omitted: string
}

/**
 * All files in the archive are owned by root, which is also the default owner of files in an image.
 */
const ENTRY_DEFAULTS = { uid: 0, gid: 0, target: '', sizeBytes: 0 }

/** Files up to this size are read in one call, which costs far less than a stream. */
const SMALL_FILE_BYTES = 65_536

/** Returns a writer that adds an ignored folder before the first file that is included from it. */
function withParent(writer: TarWriter, parent: TarEntry): TarWriter {
  let isAdded = false
  return {
    add: async (entry, data) => {
      if (!isAdded) await writer.add(parent)
      isAdded = true
      await writer.add(entry, data)
    },
  }
}

async function packFolder(writer: TarWriter, selection: Selection, folder: string): Promise<void> {
  const { rules, needed, omitted } = selection
  for (const child of (await readdir(join(selection.folder, folder))).toSorted()) {
    const name = folder === '' ? child : `${folder}/${child}`
    if (name === omitted) continue
    const path = join(selection.folder, name)
    const isOut = rules.excludes(name) && !needed.includes(name)
    const stat = lstatSync(path)
    const common = {
      ...ENTRY_DEFAULTS,
      name,
      mode: permissionsOf(stat),
      modifiedMs: Math.floor(stat.mtimeMs),
    }
    if (stat.isDirectory()) {
      if (!isOut) await writer.add({ ...common, kind: 'folder' })
      const isNeeded = needed.some((each) => each.startsWith(`${name}/`))
      if (!isOut) await packFolder(writer, selection, name)
      else if (isNeeded || rules.mayInclude(name))
        await packFolder(withParent(writer, { ...common, kind: 'folder' }), selection, name)
    } else if (isOut) continue
    else if (stat.isSymbolicLink())
      await writer.add({ ...common, kind: 'link', target: await readlink(path) })
    else if (stat.isFile()) {
      const { size } = stat
      // Read no more than the size in the tar header, because the file may grow while it is being
      // sent.
      const data =
        size <= SMALL_FILE_BYTES
          ? [readFileSync(path).subarray(0, size)]
          : createReadStream(path, { end: size - 1 })
      await writer.add({ ...common, kind: 'file', sizeBytes: size }, data)
    }
  }
}
