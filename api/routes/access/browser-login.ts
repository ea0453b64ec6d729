/**
 * Signs browsers in to the web dashboard (docs/dashboard-login.md). `tsswarm ui` creates a
 * single-use login link, and relays the browser's connections to this manager. The browser
 * exchanges the link for a session. `browser-sessions.ts` keeps the links and the sessions.
 */

import { refusal } from '../../../lib/errors.ts'
import { isObject, textAt } from '../../../lib/json/json.ts'
import { narrow } from '../../../manager/model/access/access.ts'
import { findSessionSecret } from '../../dashboard/browser-sessions.ts'
import type { ApiRequest } from '../../request.ts'
import {
  type Answer,
  type Api,
  done,
  json,
  type Route,
  type Takeover,
  type TakeoverRoute,
} from '../../route.ts'

const text = { type: 'string' }
const created = { status: 201, contentType: 'application/json' }

export const browserLoginRoutes: readonly Route[] = [
  {
    method: 'POST',
    path: '/tsswarm/v1/ui/links',
    permission: 'authenticated',
    answer: createLink,
    operation: {
      id: 'createLink',
      summary: 'Creates a single-use link to the dashboard, with the rights of the caller',
      query: { role: { description: 'a built-in role that limits the rights', schema: text } },
      success: {
        ...created,
        description: 'the link is /ui/?link=CODE on this manager',
        schema: {
          type: 'object',
          required: ['ID', 'Code', 'ExpiresAt'],
          properties: { ID: text, Code: text, ExpiresAt: text },
        },
      },
      refusals: { 400: 'the role is not built in' },
    },
  },
  {
    method: 'DELETE',
    path: '/tsswarm/v1/ui/links/:id',
    permission: 'authenticated',
    answer: async ({ sessions }, { params }) => {
      sessions.end(params['id'] ?? '')
      return done(204)
    },
    operation: {
      id: 'endLink',
      summary: 'Revokes a link, or the session that it was exchanged for',
      params: { id: 'the ID of the link' },
      success: { status: 204, description: 'the link does not exist any more' },
    },
  },
  {
    method: 'POST',
    path: '/tsswarm/v1/ui/sessions',
    permission: 'public',
    answer: signIn,
    operation: {
      id: 'signIn',
      summary: 'Exchanges the field Code of a link for a session',
      success: {
        ...created,
        description: 'the session is a bearer token for this manager',
        schema: { type: 'object', required: ['Session'], properties: { Session: text } },
      },
      refusals: { 401: 'the link was already used or has expired' },
    },
  },
  {
    method: 'DELETE',
    path: '/tsswarm/v1/ui/sessions',
    permission: 'authenticated',
    answer: signOut,
    operation: {
      id: 'signOut',
      summary: 'Ends the session of the caller',
      success: { status: 204, description: 'the session has ended' },
    },
  },
]

export const browserLoginTakeovers: readonly TakeoverRoute[] = [
  { path: '/tsswarm/v1/ui/connection', permission: 'authenticated', take: upgradeRelayed },
]

async function createLink(api: Api, { caller, query }: ApiRequest): Promise<Answer> {
  const identity = narrow(caller, query.get('role') ?? '')
  // Only managers can create login links. Reading the cluster state enforces this rule, because the
  // read throws on any other node.
  await api.backend.read('stale')
  const { id, code, expiresMs } = api.sessions.newLink(identity)
  return json({ ID: id, Code: code, ExpiresAt: new Date(expiresMs).toISOString() }, 201)
}

async function signIn({ sessions }: Api, { body }: ApiRequest): Promise<Answer> {
  const code = isObject(body) ? textAt(body, 'Code') : ''
  return json({ Session: sessions.redeem(code) }, 201)
}

async function signOut({ sessions }: Api, { caller, headers }: ApiRequest): Promise<Answer> {
  const secret = findSessionSecret(headers)
  // A forwarded request has no credentials, so this node cannot tell which session to end.
  if (caller.isSession === true && secret === undefined)
    throw refusal('a session ends only on its own manager: remove the header Tsswarm-Node')
  sessions.signOut(secret ?? '')
  return done(204)
}

/**
 * Serves the browser requests that `tsswarm ui` tunnels to this server. Each request must carry its
 * own credentials. It does not inherit the permissions of `tsswarm ui`, because any local user can
 * connect to the port that the command opens.
 */
async function upgradeRelayed({ serveUntrusted }: Api): Promise<Takeover> {
  return { contentType: 'application/http', run: serveUntrusted }
}
