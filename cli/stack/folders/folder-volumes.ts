/**
 * Gives the folders in which services keep data their volumes (docs/folders.md). The name of a
 * volume depends only on the stack and the path, so every checkout finds the same data again.
 */
import { createHash } from 'node:crypto'
import { realpathSync } from 'node:fs'
import { posix } from 'node:path'
import { FOLDER_LABEL, STACK_LABEL } from '../../../lib/docker/labels.ts'
import { at, compact, type Json } from '../../../lib/json/json.ts'
import { findSubpath } from '../../../lib/linux-paths.ts'
import type { VolumeStatus } from '../../../rules/api/volume-status.ts'
import type { StackContext } from '../../../rules/stack/mapping.ts'
import { type Bind, isHidden, listTargets, locate, wasSent } from './binds.ts'
import {
  type Glance,
  glanceAt,
  glanceAtTop,
  isBare,
  isFile,
  isSentAnyway,
  looksLikeData,
  mayBeWritten,
} from './data-source.ts'
import { isHollow, isWithin } from './read-source.ts'

/** A source that is a volume of its own, and all mounts of it or of its parts. */
export type FolderVolume = Pick<Bind, 'source' | 'path' | 'shown'> & {
  readonly name: string
  readonly glance: Glance
  /** The volume holds the source as one file. */
  readonly isFile: boolean
  /** Nothing suggests data. The folder is a volume only because a service may write to it. */
  readonly areSettings: boolean
  /** Undefined if the swarm has no such volume yet. */
  readonly status: VolumeStatus | undefined
  readonly binds: Bind[]
}

export type Situation = {
  readonly deployed: readonly Json[]
  readonly volumes: ReadonlyMap<string, VolumeStatus>
  readonly isPreview: boolean
}

const PATH_LENGTH_MAX = 60

export function nameOfVolume(stack: string, path: string): string {
  const name = path.replaceAll('/', '.')
  if (/^[\w/-]+$/.test(path) && path.length <= PATH_LENGTH_MAX) return `${stack}_dir.${name}`
  const hash = createHash('sha256').update(path).digest('hex').slice(0, 8)
  const readable = name
    .replace(/^~/, 'home')
    .replaceAll(/[^\w.-]/g, '-')
    .replace(/^\.+/, '')
    .slice(-PATH_LENGTH_MAX)
  // No plain path yields two dots in a row.
  return `${stack}_dir.${readable}..${hash}`
}

export function isVolumeOfFolder(name: string): boolean {
  return name.includes('_dir.')
}

export async function listFolderVolumes(
  binds: readonly Bind[],
  situation: Situation,
  { stack, project, repository }: StackContext,
): Promise<readonly FolderVolume[]> {
  const found = new Map<string, FolderVolume>()
  const open = async (path: string): Promise<FolderVolume> => {
    const { source, shown } = locate(path, project.folder)
    const name = nameOfVolume(stack, path)
    const glance = await (isHidden(path) ? glanceAtTop(source) : glanceAt(source))
    const status = situation.volumes.get(name)
    // The file may be missing in this checkout.
    const holdsFile = status?.Imported?.Fingerprint.startsWith('file') ?? isFile(glance)
    return {
      source,
      path,
      shown,
      name,
      glance,
      isFile: holdsFile,
      areSettings: false,
      status,
      binds: [],
    }
  }
  const outerFirst = binds.toSorted((a, b) => a.source.length - b.source.length)
  for (const [path, sharers] of Map.groupBy(outerFirst, (bind) => bind.path)) {
    if (!sharers.every(mayBeVolume)) continue
    const own = await open(path)
    if (repository !== undefined && own.glance !== 'missing') checkInside(sharers, repository)
    const writers = sharers.filter(({ isReadOnly }) => !isReadOnly)
    const isSent = sharers.some((each) => wasSent(each, situation.deployed))
    const mayBeData = looksLikeData(writers, own.glance, {
      project: project.folder,
      wasSent: isSent,
    })
    const isData = mayBeData && !isSentAnyway(sharers, project.folder, situation.isPreview)
    const lacksFiles = isBare(own.glance) && !isSent
    const outerPaths = listOuterPaths(path)
    const mounted = outerPaths.flatMap((each) => found.get(each) ?? [])[0]
    const former = outerPaths.find((each) => situation.volumes.has(nameOfVolume(stack, each)))
    let volume: FolderVolume | undefined
    const areSettings = !mayBeData && !situation.isPreview && mayBeWritten(sharers, own.glance)
    if (own.status && (writers.length > 0 || lacksFiles || (mounted && !isSent))) volume = own
    // A preview's volumes begin empty, so it would lack the project's files in them.
    else if (mounted && (isData || lacksFiles || !situation.isPreview)) volume = mounted
    else if (former !== undefined && ((situation.isPreview ? isData : mayBeData) || lacksFiles))
      volume = await open(former)
    else if (isData || (areSettings && !isSent)) volume = own
    if (volume === undefined) continue
    // A new volume would lack the hidden files.
    if (isHidden(path) && volume.status === undefined && !isHollow(own.source)) continue
    if (volume === own) volume = { ...own, areSettings }
    volume.binds.push(...sharers)
    found.set(volume.path, volume)
  }
  return [...found.values()]
}

