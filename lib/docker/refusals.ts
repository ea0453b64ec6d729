/**
 * Names the refusals that clients act on. Docker's API has no codes for them, and their words are a
 * fixed part of it. The errors of `/tsswarm/v1` have the name in their field `reason`.
 */
const WORDS = [
  ['stale-version', 'update out of sequence'],
  ['no-manager', 'This node is not a swarm manager'],
  ['still-manager', 'must be demoted'],
  ['no-image', 'No such image'],
  ['no-container', 'No such container'],
  ['tls-only', 'TLS connections only'],
] as const

export type Reason = (typeof WORDS)[number][0]

export const REASONS: readonly Reason[] = WORDS.map(([reason]) => reason)

export function findReason(message: string): Reason | undefined {
  return WORDS.find(([, words]) => message.includes(words))?.[0]
}
