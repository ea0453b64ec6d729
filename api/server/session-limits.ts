/**
 * Keeps a dashboard session, or a person who has signed in, from getting a credential that outlives
 * the session (docs/dashboard-login.md). `guard.ts` checks every request, including those that it
 * forwards.
 */
import type { IncomingMessage } from 'node:http'
import { unescape as decodePath } from 'node:querystring'
import { SwarmError } from '../../lib/errors.ts'
import { type ApiCaller, newDenial } from '../../manager/model/access/access.ts'
import type { Guarded } from '../access/permissions.ts'

const REFUSED = [
  {
    method: 'POST',
    path: '/tsswarm/v1/backup-schedule',
    hint: 'send all secrets to a repository: run "tsswarm backup"',
  },
  {
    method: 'POST',
    path: '/tsswarm/v1/production',
    hint: 'send all secrets to a repository: run "tsswarm swarm update --production"',
  },
  {
    method: 'POST',
    path: '/tsswarm/v1/stored-backups',
    hint: 'read backups of the swarm: run "tsswarm backup"',
  },
  { method: 'POST', path: '/tsswarm/v1/ui/links', hint: 'create links: run "tsswarm ui"' },
  {
    method: 'POST',
    path: '/tsswarm/v1/tokens',
    hint: 'create tokens or change them: run "tsswarm token create" or "tsswarm token update"',
  },
  {
    method: 'GET',
    path: '/swarm/unlockkey',
    hint: 'read the unlock key: run "tsswarm swarm unlock-key"',
  },
  {
    method: 'POST',
    path: '/tsswarm/v1/backup/create',
    hint: 'read all secrets in a backup: run "tsswarm backup create"',
  },
  {
    method: 'POST',
    path: '/tsswarm/v1/backup/recovery-file',
    hint: 'read the keys of the backups: run "tsswarm backup recovery-file"',
  },
]

/**
 * Throws SwarmError `permission-denied` if a session may not send this request. A forwarded request
 * has no route here. Its path is checked instead.
 */
export function checkSessionRequest(
  request: IncomingMessage,
  route: Guarded | undefined,
  caller: ApiCaller,
): void {
  const asked = route?.path ?? decodePath(request.url?.split('?', 1)[0] ?? '')
  const refused = REFUSED.find(
    ({ method, path }) => request.method === method && asked.includes(path),
  )
  if (caller.person !== undefined) {
    // Whoever chooses the repository can deploy with each push, also after their removal.
    const isFollowing = request.method === 'POST' && /\/stacks\/[^/]+\/follow$/.test(asked)
    const action = isFollowing ? 'make a stack follow a repository' : refused?.hint.split(':')[0]
    if (action === undefined) return
    throw newDenial(
      caller,
      `may not ${action}, because that would outlive the sign-in: use SSH or a token with a secret`,
    )
  }
  if (refused !== undefined)
    throw new SwarmError('permission-denied', `a session cannot ${refused.hint}`)
}
