/**
 * Builds a task's container settings from its service's spec, and expands the templates in them
 * (`rules/task-template.ts`).
 *
 * As in Docker, each kind of generic resource assigned to the task, such as GPUs, becomes an
 * environment variable `DOCKER_RESOURCE_KIND`. Its value is either the number of units or their
 * comma-separated names. These variables override those that the service sets.
 */

import { DOCKER_SOCKETS } from '../../lib/docker/defaults.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Task } from '../../proto/gen/objects.ts'
import type { ContainerSpec, Mount } from '../../proto/gen/specs.ts'
import { isStandaloneId } from '../../rules/standalone-id.ts'
import { expandContainer, type TemplateHost } from '../../rules/task-template.ts'

export type ContainerHost = TemplateHost & {
  readonly apiSocket?: string | undefined
}

/**
 * Returns the container settings of the task. Throws SwarmError `invalid-argument` if the task has
 * no container or if a template is invalid.
 */
export function containerOf(task: Task, host: ContainerHost): ContainerSpec {
  const container = task.spec?.container
  if (container === undefined)
    throw new SwarmError('invalid-argument', `task ${task.id} has no container to run`)
  // As in Docker, templates are only expanded for services, not for standalone containers.
  const expanded = isStandaloneId(task.id) ? container : expandContainer(container, task, host)
  const mounts = expanded.mounts.map((mount) => withHostSource(mount, task, host))
  return withResourceEnv({ ...expanded, mounts }, task)
}

/**
 * Adapts the source of a bind mount to this host:
 * - Docker's API socket is replaced with this daemon's API socket.
 * - For a service in a stack, a missing source folder is created. Users expect this from Docker
 *   Compose, but `docker stack deploy` does not request it.
 */
function withHostSource(mount: Mount, task: Task, { apiSocket }: ContainerHost): Mount {
  if (mount.type !== 'bind') return mount
  if (DOCKER_SOCKETS.includes(mount.source))
    return apiSocket === undefined ? mount : { ...mount, source: apiSocket }
  const isOfStack = task.serviceAnnotations?.labels.has(STACK_LABEL) === true
  return isOfStack && !mount.source.endsWith('.sock') ? { ...mount, bindCreateSource: true } : mount
}

/** Adds the environment variables that describe the task's generic resources, such as GPUs. */
export function withResourceEnv(container: ContainerSpec, task: Task): ContainerSpec {
  if (task.assignedGeneric.length === 0) return container
  const given = [...Map.groupBy(task.assignedGeneric, ({ kind }) => kind)].map(([kind, ofKind]) => {
    const values = ofKind.map(({ name, count }) => name || String(count))
    return `DOCKER_RESOURCE_${kind.toUpperCase()}=${values.join(',')}`
  })
  return { ...container, env: [...container.env, ...given] }
}
