/**
 * Converts stored objects to the table rows of the dashboard's overview
 * (`rules/api/overview.ts`). `overview-feed.ts` decides which rows a client gets.
 */

import { NANO_CPUS_PER_CPU } from '../../lib/amount.ts'
import { toOwnVersion } from '../../lib/docker/engine-version.ts'
import type { PortClosedOn } from '../../manager/model/closed-ports.ts'
import { findBranch } from '../../manager/model/following/branches.ts'
import { listAttachments, listPorts } from '../../manager/model/networks.ts'
import { nameOfNode } from '../../manager/model/node.ts'
import { newDirtyTest } from '../../manager/model/outdated-task.ts'
import { listReferences } from '../../manager/model/references.ts'
import { getReservations } from '../../manager/model/resources.ts'
import { countCanaryTasks } from '../../manager/model/routes/canary.ts'
import { holdsFloating } from '../../manager/model/routes/floating.ts'
import { getRoutingSpec, isRouter } from '../../manager/model/routes/routes.ts'
import { listOpenNodes } from '../../manager/model/specs/private-ports.ts'
import { findStackName, listRevisions } from '../../manager/model/stacks.ts'
import { getState, isOfOldIteration } from '../../manager/model/task.ts'
import { findCurrentStatus } from '../../manager/model/update-status.ts'
import type { View } from '../../manager/store/view.ts'
import type {
  ClosedPort,
  Config,
  Network,
  Node,
  Secret,
  Service,
  Task,
} from '../../proto/gen/objects.ts'
import type { Annotations } from '../../proto/gen/specs.ts'
import { isActive, isTerminal } from '../../proto/task-state.ts'
import type {
  FileRow,
  NetworkRow,
  NodeRow,
  Rollout,
  ServiceRow,
  TaskDetails,
  TaskRow,
} from '../../rules/api/overview.ts'
import { hasReason } from '../../rules/reasons/codes.ts'
import type { KnownManager } from '../backend.ts'
import { autoscalingToJson } from '../swarm/autoscaling-status.ts'
import { countTasks } from '../swarm/service-status.ts'
import { scheduleToRow } from './schedule-rows.ts'
import { toTagRow } from './tag-row.ts'

export type RowContext = {
  readonly view: View
  /** Annotates a pending task with an error message that explains why it is waiting. */
  readonly explain: (task: Task) => Task
}

const MODES = {
  replicated: 'replicated',
  global: 'global',
  replicatedJob: 'replicated job',
  globalJob: 'global job',
} as const

export function nodeToRow(view: View, node: Node, manager: KnownManager | undefined): NodeRow {
  const { spec, status, description, meta } = node
  const { platform, resources, warnings = [], closedPorts = [] } = description ?? {}
  const reachability = manager?.isReachable === true ? 'reachable' : 'unreachable'
  return {
    Name: spec?.annotations?.name || nameOfNode(node),
    Role: spec?.role ?? 'worker',
    Availability: spec?.availability ?? 'active',
    State: status?.state ?? 'unknown',
    Updated: meta?.updatedMs ?? 0,
    Message: status?.message ?? '',
    Raft: manager === undefined ? '' : manager.isLeader ? 'leader' : reachability,
    Address: status?.addr ?? '',
    Version: toOwnVersion(description?.engineVersion ?? ''),
    Platform: platform === undefined ? '' : `${platform.os}/${platform.architecture}`,
    Runtime: description?.runtime ?? '',
    Cpus: (resources?.nanoCpus ?? 0) / NANO_CPUS_PER_CPU,
    Memory: resources?.memoryBytes ?? 0,
    Labels: labelsOf(spec),
    IsDiskFull: description?.diskFull ?? false,
    IsRouter: isRouter(getRoutingSpec(view), node) || undefined,
    HoldsFloating: holdsFloating(node) || undefined,
    Warnings: [...warnings, ...closedPorts.map(describeClosedPort)],
  }
}

