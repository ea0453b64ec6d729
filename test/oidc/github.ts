/**
 * Stands in for the identity provider of GitHub Actions: its discovery, its keys, and the endpoint at
 * which a job asks for its identity. It signs with Node.js alone, so it shares no code with the check.
 */
import { generateKeyPairSync, type KeyObject, randomUUID, sign } from 'node:crypto'
import { once } from 'node:events'
import type { IncomingMessage, RequestListener } from 'node:http'
import { createServer, type Server } from 'node:https'
import type { AddressInfo } from 'node:net'
import { type Json, type JsonObject, objectAt, parseJson } from '../../lib/json/json.ts'

type Key = { readonly kid: string; readonly privateKey: KeyObject; readonly publicKey: KeyObject }

export const PUSH_TO_MAIN: JsonObject = {
  repository: 'acme/shop',
  repository_id: '42',
  ref: 'refs/heads/main',
  event_name: 'push',
  run_id: '1701',
}

/** Returns the variables of a job with these claims. */
export function newJobVariables(url: string, claims: JsonObject): Readonly<Record<string, string>> {
  return {
    ACTIONS_ID_TOKEN_REQUEST_URL: `${url}/token?api-version=2.0`,
    ACTIONS_ID_TOKEN_REQUEST_TOKEN: encode(claims),
  }
}

export class GitHubIssuer {
  url = ''
  /** The paths of all requests. */
  readonly asked: string[] = []
  /** If set, it answers in place of the provider. */
  fault: RequestListener | undefined
  readonly #server: Server
  #key = newKey()

  constructor(tls: { readonly cert: string; readonly key: string }) {
    this.#server = createServer(tls, this.answer)
  }

  readonly answer: RequestListener = (request, response) => {
    this.asked.push(request.url ?? '')
    if (this.fault) this.fault(request, response)
    else response.end(JSON.stringify(this.#reply(request)))
  }

  async listen(host: string, port = 0): Promise<void> {
    await once(this.#server.listen(port, host), 'listening')
    this.url = `https://${host}:${(this.#server.address() as AddressInfo).port}`
  }

  close(): void {
    this.#server.close().closeAllConnections()
  }

  rotate(): void {
    this.#key = newKey()
  }

  /** Returns an identity that lasts five minutes. */
  issue(claims: JsonObject, alg = 'RS256'): string {
    const iat = Math.floor(Date.now() / 1_000)
    const payload = { iss: this.url, iat, nbf: iat, exp: iat + 300, jti: randomUUID(), ...claims }
    const signed = `${encode({ alg, typ: 'JWT', kid: this.#key.kid })}.${encode(payload)}`
    if (alg === 'none') return `${signed}.`
    return `${signed}.${sign('sha256', Buffer.from(signed), this.#key.privateKey).toString('base64url')}`
  }

  #reply({ url = '', headers }: IncomingMessage): Json {
    const { pathname, searchParams } = new URL(url, this.url)
    if (pathname === '/.well-known/openid-configuration')
      return { issuer: this.url, jwks_uri: `${this.url}/.well-known/jwks` }
    const { kty, n, e } = this.#key.publicKey.export({ format: 'jwk' })
    if (pathname !== '/token') return { keys: [{ kty, n, e, kid: this.#key.kid, use: 'sig' }] }
    const bearer = headers.authorization?.replace('Bearer ', '') ?? ''
    const claims = objectAt(parseJson(Buffer.from(bearer, 'base64url').toString()))
    return { value: this.issue({ aud: searchParams.get('audience') ?? '', ...claims }) }
  }
}

function newKey(): Key {
  return { kid: randomUUID(), ...generateKeyPairSync('rsa', { modulusLength: 2_048 }) }
}

function encode(json: JsonObject): string {
  return Buffer.from(JSON.stringify(json)).toString('base64url')
}
