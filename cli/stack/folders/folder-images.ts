/**
 * Adds the project's folders that are too large for configs to the image of their service. So they
 * reach every node, follow deployments and rollbacks, and are in the swarm's backups. A node copies
 * them from the image into a read-only volume of the task.
 */

import { createHash } from 'node:crypto'
import { FILES_LABEL, STACK_LABEL } from '../../../lib/docker/labels.ts'
import { IMAGE, PLATFORMS } from '../../../lib/docker/spec-paths.ts'
import { messageOf } from '../../../lib/errors.ts'
import { type FolderListing, listFolder } from '../../../lib/io/folder-listing.ts'
import { joinPieces, type TarWriter, writeTar } from '../../../lib/io/tar.ts'
import { at, type Json, objectAt, setAt, textAt } from '../../../lib/json/json.ts'
import { findSubpath } from '../../../lib/linux-paths.ts'
import { isConfinedImage } from '../../../rules/builds/confined-images.ts'
import { BUILT_FOR_LABEL } from '../../../rules/builds/image-stack.ts'
import { applyAll, PLANNED_DIGEST } from '../../../rules/stack/mapping.ts'
import { toPreviewImage } from '../../../rules/stack/preview-tags.ts'
import { pinImage } from '../../service/image-digest.ts'
import { addListing, type CommandContext, newProgress } from '../../volume/upload.ts'
import type { StackBuilder } from '../stack-builder.ts'
import { type Bind, findDeployedSpec } from './binds.ts'

export type LargeSource = Bind & {
  readonly isFolder: boolean
  readonly hidden: ReadonlySet<string>
}

type Options = {
  readonly deployed: readonly Json[]
  readonly isPlan: boolean
  readonly isPreview: boolean
  readonly builder: StackBuilder
}

/** A single file is copied to its target, and needs no mount. */
export function toImageMounts(large: LargeSource, stack: string): readonly Json[] {
  const VolumeOptions = { Labels: { [STACK_LABEL]: stack, [FILES_LABEL]: placeOf(large) } }
  return large.isFolder
    ? [{ Type: 'volume', Target: large.target, ReadOnly: true, VolumeOptions }]
    : []
}

/** Returns the spec with an image that has the files. It is built only if they or the image have changed. */
export async function withFolderImage(
  given: CommandContext,
  spec: Json,
  sources: readonly LargeSource[],
  { deployed, isPlan, isPreview, builder }: Options,
): Promise<Json> {
  const [first] = sources
  if (first === undefined) return spec
  const lines = sources.map(
    (each, at) => `COPY ${JSON.stringify([String(at), placeOf(each).replaceAll('$', '\\$')])}`,
  )
  const stack = textAt(spec, 'Labels', STACK_LABEL)
  if (isPreview) lines.push(`LABEL ${BUILT_FOR_LABEL}=${stack}`)
  const dockerfile = Buffer.from([`FROM ${textAt(spec, ...IMAGE)}`, ...lines, ''].join('\n'))
  const listings = await Promise.all(sources.map(listSource))
  const pack = async (writer: TarWriter): Promise<void> => {
    const entry = { name: 'Dockerfile', mode: 0o644, uid: 0, gid: 0, modifiedMs: 0, target: '' }
    await writer.add({ ...entry, kind: 'file', sizeBytes: dockerfile.length }, [dockerfile])
    for (const [at, listing] of listings.entries()) await addListing(writer, listing, String(at))
  }
  const fingerprint = await hashFiles(pack)
  const before = findDeployedSpec(first, deployed)
  const [known, knownImage = ''] = textAt(before, 'Labels', FILES_LABEL).split(' ')
  const name = `${textAt(spec, 'Name')
    .replaceAll(/[\W_]+/g, '-')
    .toLowerCase()}-files`
  const tag = isPreview ? toPreviewImage(name, stack) : `${name}:latest`
  const isUsable = builder.isConfined || !isConfinedImage(knownImage)
  const pin =
    known === fingerprint && isUsable && !given.flags.has('rebuild')
      ? applyAll({}, [
          [IMAGE, knownImage],
          [PLATFORMS, at(before, ...PLATFORMS)],
        ])
      : isPlan
        ? setAt({}, IMAGE, `${builder.nameOf(tag)}@${PLANNED_DIGEST}`)
        : await build(given, first, { tag, pack, listings, builder })
  const image = textAt(pin, ...IMAGE)
  const Labels = { ...objectAt(spec, 'Labels'), [FILES_LABEL]: `${fingerprint} ${image}` }
  return applyAll(spec, [
    [['Labels'], Labels],
    [IMAGE, image],
    [PLATFORMS, at(pin, ...PLATFORMS)],
  ])
}

function placeOf({ target, isFolder }: LargeSource): string {
  const hash = createHash('sha256').update(target).digest('hex').slice(0, 8)
  return isFolder ? `/.tsswarm-files/${hash}` : target
}

/** Lists the files to copy. It leaves out `.git` and the files that other mounts cover, but keeps their mount points. */
async function listSource({ source, hidden, refuse }: LargeSource): Promise<FolderListing> {
  const listing = await listFolder(source).catch((error: unknown) => {
    throw refuse(`cannot be read (${messageOf(error)})`)
  })
  const isLeftOut = (name: string): boolean =>
    name.split('/').includes('.git') || [...hidden].some((each) => findSubpath(name, each))
  return { ...listing, entries: listing.entries.filter(({ name }) => !isLeftOut(name)) }
}

/** The owners and the times differ between checkouts, and do not reach the image. */
async function hashFiles(pack: (writer: TarWriter) => Promise<void>): Promise<string> {
  const hash = createHash('sha256')
  await pack({
    add: async ({ name, kind, mode, target, sizeBytes }, data = []) => {
      hash.update(JSON.stringify([name, kind, mode & 0o505, target, sizeBytes]))
      for await (const piece of data) hash.update(piece)
    },
  })
  return hash.digest('hex').slice(0, 32)
}

async function build(
  given: CommandContext,
  { refuse, shown }: LargeSource,
  files: {
    readonly tag: string
    readonly pack: (writer: TarWriter) => Promise<void>
    readonly listings: readonly FolderListing[]
    readonly builder: StackBuilder
  },
): Promise<Json> {
  const { pack, listings, builder } = files
  const query = new URLSearchParams({ t: files.tag, q: '1' })
  const tag = builder.nameOf(files.tag)
  const progress = newProgress(given, `${shown}: adding to image ${tag}`, listings)
  const context = writeTar((writer) =>
    pack({ add: (entry, data = []) => writer.add(entry, progress.count(data)) }),
  )
  try {
    for await (const _line of builder.build(query, joinPieces(context), new Map()));
  } catch (error) {
    throw refuse(
      `is too large for configs, and could not be added to the image: ${messageOf(error)}`,
    )
  } finally {
    progress.end()
  }
  const pin = await pinImage(given, setAt({}, IMAGE, tag), {})
  if (textAt(pin, ...IMAGE).includes('@')) return pin
  throw refuse(
    'is too large for configs, and other nodes cannot get an image with it: turn on the setting image-exchange on all nodes',
  )
}
