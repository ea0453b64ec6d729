/** Finds the named volumes that a task mounts, before the task has a node. */
import { FOLDER_LABEL } from '../lib/docker/labels.ts'
import { refusal, SwarmError } from '../lib/errors.ts'
import { emptyTask, type Task } from '../proto/gen/objects.ts'
import { emptyContainerSpec, type Mount, type ServiceSpec } from '../proto/gen/specs.ts'
import { expandContainer } from './task-template.ts'
import { driverOf, VOLUME_NAME } from './volume-options.ts'

export type VolumeMount = {
  /** The name after its templates are expanded. */
  readonly name: string
  readonly source: string
  readonly isWritable: boolean
  /** Whether it stands in for a folder, whose files all replicas share. */
  readonly isFolder: boolean
  /** Whether each slot of the service has its own name. */
  readonly isPerSlot: boolean
  /**
   * Whether the volume can have a home. It cannot if it has driver options, or if its name depends
   * on the node or the task. A name of the second kind is only good for comparisons on one node.
   */
  readonly isMovable: boolean
}

export type Mounter = Pick<Task, 'spec' | 'serviceId' | 'serviceAnnotations' | 'slot'> & {
  readonly id?: string
}

/** The limit for one container, whether a request or an image asks for the volumes. */
const VOLUMES_MAX = 200
const NONE: readonly VolumeMount[] = []
/** Expanding a template is slow, and the control loops ask about the same spec very often. */
const known = new WeakMap<readonly Mount[], Map<string, Known>>()
const named = new WeakMap<readonly VolumeMount[], ReadonlyMap<string, readonly NamedMount[]>>()
const KNOWN_MAX = 20_000
const SLOT = /\{\{ *\.Task\.Slot *\}\}/g

/** `written` has the spec's writable mounts of the same source. */
type NamedMount = { readonly mount: VolumeMount; readonly written: readonly Mount[] }
type Known = Pick<Mounter, 'serviceAnnotations'> & { readonly mounts: readonly VolumeMount[] }

export function checkVolumeCount(count: number): void {
  if (count > VOLUMES_MAX)
    throw refusal(
      `a container may mount at most ${VOLUMES_MAX} volumes, not ${count}: put several folders into one volume`,
    )
}

export function listVolumeMounts(task: Mounter): readonly VolumeMount[] {
  const mounts = task.spec?.container?.mounts
  if (mounts === undefined || mounts.length === 0) return NONE
  const { serviceId, slot, id, serviceAnnotations } = task
  const answers = known.get(mounts) ?? new Map<string, Known>()
  const plain = answers.get('')
  if (plain !== undefined) return plain.mounts
  const key = mounts.some(({ source }) => source.includes('{{')) ? `${serviceId} ${slot} ${id}` : ''
  const last = answers.get(key)
  if (last !== undefined && last.serviceAnnotations === serviceAnnotations) return last.mounts
  if (answers.size * mounts.length > KNOWN_MAX) answers.clear()
  const found = readMounts(task, mounts)
  known.set(mounts, answers.set(key, { serviceAnnotations, mounts: found }))
  return found
}

/** Returns how the task mounts one volume. Each of its volumes asks, so the answers are kept. */
export function findMountsOf(task: Mounter, name: string): readonly NamedMount[] {
  const mounts = listVolumeMounts(task)
  if (mounts.length === 0) return []
  let byName = named.get(mounts)
  if (byName === undefined) {
    const bySource = Map.groupBy(task.spec?.container?.mounts ?? [], ({ source }) => source)
    const all = mounts.map((mount) => {
      const written = (bySource.get(mount.source) ?? []).filter(({ readOnly }) => !readOnly)
      return { mount, written }
    })
    byName = Map.groupBy(all, ({ mount }) => mount.name)
    named.set(mounts, byName)
  }
  return byName.get(name) ?? []
}

function readMounts(task: Mounter, mounts: readonly Mount[]): readonly VolumeMount[] {
  return mounts.flatMap((mount) => {
    if (mount.type !== 'volume' || mount.source === '') return []
    const { source, readOnly, volumeOptions } = mount
    const name = expand(mount, task, 'a')
    // The node refuses an invalid name, and says why.
    if (name === undefined || !VOLUME_NAME.test(name)) return []
    const isFixed = name === expand(mount, { ...task, id: 'other' }, 'b')
    return {
      name,
      source,
      isWritable: !readOnly,
      isFolder: mount.volumeLabels.has(FOLDER_LABEL),
      isPerSlot: isFixed && name !== expand(mount, { ...task, slot: task.slot + 1 }, 'a'),
      isMovable: isFixed && volumeOptions.size === 0,
    }
  })
}

/** Returns undefined if a template fails. The agent then rejects the task with the reason. */
function expand(mount: Mount, task: Mounter, node: string): string | undefined {
  if (!mount.source.includes('{{')) return mount.source
  // The usual template needs no parser, unless another one in the mount could fail.
  const withSlot = mount.source.replaceAll(SLOT, task.slot > 0 ? String(task.slot) : node)
  const others = [mount.target, ...mount.volumeLabels.values(), ...mount.volumeOptions.values()]
  if (!withSlot.includes('{') && !others.some((text) => text.includes('{{'))) return withSlot
  const host = { hostname: node, platform: { architecture: node, os: node } }
  const container = { ...emptyContainerSpec, mounts: [mount] }
  try {
    const placed = { ...emptyTask, ...task, nodeId: node }
    return expandContainer(container, placed, host).mounts[0]?.source
  } catch (error) {
    if (error instanceof SwarmError) return undefined
    throw error
  }
}

/** Returns whether a mount with this source can have that name, in any task and on any node. */
export function mayExpandTo(source: string, name: string): boolean {
  if (!source.includes('{{')) return source === name
  const [start, end] = [source.indexOf('{{'), source.lastIndexOf('}}') + 2]
  const [prefix, suffix] = [source.slice(0, start).trimEnd(), source.slice(end).trimStart()]
  if (!name.startsWith(prefix) || !name.endsWith(suffix)) return false
  // A slot is a number, or the id of a node.
  const isSlot = source.slice(start, end).replace(SLOT, '') === ''
  return !isSlot || /^[0-9a-z]+$/.test(name.slice(prefix.length, name.length - suffix.length))
}

/** Returns the volume plugins that a node needs for these tasks. */
export function listVolumePlugins(spec: Task['spec']): readonly string[] {
  const drivers = spec?.container?.mounts.map(({ volumeOptions }) => driverOf(volumeOptions)) ?? []
  return drivers.filter((driver) => driver !== 'local')
}

/** Returns the writable mounts whose files outlive a task. */
export function listWrittenMounts(spec: ServiceSpec | undefined): readonly Mount[] {
  return (spec?.task?.container?.mounts ?? []).filter(
    ({ type, source, readOnly }) => type !== 'tmpfs' && source !== '' && !readOnly,
  )
}
