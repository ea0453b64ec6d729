/**
 * Handles writes from agents: node registrations, task status reports, and announcements that a
 * node is leaving. The handlers run on the leader and are idempotent. They enforce these rules:
 * - A task's status can only advance (docs/task-model.md).
 * - Only a task's own node can report its status.
 * - A node becomes ready only when its agent registers.
 *
 * Before these handlers run, `NodeStatus.findRefusal` rejects agents with a cloned identity.
 */

import { findHostAddress, findSubnet } from '../../lib/cidr.ts'
import { STACK_NAME } from '../../lib/docker/names.ts'
import { isEqual } from '../../lib/equal.ts'
import { refusal, SwarmError } from '../../lib/errors.ts'
import { PORT_MAX } from '../../lib/port.ts'
import type { NodeLeave, NodeRegister, StatusReport } from '../../proto/gen/control.ts'
import type {
  Activity,
  ClosedPort,
  Health,
  HelloTime,
  LoadedImage,
  Node,
  NodeStatus,
  Task,
  TaskStatus,
} from '../../proto/gen/objects.ts'
import type { TaskState } from '../../proto/gen/types.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { compareTaskState, isTerminal } from '../../proto/task-state.ts'
import {
  CLOSED_PORTS_MAX,
  EXPOSED_PORTS_MAX,
  IMAGE_COPIES_MAX,
  IMAGE_VARIANTS_MAX,
  LISTENERS_MAX,
  LISTENING_PORTS_MAX,
  LOADED_IMAGES_MAX,
} from '../../rules/node-reports.ts'
import {
  AGENT_CODES,
  findDetail,
  hasReason,
  keepReasons,
  limitWarningReasons,
  newError,
  newMessage,
} from '../../rules/reasons/codes.ts'
import { ABSENCES, toDownNode } from '../model/absence.ts'
import { withCheckpointReport } from '../model/checkpoints/orders.ts'
import { isHeldBack, isTooOld, newTooOldError } from '../model/cluster-version.ts'
import { withFinding } from '../model/damage/findings.ts'
import { revoke } from '../model/keys/revocation.ts'
import { withNodeStatus } from '../model/node.ts'
import { canAdvance, getState, withStatus } from '../model/task.ts'
import { withLinkReport } from '../model/volumes/mirror-link.ts'
import { hasEnded } from '../model/volumes/orders.ts'
import type { Change } from '../store/change.ts'
import type { Handle, HandlerContext } from '../store/handler.ts'
import type { View } from '../store/view.ts'
import { checkDescription } from './node-description.ts'
import { toStoredSupport } from './volume-support.ts'

/**
 * The maximum number of task statuses in one report. The limit ensures that the report fits into a
 * log entry.
 */
export const STATUS_UPDATES_MAX = 1_024
/**
 * The maximum length of display-only strings and lists that an agent reports. Longer ones are
 * truncated.
 */
const TEXT_LENGTH_MAX = 1_024
const HOST_PORTS_MAX = 1_024
const NETWORKS_MAX = 16
const HEALTH_RESULTS_MAX = 5
const WARNINGS_MAX = 100
const IMAGE_VOLUMES_MAX = 8
const VOLUME_USE_LENGTH_MAX = 200
/**
 * A node that shuts down can announce how long it will be away. The announced time is capped at
 * this value (one hour).
 */
export const RETURN_MAX_MS: number = 60 * 60_000

/**
 * Marks a node as ready and stores its description. Throws an error if the description contains
 * data that other nodes could not use.
 */
