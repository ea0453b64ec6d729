/** Prepares COPY and ADD instructions by resolving their flags, sources and build cache key. */
import { basename, dirname } from 'node:path'
import { parseModeChange } from '../../lib/dockerfile/file-mode.ts'
import { findMark, splitArguments } from '../../lib/dockerfile/heredoc-marks.ts'
import { parseFlagRules } from '../../lib/dockerfile/ignore.ts'
import { needsBuildKit } from '../../lib/dockerfile/needs-buildkit.ts'
import { type Instruction, parseArray } from '../../lib/dockerfile/parse.ts'
import { joinPath } from '../../lib/dockerfile/settings.ts'
import { type Expansion, expandText, expandWord } from '../../lib/dockerfile/words.ts'
import { refusal } from '../../lib/errors.ts'
import { readFileInRoot } from '../containerd/rootfs.ts'
import { resolveUser } from '../containerd/spec/user.ts'
import type { ImageBuild, StepFiles } from '../runtime/image-building.ts'
import type { Context, HostPrograms } from './context.ts'
import { type CopyTarget, copySources, isFolderPath, type Owner } from './copy.ts'
import { downloadSource } from './download-source.ts'
import { FileCount } from './file-count.ts'
import { type BuildRequest, checkHostNetwork } from './local-builds.ts'
import { digestSources, type ImageDigests } from './source-digests.ts'
import { findSources, newSource, type Origin, type Source } from './sources.ts'

/** An instruction needs these values to use files. */
export type StepParts = {
  readonly request: Pick<BuildRequest, 'buildKit' | 'args' | 'confinement'>
  readonly isClassic: boolean
  readonly expansion: Expansion
  /** The directory in the image that relative paths are resolved against. */
  readonly directory: string
  readonly context: Context
  readonly images: ImageBuild
  readonly digests: ImageDigests
  readonly host: HostPrograms
  readonly signal: AbortSignal
  /** Resolves the value of `--from`. An empty value stands for the build context. */
  readonly findOrigin: (from: string) => Promise<Origin>
  readonly warn: (text: string) => Promise<void>
}

export type PlannedCopy = {
  /**
   * The text of the instruction as it appears in the image's history. It contains a digest in place
   * of the source files.
   */
  readonly note: string
  /** The cache key includes this, in addition to the note. */
  readonly key: string
  readonly files: StepFiles
}

/** A COPY or ADD instruction with its variables expanded. */
type Copy = {
  readonly name: string
  readonly paths: readonly string[]
  readonly documents: readonly { readonly name: string; readonly text: string }[]
  readonly target: string
  /** The flags as the image's history shows them. */
  readonly shownFlags: string
  readonly from: string
  readonly chown: string
  readonly chmod: string
  readonly checksum: string
  readonly excludes: readonly string[]
  readonly isLinked: boolean
  readonly keepsParents: boolean
  readonly unpacks: boolean | undefined
}

