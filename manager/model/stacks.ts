/**
 * Functions for stacks, which are groups of services that belong together. The services of a stack
 * have Docker's label for stacks, so that Docker's clients recognise them. Each deployment with
 * `tsswarm stack deploy` is stored as a revision of the stack.
 */
import { isEqual } from '../../lib/equal.ts'
import { BUILD_LABEL } from '../../lib/stack/mapping.ts'
import type { Service, Stack } from '../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../proto/gen/specs.ts'
import type { Change } from '../store/change.ts'
import type { View } from '../store/view.ts'

export const STACK_LABEL = 'com.docker.stack.namespace'

export function findStackName({ spec }: Pick<Service, 'spec'>): string | undefined {
  return spec?.annotations?.labels.get(STACK_LABEL)
}

export function listStackServices(view: View, name: string): readonly Service[] {
  const nameOf = ({ spec }: Service): string => spec?.annotations?.name ?? ''
  return [...view.services.list()]
    .filter((service) => findStackName(service) === name)
    .sort((left, right) => (nameOf(left) < nameOf(right) ? -1 : 1))
}

/**
 * Returns the stored revisions of the stack, the newest first. A removed stack has none, although
 * its last revision number is still stored.
 */
export function listRevisions(view: View, name: string): readonly Stack[] {
  return listStored(view, name).filter((stack) => !isEnded(stack))
}

/**
 * Returns the last revision number, also after the stack was removed. The next revision gets a
 * higher number, so that a number never stands for two different deployments.
 */
export function getLastNumber(view: View, name: string): number {
  return listStored(view, name)[0]?.revision ?? 0
}

/**
 * Returns the tombstones of a removed stack. They remain in the store to preserve the number of the
 * stack's last revision.
 */
export function listEnded(view: View, name: string): readonly Stack[] {
  return listStored(view, name).filter(isEnded)
}

/** The maximum number of removed stacks for which the last revision number is still stored. */
const ENDED_MAX = 500

/**
 * Returns the changes that delete the stored revisions of a stack that has no services left. Only
 * the number of its last revision is kept. If such numbers are stored for too many removed stacks,
 * the oldest ones are deleted.
 */
export function endRevisions(view: View, name: string): readonly Change[] {
  const [newest, ...older] = listStored(view, name)
  if (newest === undefined || isEnded(newest)) return []
  const ended = [...view.stacks.list()]
    .filter((stack) => isEnded(stack) && stack.name !== name)
    .sort((left, right) => (left.meta?.updatedMs ?? 0) - (right.meta?.updatedMs ?? 0))
  const surplus = ended.slice(0, Math.max(0, ended.length + 1 - ENDED_MAX))
  return [
    { kind: 'update', table: 'stacks', object: { ...newest, services: [] } },
    ...[...older, ...surplus].map(({ id }) => ({ kind: 'remove', table: 'stacks', id }) as const),
  ]
}

function listStored(view: View, name: string): readonly Stack[] {
  return [...view.stacks.by('name', name)].sort((left, right) => right.revision - left.revision)
}

function isEnded({ services }: Stack): boolean {
  return services.length === 0
}

/**
 * Returns the names of the services that were changed, added or removed after the newest revision
 * of the stack was stored. Possible causes are `docker stack deploy`, changes of single services
 * and automatic rollbacks.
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

/** Returns whether both specs are equal, apart from the credentials for registries. */
export function isSameSpec(left: ServiceSpec | undefined, right: ServiceSpec | undefined): boolean {
  return isEqual(left && withoutCredentials(left), right && withoutCredentials(right))
}

export function withoutCredentials(spec: ServiceSpec): ServiceSpec {
  const { task } = spec
  if (task?.container === undefined) return spec
  return { ...spec, task: { ...task, container: { ...task.container, registryAuth: '' } } }
}

/**
 * Returns the spec without the label that identifies the source files from which its image was
 * built.
 */
export function withoutBuild(spec: ServiceSpec): ServiceSpec {
  const { annotations } = spec
  if (annotations === undefined) return spec
  const labels = new Map([...annotations.labels].filter(([key]) => key !== BUILD_LABEL))
  return { ...spec, annotations: { ...annotations, labels } }
}