export const handleNodeRegister: Handle<NodeRegister> = (view, request, context) => {
  const node = getCallersNode(view, request.nodeId, context)
  if (hasSaidGoodbye(node, request))
    throw new SwarmError(
      'failed-precondition',
      `node ${node.id} has ended this session: open a new one`,
    )
  const reported = request.description
  if (isTooOld(reported)) return { changes: [markTooOld(view, node, context)], reply: {} }
  const description = reported && {
    ...reported,
    volumeSupport: reported.volumeSupport && toStoredSupport(reported.volumeSupport),
    warnings: reported.warnings.slice(0, WARNINGS_MAX).map(shortenText),
    warningReasons: limitWarningReasons(reported.warningReasons),
    closedPorts: reported.closedPorts.slice(0, CLOSED_PORTS_MAX).map(shortenReason),
    loadedImages: reported.loadedImages.slice(0, LOADED_IMAGES_MAX).map(shortenImage),
    imageCopies: reported.imageCopies.slice(0, IMAGE_COPIES_MAX).map(shortenImage),
  }
  if (description !== undefined && !isEqual(description, node.description))
    checkDescription(node.id, description, view.nodes.list())
  const status: NodeStatus = { state: 'ready', ...newMessage(''), addr: request.addr }
  const registered: Node = {
    ...withNodeStatus(node, status, context.now),
    description: description ?? node.description,
    returnUntilMs: 0,
    lastContact: undefined,
    endedHello: undefined,
    isAbsencePlanned: false,
  }
  if (isEqual(node, registered)) return { changes: [], reply: {} }
  const nodes = [...listPreviousOwners(view, registered), registered]
  return {
    changes: nodes.map((object) => ({ kind: 'update', table: 'nodes', object })),
    reply: {},
  }
}

/**
 * Lets the node's status show why it is refused. The dispatcher then ends the session. A dispatcher of
 * the previous version would begin it instead, so it gets an error.
 */
function markTooOld(view: View, node: Node, context: HandlerContext): Change {
  const error = newTooOldError()
  if (hasReason(node.status, 'too-old') || isHeldBack(view, 'refused-nodes')) throw error
  const object = toDownNode(context, node, newMessage(error.message, ['too-old']))
  return { kind: 'update', table: 'nodes', object }
}

/** A late registration must not cut short the time that the node was promised for its return. */
function hasSaidGoodbye({ status, endedHello }: Node, { bootId, bootMs }: HelloTime): boolean {
  if (status?.state !== 'disconnected' || endedHello?.bootId !== bootId) return false
  return bootMs > 0 && bootMs <= endedHello.bootMs
}

/**
 * When a host rejoins under a new node ID, its old node record still lists its standalone
 * containers. Returns updated copies of such old records, without the containers that the given
 * node now reports.
 */
function listPreviousOwners(view: View, { id, description }: Node): readonly Node[] {
  const ids = new Set(description?.attachments.map(({ containerId }) => containerId))
  if (ids.size === 0) return []
  return [...view.nodes.list()].flatMap((other) => {
    const before = other.description?.attachments ?? []
    const attachments = before.filter(({ containerId }) => !ids.has(containerId))
    if (other.id === id || other.description === undefined || attachments.length === before.length)
      return []
    return [{ ...other, description: { ...other.description, attachments } }]
  })
}

/**
 * Stores the task statuses that an agent reports. Statuses that contain nothing new are ignored, so
 * duplicate or late reports are harmless.
 */
export const handleStatusReport: Handle<StatusReport> = (view, request, context) => {
  getCallersNode(view, request.nodeId, context)
  if (request.updates.length > STATUS_UPDATES_MAX)
    throw refusal(
      `a report of ${request.updates.length} statuses is more than ${STATUS_UPDATES_MAX}`,
    )
  const changed = new Map<string, Task>()
  for (const { taskId, status: reported } of request.updates) {
    const status = reported && toStoredStatus(reported)
    const task = changed.get(taskId) ?? view.tasks.get(taskId)
    if (task === undefined || status === undefined || task.nodeId !== request.nodeId) continue
    if (isNewStatus(task, status))
      changed.set(taskId, withStatus(task, shorten(status), context.now))
  }
  return {
    changes: [
      ...[...changed.values()].map(
        (object): Change => ({ kind: 'update', table: 'tasks', object }),
      ),
      ...storeVolumeReports(view, request),
    ],
    reply: {},
  }
}

