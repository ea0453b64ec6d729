/**
 * Decides in which order a node asks managers for a certificate or for Raft membership. Each
 * address is tried once:
 * 1. the manager to which the agent is connected, because it is known to be up
 * 2. the members in the node's own Raft log, which may be outdated
 * 3. the addresses saved on disk
 * 4. the node itself, because it may have been removed from the Raft group without knowing it
 *
 * `node.ts` and the simulator use this file.
 */
export type ManagersKnown = {
  /** The managers that the agent knows. The manager to which the agent is connected comes first. */
  readonly agent: readonly string[]
  /** The members of the Raft group, if a manager runs in this process. */
  readonly members: readonly string[]
  /** The addresses of managers that were saved on disk together with the node's identity. */
  readonly stored: readonly string[]
}

/**
 * Returns the addresses without duplicates. If the node's own address `own` is among them, it comes
 * last.
 */
export function listManagersToAsk(
  { agent, members, stored }: ManagersKnown,
  own: string,
): readonly string[] {
  const addrs = new Set([...agent, ...members, ...stored])
  const isOwnKnown = addrs.delete(own)
  return isOwnKnown ? [...addrs, own] : [...addrs]
}