export function toVolumeMount(volume: FolderVolume, bind: Bind, stack: string): Json {
  const part = volume.isFile
    ? posix.basename(volume.source)
    : findSubpath(bind.source, volume.source)
  return newMount(volume, { ...bind, part }, stack)
}

/** A mount of an outer folder shows these volumes too, as it would show their folders. */
export function listInnerMounts(
  volumes: readonly FolderVolume[],
  bind: Bind,
  stack: string,
): readonly Json[] {
  const taken = listTargets(bind.spec)
  return volumes.flatMap((volume) => {
    const way = findSubpath(volume.source, bind.source)
    const target = posix.join(bind.target, way ?? '')
    const isHidden = taken.some(
      (each) => findSubpath(each, bind.target) && findSubpath(target, each) !== undefined,
    )
    if (!way || isHidden) return []
    const part = volume.isFile ? posix.basename(volume.source) : undefined
    return [newMount(volume, { ...bind, target, part }, stack)]
  })
}

/** Compose does not create the source of a mount in the long form, unless the file says so. */
export function mayCreate({ mount }: Bind): boolean {
  return at(mount, 'BindOptions', 'CreateMountpoint') === true
}

function newMount(
  { name, path }: FolderVolume,
  {
    target,
    isReadOnly,
    part,
  }: Pick<Bind, 'target' | 'isReadOnly'> & { readonly part: string | undefined },
  stack: string,
): Json {
  // A label is a template.
  const Labels = { [STACK_LABEL]: stack, [FOLDER_LABEL]: `./${path.replaceAll('{', '')}` }
  return compact({
    Type: 'volume',
    Source: name,
    Target: target,
    ReadOnly: isReadOnly || undefined,
    // A bind mount hides the image's files.
    VolumeOptions: compact({ NoCopy: true, Subpath: part || undefined, Labels }),
  })
}

/** A volume would freeze the project's code, or take a whole home. */
function mayBeVolume({ path, isInHome }: Bind): boolean {
  return isInHome ? /^~\/./.test(path) : !/^(?:\.\.(?:\/\.\.)*)?$/.test(path)
}

/** Returns the paths of the folders that contain this one, the nearest first. */
function listOuterPaths(path: string): readonly string[] {
  const outer = posix.dirname(path)
  return /^[.~]$|(?:^|\/)\.\.$/.test(outer) ? [] : [outer, ...listOuterPaths(outer)]
}

function checkInside([bind]: readonly Bind[], repository: string): void {
  if (bind !== undefined && !isWithin(realpathSync(bind.source), realpathSync(repository)))
    throw bind.refuse('is a link that leaves the repository')
}