/** Writes each report into its job or link. The control loop for volumes takes it from there. */
function storeVolumeReports(
  view: View,
  { nodeId, volumeReports }: StatusReport,
): readonly Change[] {
  const changed = new Map<string, SwarmVolume>()
  for (const said of volumeReports.slice(0, STATUS_UPDATES_MAX)) {
    const volume = changed.get(said.volumeId) ?? view.volumes.get(said.volumeId)
    if (volume !== undefined && (said.finding ?? said.linkFault) !== undefined) {
      const next = said.finding
        ? withFinding(volume, nodeId, said.finding)
        : withLinkReport(volume, nodeId, said)
      if (!isEqual(next, volume)) changed.set(volume.id, next)
      continue
    }
    if (volume === undefined) continue
    const report = { ...said, error: shortenText(said.error), snapshot: shortenText(said.snapshot) }
    const job = volume.jobs.find(({ id }) => id === said.jobId)
    if (job === undefined) {
      const next = withCheckpointReport(volume, nodeId, report)
      if (!isEqual(next, volume)) changed.set(volume.id, next)
      continue
    }
    if (job.nodeId !== nodeId || hasEnded(job) || isEqual(report, job.report)) continue
    const jobs = volume.jobs.map((each) => (each === job ? { ...job, report } : each))
    changed.set(volume.id, { ...volume, jobs })
  }
  return [...changed.values()].map((object) => ({ kind: 'update', table: 'volumes', object }))
}

/**
 * Handles a node's announcement that it is leaving. There are three cases:
 * - If the node plans to return, it is marked as disconnected until the announced time.
 * - If the node never had a session, it failed to join. The node is deleted and its certificate is
 *   revoked.
 * - Otherwise, the node is marked as down, and the addresses of its standalone containers are
 *   released.
 */
export const handleNodeLeave: Handle<NodeLeave> = (view, request, context) => {
  const node = getCallersNode(view, request.nodeId, context)
  const [cluster] = view.clusters.list()
  const isPlanned = request.announceReturn || request.isShutdown
  if (node.description === undefined && !isPlanned && cluster !== undefined)
    return {
      changes: [
        { kind: 'remove', table: 'nodes', id: node.id },
        { kind: 'update', table: 'clusters', object: revoke(cluster, node, context.wallMs) },
      ],
      reply: {},
    }
  // A node that has failed may already be replaced, and a late goodbye does not undo that.
  if (isPlanned && node.status?.state === 'down')
    throw new SwarmError('failed-precondition', `node ${node.id} is already down`)
  // The survivor's disk may hold the newest data. Only the node's removal gives that up.
  if (hasReason(node.status, 'awaited')) return { changes: [], reply: {} }
  const object = toAbsentNode(node, request, context)
  return { changes: [{ kind: 'update', table: 'nodes', object }], reply: {} }
}

function toAbsentNode(node: Node, request: NodeLeave, context: HandlerContext): Node {
  const { now } = context
  if (!request.announceReturn)
    return {
      ...toDownNode(context, node, request.isShutdown ? ABSENCES.shutDown : ABSENCES.left),
      description: node.description && { ...node.description, attachments: [] },
    }
  const addr = node.status?.addr ?? ''
  const hello = request.hello && { ...request.hello, bootId: shortenText(request.hello.bootId) }
  return {
    ...withNodeStatus(
      node,
      { state: 'disconnected', ...newMessage('announced its return'), addr },
      now,
    ),
    returnUntilMs: Math.max(node.returnUntilMs, now + Math.min(request.returnMs, RETURN_MAX_MS)),
    isAbsencePlanned: true,
    endedHello: hello && !hasSaidGoodbye(node, hello) ? hello : node.endedHello,
  }
}

/** Paths and platforms are shown to users, and a node must not fill the store with them. */
function shortenImage(image: LoadedImage): LoadedImage {
  const origin = image.origin && {
    ...image.origin,
    stack: STACK_NAME.test(image.origin.stack) ? image.origin.stack : '',
    platforms: image.origin.platforms
      .filter(({ os, architecture }) => /^[\w.-]{0,64}$/.test(os + architecture))
      .slice(0, IMAGE_VARIANTS_MAX),
  }
  return { ...image, origin, volumes: shortenPaths(image.volumes) }
}

function shortenPaths(paths: readonly string[]): readonly string[] {
  return paths.filter((path) => /^\P{Cc}{1,200}$/u.test(path)).slice(0, IMAGE_VOLUMES_MAX)
}

function toStoredStatus(reported: TaskStatus): TaskStatus {
  const { activity, container } = reported
  const status = activity ? { ...reported, activity: toStoredActivity(activity) } : reported
  if (container === undefined) return status
  const exposedPorts = container.exposedPorts
    .filter((port) => port <= PORT_MAX)
    .slice(0, EXPOSED_PORTS_MAX)
  const imageVolumes = shortenPaths(container.imageVolumes)
  return { ...status, container: { ...container, exposedPorts, imageVolumes } }
}

