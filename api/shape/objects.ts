/**
 * Converts cluster objects to Docker's JSON. The JSON never contains secret data, registry
 * passwords or private keys. Join tokens are included only on request. The results are passed to
 * JSON.stringify, which omits undefined fields.
 */

import { type Json, listAt } from '../../lib/json/json.ts'
import { toShownSpec } from '../../manager/model/autoscaling/replicas.ts'
import { signingRoot } from '../../manager/model/keys/root-ca.ts'
import { DEFAULT_POOLS, DEFAULT_SUBNET_SIZE, listPorts } from '../../manager/model/networks.ts'
import {
  countCanaryTasks,
  describeCanary,
  findCanaryEnd,
} from '../../manager/model/routes/canary.ts'
import { isWaiting, listShownWaits } from '../../manager/model/start-order.ts'
import { isJobTask } from '../../manager/model/task.ts'
import type {
  Cluster,
  Config,
  JobStatus,
  Meta,
  Node,
  Secret,
  Service,
  Task,
} from '../../proto/gen/objects.ts'
import type { UpdateOrder } from '../../proto/gen/specs.ts'
import {
  emptyClusterSpec,
  emptyConfigSpec,
  emptyNodeSpec,
  emptySecretSpec,
  emptyServiceSpec,
  emptyTaskSpec,
} from '../../proto/gen/specs.ts'
import { emptyResources, type GenericResource, type TaskState } from '../../proto/gen/types.ts'
import type {
  CanaryEndJson,
  CanaryJson,
  Extensions,
  ServiceExtensions,
  TaskExtensions,
} from '../../rules/docker/extensions.ts'
import { hasReason } from '../../rules/reasons/codes.ts'
import { DATA_PATH_PORT } from '../../rules/swarm-ports.ts'
import type { KnownManager } from '../backend.ts'
import { autoscalingToJson } from '../swarm/autoscaling-status.ts'
import { withAsGiven } from './as-given.ts'
import { followingToJson } from './following.ts'
import { genericResources } from './placement.ts'
import { scheduleStatusToJson } from './schedule.ts'
import {
  endpointSpec,
  portConfig,
  serviceSpec,
  taskSpec,
  writeWithDefaults,
} from './service-spec.ts'
import { type JsonObject, list, toJson } from './shape.ts'
import { clusterSpec, configSpec, nodeSpec, secretSpec } from './specs.ts'
import { tlsInfo } from './tls-info.ts'

const ports = list(portConfig)

/** Go's zero time, which Docker's clients expect if the real time is unknown. */
export const ZERO_TIME = '0001-01-01T00:00:00Z'

/**
 * Formats a wall-clock time in milliseconds as an RFC 3339 timestamp. 0 means that the time is
 * unknown.
 */
export function formatTime(ms: number): string {
  return ms === 0 ? ZERO_TIME : new Date(ms).toISOString()
}

export function serviceToJson(service: Service): JsonObject {
  return serviceWith(service, serviceSpec.write(toShownSpec(service) ?? emptyServiceSpec))
}

/** Converts a service to JSON, filling in defaults for any settings that its spec omits. */
export function serviceToJsonWithDefaults(service: Service, order?: UpdateOrder): JsonObject {
  return serviceWith(service, writeWithDefaults(toShownSpec(service) ?? emptyServiceSpec, order))
}

function serviceWith(service: Service, spec: unknown): JsonObject {
  return {
    ...headOf(service),
    Spec: spec,
    PreviousSpec: service.previousSpec && serviceSpec.write(service.previousSpec),
    Endpoint: endpointToJson(service),
    UpdateStatus: updateStatusToJson(service),
    JobStatus: service.jobStatus && jobStatusToJson(service.jobStatus),
    ...serviceExtensionsToJson(service),
  }
}

function serviceExtensionsToJson(service: Service): ServiceExtensions {
  return {
    WaitsFor: isWaiting(service)
      ? listShownWaits(service).map((each) => ({
          Service: each.service,
          Condition: each.condition,
        }))
      : undefined,
    Spared: service.sparedTask !== undefined || undefined,
    Canary: canaryToJson(service),
    Following: followingToJson(service),
    ScheduleStatus: scheduleStatusToJson(service),
    Autoscaling: autoscalingToJson(service),
  }
}

