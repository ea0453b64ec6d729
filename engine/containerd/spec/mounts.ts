/**
 * Plans a container's mounts: the service's bind mounts, volumes and tmpfs mounts, and an anonymous
 * volume for each volume that the image declares. `volumes.ts` creates their directories. runc
 * resolves the mount points inside the container and performs the mounts. Rules and messages are
 * Docker's.
 */
import { posix } from 'node:path'
import { refusal, type SwarmError } from '../../../lib/errors.ts'
import { emptyMount, type Mount, type MountPropagation } from '../../../proto/gen/specs.ts'
import type { ImageMount, TmpfsOwner } from '../../../proto/gen/standalone.ts'
import { checkVolumeCount } from '../../../rules/volume-mounts.ts'
import { VOLUME_NAME } from '../../../rules/volume-options.ts'
import type { OciMount } from './oci.ts'

/**
 * How a read-only bind mount treats its submounts:
 * - `top`: submounts stay writable.
 * - `all`: submounts become read-only, and the container is refused if the host cannot do this.
 * - `possible`: submounts become read-only if the host supports it.
 */
export type ReadOnlyDepth = 'possible' | 'top' | 'all'

export type PlannedMount =
  | {
      readonly kind: 'bind'
      readonly target: string
      readonly source: string
      readonly readOnly: boolean
      readonly propagation: MountPropagation
      /** Whether the source folder's submounts are mounted too. */
      readonly isRecursive: boolean
      readonly createSource: boolean
      readonly readOnlyDepth: ReadOnlyDepth
    }
  | {
      readonly kind: 'volume'
      readonly target: string
      /**
       * The volume's name. Undefined for an anonymous volume, which is removed with its container.
       */
      readonly name: string | undefined
      readonly readOnly: boolean
      /** Whether to fill an empty volume with the files that the image has at the target path. */
      readonly copyUp: boolean
      /** The folder or file within the volume to mount. Empty for the whole volume. */
      readonly subpath: string
      /**
       * Labels for the volume. The labels and `options` are only used if the volume does not exist
       * yet.
       */
      readonly labels: ReadonlyMap<string, string>
      readonly options: ReadonlyMap<string, string>
    }
  | {
      readonly kind: 'tmpfs'
      readonly target: string
      readonly readOnly: boolean
      readonly sizeBytes: number
      readonly mode: number
      readonly isExec: boolean
    }
  | {
      readonly kind: 'image'
      readonly target: string
      /** The position among the container's image mounts. */
      readonly at: number
    }

export type MountHost = {
  /** Whether this host supports recursive read-only mounts, which need Linux 5.12 and runc 1.1. */
  readonly hasReadOnlyTrees: boolean
}

const TMPFS_MODE = 0o1777
/**
 * The mount options that clear a flag. If a bind mount has one of them, runc 1.2 and later also
 * clear all other flags that the host set on the source, such as `ro` and `noexec`.
 */
const CLEARING_OPTIONS: readonly string[] = [
  ...['rw', 'suid', 'dev', 'exec', 'async', 'atime', 'diratime', 'symfollow'],
  ...['nomand', 'norelatime', 'nostrictatime', 'nolazytime', 'noiversion', 'loud'],
]

/**
 * Returns the container's mounts, with parents before nested mounts. Throws SwarmError
 * `invalid-argument` if a mount is invalid.
 */
export function planMounts(
  mounts: readonly Mount[],
  imageVolumes: readonly string[],
  imageMounts: readonly ImageMount[] = [],
): readonly PlannedMount[] {
  const planned = new Map<string, PlannedMount>(
    imageMounts.map(({ target }, at) => [target, { kind: 'image', target, at }]),
  )
  for (const mount of mounts) {
    const plan = planMount(mount)
    if (planned.has(plan.target)) throw refusal(`duplicate mount point: ${plan.target}`)
    planned.set(plan.target, plan)
  }
  checkVolumeCount(imageVolumes.length)
  for (const volume of imageVolumes) {
    const target = cleanTarget(`/${volume}`)
    if (planned.has(target)) continue
    planned.set(target, planMount({ ...emptyMount, type: 'volume', target }))
  }
  const depth = (mount: PlannedMount): number => mount.target.split('/').length
  return [...planned.values()].sort((a, b) => depth(a) - depth(b) || (a.target < b.target ? -1 : 1))
}

/** Returns the names of the named volumes among the mounts. */
export function listVolumeNames(mounts: readonly PlannedMount[]): readonly string[] {
  return mounts.flatMap((mount) =>
    mount.kind === 'volume' && mount.name !== undefined ? [mount.name] : [],
  )
}

/**
 * Converts a mount to OCI runtime spec format. `source` is the host path of the folder or volume,
 * and is ignored for a tmpfs.
 */
export function newOciMount(mount: PlannedMount, source: string, host: MountHost): OciMount {
  const destination = mount.target
  switch (mount.kind) {
    case 'bind': {
      const access = accessOf(mount.readOnly, mount.readOnlyDepth, host)
      const kind = mount.isRecursive ? 'rbind' : 'bind'
      return { destination, type: 'bind', source, options: [kind, ...access, mount.propagation] }
    }
    case 'volume': {
      const access = accessOf(mount.readOnly, 'possible', host)
      return { destination, type: 'bind', source, options: ['rbind', ...access, 'rprivate'] }
    }
    case 'image':
      // The host mounts images with `noexec`. runc replaces the source's flags with the given ones.
      return { destination, type: 'bind', source, options: ['bind', 'ro', 'nodev', 'rprivate'] }
    case 'tmpfs':
      return {
        destination,
        type: 'tmpfs',
        source: 'tmpfs',
        options: [
          ...[mount.isExec ? 'exec' : 'noexec', 'nosuid', 'nodev'],
          ...[mount.readOnly ? 'ro' : 'rw', `mode=${mount.mode.toString(8)}`],
          ...(mount.sizeBytes > 0 ? [`size=${mount.sizeBytes}`] : []),
        ],
      }
    default:
      return mount satisfies never
  }
}

