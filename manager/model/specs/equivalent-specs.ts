/**
 * Recognizes settings that mean the same thing but are written differently by different clients.
 * `docker stack deploy` and `tsswarm stack deploy` turn the same Compose file into slightly
 * different specs. Switching between the two commands must not restart a stack's tasks.
 */

import { STACK_IMAGE_LABEL } from '../../../lib/docker/labels.ts'
import { isEqual } from '../../../lib/equal.ts'
import {
  type ContainerSpec,
  emptyDisconnect,
  emptyDnsConfig,
  emptyEndpointSpec,
  emptyHealthcheck,
  emptyPlacement,
  emptyResourceRequirements,
  emptyRestartPolicy,
  type FileReference,
  type NetworkAttachment,
  type ResourceRequirements,
  type ServiceSpec,
  type TaskSpec,
} from '../../../proto/gen/specs.ts'
import { emptyResources } from '../../../proto/gen/types.ts'

/**
 * Normalising functions for some fields of a spec. Each function maps equivalent values of its
 * field to the same result.
 */
type Meanings<T> = { readonly [K in keyof T]?: (value: T[K]) => unknown }

const unless =
  <T>(empty: T) =>
  (value: T | undefined): T | undefined =>
    value === undefined || isEqual(value, empty) ? undefined : value

const sorted = (texts: readonly string[]): readonly string[] => texts.toSorted()

const filesIn =
  (folder: string) =>
  (references: readonly FileReference[]): unknown =>
    new Map(
      references.map(({ target, ...rest }) => [
        target.startsWith('/') ? target : `${folder}${target}`,
        rest,
      ]),
    )

const CONTAINER: Meanings<ContainerSpec> = {
  env: sorted,
  hosts: sorted,
  groups: sorted,
  capabilityAdd: sorted,
  capabilityDrop: sorted,
  mounts: (mounts) => new Map(mounts.map((mount) => [mount.target, mount])),
  secrets: filesIn('/run/secrets/'),
  configs: filesIn('/'),
  dns: unless(emptyDnsConfig),
  healthcheck: unless(emptyHealthcheck),
  init: (init) => init === true,
}

const TASK: Meanings<TaskSpec> = {
  resources: (resources) => {
    const { limits, reservations, ...rest } = resources ?? emptyResourceRequirements
    const amounts = [limits, reservations].map(unless(emptyResources))
    const meant: ResourceRequirements = { ...rest, limits: amounts[0], reservations: amounts[1] }
    return meant
  },
  restart: unless(emptyRestartPolicy),
  placement: unless(emptyPlacement),
  disconnect: unless(emptyDisconnect),
  networks: (networks) =>
    networks.map(
      (network): NetworkAttachment => ({ ...network, aliases: sorted(network.aliases) }),
    ),
}

const SERVICE: Meanings<ServiceSpec> = {
  annotations: (annotations) => {
    const { name = '', labels = new Map<string, string>() } = annotations ?? {}
    const image = withoutDigest(labels.get(STACK_IMAGE_LABEL) ?? '')
    return { name, labels: new Map([...labels, [STACK_IMAGE_LABEL, image]]) }
  },
  endpoint: unless(emptyEndpointSpec),
}

/**
 * Removes the digest from an image name, so that `web:1@sha256:…` becomes `web:1`. If the name has
 * no tag, the digest is kept.
 */
function withoutDigest(image: string): string {
  const [name = ''] = image.split('@')
  return name.includes(':', name.lastIndexOf('/') + 1) ? name : image
}

/**
 * Merges the requested spec `asked` with the previous spec `before`. Each field gets its requested
 * value, unless that value is just another way to write the previous one. So if no field changes
 * its meaning, the result equals `before`.
 */
export function keepEquivalent(before: ServiceSpec, asked: ServiceSpec): ServiceSpec {
  const spec = keepFields(before, asked, SERVICE)
  if (before.task === undefined || asked.task === undefined) return spec
  const task = keepFields(before.task, asked.task, TASK)
  const old = before.task.container
  const container =
    old === undefined || task.container === undefined
      ? task.container
      : keepFields(old, task.container, CONTAINER)
  const wanted = { ...task, container }
  const restart = onlyFollowsCompose(before.task, task) ? before.task.restart : task.restart
  return {
    ...spec,
    task: onlyStopsCreating(before.task, { ...wanted, restart })
      ? { ...wanted, restart, container: container && { ...container, mounts: old?.mounts ?? [] } }
      : wanted,
  }
}

/**
 * Returns whether the restart policy changes only from Swarm's default to that of a Compose file. That
 * change too waits for one that replaces the tasks anyway.
 */
function onlyFollowsCompose(before: TaskSpec, { restart }: TaskSpec): boolean {
  if (!restart?.restartsServers || restart.condition !== 'on-failure') return false
  const ofSwarm = { ...restart, condition: 'any', restartsServers: false } as const
  return isEqual(before.restart ?? emptyRestartPolicy, ofSwarm)
}

/**
 * Returns whether the only change is that nodes no longer create the sources of bind mounts. Running
 * tasks have their sources, so that change waits for one that replaces them anyway.
 */
function onlyStopsCreating(before: TaskSpec, asked: TaskSpec): boolean {
  if (before.container === undefined || asked.container === undefined) return false
  const { mounts: old, registryAuth } = before.container
  const mounts = asked.container.mounts.map((mount) =>
    old.some(({ target, bindCreateSource }) => target === mount.target && bindCreateSource)
      ? { ...mount, bindCreateSource: true }
      : mount,
  )
  return isEqual(before, { ...asked, container: { ...asked.container, mounts, registryAuth } })
}

function keepFields<T extends object>(before: T, asked: T, meanings: Meanings<T>): T {
  const kept: Partial<T> = {}
  for (const key in meanings) {
    const meaningOf = meanings[key]
    if (meaningOf !== undefined && isEqual(meaningOf(before[key]), meaningOf(asked[key])))
      kept[key] = before[key]
  }
  return { ...asked, ...kept }
}
