/**
 * Decides the order in which a node tries managers when it requests a certificate or Raft
 * membership. Each address is tried once:
 * 1. the agent's current manager, because it is known to be up
 * 2. the members in the node's own Raft log, although that list might be outdated
 * 3. the addresses saved on disk
 * 4. the node itself
 *
 * The node comes last, because it might have been removed from the Raft group without knowing it.
 * `node.ts` and the simulator use this file.
 */
export type ManagersKnown = {
  /** The managers known to the agent, starting with the one it is connected to. */
  readonly agent: readonly string[]
  /** The addresses of the Raft group's members. Empty if no manager runs in this process. */
  readonly members: readonly string[]
  /** The manager addresses saved on disk with the node's identity. */
  readonly stored: readonly string[]
}

/**
 * Returns the manager addresses without duplicates. If the list includes this node's address
 * (`own`), that address comes last.
 */
export function listManagersToAsk(
  { agent, members, stored }: ManagersKnown,
  own: string,
): readonly string[] {
  const addrs = new Set([...agent, ...members, ...stored])
  const isOwnKnown = addrs.delete(own)
  return isOwnKnown ? [...addrs, own] : [...addrs]
}
