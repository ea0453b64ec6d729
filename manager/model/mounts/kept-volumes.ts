/**
 * Names the volumes that keep an image's `VOLUME` or an anonymous mount, and puts them into specs
 * (docs/mounts.md). They are ordinary mounts, which only their name tells from a user's. The name
 * has the slot, so a further replica gets its own files, as with Docker Compose.
 */
import { PREVIEW_LABEL, STACK_LABEL } from '../../../lib/docker/labels.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import { emptyMount, type Mount, type ServiceSpec } from '../../../proto/gen/specs.ts'
import { cleanMountPath, isAnonymousData } from '../../../rules/data/image-volumes.ts'
import { checksumOf } from '../../../rules/reasons/codes.ts'
import { getMostReplicas } from '../autoscaling/replicas.ts'

const SLOT = '{{.Task.Slot}}'
/** Marks the mount of a volume that stands for an anonymous one. It goes when its file drops that. */
const UNNAMED_LABEL = 'tsswarm.anonymous'
const KEPT_END = /-[\da-f]{8}-\d+$/

export function isKeptMount({ type, source, target }: Mount): boolean {
  return type === 'volume' && source.endsWith(SLOT) && source.endsWith(toSuffix(target))
}

export function hasKeptMounts(spec: ServiceSpec | undefined): boolean {
  return listMounts(spec).some(isKeptMount)
}

/** Returns whether the service's tasks get volumes in place of anonymous ones. */
export function keepsVolumes(spec: ServiceSpec | undefined): boolean {
  const mode = spec?.mode
  if (mode?.kind !== 'replicated') return false
  return getMostReplicas(spec) === 1 || hasKeptMounts(spec)
}

/** Returns the source of the mount. */
export function nameKeptSource(spec: ServiceSpec | undefined, path: string): string {
  return nameStart(spec, path.slice(path.lastIndexOf('/') + 1).slice(0, 30)) + toSuffix(path)
}

/**
 * Returns whether the volume may keep a path at which the spec mounts nothing of its own. A name has
 * only the checksum of its path, so the name of a user's volume can look the same.
 */
export function mayKeepOpenPath(spec: ServiceSpec | undefined, name: string): boolean {
  const end = name.replace(/-\d+$/, `-${SLOT}`)
  return (
    KEPT_END.test(name) &&
    listMounts(spec).every(
      (mount) =>
        isAnonymousData(mount) ||
        isOfKeptSource(name, mount.source) ||
        !end.endsWith(toSuffix(mount.target)),
    )
  )
}

/** Returns whether the service would get this volume of an earlier one with its name. */
export function mayInherit(spec: ServiceSpec | undefined, name: string): boolean {
  return name.replace(KEPT_END, '').startsWith(nameStart(spec, '')) && mayKeepOpenPath(spec, name)
}

/** Returns the spec with volumes of its own at the paths that `model` keeps, and that it leaves open. */
export function withKeptLike(spec: ServiceSpec, model: readonly Mount[]): ServiceSpec {
  const sources = model.filter(isKeptMount).flatMap(({ target }) => {
    const [path, given] = [cleanMountPath(target), findMount(spec, target)]
    return given && !isAnonymousData(given) ? [] : [[path, nameKeptSource(spec, path)] as const]
  })
  return withKeptPaths(spec, new Map(sources), undefined)
}

export function nameInSlot(source: string, slot: number): string {
  return source.replace(SLOT, String(slot))
}

/** Returns whether the volume is that of some slot under this source. */
export function isOfKeptSource(name: string, source: string): boolean {
  return name.replace(/-\d+$/, `-${SLOT}`) === source
}

/** Returns the spec with a volume at each path of `sources`. `previewId` is that of its stack. */
export function withKeptPaths(
  spec: ServiceSpec,
  sources: ReadonlyMap<string, string>,
  previewId: string | undefined,
): ServiceSpec {
  const stack = spec.annotations?.labels.get(STACK_LABEL)
  const labels = new Map<string, string>()
  if (stack !== undefined) labels.set(STACK_LABEL, stack)
  if (previewId !== undefined) labels.set(PREVIEW_LABEL, previewId)
  const kept = [...sources].map(([target, source]): Mount => {
    const given = findMount(spec, target)
    if (given === undefined)
      return { ...emptyMount, type: 'volume', source, target, volumeLabels: labels }
    const volumeLabels = new Map([...given.volumeLabels, ...labels, [UNNAMED_LABEL, 'true']])
    return { ...given, source, volumeLabels }
  })
  return withMounts(spec, kept)
}

/**
 * Returns the spec with the kept volumes of its predecessor, of which no file knows. One stays even
 * if the next image lacks its path, because that image may be meant to convert the files. It goes if
 * the spec mounts something else there, or if `dropped` has its name.
 */
export function withFormerKept(
  before: ServiceSpec,
  spec: ServiceSpec,
  dropped: readonly string[] = [],
): ServiceSpec {
  const kept = listMounts(before).filter((mount) => {
    if (!isKeptMount(mount)) return false
    const given = findMount(spec, mount.target)
    if (given !== undefined) return isAnonymousData(given)
    const isDropped = dropped.some((name) => isOfKeptSource(name, mount.source))
    const isRemounted = listMounts(spec).some(({ source }) => source === mount.source)
    return !isDropped && !isRemounted && !mount.volumeLabels.has(UNNAMED_LABEL)
  })
  return withMounts(spec, kept)
}

/** Tells a user whose update leaves out a kept volume that it stays. A stack's file always leaves it out. */
export function listStayingMounts(
  { spec: before }: Pick<Service, 'spec'>,
  spec: ServiceSpec,
  dropped: readonly string[] | undefined,
): readonly string[] {
  if (before === undefined || before.annotations?.labels.has(STACK_LABEL)) return []
  return listMounts(withFormerKept(before, spec, dropped))
    .filter(({ target }) => findMount(spec, target) === undefined)
    .map(({ source, target }) => {
      const name = nameInSlot(source, 1)
      return `volume ${name} stays at ${target}, because an image has declared a VOLUME there: mount a tmpfs in its place, or, if the image no longer does, add --accept-loss ${name}`
    })
}

function withMounts(spec: ServiceSpec, kept: readonly Mount[]): ServiceSpec {
  const { task } = spec
  if (task?.container === undefined || kept.length === 0) return spec
  const all = [...task.container.mounts, ...kept]
  const byPath = new Map(kept.map((mount) => [cleanMountPath(mount.target), mount]))
  const mounts = [...new Set(all.map((mount) => byPath.get(cleanMountPath(mount.target)) ?? mount))]
  return { ...spec, task: { ...task, container: { ...task.container, mounts } } }
}

function findMount(spec: ServiceSpec, path: string): Mount | undefined {
  return listMounts(spec).find(({ target }) => cleanMountPath(target) === cleanMountPath(path))
}

function listMounts(spec: ServiceSpec | undefined): readonly Mount[] {
  return spec?.task?.container?.mounts ?? []
}

function nameStart(spec: ServiceSpec | undefined, folder: string): string {
  const { name = '', labels } = spec?.annotations ?? {}
  const stack = labels?.get(STACK_LABEL)
  const own = stack === undefined || name.startsWith(`${stack}_`) ? name : `${stack}_${name}`
  return `${own}-${folder}`.replaceAll(/[^\w.-]/g, '-')
}

function toSuffix(path: string): string {
  return `-${checksumOf(cleanMountPath(path)).toString(16).padStart(8, '0')}-${SLOT}`
}
