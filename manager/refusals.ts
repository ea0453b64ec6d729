/**
 * The errors for requests that a manager cannot handle right now. `retriable` is set only if the
 * request was not processed, so that the caller can safely retry.
 */
import { SwarmError } from '../lib/errors.ts'

/** The error that a non-leader returns when another manager forwards a request to it. */
export function newNotLeader(): SwarmError {
  return new SwarmError('unavailable', 'this manager is not the leader', { retriable: true })
}

/**
 * The error for a request made while there is no leader. The message starts with Docker Swarm's
 * wording, which some clients recognise, and then explains what the user can do.
 */
export function newNoLeader(): SwarmError {
  return new SwarmError(
    'unavailable',
    'The swarm does not have a leader. It is possible that too few managers are online. Make sure more than half of the managers are online. ' +
      'Reads with consistency=stale still work. If all managers have new addresses, run "tsswarm swarm reconnect". ' +
      'If the managers are lost permanently, run "tsswarm init --force-new-cluster" on a remaining manager.',
    { retriable: true },
  )
}

/**
 * The error for a request that was in progress when leadership was lost. The request may have taken
 * effect.
 */
export function newLeaderChanged(): SwarmError {
  return new SwarmError(
    'unavailable',
    'the leader changed, outcome unknown: check the result before you try again',
  )
}

/**
 * The error for a request that this manager will not process because it is stopping or being
 * demoted to a worker. The request is safe to retry.
 */
export function newStopping(): SwarmError {
  return new SwarmError('unavailable', 'the manager on this node is stopping', { retriable: true })
}

/**
 * The error for a write that was forwarded to the leader and was still unanswered when this manager
 * stopped. The write may have taken effect.
 */
export function newStopped(): SwarmError {
  return new SwarmError(
    'unavailable',
    'this node stopped being a manager before the leader answered, outcome unknown: check the result before you try again',
  )
}

export function newTooMany(what: 'requests' | 'reads'): SwarmError {
  return new SwarmError('resource-exhausted', `too many ${what} are waiting, try again later`, {
    retriable: true,
  })
}

export function newDiskFull(): SwarmError {
  return new SwarmError(
    'resource-exhausted',
    'the disk that holds the leader’s Raft log is full: free some space and try again',
    { retriable: true },
  )
}
