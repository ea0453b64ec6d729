/**
 * NetworkTable holds a node's view of one swarm network: its tasks, their nodes, and the services'
 * virtual IPs (docs/overlay.md). Agents build it from the managers' messages
 * (`engine/network/swarm/table-changes.ts`), and runtimes use it to configure the kernel. Tables
 * are immutable, so an update creates a new one.
 */
import type { Endpoint, NetworkService } from '../../../proto/gen/dispatcher.ts'
import type { Network } from '../../../proto/gen/objects.ts'

export type NetworkTable = {
  readonly network: Network
  /** The tasks and nodes that have an address on the network, by id. */
  readonly endpoints: ReadonlyMap<string, Endpoint>
  readonly services: ReadonlyMap<string, NetworkService>
}
