/**
 * Compares the members of the Raft group with the roles that users have set for the nodes
 * (`Node.spec.role`). The result says which members must leave the group, and updates the list of
 * members in the nodes' data (`Node.member`). Promotions are not handled here: a new manager first
 * gets its certificate, and then asks to join the group itself.
 */
import type { Node } from '../../proto/gen/objects.ts'
import type { Member } from '../../proto/gen/types.ts'
import type { Change } from '../store/change.ts'
import type { View } from '../store/view.ts'

export type RolePlan = {
  /**
   * Changes to the nodes' data, so that `Node.member` shows the current members of the Raft group.
   */
  readonly changes: readonly Change[]
  /**
   * The Raft ids of managers that must leave the Raft group, because users have demoted or removed
   * their nodes.
   */
  readonly leaving: readonly number[]
}

export function planRoles(view: View, members: readonly Member[]): RolePlan {
  const changes: Change[] = []
  const leaving: number[] = []
  const memberOf = new Map(members.map((member) => [member.nodeId, member]))
  for (const member of members)
    if (view.nodes.get(member.nodeId)?.spec?.role !== 'manager') leaving.push(member.raftId)
  // The map ensures that each node is processed once. A node can have several members in the Raft
  // group, but `Node.member` can name only one. Processing the node once per member would make this
  // field flip between them in every run.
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