function describeClosedPort({ publishedPort, protocol, reason }: ClosedPort): string {
  return `port ${publishedPort}/${protocol} is not open: ${reason}`
}

export function serviceToRow(
  service: Service,
  { view, explain }: RowContext,
  closed: readonly PortClosedOn[],
): ServiceRow {
  const { spec, previousSpec, meta, canary } = service
  const tasks = [...view.tasks.by('service', service.id)].filter(
    (task) => !isOfOldIteration(task, service),
  )
  const active = tasks.filter((task) => isActive(task.desiredState, getState(task)))
  const { running, desired, completed } = countTasks(view, service)
  const mode = spec?.mode
  return {
    Name: spec?.annotations?.name ?? '',
    Labels: labelsOf(spec),
    Image: spec?.task?.container?.image ?? '',
    Mode: MODES[mode?.kind ?? 'replicated'],
    Updated: meta?.updatedMs ?? 0,
    Running: running,
    Desired:
      mode?.kind === 'replicatedJob'
        ? mode.replicatedJob.totalCompletions
        : mode?.kind === 'globalJob'
          ? new Set(tasks.map(({ nodeId }) => nodeId)).size
          : desired,
    Completed: completed,
    Active: active.length,
    Err: findError(active, tasks, explain),
    Rollout: findRollout(view, service, active),
    Canary: canary && {
      Percent: canary.servingPercent,
      Running: active.filter((task) => task.canary && getState(task) === 'running').length,
      Desired: countCanaryTasks(service),
      IsReady: canary.isReady && canary.failure === '',
    },
    Autoscaling: autoscalingToJson(service),
    Tag: toTagRow(service),
    Schedule: scheduleToRow(service),
    Reach: spec?.task?.container?.reach ?? [],
    PreviousImage: previousSpec?.task?.container?.image ?? '',
    Ports: listPorts(service).map((port) => ({
      Published: port.publishedPort,
      Target: port.targetPort,
      Protocol: port.protocol,
      Mode: port.publishMode,
      Private: port.isPrivate ? { OpenOn: listOpenNodes(view) } : undefined,
    })),
    ExposedPort: active.find((task) => getState(task) === 'running')?.status?.container
      ?.exposedPorts[0],
    ClosedPorts: closed.map(({ node, port }) => ({
      Node: node.id,
      Warning: describeClosedPort(port),
    })),
    Networks: listAttachments(spec?.task).map(({ target }) => target),
    Secrets: listReferences(spec, 'secret').map(({ name }) => name),
    Configs: listReferences(spec, 'config').map(({ name }) => name),
    Volumes: (spec?.task?.container?.mounts ?? [])
      .filter(({ type, source }) => type === 'volume' && source !== '')
      .map(({ source }) => source),
  }
}

function findError(
  active: readonly Task[],
  all: readonly Task[],
  explain: RowContext['explain'],
): ServiceRow['Err'] {
  for (const task of active) {
    if (getState(task) === 'running') continue
    const { status, meta } = explain(task)
    if (status?.error) return { Text: status.error, Since: meta?.createdMs ?? 0 }
  }
  let last: ServiceRow['Err']
  for (const { status } of all) {
    if (status?.state !== 'failed' && status?.state !== 'rejected') continue
    if (status.timestampMs >= (last?.Since ?? 0))
      last = { Text: status.error || status.message, Since: status.timestampMs }
  }
  return last
}

function findRollout(view: View, service: Service, active: readonly Task[]): Rollout | undefined {
  const status = findCurrentStatus(service)
  if (status === undefined) return undefined
  const isOld = newOutdatedTest(view, service)
  return {
    State: status.state,
    Message: status.message,
    IsPlain: hasReason(status, 'plain'),
    Started: status.startedMs,
    Completed: status.completedMs,
    UpToDate: active.filter((task) => getState(task) === 'running' && !isOld(task)).length,
    Revision: service.specVersion,
    Commit: findCommit(view, service),
  }
}

