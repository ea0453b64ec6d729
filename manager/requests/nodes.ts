/**
 * Handles requests to change a node's role or availability, and to remove nodes. A demotion is
 * refused if the managers would lose quorum. The handlers change only the stored node object. Other
 * manager components then update the node's certificate, tasks and Raft membership. Removing a node
 * revokes its certificate in the same step.
 */
import { HOUR_MS } from '../../lib/clock.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { NodeRemove, NodeUpdate } from '../../proto/gen/control.ts'
import type { Node } from '../../proto/gen/objects.ts'
import { encodeNodeSpec, type NodeSpec } from '../../proto/gen/specs.ts'
import { getCluster } from '../ca/ca.ts'
import { isFenced } from '../model/disconnect.ts'
import { BUILDER_LABEL, findBuilderMark, warnOfDemotion } from '../model/images/builders.ts'
import { revoke } from '../model/keys/revocation.ts'
import { getNode, nameOfNode } from '../model/node.ts'
import { isDead } from '../model/task.ts'
import { requireVersion } from '../store/change.ts'
import type { Handle, HandlerContext } from '../store/handler.ts'
import type { View } from '../store/view.ts'
import { ANNOTATIONS_BYTES_MAX, checkAnnotations, checkSize } from './validate.ts'

/**
 * The default deadline for draining a node. One hour is also Nomad's default, and is long enough
 * for tasks that start slowly.
 */
const DRAIN_DEADLINE_MS = HOUR_MS

/**
 * Stores a node's new settings. A role change takes effect once the node receives a certificate for
 * the new role.
 */
export const handleNodeUpdate: Handle<NodeUpdate> = (view, request, context) => {
  const node = getNode(view, request.id)
  requireVersion(node, request.version)
  const { spec } = request
  if (spec === undefined) throw new SwarmError('invalid-argument', 'the node spec is missing')
  checkAnnotations(spec.annotations)
  if (![undefined, 'true', 'false'].includes(findBuilderMark({ spec })))
    throw new SwarmError('invalid-argument', `the label ${BUILDER_LABEL} must be true or false`)
  checkSize('node spec', encodeNodeSpec(spec), ANNOTATIONS_BYTES_MAX)
  if (node.spec?.role === 'manager' && spec.role === 'worker') requireQuorum(view, node, context)
  const object: Node = {
    ...node,
    spec,
    certificateRole: getCertificateRole(node, spec),
    drainUntilMs: getDrainUntilMs(node, spec, context.now),
  }
  const reply = { id: node.id, warnings: warnOfDemotion(node, spec) }
  return { changes: [{ kind: 'update', table: 'nodes', object }], reply }
}

/**
 * Returns the role to record for the node's certificate. A demoted node may be promoted again before
 * it receives the demotion. If it is outside the Raft group, its certificate is recorded as a
 * worker's. The dispatcher then sends `isRoleChanged`, and the node rejoins as a new member.
 */
function getCertificateRole(node: Node, spec: NodeSpec): Node['certificateRole'] {
  const isPromoted = node.spec?.role === 'worker' && spec.role === 'manager'
  return isPromoted && node.member === undefined ? 'worker' : node.certificateRole
}

/**
 * Returns the deadline for moving all tasks off a draining node, on the cluster's clock, or 0 if
 * the node is not draining. An ongoing drain keeps its deadline unless `spec` sets a new limit.
 */
function getDrainUntilMs(node: Node, spec: NodeSpec, now: number): number {
  if (spec.availability !== 'drain') return 0
  const isSame =
    node.spec?.availability === 'drain' && node.spec.drainDeadlineMs === spec.drainDeadlineMs
  return isSame ? node.drainUntilMs : now + (spec.drainDeadlineMs ?? DRAIN_DEADLINE_MS)
}

/**
 * Removes a node from the cluster. Its tasks are replaced by tasks on other nodes. The machine can
 * rejoin the swarm only as a new node.
 */
export const handleNodeRemove: Handle<NodeRemove> = (view, { id, force }, { now, wallMs }) => {
  const node = getNode(view, id)
  if (node.member !== undefined)
    throw new SwarmError(
      'failed-precondition',
      `node ${nameOfNode(node)} is a cluster manager and is a member of the raft cluster. It must be demoted to worker before removal`,
    )
  const state = node.status?.state ?? 'unknown'
  if (!force && (state === 'ready' || state === 'disconnected'))
    throw new SwarmError(
      'failed-precondition',
      `node ${nameOfNode(node)} is not down and can't be removed: let it leave first, or remove it by force`,
      { facts: { state } },
    )
  // The node has put its fences off, and a removal would forget until when.
  const fenced = [...view.tasks.by('node', id)].find((task) => isFenced(task) && !isDead(task))
  if (state === 'disconnected' && fenced !== undefined)
    throw new SwarmError(
      'failed-precondition',
      `node ${nameOfNode(node)} has announced its return, and service ${fenced.serviceAnnotations?.name} may still run there: try again in ${Math.max(1, Math.ceil((node.returnUntilMs - now) / 1_000))} s`,
      { facts: { state } },
    )
  return {
    changes: [
      { kind: 'remove', table: 'nodes', id },
      { kind: 'update', table: 'clusters', object: revoke(getCluster(view), node, wallMs) },
    ],
    reply: { id },
  }
}

/**
 * Throws unless a majority of the remaining managers is reachable. The remaining managers exclude
 * this node and any being demoted.
 */
function requireQuorum(view: View, node: Node, context: HandlerContext): void {
  const others = [...view.nodes.by('manager', 'manager')].filter(
    ({ id, spec }) => id !== node.id && spec?.role === 'manager',
  )
  if (others.length === 0)
    throw new SwarmError(
      'failed-precondition',
      'attempting to demote the last manager of the swarm',
    )
  const ids = new Set(others.map((other) => other.id))
  const remaining = context.managers.filter(({ nodeId, isVoter }) => isVoter && ids.has(nodeId))
  const reachable = remaining.filter(({ isReachable }) => isReachable)
  if (reachable.length > remaining.length / 2) return
  throw new SwarmError(
    'failed-precondition',
    `can't remove member from the raft: this would result in a loss of quorum (${reachable.length} of ${remaining.length} other managers are reachable)`,
    { facts: { node: node.id, reachable: reachable.length, remaining: remaining.length } },
  )
}
