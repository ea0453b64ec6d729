/**
 * Downloads the public keys of an OpenID Connect provider that a trust rule names. It connects only to
 * that provider's own host, follows no redirect, and limits the time and the size.
 */
import type { IncomingMessage } from 'node:http'
import { Agent, get } from 'node:https'
import { createSecureContext, type SecureContext } from 'node:tls'
import { findProxy } from '../../engine/images/registry/proxy.ts'
import { listTrustedAuthorities } from '../../lib/io/trusted-authorities.ts'
import { type Json, type JsonObject, objectsAt, parseJson, textAt } from '../../lib/json/json.ts'
import { systemCodeOf } from '../../lib/system-error.ts'

export const DOWNLOAD_MS = 8_000
const DOCUMENT_BYTES_MAX = 256 * 1_024
const KEYS_MAX = 100

let secureContext: SecureContext | undefined

/** The message of its error names no address, so a stranger may read it. */
export async function downloadKeys(issuer: string): Promise<readonly JsonObject[]> {
  const signal = AbortSignal.timeout(DOWNLOAD_MS)
  const url = new URL(`${issuer.replace(/\/$/, '')}/.well-known/openid-configuration`)
  const settings = await download(url, signal)
  if (textAt(settings, 'issuer') !== issuer) throw new Error('it calls itself by another URL')
  const keysUrl = URL.parse(textAt(settings, 'jwks_uri'))
  if (keysUrl?.origin !== url.origin) throw new Error('its keys are not on its own host')
  const keys = objectsAt(await download(keysUrl, signal), 'keys')
  if (keys.length === 0 || keys.length > KEYS_MAX)
    throw new Error(`it must publish 1 to ${KEYS_MAX} keys`)
  return keys
}

async function download(url: URL, signal: AbortSignal): Promise<Json> {
  secureContext ??= createSecureContext({ ca: [...listTrustedAuthorities()] })
  const proxy = findProxy(url, process.env)
  const agent = new Agent({ secureContext, ...(proxy && { proxyEnv: { HTTPS_PROXY: proxy } }) })
  const headers = { Accept: 'application/json', 'User-Agent': 'tsswarm' }
  try {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      get(url, { agent, headers, signal }, resolve).on('error', reject)
      // A request that still waits for its proxy does not notice the signal.
      signal.addEventListener('abort', () => reject(signal.reason))
    })
    if (response.statusCode !== 200)
      throw new Error(`it answers with status ${response.statusCode}`)
    let body = Buffer.alloc(0)
    for await (const chunk of response) {
      body = Buffer.concat([body, chunk])
      if (body.length > DOCUMENT_BYTES_MAX) throw new Error('its answer is too large')
    }
    return parseJson(body.toString())
  } catch (cause) {
    if (signal.aborted) throw new Error(`it did not answer in ${DOWNLOAD_MS / 1_000} s`, { cause })
    const code = systemCodeOf(cause)
    throw code === '' ? cause : new Error(`the connection failed with ${code}`, { cause })
  } finally {
    agent.destroy()
  }
}