/** Returns undefined if the service has no canary. */
function canaryToJson(service: Service): CanaryJson | undefined {
  const { canary } = service
  if (canary?.settings === undefined) return undefined
  const { percent, isAutomatic, observeMs, requests } = canary.settings
  return {
    Percent: percent,
    ServingPercent: canary.servingPercent,
    Promote: isAutomatic ? 'auto' : 'manual',
    Observe: isAutomatic ? observeMs * 1e6 : undefined,
    Requests: isAutomatic ? requests : undefined,
    Tasks: countCanaryTasks(service),
    Ready: canary.isReady,
    Message: describeCanary(canary),
  }
}

export function taskToJson(task: Task): JsonObject {
  const { status } = task
  const container = status?.container
  const ofTask: TaskExtensions = { Canary: task.canary || undefined }
  const ofStatus: TaskExtensions['Status'] = {
    WaitsForVolume: hasReason(status, 'volume-at-work') || undefined,
  }
  return {
    ...headOf(task),
    // As in Docker, a task's JSON has no labels and no name. Clients derive the task name from the
    // service name.
    Labels: {},
    // Docker includes the field `Runtime` in the spec of a service but not in the spec of a task,
    // so it is removed here.
    Spec: { ...Object(taskSpec.write(task.spec ?? emptyTaskSpec)), Runtime: undefined },
    ServiceID: task.serviceId,
    Slot: task.slot === 0 ? undefined : shownSlot(task),
    NodeID: task.nodeId === '' ? undefined : task.nodeId,
    Status: {
      Timestamp: formatTime(status?.timestampMs ?? 0),
      State: status?.state ?? 'new',
      Message: status?.message === '' ? undefined : status?.message,
      Err: status?.error === '' ? undefined : status?.error,
      ...ofStatus,
      ContainerStatus: container && {
        ContainerID: container.containerId,
        PID: container.pid,
        ExitCode: container.exitCode,
      },
      PortStatus:
        status === undefined || status.hostPorts.length === 0
          ? {}
          : { Ports: ports.write(status.hostPorts) },
    },
    DesiredState: shownDesiredState(task),
    ...ofTask,
    JobIteration: isJobTask(task) ? { Index: task.jobIteration - 1 } : undefined,
    GenericResources: genericResourcesToJson(task.assignedGeneric),
  }
}

/**
 * Returns the slot number that clients see. Slots are stored starting at 1, but Docker numbers the
 * slots of a job from 0. Clients rely on that to show a job's progress.
 */
function shownSlot(task: Task): number {
  return isJobTask(task) ? task.slot - 1 : task.slot
}

/**
 * Returns the desired state shown to clients. As in Docker Swarm, the goal of a job's task is shown
 * as `complete`. Internally, the desired state is `running` at first, and `shutdown` after
 * completion.
 */
export function shownDesiredState(task: Task): TaskState {
  if (!isJobTask(task)) return task.desiredState
  const isDone = task.desiredState === 'shutdown' && task.status?.state === 'complete'
  return task.desiredState === 'running' || isDone ? 'complete' : task.desiredState
}

function jobStatusToJson({ iteration, lastExecutionMs }: JobStatus): JsonObject {
  return {
    JobIteration: { Index: Math.max(0, iteration - 1) },
    LastExecution: formatTime(lastExecutionMs),
  }
}

export function nodeToJson(node: Node): JsonObject {
  const { description, status } = node
  const resources = description?.resources ?? emptyResources
  return {
    ...headOf(node),
    Spec: nodeSpec.write(node.spec ?? emptyNodeSpec),
    Description: {
      Hostname: description?.hostname,
      Platform: {
        Architecture: description?.platform?.architecture,
        OS: description?.platform?.os,
      },
      Resources: {
        NanoCPUs: resources.nanoCpus,
        MemoryBytes: resources.memoryBytes,
        GenericResources: genericResourcesToJson(resources.generic),
      },
      Engine: {
        EngineVersion: description?.engineVersion,
        Labels: description?.engineLabels.size
          ? Object.fromEntries(description.engineLabels)
          : undefined,
        Plugins: (description?.plugins ?? []).map(({ type, name }) => ({ Type: type, Name: name })),
      },
      TLSInfo: tlsInfo(description?.trustRootPem ?? ''),
      ...(description?.outdated.length &&
        ({ Outdated: description.outdated } satisfies Extensions['node']['Description'])),
    },
    Status: {
      State: status?.state ?? 'unknown',
      Message: status?.message === '' ? undefined : status?.message,
      Addr: status?.addr,
    },
  }
}

