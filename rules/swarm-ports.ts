/** Lists the default ports on which the nodes of a swarm reach each other, and what is closed to containers. */

/** Nodes reach the managers on this TCP port. */
export const CONTROL_PORT = 2_377
/** Managers exchange Raft messages on this TCP port. */
export const RAFT_PORT = 7_946
/** Overlay networks use this UDP port, unless the swarm sets another. */
export const DATA_PATH_PORT = 4_789

/**
 * What the production settings keep containers from, unless `ContainerSpec.reach` names it
 * (docs/networking.md). A token needs the grant of the same name for that.
 */
export const REACHABLE = ['swarm-ports', 'cloud-metadata'] as const
export type Reachable = (typeof REACHABLE)[number]

/** A node reports at most this many addresses and ports, because every other node gets them. */
export const LISTENERS_MAX = { addresses: 16, ports: 4 } as const