/** Adds the owner and the flags to a tmpfs mount if `owners` has an entry for the mount's path. */
export function withTmpfsOwner(mount: OciMount, owners: readonly TmpfsOwner[]): OciMount {
  const owner = owners.find(({ target }) => cleanTarget(target) === mount.destination)
  if (owner === undefined) return mount
  return {
    ...mount,
    options: [...mount.options, `uid=${owner.uid}`, `gid=${owner.gid}`, ...owner.flags],
  }
}

/**
 * Returns the mounts with every read-only tmpfs that holds other mounts made writable, and the paths
 * that runc must make read-only afterwards. runc 1.0 cannot create mount points in a read-only tmpfs.
 */
export function deferReadOnly(given: readonly OciMount[]): {
  readonly mounts: readonly OciMount[]
  readonly readonlyPaths: readonly string[]
} {
  const deferred = given.filter(
    ({ type, options, destination }) =>
      type === 'tmpfs' &&
      options.includes('ro') &&
      given.some((other) => other.destination.startsWith(`${destination}/`)),
  )
  const mounts = given.map((mount) =>
    deferred.includes(mount)
      ? { ...mount, options: mount.options.filter((option) => option !== 'ro') }
      : mount,
  )
  return { mounts, readonlyPaths: deferred.map(({ destination }) => destination) }
}

/** Removes the options that would clear the flags of a bind mount's source. */
export function withSourceFlags(mount: OciMount): OciMount {
  if (mount.type !== 'bind' && !mount.options.some((option) => /^r?bind$/.test(option)))
    return mount
  return { ...mount, options: mount.options.filter((each) => !CLEARING_OPTIONS.includes(each)) }
}

function accessOf(
  readOnly: boolean,
  depth: ReadOnlyDepth,
  { hasReadOnlyTrees }: MountHost,
): readonly string[] {
  // A writable mount has no access option. See `CLEARING_OPTIONS`.
  if (!readOnly) return []
  if (depth === 'all' && !hasReadOnlyTrees)
    throw refusal('rro is not supported by this node: it needs Linux 5.12 and runc 1.1')
  return [depth !== 'top' && hasReadOnlyTrees ? 'rro' : 'ro']
}

/**
 * Returns the propagation mode that the container's root mount needs in order to support its bind
 * mounts. The mode determines whether new mounts on the host appear in the container, and vice
 * versa.
 */
export function rootPropagation(mounts: readonly PlannedMount[]): string {
  const kinds = mounts.map((mount) => (mount.kind === 'bind' ? mount.propagation : 'rprivate'))
  if (kinds.some((kind) => kind === 'shared' || kind === 'rshared')) return 'shared'
  if (kinds.some((kind) => kind === 'slave' || kind === 'rslave')) return 'rslave'
  return 'rprivate'
}

function planMount(mount: Mount): PlannedMount {
  const target = cleanTarget(mount.target)
  const { readOnly, source } = mount
  switch (mount.type) {
    case 'bind': {
      if (!posix.isAbsolute(source)) {
        throw invalidConfig('bind', `invalid mount path: '${source}' mount path must be absolute`)
      }
      return {
        kind: 'bind',
        target,
        source: posix.normalize(source),
        readOnly,
        propagation: mount.propagation,
        isRecursive: !mount.bindNonRecursive,
        createSource: mount.bindCreateSource,
        readOnlyDepth: depthOf(mount),
      }
    }
    case 'volume': {
      const name = source === '' ? undefined : source
      if (name !== undefined && !VOLUME_NAME.test(name)) {
        throw invalidConfig('volume', `"${name}" is not a valid name for a volume`)
      }
      const { volumeSubpath: subpath, volumeLabels: labels, volumeOptions: options } = mount
      const copyUp = !mount.volumeNoCopy
      return { kind: 'volume', target, name, readOnly, copyUp, subpath, labels, options }
    }
    case 'tmpfs': {
      if (source !== '') throw invalidConfig('tmpfs', 'field Source must not be specified')
      const mode = mount.tmpfsMode === 0 ? TMPFS_MODE : mount.tmpfsMode
      const { tmpfsSizeBytes: sizeBytes, tmpfsExec: isExec } = mount
      return { kind: 'tmpfs', target, readOnly, sizeBytes, mode, isExec }
    }
    default:
      return mount.type satisfies never
  }
}

function depthOf(mount: Mount): ReadOnlyDepth {
  if (mount.readOnlyForceRecursive) return 'all'
  return mount.readOnlyNonRecursive ? 'top' : 'possible'
}

/** Returns a mount's target in its shortest form. Throws if it is relative or `/`. */
export function cleanTarget(target: string): string {
  if (!posix.isAbsolute(target)) {
    throw refusal(`invalid mount target "${target}": it must be an absolute path`)
  }
  const clean = posix.normalize(target).replace(/(.)\/$/, '$1')
  if (clean !== '/') return clean
  throw refusal(`invalid mount target "${target}": destination can't be '/'`)
}

function invalidConfig(type: string, reason: string): SwarmError {
  return refusal(`invalid mount config for type "${type}": ${reason}`)
}
