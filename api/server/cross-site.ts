/**
 * Protects against cross-site request forgery (CSRF) by refusing requests from pages of other
 * sites. The dashboard's login alone is not enough protection, because a browser might
 * automatically authenticate such a request with a client certificate.
 */
import type { IncomingMessage } from 'node:http'
import { SwarmError } from '../../lib/errors.ts'
import { findSessionSecret } from '../dashboard/browser-sessions.ts'

/** Throws SwarmError `permission-denied` if the request comes from a page of another origin. */
export function checkSameOrigin(
  request: Pick<IncomingMessage, 'method' | 'url' | 'headers'>,
): void {
  if (isCrossOrigin(request))
    throw new SwarmError('permission-denied', 'pages from other sites may not use this API')
}

/**
 * Returns whether the request opens a WebSocket. Browsers do not apply the same-origin policy to
 * WebSockets.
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
  // Without Sec-Fetch-Site, detect a cross-site request by comparing Origin with Host. Do this only
  // for WebSockets and signed-in dashboard users. Other requests can come through proxies such as
  // Portainer, which rewrite Host and would be refused by mistake.
  if (headers.origin === undefined) return false
  if (!isWebSocket({ headers }) && findSessionSecret(headers) === undefined) return false
  return URL.parse(headers.origin)?.host !== headers.host
}