export function genericResourcesToJson(
  resources: readonly GenericResource[],
): readonly Json[] | undefined {
  return resources.length === 0 ? undefined : listAt(toJson(genericResources, resources))
}

/**
 * Returns a node's `ManagerStatus` field. The data comes directly from the Raft group rather than
 * from the cluster state.
 */
export function managerStatusToJson(manager: KnownManager): JsonObject {
  return {
    Leader: manager.isLeader ? true : undefined,
    Reachability: manager.isReachable ? 'reachable' : 'unreachable',
    Addr: manager.addr,
  }
}

export function secretToJson(secret: Secret): JsonObject {
  return { ...headOf(secret), Spec: secretSpec.write(secret.spec ?? emptySecretSpec) }
}

export function configToJson(config: Config): JsonObject {
  return { ...headOf(config), Spec: configSpec.write(config.spec ?? emptyConfigSpec) }
}

/** Returns the cluster details for `GET /info`, without the join tokens. */
export function clusterToJson(cluster: Cluster, isOwnClient: boolean): JsonObject {
  const spec = clusterSpec.write(cluster.spec ?? emptyClusterSpec)
  const own: Extensions['swarm'] = { Production: cluster.production?.isOn || undefined }
  return {
    ...headOf(cluster),
    Spec: isOwnClient ? spec : withAsGiven(spec, cluster.spec?.asGiven),
    // The root certificate that all nodes should trust now. Clients compare it with each node's
    // trusted root to find the nodes that still need a new certificate.
    TLSInfo: tlsInfo(
      cluster.rootCa === undefined ? '' : signingRoot(cluster.rootCa).certificatePem,
    ),
    RootRotationInProgress: cluster.rootCa?.next !== undefined,
    DefaultAddrPool: cluster.addressPools.length === 0 ? DEFAULT_POOLS : cluster.addressPools,
    SubnetSize: cluster.subnetSize || DEFAULT_SUBNET_SIZE,
    DataPathPort: cluster.dataPathPort || DATA_PATH_PORT,
    ...own,
  }
}

/** Returns the cluster details for `GET /swarm`, including the join tokens. */
export function swarmToJson(cluster: Cluster, isOwnClient: boolean): JsonObject {
  return {
    ...clusterToJson(cluster, isOwnClient),
    JoinTokens: { Worker: cluster.rootCa?.workerToken, Manager: cluster.rootCa?.managerToken },
  }
}

export function headOf(object: {
  readonly id: string
  readonly meta: Meta | undefined
}): JsonObject {
  return {
    ID: object.id,
    Version: { Index: object.meta?.version ?? 0 },
    CreatedAt: formatTime(object.meta?.createdMs ?? 0),
    UpdatedAt: formatTime(object.meta?.updatedMs ?? 0),
  }
}

function endpointToJson(service: Service): JsonObject {
  const { spec, virtualIps } = service
  const published = listPorts(service)
  return {
    Spec: spec?.endpoint && endpointSpec.write(spec.endpoint),
    Ports: published.length === 0 ? undefined : ports.write(published),
    VirtualIPs:
      virtualIps.length === 0
        ? undefined
        : virtualIps.map(({ networkId, addresses }) => ({
            NetworkID: networkId,
            Addr: addresses[0],
          })),
  }
}

function updateStatusToJson({ updateStatus }: Service): JsonObject | undefined {
  if (updateStatus === undefined) return undefined
  const { state, startedMs, completedMs, message } = updateStatus
  const end = findCanaryEnd(updateStatus)
  return {
    State: state.replaceAll('-', '_'),
    StartedAt: startedMs === 0 ? undefined : formatTime(startedMs),
    CompletedAt: completedMs === 0 ? undefined : formatTime(completedMs),
    Message: message,
    Canary: end && ({ Result: end.result, Cause: end.cause } satisfies CanaryEndJson),
  }
}