function findCommit(view: View, service: Service): string | undefined {
  const stack = findStackName(service)
  const branch = stack === undefined ? undefined : findBranch(view, stack)
  if (branch === undefined) return undefined
  const name = service.spec?.annotations?.name
  // Later revisions of the stack have the same spec if they left the service alone.
  const first = listRevisions(view, branch.stack).findLast(({ services, specVersions }) => {
    const at = services.findIndex(({ annotations }) => annotations?.name === name)
    return specVersions[at] === service.specVersion
  })
  return first && branch.commits.find(({ revision }) => revision === first.revision)?.commit
}

/**
 * Returns a function that tests whether a task is outdated. A task is outdated if it differs from
 * the service's current spec, or belongs to an earlier run of a job.
 */
export function newOutdatedTest(view: View, service: Service): (task: Task) => boolean {
  const isDirty = newDirtyTest(service, (id) => view.nodes.get(id))
  return (task) => isOfOldIteration(task, service) || isDirty(task)
}

/**
 * Returns whether a task is current, as opposed to part of its service's history. A failed task
 * stays current until it is replaced.
 */
export function isPresent(task: Task): boolean {
  const state = getState(task)
  return !isTerminal(state) || (task.desiredState === 'running' && state !== 'complete')
}

export function taskToRow(
  task: Task,
  { isOld, hasDetails }: { readonly isOld: boolean; readonly hasDetails: boolean },
): TaskRow {
  const { status, desiredState } = task
  const { nanoCpus, memoryBytes } = getReservations(task)
  return {
    Service: task.serviceId,
    Node: task.nodeId,
    Slot: task.slot,
    State: getState(task),
    Since: status?.timestampMs || (task.meta?.createdMs ?? 0),
    ...(desiredState !== 'running' && { Desired: desiredState }),
    ...(status !== undefined && status.error !== '' && { Err: status.error }),
    ...(status?.health !== undefined && { Health: status.health.state }),
    ...(nanoCpus > 0 && { Cpus: nanoCpus / NANO_CPUS_PER_CPU }),
    ...(memoryBytes > 0 && { Memory: memoryBytes }),
    ...(isOld && { IsOld: true }),
    ...(task.canary && { IsCanary: true }),
    ...(hasDetails && { Details: detailsOf(task) }),
  }
}

function detailsOf(task: Task): TaskDetails {
  const createdMs = task.meta?.createdMs ?? 0
  const toWall = (clusterMs: number): number =>
    clusterMs === 0 ? 0 : createdMs + clusterMs - task.createdClusterMs
  return {
    Image: task.spec?.container?.image ?? '',
    Created: createdMs,
    Started: task.status?.container?.startedMs ?? 0,
    Running: toWall(task.runningClusterMs),
    Ended: toWall(task.endedClusterMs),
    Replaces: task.replaces,
  }
}

export function networkToRow({ spec, meta, ipam, keyGeneration, error }: Network): NetworkRow {
  const { ingress, internal, attachable } = spec ?? {}
  const traits = { ingress, internal, attachable, encrypted: keyGeneration > 0 }
  return {
    Name: spec?.annotations?.name ?? '',
    Labels: labelsOf(spec),
    Created: meta?.createdMs ?? 0,
    Driver: spec?.driver ?? '',
    Subnets: (ipam.length > 0 ? ipam : (spec?.ipam ?? [])).map(({ subnet }) => subnet),
    Traits: Object.entries(traits).flatMap(([trait, has]) => (has === true ? [trait] : [])),
    Err: error,
  }
}

export function fileToRow({ spec, meta, generation }: Secret | Config): FileRow {
  return {
    Name: spec?.annotations?.name ?? '',
    Labels: labelsOf(spec),
    Updated: meta?.updatedMs ?? 0,
    Version: generation + 1,
  }
}

function labelsOf(
  spec: { readonly annotations: Annotations | undefined } | undefined,
): Readonly<Record<string, string>> {
  return Object.fromEntries(spec?.annotations?.labels ?? [])
}
