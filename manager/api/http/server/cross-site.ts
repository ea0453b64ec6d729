/**
 * Protects against cross-site request forgery (CSRF) by refusing requests from pages of other
 * sites. Such a page cannot obtain the dashboard's session secret. The page's requests could still
 * be authenticated, though, because the browser might send a client certificate automatically.
 */
import type { IncomingMessage } from 'node:http'
import { SwarmError } from '../../../../lib/errors.ts'
import { findSessionSecret } from '../browser-sessions.ts'

/** Throws SwarmError `permission-denied` if the request comes from a page of another origin. */
export function checkSameOrigin(
  request: Pick<IncomingMessage, 'method' | 'url' | 'headers'>,
): void {
  if (isCrossOrigin(request))
    throw new SwarmError('permission-denied', 'pages of other sites may not use this API')
}

/**
 * Returns whether the request opens a WebSocket. A browser lets any page open one to any site, and
 * read its messages.
 */
export function isWebSocket({ headers }: Pick<IncomingMessage, 'headers'>): boolean {
  return /websocket/i.test(headers.upgrade ?? '')
}

function isCrossOrigin({
  method,
  url = '',
  headers,
}: Parameters<typeof checkSameOrigin>[0]): boolean {
  const site = headers['sec-fetch-site']
  if (site === 'same-origin' || site === 'none') return false
  // Allow links from other sites to the dashboard page. This is safe because the page itself
  // contains no cluster data.
  if (site !== undefined) return !(method === 'GET' && /^\/ui\/?(?:\?|$)/.test(url))
  // Browsers omit Sec-Fetch-Site for WebSockets and non-TLS pages, so compare Origin with Host
  // instead. Do this only for WebSockets and for requests from a signed-in dashboard user. Other
  // requests could fail the comparison by mistake, because proxies such as Portainer forward Origin
  // but rewrite Host.
  if (headers.origin === undefined) return false
  if (!isWebSocket({ headers }) && findSessionSecret(headers) === undefined) return false
  return URL.parse(headers.origin)?.host !== headers.host
}
