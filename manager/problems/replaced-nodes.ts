/**
 * Points out the old node of a host that was reinstalled and has joined again. The swarm does not
 * remove that node by itself: a name and an address prove nothing, and the node may hold volumes.
 */

import type { Node } from '../../proto/gen/objects.ts'
import { getPeerAddr, nameOfNode } from '../model/node.ts'
import type { View } from '../store/view.ts'
import type { Advice } from './host-advice.ts'

/** Returns a warning for each other manager that has the Raft address of this running manager. */
export function warnOfReplaced(view: View | undefined, nodeId: string): readonly string[] {
  const own = view?.nodes.get(nodeId)
  if (view === undefined || own === undefined) return []
  return [...view.nodes.by('manager', 'manager')]
    .filter((old) => old.id !== nodeId && hasSameRaftAddr(old, own))
    .map(
      (old) =>
        `the manager ${nameOfNode(old)} (${old.id}) had the address of this node, and still counts for the quorum; ${adviseRemoval(old)}`,
    )
}

/** Returns what to say about each node that is down and has another in its place, by node ID. */
export function listReplacedAdvice(nodes: readonly Node[]): ReadonlyMap<string, Advice> {
  const advice = new Map<string, Advice>()
  const down = nodes.filter(({ status }) => status?.state === 'down')
  if (down.length === 0) return advice
  const ready = new Map<string, Node>()
  for (const node of nodes.filter(({ status }) => status?.state === 'ready'))
    for (const key of listHostKeys(node)) if (!ready.has(key)) ready.set(key, node)
  for (const old of down) {
    const [next] = listHostKeys(old).flatMap((key) => ready.get(key) ?? [])
    if (next === undefined) continue
    const message = `is down, and the node ${next.id} has its address now`
    advice.set(old.id, { message, fix: adviseRemoval(old) })
  }
  return advice
}

/** Two nodes that share one of these keys are on the same host. */
function listHostKeys(node: Node): readonly string[] {
  const named = `host ${getPeerAddr(node)} ${nameOfNode(node)}`
  return node.member === undefined ? [named] : [`raft ${node.member.raftAddr}`, named]
}

function hasSameRaftAddr(a: Node, b: Node): boolean {
  return a.member !== undefined && a.member.raftAddr === b.member?.raftAddr
}

function adviseRemoval({ id, spec }: Node): string {
  const demote = spec?.role === 'manager' ? `tsswarm node demote ${id} && ` : ''
  return `if the host was reinstalled, remove its old node: ${demote}tsswarm node rm --force ${id}`
}
