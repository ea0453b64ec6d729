/**
 * Refuses a daemon that is too old for this command. This is the only file that judges a daemon's
 * version. `api/server/client-floor.ts` is its counterpart.
 */
import { SwarmError } from '../lib/errors.ts'
import type { HttpReply } from './http.ts'

/** The command states this with each request. It is the cluster version of the same build. */
export const CLIENT_VERSION = 8

/**
 * The builds before 1.0.0 called themselves 0.1.0 or 29.0.0. Later ones add their own version, as in
 * `29.0.0+1-0-0.3f9c2a1b`.
 */
const TOO_OLD = /^Docker\/(0\.1\.0|29\.0\.0)(?:\+\w+)? /
/** Docker's own 29.0.0, which `migrate` may talk to, differs only in this version of the API. */
const DOCKERS_API = '1.52'

/** Throws if the headers of a reply show a daemon that is too old. */
export function checkDaemon(host: string, { headers }: Pick<HttpReply, 'headers'>): void {
  const [, version] = TOO_OLD.exec(headers.get('server') ?? '') ?? []
  if (version === undefined || (version === '29.0.0' && headers.get('api-version') === DOCKERS_API))
    return
  throw new SwarmError(
    'failed-precondition',
    `the daemon at ${host} is older than tsswarm 1.0.0, and this command cannot use it: install 1.0.0 on this computer, and run its 'tsswarm upgrade' first`,
  )
}

/** Throws unless the daemon states its version. That of 1.0.0 would ignore `--atomic`. */
export function checkAtomic(headers: HttpReply['headers']): void {
  if (!headers.has('tsswarm-version'))
    throw new SwarmError(
      'failed-precondition',
      "this swarm's managers cannot carry out an atomic deployment yet: run 'tsswarm upgrade' first, or deploy without --atomic",
    )
}
