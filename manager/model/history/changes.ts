/**
 * Describes the difference between two specs for a history. The texts are stored, so they are few
 * and short. Only images and numbers of replicas are shown with values, because others may be secret.
 */

import { AUTOSCALE_LABEL } from '../../../lib/docker/autoscale-label.ts'
import { STACK_IMAGE_LABEL } from '../../../lib/docker/labels.ts'
import { isEqual } from '../../../lib/equal.ts'
import type { Revision } from '../../../proto/gen/objects.ts'
import { emptyContainerSpec, emptyTaskSpec, type ServiceSpec } from '../../../proto/gen/specs.ts'
import { hasReason } from '../../../rules/reasons/codes.ts'
import { BUILD_LABEL } from '../../../rules/stack/mapping.ts'

const CHANGES_MAX = 10
const CHANGE_LENGTH_MAX = 200

/** The words for the fields whose own names would mean little to users. */
const WORDS: Readonly<Record<string, string>> = {
  endpoint: 'ports',
  update: 'update config',
  rollback: 'rollback config',
  restart: 'restart policy',
  forceUpdate: 'forced restart',
  registryAuth: 'registry credentials',
  volumes: 'volume settings',
  labels: 'container labels',
  dir: 'working directory',
}

/** Returns texts such as `image web:1 -> web:2`, `env PORT` and `mounts`. */
export function describeChanges(
  before: ServiceSpec | undefined,
  after: ServiceSpec | undefined,
): readonly string[] {
  if (before === undefined) return ['created']
  if (after === undefined) return ['removed']
  const [was, is] = [flatten(before), flatten(after)]
  const variables = [...was.env, ...is.env]
    .filter((each) => was.env.has(each) !== is.env.has(each))
    .map((each) => each.split('=', 1)[0])
  return [
    ...(['image', 'replicas'] as const)
      .filter((key) => was[key] !== is[key])
      .map((key) => `${key} ${was[key]} -> ${is[key]}`),
    ...(variables.length === 0 ? [] : [`env ${[...new Set(variables)].sort().join(' ')}`]),
    ...[...is.others]
      .filter(([key, value]) => !isEqual(was.others.get(key), value))
      .map(([key]) => toWords(key)),
  ]
}

/** Returns whether an entry is more than a scaling, which can happen in the middle of an update. */
export function isDeployed(revision: Revision): boolean {
  return !hasReason(revision, 'only-scaled')
}

/** Returns whether the change of a spec sets another number of replicas. */
export function changesReplicas(
  before: ServiceSpec | undefined,
  after: ServiceSpec | undefined,
): boolean {
  return (
    before !== undefined &&
    after !== undefined &&
    flatten(before).replicas !== flatten(after).replicas
  )
}

/** Cuts the texts down to what a history stores. */
export function limitChanges(changes: readonly string[]): readonly string[] {
  const kept = changes
    .slice(0, CHANGES_MAX)
    .map((text) =>
      text.length > CHANGE_LENGTH_MAX
        ? `${text.slice(0, CHANGE_LENGTH_MAX).toWellFormed()}…`
        : text,
    )
  return changes.length > CHANGES_MAX ? [...kept, `${changes.length - CHANGES_MAX} more`] : kept
}

function flatten({ annotations, mode, task = emptyTaskSpec, ...ofService }: ServiceSpec) {
  const { container = emptyContainerSpec, ...ofTask } = task
  const { image, env, ...ofContainer } = container
  const serviceLabels = new Map(annotations?.labels)
  for (const key of [STACK_IMAGE_LABEL, BUILD_LABEL, AUTOSCALE_LABEL]) serviceLabels.delete(key)
  const isReplicated = mode?.kind === 'replicated'
  const others = {
    ...ofContainer,
    ...ofTask,
    ...ofService,
    serviceLabels,
    autoscaling: annotations?.labels.get(AUTOSCALE_LABEL),
    mode: isReplicated || mode,
  }
  return {
    image: image.replace(/(@sha256:.{12}).*/, '$1'),
    replicas: isReplicated ? mode.replicated.replicas : 0,
    env: new Set(env),
    others: new Map<string, unknown>(Object.entries(others)),
  }
}

function toWords(field: string): string {
  return (
    WORDS[field] ??
    field
      .replace(/(?:Ms|Bytes)$/, '')
      .replace(/[A-Z]/g, ' $&')
      .toLowerCase()
  )
}
