/**
 * Serves the web dashboard under `/ui/` (docs/dashboard.md). Its files contain no cluster data. The
 * page fetches all data through the API, with the permissions of its user.
 */

import { randomBytes } from 'node:crypto'
import { Readable } from 'node:stream'
import { SwarmError } from '../../lib/errors.ts'
import { findDashboardFile, readDashboardPage } from '../dashboard/dashboard-files.ts'
import { acceptsGzip } from '../dashboard/gzip.ts'
import type { ApiRequest } from '../request.ts'
import { type Answer, type Api, type Route, whole } from '../route.ts'

const NONCE_BYTES = 18
const HEADERS = {
  'X-Content-Type-Options': 'nosniff',
  'Cross-Origin-Resource-Policy': 'same-origin',
  'Referrer-Policy': 'no-referrer',
}

export const dashboardRoutes: readonly Route[] = [
  { method: 'GET', path: '/ui', permission: 'public', answer: redirectToPage },
  { method: 'GET', path: '/ui/*', permission: 'public', answer: showFile },
]

async function redirectToPage(_api: Api, { query }: ApiRequest): Promise<Answer> {
  const headers = { Location: query.size === 0 ? '/ui/' : `/ui/?${query}` }
  return { kind: 'text', status: 302, contentType: 'text/plain', text: '', headers }
}

async function showFile(_api: Api, ask: ApiRequest): Promise<Answer> {
  const path = ask.params['*'] ?? ''
  if (path === '') return showPage()
  const file = await findDashboardFile(path)
  if (file === undefined) throw new SwarmError('not-found', 'page not found')
  const { contentType, text, gzipped, etag } = file
  // With `no-cache`, browsers revalidate their cached copy on each visit, so they pick up a new
  // version after an upgrade.
  const headers = { ...HEADERS, ETag: etag, 'Cache-Control': 'no-cache', Vary: 'Accept-Encoding' }
  if (ask.headers['if-none-match'] === etag)
    return { kind: 'text', status: 304, contentType, text: '', headers }
  if (!acceptsGzip(ask)) return whole(text, contentType, headers)
  return {
    kind: 'stream',
    contentType,
    headers: { ...headers, 'Content-Encoding': 'gzip', 'Content-Length': String(gzipped.length) },
    open: () => Readable.from([gzipped]),
  }
}

async function showPage(): Promise<Answer> {
  const nonce = randomBytes(NONCE_BYTES).toString('base64')
  const page = (await readDashboardPage()).replaceAll('{{nonce}}', nonce)
  return whole(page, 'text/html; charset=utf-8', {
    ...HEADERS,
    'Content-Security-Policy': formatPolicy(nonce),
    'Cross-Origin-Opener-Policy': 'same-origin',
    'Cache-Control': 'no-store',
  })
}

/**
 * Returns the Content-Security-Policy. The nonce allows the page's inline import map and the style
 * elements of the web terminal.
 */
function formatPolicy(nonce: string): string {
  return [
    "default-src 'none'",
    `script-src 'self' 'nonce-${nonce}'`,
    `style-src 'self' 'nonce-${nonce}'`,
    // The web terminal needs inline style attributes for 24-bit colours. They are safe here,
    // because they cannot load or run anything.
    "style-src-attr 'unsafe-inline'",
    "img-src 'self'",
    "connect-src 'self'",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
    // Trusted Types make browsers refuse `innerHTML` and all other functions that turn a string
    // into markup.
    "require-trusted-types-for 'script'",
    "trusted-types 'none'",
  ].join('; ')
}
