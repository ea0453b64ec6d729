/**
 * Helpers for stacks, which are groups of related services. A stack's services carry Docker's stack
 * label, so that Docker clients recognise them. Each `tsswarm stack deploy` is stored as a revision
 * of the stack.
 */

import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { isEqual } from '../../lib/equal.ts'
import type { Service, Stack } from '../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../proto/gen/specs.ts'
import { BUILD_LABEL } from '../../rules/stack/mapping.ts'
import type { Change } from '../store/change.ts'
import { nameKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'

export function findStackName({ spec }: Pick<Service, 'spec'>): string | undefined {
  return spec?.annotations?.labels.get(STACK_LABEL)
}

export function listStackServices(view: View, name: string): readonly Service[] {
  const nameOf = ({ spec }: Service): string => spec?.annotations?.name ?? ''
  return [...view.services.by('stack', nameKey(name))]
    .filter((service) => findStackName(service) === name)
    .sort((left, right) => (nameOf(left) < nameOf(right) ? -1 : 1))
}

/**
 * Returns the stack's stored revisions, newest first. A removed stack has none, although its last
 * revision number is kept.
 */
export function listRevisions(view: View, name: string): readonly Stack[] {
  return listStored(view, name).filter((stack) => !isTombstone(stack))
}

/**
 * Returns the stack's last revision number, even if the stack was removed. The next revision gets a
 * higher number, so numbers are never reused.
 */
export function getLastNumber(view: View, name: string): number {
  return listStored(view, name)[0]?.revision ?? 0
}

/**
 * Returns a one-element list with the stack's tombstone, or an empty list if there is none. A
 * tombstone is a record that preserves the last revision number of a removed stack.
 */
export function listTombstones(view: View, name: string): readonly Stack[] {
  return listStored(view, name).filter(isTombstone)
}

/** How many removed stacks of each token keep their last revision number in the store. */
const TOMBSTONES_MAX = 500
/** These two keep a tombstone small. */
const SUBPATHS_MAX = 50
const SUBPATH_LENGTH_MAX = 300

/**
 * Returns the changes that delete a stack's revision history once the stack has no services left. A
 * tombstone is kept to record the last revision number. If one token has too many tombstones, its
 * oldest are deleted.
 */
export function endRevisions(view: View, name: string): readonly Change[] {
  const [newest, ...older] = listStored(view, name)
  if (newest === undefined || isTombstone(newest)) return []
  const ended = [...view.stacks.list()]
    .filter((stack) => isTombstone(stack) && stack.name !== name)
    .sort((left, right) => (left.meta?.updatedMs ?? 0) - (right.meta?.updatedMs ?? 0))
  const surplus = [
    ...Map.groupBy([...ended, newest], (each) => nameAuthor(view, each)).values(),
  ].flatMap((group) => group.slice(0, -TOMBSTONES_MAX))
  const ofWorkload = newest.specAuthors[0]?.ofWorkload.slice(0, 1) ?? []
  return [
    {
      kind: 'update',
      table: 'stacks',
      object: {
        ...newest,
        services: [],
        specVersions: [],
        specAuthors: [{ ofWorkload, ofNames: [] }],
        sparedTasks: new Map(),
        history: [],
        files: [],
        lastSubpaths: listSubpaths(newest),
      },
    },
    ...[...older, ...surplus].map(({ id }) => ({ kind: 'remove', table: 'stacks', id }) as const),
  ]
}

/** All administrators count as one author, and so do all removed tokens. */
function nameAuthor(view: View, { specAuthors }: Stack): string {
  const tokenId = specAuthors[0]?.ofWorkload[0]?.tokenId ?? ''
  return tokenId === '' || view.tokens.get(tokenId) !== undefined ? tokenId : 'removed'
}

function listStored(view: View, name: string): readonly Stack[] {
  return [...view.stacks.by('name', name)].sort((left, right) => right.revision - left.revision)
}

/** `volumes/swaps.ts` compares these with the mounts of a stack that returns. */
function listSubpaths({ services }: Stack): Stack['lastSubpaths'] {
  return services
    .flatMap(({ task }) => task?.container?.mounts ?? [])
    .filter(({ readOnly, volumeSubpath }) => !readOnly && volumeSubpath !== '')
    .map(({ source, volumeSubpath }) => ({ volume: source, subpath: volumeSubpath }))
    .filter(({ volume, subpath }) => volume.length + subpath.length <= SUBPATH_LENGTH_MAX)
    .slice(0, SUBPATHS_MAX)
}

function isTombstone({ services }: Stack): boolean {
  return services.length === 0
}

/**
 * Returns the names of the services that were changed, added or removed since the stack's newest
 * revision. The cause can be `docker stack deploy`, an update to a single service, or an automatic
 * rollback.
 */
export function listChangedSince(view: View, name: string): readonly string[] {
  const [current] = listRevisions(view, name)
  if (current === undefined) return []
  const nameOf = (spec: ServiceSpec | undefined): string => spec?.annotations?.name ?? ''
  const stored = new Map(current.services.map((spec) => [nameOf(spec), spec]))
  const present = new Map(listStackServices(view, name).map(({ spec }) => [nameOf(spec), spec]))
  return [...new Set([...stored.keys(), ...present.keys()])]
    .filter((each) => !isSameSpec(stored.get(each), present.get(each)))
    .sort()
}

/** Returns whether two specs are equal, ignoring registry credentials. */
export function isSameSpec(left: ServiceSpec | undefined, right: ServiceSpec | undefined): boolean {
  return isEqual(left && withoutCredentials(left), right && withoutCredentials(right))
}

export function withoutCredentials(spec: ServiceSpec): ServiceSpec {
  const { task } = spec
  if (task?.container === undefined) return spec
  return { ...spec, task: { ...task, container: { ...task.container, registryAuth: '' } } }
}

/**
 * Returns the spec without its build label. This label identifies the source files from which the
 * image was built.
 */
export function withoutBuild(spec: ServiceSpec): ServiceSpec {
  const { annotations } = spec
  if (annotations === undefined) return spec
  const labels = new Map([...annotations.labels].filter(([key]) => key !== BUILD_LABEL))
  return { ...spec, annotations: { ...annotations, labels } }
}
