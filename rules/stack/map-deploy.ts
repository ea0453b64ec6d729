/**
 * Converts a Compose service's `deploy` section to the API's format: replicas, updates, resources
 * and placement.
 */

import { PLACEMENT, RESOURCES } from '../../lib/docker/spec-paths.ts'
import {
  at,
  compact,
  type Json,
  type JsonObject,
  listAt,
  numberAt,
  objectAt,
  textAt,
} from '../../lib/json/json.ts'
import { extensionPath } from '../docker/extensions.ts'
import { listGpus } from './map-gpus.ts'
import { hasSchedule } from './map-schedule.ts'
import {
  nanoseconds,
  note,
  refuse,
  type ServiceContext,
  type Setting,
  unlessEmpty,
} from './mapping.ts'

/**
 * Whether to treat the service as a job even though it is not declared as one. This is the case if
 * it has no `deploy.mode` and another service waits for it to complete.
 */
export function isImplicitJob({ awaited, service, name }: ServiceContext): boolean {
  return at(service, 'deploy', 'mode') === undefined && awaited.has(name)
}

/**
 * Returns the names of the services that appear in a `depends_on` with the condition
 * `service_completed_successfully`.
 */
export function listAwaited(model: Json): ReadonlySet<string> {
  const dependencies = Object.values(objectAt(model, 'services')).flatMap((service) =>
    Object.entries(objectAt(service, 'depends_on')),
  )
  return new Set(
    dependencies
      .filter(([, each]) => textAt(each, 'condition') === 'service_completed_successfully')
      .map(([name]) => name),
  )
}

/**
 * Returns the service's mode in the API's format. The number of replicas comes from `scale` or
 * `deploy.replicas`. Without them, it is left open, so that a deployed service keeps its own.
 */
export function modeOf(context: ServiceContext): JsonObject {
  const { service } = context
  const usual = isImplicitJob(context) || hasSchedule(service) ? 'replicated-job' : 'replicated'
  const mode = textAt(service, 'deploy', 'mode') || usual
  const key = at(service, 'scale') === undefined ? ['deploy', 'replicas'] : ['scale']
  const replicas = at(service, ...key)
  const count = replicas === undefined ? 1 : Number(replicas)
  const concurrent = at(service, 'x-tsswarm', 'max_concurrent')
  if (concurrent !== undefined && mode !== 'replicated-job')
    throw refuse(context, ['x-tsswarm', 'max_concurrent'], 'it needs the mode replicated-job')
  if (mode === 'replicated')
    return { Replicated: replicas === undefined ? {} : { Replicas: count } }
  // `replicas: 0` turns a job off.
  const MaxConcurrent = concurrent ?? (count === 0 ? 1 : count)
  if (mode === 'replicated-job')
    return { ReplicatedJob: { MaxConcurrent, TotalCompletions: count } }
  if (mode !== 'global' && mode !== 'global-job')
    throw refuse(
      context,
      ['deploy', 'mode'],
      `"${mode}" is not a mode: use replicated, global, replicated-job or global-job`,
    )
  if (replicas !== undefined)
    throw refuse(context, key, `a ${mode} service has one task on each node: leave it out`)
  return mode === 'global' ? { Global: {} } : { GlobalJob: {} }
}

export function mapDeploy(deploy: Json, context: ServiceContext): readonly Setting[] {
  const placement = at(deploy, 'placement')
  const preferences = listAt(placement, 'preferences').map((preference) => ({
    Spread: { SpreadDescriptor: textAt(preference, 'spread') },
  }))
  return [
    [['Labels'], at(deploy, 'labels')],
    [['UpdateConfig'], mapUpdate('update_config', context)],
    [['RollbackConfig'], mapUpdate('rollback_config', context)],
    ...mapResources('Limits', at(deploy, 'resources', 'limits')),
    ...mapResources('Reservations', at(deploy, 'resources', 'reservations')),
    ...mapReserved(at(deploy, 'resources', 'reservations'), context),
    [['TaskTemplate', 'RestartPolicy'], mapRestartPolicy(at(deploy, 'restart_policy'))],
    [[...PLACEMENT, 'Constraints'], at(placement, 'constraints')],
    [[...PLACEMENT, 'Preferences'], unlessEmpty(preferences)],
    [[...PLACEMENT, 'MaxReplicas'], at(placement, 'max_replicas_per_node')],
    [['EndpointSpec', 'Mode'], at(deploy, 'endpoint_mode')],
  ]
}

function mapUpdate(key: 'update_config' | 'rollback_config', context: ServiceContext): Json {
  const config = at(context.service, 'deploy', key)
  if (config === undefined) return undefined
  // The managers refuse these settings for a job, but the file has not asked for one.
  if (isImplicitJob(context)) {
    note(context, `deploy.${key}`, 'has no effect: the service runs once, as a job')
    return undefined
  }
  return compact({
    // Set the default of 1 explicitly, as Docker's clients do. The API would treat a missing
    // parallelism as "all at once".
    Parallelism: at(config, 'parallelism') ?? 1,
    Delay: nanoseconds(at(config, 'delay')),
    FailureAction: at(config, 'failure_action'),
    Monitor: nanoseconds(at(config, 'monitor')),
    MaxFailureRatio: at(config, 'max_failure_ratio'),
    Order: at(config, 'order'),
  })
}

function mapResources(kind: 'Limits' | 'Reservations', amounts: Json): readonly Setting[] {
  const cpus = at(amounts, 'cpus')
  const memory = at(amounts, 'memory')
  return [
    [
      [...RESOURCES, kind, 'NanoCPUs'],
      cpus === undefined ? undefined : Math.round(Number(cpus) * 1e9),
    ],
    [[...RESOURCES, kind, 'MemoryBytes'], memory === undefined ? undefined : Number(memory)],
    [[...RESOURCES, kind, 'Pids'], at(amounts, 'pids')],
  ]
}

/**
 * Converts the GPUs and generic resources (user-defined node resources) that a Compose service
 * reserves.
 */
function mapReserved(reservations: Json, context: ServiceContext): readonly Setting[] {
  const path = ['deploy', 'resources', 'reservations', 'devices']
  const devices = listAt(reservations, 'devices').flatMap((request, index) =>
    listGpus(request, (reason) => refuse(context, [...path, String(index)], reason)),
  )
  const generic = listAt(reservations, 'generic_resources').map((resource) => ({
    DiscreteResourceSpec: {
      Kind: textAt(resource, 'discrete_resource_spec', 'kind'),
      Value: numberAt(resource, 'discrete_resource_spec', 'value'),
    },
  }))
  return [
    [extensionPath('TaskTemplate', 'ContainerSpec', 'Devices'), unlessEmpty(devices)],
    [[...RESOURCES, 'Reservations', 'GenericResources'], unlessEmpty(generic)],
  ]
}

function mapRestartPolicy(policy: Json): Json {
  if (Object.keys(objectAt(policy)).length === 0) return undefined
  return compact({
    Condition: at(policy, 'condition'),
    Delay: nanoseconds(at(policy, 'delay')),
    MaxAttempts: at(policy, 'max_attempts'),
    Window: nanoseconds(at(policy, 'window')),
  })
}
