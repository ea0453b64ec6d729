/**
 * Turns the service with which a stack cleans the copies of its data into the job for one preview
 * (docs/rehearse.md). The job belongs to no stack, so it is in the scope of no token.
 */
import {
  CLEANER_LABEL,
  CLEANING_LABEL,
  PREVIEW_LABEL,
  SEALED_LABEL,
} from '../../../lib/docker/labels.ts'
import { refusal } from '../../../lib/errors.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import {
  emptyPlacement,
  emptyRestartPolicy,
  emptyServiceSpec,
  type Mount,
  type ServiceSpec,
} from '../../../proto/gen/specs.ts'
import type { DataCopy, PreviewData } from '../../../proto/gen/stack-settings.ts'
import { listVolumeMounts } from '../../../rules/volume-mounts.ts'
import type { View } from '../../store/view.ts'
import { getMostReplicas } from '../autoscaling/replicas.ts'
import { findRegistryAuth, toImageUse } from '../logins/logins.ts'
import { listStackServices } from '../stacks.ts'
import { mounterOf } from '../volumes/homes.ts'
import type { PreviewSettings } from './previews.ts'

/** Throws if a service that cleans copies could run on the stack's own data. */
export function checkCleaner(spec: ServiceSpec): void {
  const value = spec.annotations?.labels.get(CLEANER_LABEL)
  if (value === undefined) return
  if (value !== 'true') throw refusal(`label ${CLEANER_LABEL}: the only value is true`)
  if (spec.mode?.kind !== 'replicated' || getMostReplicas(spec) > 0)
    throw refusal(
      "a service that cleans previews must never run on the stack's own data: give it the mode replicated, and deploy.replicas: 0",
    )
}

/** Returns the service of the stack that cleans its copies. Throws if there are several. */
export function findCleaner(view: View, stack: string): Service | undefined {
  const [first, second] = listStackServices(view, stack).filter(({ spec }) =>
    spec?.annotations?.labels.has(CLEANER_LABEL),
  )
  if (second === undefined) return first
  throw refusal(
    `stack ${stack} has several services that clean previews: remove all but one`,
    'failed-precondition',
  )
}

/** Returns the spec of the job, without networks. Throws if it could touch anything but the copies. */
export function toCleaningJob(
  view: View,
  cleaner: Service,
  { stack, preview }: PreviewSettings,
  data: PreviewData,
): ServiceSpec {
  const { annotations, task } = cleaner.spec ?? emptyServiceSpec
  const refuse = (reason: string): never => {
    throw refusal(`the cleaning job ${annotations?.name} ${reason}`, 'failed-precondition')
  }
  if (task?.container === undefined) return refuse('has no container')
  const named = listVolumeMounts(mounterOf(cleaner, 1))
  const toMount = (mount: Mount): Mount => {
    const { type, source, readOnly, volumeOptions } = mount
    if (type === 'bind' ? readOnly : source === '' && volumeOptions.size === 0) return mount
    const { name = source, isPerSlot } = named.find((each) => each.source === source) ?? {}
    if (isPerSlot) refuse(`would clean only one of the volumes ${source}: mount each by its name`)
    const copy = data.copies.find(({ sourceName }) => type === 'volume' && sourceName === name)
    if (copy === undefined || volumeOptions.size > 0)
      return refuse(
        `mounts ${name || mount.target}, of which the preview gets no copy: mount that volume in the preview too, or take the mount from the job`,
      )
    const volumeLabels = new Map([
      [PREVIEW_LABEL, preview.id],
      [SEALED_LABEL, data.id],
    ])
    return { ...mount, source: copy.name, volumeLabels }
  }
  const container = {
    ...task.container,
    mounts: task.container.mounts.map(toMount),
    labels: new Map(),
    // The job is in no stack, so it would not get the stack's login.
    registryAuth: findRegistryAuth(view, toImageUse(annotations, task.container)),
  }
  return {
    ...emptyServiceSpec,
    annotations: { name: formatJobName(data), labels: new Map([[CLEANING_LABEL, stack]]) },
    mode: { kind: 'replicatedJob', replicatedJob: { maxConcurrent: 1, totalCompletions: 1 } },
    task: {
      ...task,
      container,
      networks: [],
      disconnect: undefined,
      restart: { ...emptyRestartPolicy, condition: 'none' },
      // The copies decide where the job runs.
      placement: { ...emptyPlacement, platforms: task.placement?.platforms ?? [] },
    },
  }
}

/** Returns whether the job can change every file of the copy. */
export function cleans(job: ServiceSpec | undefined, { name }: DataCopy): boolean {
  return (job?.task?.container?.mounts ?? []).some(
    ({ type, source, readOnly, volumeSubpath }) =>
      type === 'volume' && source === name && !readOnly && volumeSubpath === '',
  )
}

/** Returns the name of the job and of its network. The job's log stays under this name. */
export function formatJobName({ id }: PreviewData): string {
  return `cleaning-${id.slice(0, 12)}`
}
