/**
 * Computes the network data that a node should have (see docs/doctor.md), so that the caller can
 * compare it with what the node actually has. It reuses the code that sends network data to nodes,
 * so the two cannot drift apart.
 */
import type { NetworkChange } from '../proto/gen/dispatcher.ts'
import { AssignmentSet } from './dispatcher/assignments.ts'
import { NetworkBook } from './dispatcher/network-book.ts'
import { RouteBook } from './dispatcher/route-book.ts'
import type { View } from './store/view.ts'

/**
 * Returns a function that takes a node id and returns all the network data that the node should
 * have.
 */
export function expectedNetworks(view: View): (nodeId: string) => readonly NetworkChange[] {
  const book = new NetworkBook(view)
  const routes = new RouteBook(view)
  return (nodeId) => {
    const changes = new AssignmentSet(nodeId, book, routes).next(view)?.networks ?? []
    // A node's own endpoints can follow the shared ones in a second change.
    return changes
      .filter(({ full }) => full)
      .map((whole) => {
        const parts = changes.filter(({ network }) => network === whole.network)
        return { ...whole, endpoints: parts.flatMap(({ endpoints }) => endpoints) }
      })
  }
}
