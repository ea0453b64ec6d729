/**
 * Computes what a majority of voters agrees on: the last index acknowledged by a quorum, and the
 * result of an election.
 *
 * A joint configuration has two sets of voters, old and new, and needs a majority of each (thesis
 * section 4.3). In a normal configuration, the old set is empty. An empty set agrees to everything,
 * so the same code handles both cases.
 */

/**
 * The voters of a configuration. `votersOutgoing` contains the old voters during a joint
 * configuration, and is empty otherwise.
 */
export type Quorum = {
  readonly voters: readonly number[]
  readonly votersOutgoing: readonly number[]
}

export type VoteResult = 'won' | 'lost' | 'pending'

/**
 * Returns the index of the last entry that a voter has acknowledged, or undefined if nothing is
 * known about the voter.
 */
export type AcknowledgedIndex = (voter: number) => number | undefined

/**
 * Returns the index of the last entry that a quorum has acknowledged. A joint configuration has two
 * sets of voters, and a majority of each set is required. Returns Infinity if there are no voters.
 */
export function committedIndex(quorum: Quorum, acknowledged: AcknowledgedIndex): number {
  return Math.min(
    majorityIndex(quorum.voters, acknowledged),
    majorityIndex(quorum.votersOutgoing, acknowledged),
  )
}

/**
 * Returns the index of the last entry that a majority of `voters` has acknowledged. Returns
 * Infinity if there are no voters.
 */
export function majorityIndex(voters: readonly number[], acknowledged: AcknowledgedIndex): number {
  if (voters.length === 0) return Number.POSITIVE_INFINITY
  const indexes = voters.map((voter) => acknowledged(voter) ?? 0).sort((a, b) => b - a)
  return indexes[majority(voters.length) - 1] ?? 0
}

/**
 * Returns whether an election is won, lost or undecided. Both halves of a joint configuration must
 * agree.
 */
export function voteResult(quorum: Quorum, votes: ReadonlyMap<number, boolean>): VoteResult {
  const incoming = majorityVote(quorum.voters, votes)
  const outgoing = majorityVote(quorum.votersOutgoing, votes)
  if (incoming === outgoing) return incoming
  return incoming === 'lost' || outgoing === 'lost' ? 'lost' : 'pending'
}

/**
 * Returns whether an election among `voters` is won, lost or undecided. An election with no voters
 * counts as won.
 */
export function majorityVote(
  voters: readonly number[],
  votes: ReadonlyMap<number, boolean>,
): VoteResult {
  if (voters.length === 0) return 'won'
  let granted = 0
  let missing = 0
  for (const voter of voters) {
    const vote = votes.get(voter)
    if (vote === undefined) missing++
    else if (vote) granted++
  }
  const needed = majority(voters.length)
  if (granted >= needed) return 'won'
  return granted + missing >= needed ? 'pending' : 'lost'
}

function majority(count: number): number {
  return Math.floor(count / 2) + 1
}
