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
  const { name = '', labels } = spec?.annotations ?? {}
  const stack = labels?.get(STACK_LABEL)
  const own = stack === undefined || name.startsWith(`${stack}_`) ? name : `${stack}_${name}`
  const last = path.slice(path.lastIndexOf('/') + 1).slice(0, 30)
  return `${own}-${last}`.replaceAll(/[^\w.-]/g, '-') + toSuffix(path)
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

function toSuffix(path: string): string {
  return `-${checksumOf(cleanMountPath(path)).toString(16).padStart(8, '0')}-${SLOT}`
}
