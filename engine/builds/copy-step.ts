/** Prepares COPY and ADD instructions by resolving their flags, sources and build cache key. */
import { hash } from 'node:crypto'
import { utimes } from 'node:fs/promises'
import { type Instruction, parseArray } from '../../lib/dockerfile/parse.ts'
import { type Expansion, expandText, expandWord, splitWords } from '../../lib/dockerfile/words.ts'
import { refusal } from '../../lib/errors.ts'
import { readFileInRoot } from '../containerd/rootfs.ts'
import { resolveUser } from '../containerd/spec/user.ts'
import { openDownload } from '../images/registry/download.ts'
import type { BuildImage, ImageBuild, StepFiles } from '../runtime/image-building.ts'
import type { Files } from './client-files.ts'
import type { Context, HostPrograms } from './context.ts'
import {
  copySources,
  digestSources,
  findSources,
  isFolderPath,
  newSource,
  type Owner,
  ROOT,
  type Source,
} from './copy.ts'
import type { BuildRequest } from './local-builds.ts'

/** The source of a COPY or ADD instruction's files, such as the build context or an image. */
export type Origin =
  | { readonly kind: 'files'; readonly files: Files }
  | { readonly kind: 'image'; readonly image: BuildImage }

export type CopyParts = {
  readonly request: Pick<BuildRequest, 'buildx'>
  readonly instruction: Instruction
  readonly expansion: Expansion
  /** The directory in the image that relative paths are resolved against. */
  readonly directory: string
  readonly context: Context
  readonly images: ImageBuild
  readonly host: HostPrograms
  readonly signal: AbortSignal
  /**
   * Resolves the `--from` flag to a source of files. Without the flag, the source is the build
   * context.
   */
  readonly findOrigin: (from: string | undefined) => Promise<Origin>
}

export type PlannedCopy = {
  /**
   * The text of the instruction as it appears in the image's history. It contains a digest in place
   * of the source files.
   */
  readonly note: string
  readonly files: StepFiles
}

const FLAGS = ['chown', 'chmod', 'link']
/** Matches strings that are not valid as a file's base name. */
const NO_NAME = /^\.{0,2}$|[/\0]/

export async function planCopy(parts: CopyParts): Promise<PlannedCopy> {
  const { instruction, expansion, directory, images } = parts
  const { name, text, line } = instruction
  const words = parseArray(text) ?? splitWords(text, expansion.escapeChar)
  const given = words.map((word) => expandWord(word, expansion))
  const path = given.at(-1) ?? ''
  if (given.length < 2)
    throw refusal(`dockerfile parse error line ${line}: ${name} requires at least two arguments`)
  const flags = readFlags(instruction, expansion)
  const mode = flags.get('chmod')
  if (mode !== undefined && !/^[0-7]{1,4}$/.test(mode))
    throw refusal(
      `invalid chmod parameter: '${mode}'. it should be octal string and between 0 and 07777`,
    )
  const origin = await parts.findOrigin(flags.get('from'))
  const isOfImage = origin.kind === 'image'
  const folder = await parts.context.newFolder()
  const owner = flags.get('chown') ?? ''
  const copy = async (sources: readonly Source[], root: string): Promise<void> => {
    // Without `--chown`, files from another image keep their owner, and files from the build
    // context are owned by root.
    const pair = owner.includes(':') ? owner : `${owner}:${owner}`
    const known = owner !== '' ? await findOwner(root, pair) : isOfImage ? undefined : ROOT
    const target = { path, directory, mode, owner: known, isOfImage }
    await copySources(root, sources, target, { host: parts.host, folder })
  }
  const note = (digest: string): string => {
    const shown = [...flags].map(([key, value]) => `--${key}=${value} `).join('')
    return `${name} ${shown}${digest} in ${path} `
  }
  const find = (root: string): Promise<readonly Source[]> =>
    listSources(parts, { given, root, folder })
  if (origin.kind === 'files') {
    const paths = given.slice(0, -1).filter((each) => !/^(?:<<|https?:\/\/)/.test(each))
    const sources = await find(await origin.files.fetch(paths))
    const change = (root: string): Promise<void> => copy(sources, root)
    return { note: note(await digestSources(sources)), files: { kind: 'change', change } }
  }
  // Images are immutable, so the cache key needs only the source image's ID and no digest of its
  // files.
  const { image } = origin
  const digest = hash('sha256', JSON.stringify([image.id, given]))
  const change = (root: string): Promise<void> =>
    images.withImageRoot(image, async (source) => copy(await find(source), root))
  return { note: note(`file:${digest}`), files: { kind: 'change', change } }
}

