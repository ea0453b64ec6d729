/** Lists the default ports on which the nodes of a swarm reach each other. */

/** Nodes reach the managers on this TCP port. */
export const CONTROL_PORT = 2_377
/** Managers exchange Raft messages on this TCP port. */
export const RAFT_PORT = 7_946
/** Overlay networks use this UDP port, unless the swarm sets another. */
export const DATA_PATH_PORT = 4_789
