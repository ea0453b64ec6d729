/**
 * Refuses a `tsswarm` command that is too old for this daemon. This is the only file that judges a
 * client's version, apart from Docker's API versions. `cli/daemon-floor.ts` is its counterpart.
 */
import type { IncomingMessage } from 'node:http'
import { refusal, SwarmError } from '../../lib/errors.ts'
import { CLUSTER_VERSION, OLDEST_VERSION } from '../../manager/model/cluster-version.ts'

const HEADER = 'tsswarm-version'
const ADVICE = "install the swarm's release on this computer, which 'tsswarm version' names"

/** Throws if the client is known to be too old. Every client may ask for the daemon's version. */
export function checkClient({ headers, url }: Pick<IncomingMessage, 'headers' | 'url'>): void {
  // The first builds sent this host, and no name of their own.
  const isNameless = headers.host === 'tsswarm' && headers['user-agent'] === undefined
  const isTooOld = isNameless || Number(headers[HEADER]) < OLDEST_VERSION
  if (isTooOld && url !== '/version' && url !== '/_ping')
    throw refusal(`this tsswarm command is too old for the swarm: ${ADVICE}`, 'failed-precondition')
}

/** Returns the headers that tell the daemon's version to a client which has stated its own. */
export function stateVersion({
  headers,
}: Pick<IncomingMessage, 'headers'>): Record<string, string> {
  return HEADER in headers ? { [HEADER]: String(CLUSTER_VERSION) } : {}
}

/**
 * Version 1.0.0 states no version, and neither do the builds before it. These show their age only by
 * asking for a path or a field that does not exist, so that refusal gets the advice.
 */
export function adviseClient(
  error: unknown,
  { headers }: Pick<IncomingMessage, 'headers'>,
): unknown {
  const isUnstated = headers['user-agent'] === 'tsswarm' && !(HEADER in headers)
  if (!isUnstated || !(error instanceof SwarmError) || !error.facts['isUnknown']) return error
  const message = `${error.message}: this tsswarm command is too old for the swarm: ${ADVICE}`
  return new SwarmError(error.code, message, { cause: error })
}
