/**
 * Computes the network data that a node should have (see docs/doctor.md), so that the caller can
 * compare it with what the node actually has. It reuses the code that sends network data to nodes,
 * so the two cannot drift apart.
 */
import type { NetworkChange } from '../proto/gen/dispatcher.ts'
import { AssignmentSet } from './dispatcher/assignments.ts'
import { NetworkBook } from './dispatcher/network-book.ts'
import type { View } from './store/view.ts'

/**
 * Returns a function that takes a node id and returns all the network data that the node should
 * have.
 */
export function expectedNetworks(view: View): (nodeId: string) => readonly NetworkChange[] {
  const book = new NetworkBook(view)
  return (nodeId) => new AssignmentSet(nodeId, book).next(view)?.networks ?? []
}