const WEB_ADDRESS = /^https?:\/\//
const GIT_ADDRESS = /^(?:(?:git|ssh):\/\/|git@[^/]+:|https?:\/\/[^?#]*\.git(?:[?#]|$))/
const CHECKSUM = /^(?:sha256:[\da-f]{64}|sha384:[\da-f]{96}|sha512:[\da-f]{128})$/

/** Finds the files of an instruction. They are copied only if the step is not in the cache. */
export async function planCopy(instruction: Instruction, parts: StepParts): Promise<PlannedCopy> {
  const { directory, images, isClassic, host, warn } = parts
  const copy = readCopy(instruction, parts.expansion)
  checkPaths(copy, isClassic)
  const { paths, chown, chmod, checksum } = copy
  if (paths.some((path) => WEB_ADDRESS.test(path)))
    checkHostNetwork(parts.request, 'ADD of a URL', 'download the file with RUN')
  const origin = await parts.findOrigin(copy.from)
  const folder = await parts.context.newFolder()
  const target: Omit<CopyTarget, 'owner'> = {
    path: copy.target,
    directory,
    mode: chmod === '' ? undefined : parseModeChange(chmod),
    // BuildKit ignores `--link` if there is `--chmod`.
    rules: isClassic ? 'classic' : copy.isLinked && chmod === '' ? 'link' : 'buildkit',
    isOfImage: origin.kind === 'image',
    hasExcludes: copy.excludes.length > 0,
  }
  const inline: Source[] = []
  for (const { name, text } of copy.documents)
    inline.push(await newSource(folder, name, text, 0o644))
  const find = (root: string): Promise<readonly Source[]> => listSources(copy, root, folder, parts)
  const write = async (sources: readonly Source[], root: string): Promise<void> => {
    // In the classic builder, a lone name also names the group.
    const pair = isClassic && !chown.includes(':') ? `${chown}:${chown}` : chown
    const owner = chown === '' ? undefined : await findOwner(root, pair)
    const mayHaveCapabilities = origin.kind === 'image' || origin.files.hasCapabilities
    await copySources(
      root,
      [...sources, ...inline],
      { ...target, owner, mayHaveCapabilities },
      { host, folder, warn },
    )
  }
  const plan = (
    digest: string,
    key: string,
    change: (root: string) => Promise<void>,
  ): PlannedCopy => ({
    note: `${copy.name} ${copy.shownFlags}${digest} in ${copy.target} `,
    key,
    files: { kind: 'change', change },
  })
  const key = JSON.stringify([copy, isClassic])
  // The checksum identifies the file, so a cached step needs no download.
  if (checksum !== '') return plan(checksum, key, async (root) => write(await find(folder), root))
  if (origin.kind === 'files') {
    const fetched = await origin.files.fetch(paths.filter((path) => !WEB_ADDRESS.test(path)))
    const sources = await find(fetched)
    const digest = await digestSources([...sources, ...inline])
    // Downloads are in `folder`, under random names.
    const sent = sources.filter(({ path }) => dirname(path) !== folder)
    const more = origin.files.hasCapabilities
      ? await parts.digests.compute(fetched, sent, folder)
      : ''
    return plan(digest, sources.map(({ kind }) => kind).join() + more, (root) =>
      write(sources, root),
    )
  }
  const { image } = origin
  return plan(await parts.digests.get({ images, image, find, key, folder }), key, (root) =>
    images.withImageRoot(image, async (source) => write(await find(source), root)),
  )
}

function readCopy({ name, text, line, flags, documents }: Instruction, expansion: Expansion): Copy {
  const words = parseArray(text) ?? splitArguments(text, expansion.escapeChar)
  const isDocument = (word: string): boolean => documents.length > 0 && findMark(word) !== undefined
  const where = `dockerfile parse error line ${line}`
  if (words.length < 2) throw refusal(`${where}: ${name} requires at least two arguments`)
  if (isDocument(words.at(-1) ?? ''))
    throw refusal(`${where}: the destination of ${name} cannot be a here-document`)
  const given = words.filter((word) => !isDocument(word)).map((word) => expandWord(word, expansion))
  // As in BuildKit, the patterns of `--exclude` are taken literally.
  const pairs = flags.map(
    ({ name: flag, value = 'true' }) =>
      [flag, flag === 'exclude' ? value : expandWord(value, expansion)] as const,
  )
  const values = new Map(pairs)
  if (values.get('from') === '')
    throw refusal(`${where}: --from is empty: name a stage or an image`)
  const isOn = (flag: string): boolean => values.get(flag)?.toLowerCase() === 'true'
  return {
    name,
    paths: given.slice(0, -1),
    documents: documents.map(({ name: mark, content, isExpanded }) => ({
      name: basename(joinPath('/', mark)) || '__unnamed__',
      text: isExpanded ? expandText(content, expansion) : content,
    })),
    target: given.at(-1) ?? '',
    shownFlags: pairs.map(([flag, value]) => `--${flag}=${value} `).join(''),
    from: values.get('from') ?? '',
    chown: values.get('chown') ?? '',
    chmod: values.get('chmod') ?? '',
    checksum: values.get('checksum') ?? '',
    excludes: pairs.filter(([flag]) => flag === 'exclude').map(([, value]) => value),
    isLinked: isOn('link'),
    keepsParents: isOn('parents'),
    unpacks: values.has('unpack') ? isOn('unpack') : undefined,
  }
}

function checkPaths({ name, paths, checksum }: Copy, isClassic: boolean): void {
  for (const path of paths) {
    if (GIT_ADDRESS.test(path)) throw needsBuildKit(`${name} of a Git repository`)
    if (name === 'COPY' && WEB_ADDRESS.test(path))
      throw refusal(`COPY cannot download ${path}: use ADD`)
    if (isClassic && /^\/*(?:\.\/)*\.\.(?:\/|$)/.test(path))
      throw refusal(`${name} failed: forbidden path outside the build context: ${path} ()`)
  }
  if (checksum === '') return
  if (paths.length !== 1 || !WEB_ADDRESS.test(paths.join()))
    throw refusal('ADD --checksum needs exactly one URL as its source')
  if (!CHECKSUM.test(checksum))
    throw refusal(
      `invalid checksum "${checksum}": write sha256: and 64 lowercase hexadecimal digits`,
    )
}

async function listSources(
  copy: Copy,
  root: string,
  folder: string,
  { request: { buildKit }, isClassic, signal }: StepParts,
): Promise<readonly Source[]> {
  const { name, from, target, checksum, keepsParents, unpacks } = copy
  const excluded = parseFlagRules(copy.excludes, '--exclude')
  const selection = { name, from, keepsParents, excluded, unpacks: unpacks ?? name === 'ADD' }
  const sources: Source[] = []
  const files = new FileCount(name)
  for (const path of copy.paths) {
    if (WEB_ADDRESS.test(path)) {
      const source = await downloadSource(path, { target, folder, checksum, buildKit, signal })
      sources.push({ ...source, kind: unpacks ? 'archive' : 'file' })
    } else for (const found of await findSources(root, path, selection, files)) sources.push(found)
  }
  if (!isClassic) return sources
  const count = sources.length + copy.documents.length
  if (count === 0) throw refusal(`${name} failed: no source files were specified`)
  if (count > 1 && !isFolderPath(target))
    throw refusal(
      `When using ${name} with more than one source file, the destination must be a directory and end with a /`,
    )
  return sources
}

/**
 * Resolves `USER` or `USER:GROUP` to a uid and gid. Names other than `root` are looked up in the
 * image. A lone name gets the user's primary group, and a lone number is also the gid.
 */
export async function findOwner(root: string, owner: string): Promise<Owner> {
  const [user = '', group] = owner.split(':').map((name) => (name === 'root' ? '0' : name))
  const passwd = await readFileInRoot(root, '/etc/passwd')
  const files = { passwd, group: await readFileInRoot(root, '/etc/group') }
  const { uid, gid } = resolveUser(`${user}:${group || (/^\d+$/.test(user) ? user : '')}`, files)
  return { uid, gid }
}
