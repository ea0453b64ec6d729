/**
 * Reconciles the Raft group's membership with the roles that users set for the nodes
 * (`Node.spec.role`). This file finds the members that must leave the group. It also copies each
 * node's Raft membership into `Node.member` in the cluster state. Promotions are not handled here:
 * a new manager gets its certificate and then sends its own join request.
 */
import type { Node } from '../../proto/gen/objects.ts'
import type { Member } from '../../proto/gen/types.ts'
import type { Change } from '../store/change.ts'
import type { View } from '../store/view.ts'

export type RolePlan = {
  /**
   * The changes to node objects that make `Node.member` match the Raft group's current membership.
   */
  readonly changes: readonly Change[]
  /**
   * The Raft IDs of managers that must leave the group because their nodes were demoted or removed.
   */
  readonly leaving: readonly number[]
}

export function planRoles(view: View, members: readonly Member[]): RolePlan {
  const changes: Change[] = []
  const leaving: number[] = []
  const memberOf = new Map(members.map((member) => [member.nodeId, member]))
  for (const member of members)
    if (view.nodes.get(member.nodeId)?.spec?.role !== 'manager') leaving.push(member.raftId)
  // Copy each node's Raft membership to `Node.member`. A node that rejoins under a new Raft ID
  // briefly has two memberships, and only one of them is copied.
  const nodes = new Map([...view.nodes.by('manager', 'manager')].map((node) => [node.id, node]))
  for (const { nodeId } of members) {
    const node = view.nodes.get(nodeId)
    if (node !== undefined) nodes.set(nodeId, node)
  }
  for (const node of nodes.values()) {
    const member = memberOf.get(node.id)
    if (!isSameMember(node.member, member)) changes.push(withMember(node, member))
  }
  return { changes, leaving }
}

function withMember(node: Node, member: Member | undefined): Change {
  const plain: Member | undefined = member && {
    raftId: member.raftId,
    nodeId: member.nodeId,
    raftAddr: member.raftAddr,
    addr: member.addr,
  }
  return { kind: 'update', table: 'nodes', object: { ...node, member: plain } }
}

function isSameMember(a: Member | undefined, b: Member | undefined): boolean {
  return a?.raftId === b?.raftId && a?.raftAddr === b?.raftAddr && a?.addr === b?.addr
}