/** A container chooses the names of its files, and users see them in their terminals. */
function toStoredActivity(activity: Activity): Activity {
  const limit = (ports: readonly number[]): readonly number[] =>
    ports.filter((port) => port > 0 && port <= PORT_MAX).slice(0, LISTENING_PORTS_MAX)
  const clean = (text: string): string => text.slice(-VOLUME_USE_LENGTH_MAX).replace(/\p{C}/gu, '?')
  const { listeningPorts, volumeUse, unansweredPorts, silence } = activity
  return {
    listeningPorts: limit(listeningPorts),
    volumeUse: clean(volumeUse),
    unansweredPorts: limit(unansweredPorts),
    silence: silence && { listeners: silence.listeners.slice(0, LISTENERS_MAX).map(clean) },
  }
}

function shortenReason(port: ClosedPort): ClosedPort {
  return { ...port, reason: shortenText(port.reason) }
}

/**
 * Returns the node `nodeId`. Throws if the caller is not that node, because a node can only report
 * on itself.
 */
function getCallersNode(view: View, nodeId: string, { caller }: HandlerContext): Node {
  if (caller.nodeId !== nodeId)
    throw new SwarmError('permission-denied', `node ${caller.nodeId} may not act for ${nodeId}`)
  const node = view.nodes.get(nodeId)
  if (node === undefined)
    throw new SwarmError('not-found', `node ${nodeId} is not part of the swarm`)
  return node
}

/**
 * Task states that an agent is not allowed to report. Some are set only by managers, and the rest
 * exist only as desired states. Reports with these states are ignored.
 */
const NOT_OBSERVED: ReadonlySet<TaskState> = new Set([
  'new',
  'pending',
  'assigned',
  'remove',
  'orphaned',
])

function isNewStatus(task: Task, reported: TaskStatus): boolean {
  const state = getState(task)
  if (NOT_OBSERVED.has(reported.state) || isTerminal(state)) return false
  // Ignore reports for a task that is not assigned. This can happen after recovery from a lost
  // quorum, if the log entry that assigned the task was lost. The agent stops the task once it sees
  // that its assignments no longer include the task. The scheduler can then assign the task again.
  if (compareTaskState(state, 'assigned') < 0) return false
  if (!canAdvance(task, reported.state)) return false
  if (reported.state !== state) return true
  // A task can report the same state twice. The report with container details (such as ports) is
  // the newer one, so it must not be overwritten.
  const isOlder = task.status?.container !== undefined && reported.container === undefined
  return !isOlder && !isEqual(task.status, shorten(reported))
}

function shorten(status: TaskStatus): TaskStatus {
  const { message, error, hostPorts, networks, health } = status
  const isPlain =
    hostPorts.length + networks.length === 0 && health === undefined && status.reason === undefined
  if (isPlain && message.length + error.length <= TEXT_LENGTH_MAX) return status
  const codes = keepReasons(status, AGENT_CODES)
  const detail = codes.map((code) => findDetail(status, code)).find(Boolean)
  return {
    ...status,
    message: shortenText(status.message),
    // The checksum must fit the shortened text. An agent cannot store the managers' codes.
    ...newError(shortenText(error), codes, shortenText(detail ?? '')),
    hostPorts: status.hostPorts.slice(0, HOST_PORTS_MAX),
    networks: status.networks.slice(0, NETWORKS_MAX).map(({ networkId, addresses }) => ({
      networkId: networkId.slice(0, TEXT_LENGTH_MAX),
      // Drop any invalid IP address that the agent reports for the task. Other nodes would return
      // it in DNS answers.
      addresses: addresses.filter(isHostAddress).slice(0, 2),
    })),
    health: status.health && shortenHealth(status.health),
  }
}

/** Returns whether the text is a host address in CIDR notation, such as `10.0.0.5/24`. */
function isHostAddress(text: string): boolean {
  const [address = ''] = text.split('/')
  return findSubnet(text) !== undefined && findHostAddress(address) === address
}

function shortenText(text: string): string {
  return text.slice(0, TEXT_LENGTH_MAX)
}

function shortenHealth(health: Health): Health {
  const results = health.results
    .slice(-HEALTH_RESULTS_MAX)
    .map((result) => ({ ...result, output: result.output.slice(0, TEXT_LENGTH_MAX) }))
  return { ...health, results }
}
