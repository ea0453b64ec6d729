/**
 * The state of an agent's session in the dispatcher. This file also builds the messages that give
 * the agent its heartbeat period, its own node object and the managers' addresses.
 * docs/contributing/sessions.md describes the phases of a session, and `dispatcher.ts` moves
 * sessions between them.
 */

import type {
  Hello,
  ManagerAddress,
  SessionMessage,
  StatusBatch,
} from '../../proto/gen/dispatcher.ts'
import type { Node, NodeDescription } from '../../proto/gen/objects.ts'
import { heartbeatPeriodOf } from '../model/heartbeat.ts'
import { isCertifiedBy, signingRoot, trustedRoots } from '../model/keys/root-ca.ts'
import type { View } from '../store/view.ts'
import { AssignmentSet } from './assignments.ts'
import type { NetworkBook } from './network-book.ts'
import type { RouteBook } from './route-book.ts'
import type { ShieldBook } from './shield-book.ts'

/**
 * The time allotted to each node's certificate renewal during a root CA rotation, in milliseconds.
 * Renewals are spread out because the managers cannot sign all certificates at once. For 1,000
 * nodes, they take 20 s.
 */
const RENEWAL_PER_NODE_MS = 20

export type Phase =
  /** The agent has connected and must now send the message `hello`. */
  | 'opened'
  /**
   * In this phase, the agent's session waits for Raft to confirm the latest commit index
   * (ReadIndex).
   */
  | 'confirming'
  /**
   * The session waits until this manager has applied the log up to `catchUpIndex`, so that the
   * agent never receives an outdated state.
   */
  | 'catching-up'
  /**
   * In this phase, the agent gets no tasks yet, because the leader still has to register the node.
   */
  | 'registering'
  | 'running'
  /**
   * The agent announced that its node is leaving. The session is closed once the leader has stored
   * the announcement.
   */
  | 'leaving'
  | 'closed'

export type Session = {
  readonly id: number
  readonly nodeId: string
  readonly peerAddr: string
  phase: Phase
  /**
   * The agent's opening message, or undefined until it arrives. Its arrival starts the `confirming`
   * phase.
   */
  hello: Hello | undefined
  /**
   * The latest node description from the agent. Undefined until the agent's opening message
   * arrives.
   */
  description: NodeDescription | undefined
  /**
   * During the phase `catching-up`, the session waits until this manager has applied the log up to
   * this index.
   */
  catchUpIndex: number
  /** When the current phase of the session began, as monotonic time in milliseconds. */
  phaseMs: number
  /** The log index of the node's latest registration, or 0 before the first one. */
  registeredIndex: number
  /** The monotonic time of the last message from the agent, in milliseconds. */
  heardMs: number
  readonly assignments: AssignmentSet
  /** The monotonic time at which assignments were last sent, in milliseconds. */
  assignedMs: number
  /**
   * The monotonic time at which the connection's send buffer filled up, in milliseconds. Undefined
   * while the buffer has space.
   */
  blockedMs: number | undefined
  /** The batch of task statuses that is being written or will be written next. */
  reporting: StatusBatch | undefined
  /**
   * The next batch of task statuses to write. A newer batch can replace it, because the agent
   * repeats unacknowledged ones.
   */
  held: StatusBatch | undefined
  /** The sequence number of the last acknowledged batch of task statuses. */
  reportedSequence: number
  /** The values that were last sent to the agent, so that only changes are sent. */
  readonly sent: { periodMs: number; node: string; managers: readonly ManagerAddress[] | undefined }
}

export function newSession(
  opened: { readonly session: number; readonly nodeId: string; readonly peerAddr: string },
  nowMs: number,
  {
    networks,
    routes,
    shield,
  }: { readonly networks: NetworkBook; readonly routes: RouteBook; readonly shield: ShieldBook },
): Session {
  return {
    id: opened.session,
    nodeId: opened.nodeId,
    peerAddr: opened.peerAddr,
    phase: 'opened',
    hello: undefined,
    description: undefined,
    catchUpIndex: 0,
    phaseMs: nowMs,
    registeredIndex: 0,
    heardMs: nowMs,
    assignments: new AssignmentSet(opened.nodeId, networks, routes, shield),
    assignedMs: Number.NEGATIVE_INFINITY,
    blockedMs: undefined,
    reporting: undefined,
    held: undefined,
    reportedSequence: 0,
    sent: { periodMs: 0, node: '', managers: undefined },
  }
}

/**
 * Returns messages for the values that changed since they were last sent to this agent, and records
 * them as sent. Task assignments are not included.
 */
export function takeUpdates(
  session: Session,
  view: View,
  managers: readonly ManagerAddress[],
): readonly SessionMessage['body'][] {
  const { sent } = session
  const news: SessionMessage['body'][] = []
  const heartbeatPeriodMs = heartbeatPeriodOf(view)
  if (sent.periodMs !== heartbeatPeriodMs) {
    sent.periodMs = heartbeatPeriodMs
    news.push({ kind: 'start', start: { heartbeatPeriodMs } })
  }
  const node = view.nodes.get(session.nodeId)
  const change = node === undefined ? undefined : nodeChangeOf(view, node)
  const text = JSON.stringify(change)
  if (change !== undefined && sent.node !== text) {
    sent.node = text
    news.push({ kind: 'node', node: change })
  }
  if (sent.managers !== managers && managers.length > 0) {
    sent.managers = managers
    news.push({ kind: 'managers', managers: { managers } })
  }
  return news
}

/** Returns the managers' addresses, sorted by node id. */
export function listManagers(view: View): readonly ManagerAddress[] {
  const managers: ManagerAddress[] = []
  for (const node of view.nodes.by('manager', 'manager'))
    if (node.member !== undefined) managers.push({ nodeId: node.id, addr: node.member.addr })
  return managers
}

function nodeChangeOf(
  view: View,
  node: Node,
): Extract<SessionMessage['body'], { kind: 'node' }>['node'] {
  const role = node.spec?.role ?? 'worker'
  const [cluster] = view.clusters.list()
  const root = cluster?.rootCa
  const isRoleOther = node.certificateRole !== role
  // After a root CA rotation, a node must renew its certificate. Skip a node that has not reported
  // its trusted roots yet: it has just joined, so its certificate is new.
  const hasSaid = (node.description?.trustRootPem ?? '') !== ''
  const isRootOther = root !== undefined && hasSaid && !isCertifiedBy(node, signingRoot(root))
  return {
    role,
    availability: node.spec?.availability ?? 'active',
    trustRootPem: root === undefined ? '' : trustedRoots(root),
    labels: [...(node.spec?.annotations?.labels ?? [])]
      .map(([key, value]) => `${key}=${value}`)
      .sort(),
    isRoleChanged: isRoleOther,
    renewCertificate: isRoleOther || isRootOther,
    renewWithinMs: isRootOther && !isRoleOther ? view.nodes.size * RENEWAL_PER_NODE_MS : 0,
  }
}