function readFlags({ name, flags }: Instruction, expansion: Expansion): Map<string, string> {
  const known = name === 'COPY' ? ['from', ...FLAGS] : FLAGS
  const values = new Map<string, string>()
  for (const { name: flag, value = '' } of flags) {
    if (!known.includes(flag)) throw refusal(`${name} --${flag} is not supported yet`)
    // Ignore the `--link` flag of COPY and ADD. The flag asks for a layer that is independent of
    // earlier layers. This builder always creates such layers.
    if (flag !== 'link') values.set(flag, expandWord(value, expansion))
  }
  return values
}

async function listSources(
  { instruction, expansion, signal, request }: CopyParts,
  place: { readonly given: readonly string[]; readonly root: string; readonly folder: string },
): Promise<readonly Source[]> {
  const { name, documents } = instruction
  const { given, root, folder } = place
  const target = given.at(-1) ?? ''
  const sources: Source[] = []
  for (const each of given.slice(0, -1)) {
    const document = documents.find(({ name: mark }) => each.replace(/^<<-?/, '') === mark)
    if (document !== undefined) {
      const { content, isExpanded } = document
      const text = isExpanded ? expandText(content, expansion) : content
      sources.push(await newSource(folder, document.name, text, 0o644))
    } else if (name === 'ADD' && /^https?:\/\//.test(each))
      sources.push(await download(each, { target, folder, signal }))
    else
      for (const found of await findSources(root, each, { isAdded: name === 'ADD', name }))
        sources.push(found)
  }
  if (sources.length === 0 && request.buildx === undefined)
    throw refusal(`${name} failed: no source files were specified`)
  if (sources.length > 1 && !isFolderPath(target))
    throw refusal(
      `When using ${name} with more than one source file, the destination must be a directory and end with a /`,
    )
  return sources
}

async function download(
  address: string,
  place: { readonly target: string; readonly folder: string; readonly signal: AbortSignal },
): Promise<Source> {
  const url = URL.parse(address)
  if (url === null) throw refusal(`ADD failed: ${address} is not a valid URL`)
  const { headers, chunks, close } = await openDownload(url, place.signal)
  try {
    const name = nameOf(url) || findOfferedName(headers['content-disposition'] ?? '')
    if (name === '' && isFolderPath(place.target))
      throw refusal(`ADD failed: cannot determine filename from url: ${address}`)
    const source = await newSource(place.folder, name === '' ? 'download' : name, chunks, 0o600)
    // As in Docker, the downloaded file's modification time comes from the Last-Modified header.
    // Without that header, it is the start of 1970.
    const modified = new Date(Date.parse(headers['last-modified'] ?? '') || 0)
    await utimes(source.path, modified, modified)
    return source
  } finally {
    close()
  }
}

/** Returns the file name at the end of a URL's path, or an empty string if there is none. */
function nameOf({ pathname }: URL): string {
  const last = pathname.split('/').at(-1) ?? ''
  try {
    const name = decodeURIComponent(last)
    return NO_NAME.test(name) ? '' : name
  } catch {
    // The URL has a malformed percent escape, so use the name without decoding it.
    return last
  }
}

/** Returns the file name in a Content-Disposition header, or an empty string if there is none. */
function findOfferedName(header: string): string {
  const [, quoted, plain] = /;\s*filename=(?:"([^"]*)"|([^;\s]+))/i.exec(header) ?? []
  const name = (quoted ?? plain ?? '').split('/').at(-1) ?? ''
  return NO_NAME.test(name) ? '' : name
}

/**
 * Resolves `USER` or `USER:GROUP` to a uid and gid. Names are looked up in the image's
 * `/etc/passwd` and `/etc/group`.
 */
export async function findOwner(root: string, owner: string): Promise<Owner> {
  const passwd = await readFileInRoot(root, '/etc/passwd')
  const files = { passwd, group: await readFileInRoot(root, '/etc/group') }
  return resolveUser(owner, files)
}
