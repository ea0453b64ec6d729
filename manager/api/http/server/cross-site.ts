/**
 * Protects against cross-site request forgery (CSRF) by refusing requests from pages of other
 * sites. Such a page cannot read the dashboard's session, but the browser may add a client
 * certificate automatically.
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

function isCrossOrigin({
  method,
  url = '',
  headers,
}: Parameters<typeof checkSameOrigin>[0]): boolean {
  const site = headers['sec-fetch-site']
  if (site === 'same-origin' || site === 'none') return false
  // Other sites may link to the dashboard's page, which contains no data.
  if (site !== undefined) return !(method === 'GET' && /^\/ui\/?(?:\?|$)/.test(url))
  // Browsers omit Sec-Fetch-Site for WebSockets and non-TLS pages, so compare Origin with Host
  // instead. Apply this check only to dashboard sessions. Other requests may come through a proxy
  // such as Portainer, which forwards Origin but rewrites Host.
  if (headers.origin === undefined || findSessionSecret(headers) === undefined) return false
  return URL.parse(headers.origin)?.host !== headers.host
}
