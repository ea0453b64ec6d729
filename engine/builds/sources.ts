/**
 * Selects the files that COPY, ADD and mounts take from a build context or an image.
 * `source-digests.ts` computes their cache keys, and `copy.ts` copies them.
 */
import { randomUUID } from 'node:crypto'
import type { Dirent } from 'node:fs'
import { chmod, opendir, stat, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { setTimeout as delay, setImmediate } from 'node:timers/promises'
import { matchesPattern } from '../../lib/docker/name-pattern.ts'
import { type IgnoreRules, parseFlagRules } from '../../lib/dockerfile/ignore.ts'
import { joinPath } from '../../lib/dockerfile/settings.ts'
import { refusal, type SwarmError } from '../../lib/errors.ts'
import { findInRoot } from '../containerd/rootfs.ts'
import type { BuildImage } from '../runtime/image-building.ts'
import type { Files } from './client-files.ts'
import { CAPABILITY_FLAGS } from './context.ts'
import { FileCount } from './file-count.ts'

/** An instruction takes its files from this source. An empty stage has no image. */
export type Origin =
  | { readonly kind: 'files'; readonly files: Files }
  | { readonly kind: 'image'; readonly image: BuildImage | undefined }

export type Source = {
  /** The path of the file or folder on this node, with all symbolic links resolved. */
  readonly path: string
  /** The file name to use if the destination is a folder. */
  readonly name: string
  /** An `archive` is a file that is unpacked if its content allows it. */
  readonly kind: 'file' | 'folder' | 'archive'
  /** The selected contents of a folder. Each folder comes before its own contents. */
  readonly entries: readonly Entry[]
}

export type Entry = {
  /** The path below the source, with one character for each byte. A name need not be UTF-8. */
  readonly name: string
  /** A `parent` is a folder that is only needed because something in it is selected. */
  readonly kind: 'file' | 'link' | 'folder' | 'parent'
}

export type Selection = {
  /** The instruction and its `--from`, for messages. */
  readonly name: string
  readonly from?: string
  readonly unpacks?: boolean
  readonly keepsParents?: boolean
  readonly excluded?: IgnoreRules
}

/** Limits a folder to the contents that match the pattern of `COPY --parents`. */
type Inclusion = {
  readonly matches: (path: string) => boolean
  readonly mayContain: (folder: string) => boolean
}

const WILDCARD = /[*?[]/
/** A match that takes longer is followed by a pause, which is this many times as long. */
const SLOW_MATCH = { ms: 2, pauseFactor: 4 } as const

/** Returns the files and folders in `root` that match a source path or pattern. */
export async function findSources(
  root: string,
  given: string,
  selection: Selection,
  count: FileCount = new FileCount(selection.name),
): Promise<readonly Source[]> {
  const { unpacks, keepsParents, excluded } = selection
  const [base, kept] = keepsParents ? splitParents(given) : [joinPath('/', given), '']
  const hasPattern = WILDCARD.test(base)
  const included = kept === '' ? undefined : newInclusion(kept)
  const sources: Source[] = []
  for (const each of hasPattern ? await listMatches(root, base, count) : [base]) {
    const path = await findInRoot(root, each)
    if (path === undefined) throw newMissing(each, selection)
    const name = basename(each)
    const info = await stat(path)
    if (info.isDirectory()) {
      const entries = await listEntries(path, count, included, excluded)
      if (included && entries.length === 0 && !WILDCARD.test(given) && !excluded?.excludes(kept))
        throw newMissing(join(base, kept), selection)
      sources.push({ path, name, kind: 'folder', entries })
    } else if (!info.isFile())
      // Refuse special files, because reading a device or a pipe might block forever.
      throw refusal(`${selection.name} failed: ${each.slice(1)} is not a file or folder`)
    else if (!hasPattern || !(included || excluded?.excludes(name)))
      sources.push({ path, name, kind: unpacks ? 'archive' : 'file', entries: [] })
  }
  return sources
}

/** Returns the path of an entry in a folder on this node. */
export function pathOf(folder: string, name: Entry['name']): Buffer {
  return Buffer.concat([Buffer.from(`${folder}/`), Buffer.from(name, 'latin1')])
}

/** Returns an entry's name as text. */
export function decodeName(name: Entry['name']): string {
  return Buffer.from(name, 'latin1').toString()
}

/** Returns a path in the form of an entry's name. */
export function encodeName(path: string): Entry['name'] {
  return Buffer.from(path).toString('latin1')
}

/** Writes a list of entries into `folder`, and returns the `tar` command that packs them. */
export async function newPackCommand(
  root: string,
  names: readonly string[],
  folder: string,
): Promise<readonly string[]> {
  const list = join(folder, randomUUID())
  await writeFile(list, names.map((name) => `./${name}\0`).join(''), 'latin1')
  return [
    ...[
      'tar',
      '--create',
      '--format=pax',
      '--numeric-owner',
      '--no-unquote',
      `--directory=${root}`,
    ],
    ...[...CAPABILITY_FLAGS, '--no-recursion', '--null'],
    ...['--verbatim-files-from', `--files-from=${list}`],
  ]
}

/** Stores the text of a here-document or a download in `folder`. */
export async function newSource(
  folder: string,
  name: string,
  content: string | AsyncIterable<Uint8Array>,
  mode: number,
): Promise<Source> {
  const path = join(folder, randomUUID())
  await writeFile(path, content)
  await chmod(path, mode)
  return { path, name, kind: 'file', entries: [] }
}

function newMissing(path: string, { name, from }: Selection): SwarmError {
  const place = from || 'build context or excluded by .dockerignore'
  return refusal(
    `${name} failed: file not found in ${place}: stat ${path.slice(1)}: file does not exist`,
  )
}

/** Splits a source of `COPY --parents` at `/./`. Only the folders after that point are kept. */
function splitParents(given: string): readonly [base: string, kept: string] {
  const at = Math.max(0, given.indexOf('/./'))
  return [joinPath('/', given.slice(0, at)), joinPath('/', given.slice(at)).slice(1)]
}

function newInclusion(pattern: string): Inclusion {
  const parts = pattern.split('/')
  const open = parts.findIndex((part) => part.includes('**'))
  const fixed = open < 0 ? parts : parts.slice(0, open)
  return {
    matches: parseFlagRules([pattern.replace(/^!/, '\\!')], '--parents').excludes,
    mayContain: (folder) =>
      folder.split('/').every((name, at) => matchesPattern(fixed[at] ?? '*', name)),
  }
}

/** Returns the selected contents of a folder. Each folder comes right before its own contents. */
export async function listEntries(
  root: string,
  count: FileCount,
  included?: Inclusion,
  excluded?: IgnoreRules,
): Promise<readonly Entry[]> {
  const entries: Entry[] = []
  const visit = async (prefix: string): Promise<void> => {
    const children: Entry[] = []
    for await (const child of await opendir(pathOf(root, prefix), { encoding: 'latin1' })) {
      const name = prefix + child.name
      const kind = await matchInTurn(() => select(decodeName(name), child))
      if (kind === undefined) continue
      count.add(name.length)
      children.push({ name, kind })
    }
    for (const child of children.sort((a, b) => (a.name < b.name ? -1 : 1))) {
      const length = entries.push(child)
      if (child.kind === 'folder' || child.kind === 'parent') await visit(`${child.name}/`)
      if (child.kind === 'parent' && entries.length === length) entries.pop()
    }
  }
  const select = (path: string, child: Dirent): Entry['kind'] | undefined => {
    const isExcluded = excluded?.excludes(path) ?? false
    if (!isExcluded && (included?.matches(path) ?? true)) {
      if (child.isSocket()) return undefined
      return child.isDirectory() ? 'folder' : child.isSymbolicLink() ? 'link' : 'file'
    }
    if (!child.isDirectory()) return undefined
    const isNeeded = isExcluded ? excluded?.mayInclude(path) : included?.mayContain(path)
    return isNeeded ? 'parent' : undefined
  }
  await visit('')
  return entries
}

/** Matching blocks the thread, so other work gets a turn after each file. */
async function matchInTurn<T>(match: () => T): Promise<T> {
  const sinceMs = performance.now()
  const result = match()
  const tookMs = performance.now() - sinceMs
  await (tookMs > SLOW_MATCH.ms ? delay(SLOW_MATCH.pauseFactor * tookMs) : setImmediate())
  return result
}

/**
 * Returns the paths in `root` that match an absolute pattern, in alphabetical order. Links are
 * followed only before the first wildcard.
 */
async function listMatches(
  root: string,
  pattern: string,
  count: FileCount,
): Promise<readonly string[]> {
  const parts = pattern.split('/')
  const first = parts.findIndex((part) => WILDCARD.test(part))
  const start = parts.slice(0, first).join('/')
  const base = await findInRoot(root, `${start}/`)
  if (base === undefined) return []
  const found: string[] = []
  const visit = async (folder: string, level: number): Promise<void> => {
    for await (const entry of await opendir(join(base, folder))) {
      const path = `${folder}/${entry.name}`
      if (!(await matchInTurn(() => matchesPattern(parts[level] ?? '', entry.name)))) continue
      count.add(path.length)
      if (level === parts.length - 1) found.push(start + path)
      else if (entry.isDirectory()) await visit(path, level + 1)
    }
  }
  await visit('', first)
  return found.toSorted()
}
