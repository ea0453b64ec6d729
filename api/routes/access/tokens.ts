/**
 * Creates, lists, changes and removes API tokens and roles, and shows the API's certificate authority
 * (docs/access.md). A token's secret is returned only once, when the token is created.
 */

import { randomBytes } from 'node:crypto'
import { formatApiToken } from '../../../lib/api-token.ts'
import { sha256 } from '../../../lib/crypto.ts'
import { isEqual } from '../../../lib/equal.ts'
import { refusal, SwarmError } from '../../../lib/errors.ts'
import { BUILT_IN_ROLES } from '../../../manager/model/access/access.ts'
import {
  listPeopleTokens,
  type PeopleToken,
  trustsPeople,
} from '../../../manager/model/access/people.ts'
import { newUsageMeter } from '../../../manager/model/access/quota.ts'
import { findApiUrl } from '../../../manager/model/routes/api-host.ts'
import type { View } from '../../../manager/store/view.ts'
import {
  type ApiCa,
  emptyQuota,
  emptyToken,
  type Token,
  type TrustRule,
} from '../../../proto/gen/access.ts'
import {
  type PeopleJson,
  TokenChange,
  type TokenJson,
  type TrustJson,
} from '../../../rules/api/access.ts'
import type { Input, Reply } from '../../../rules/api/operations.ts'
import { quotaFromJson, quotaToJson } from '../../../rules/quota.ts'
import { fingerprintOf, getApiCa, putApiCa } from '../../access/api-ca.ts'
import { findObject } from '../../query.ts'
import type { ApiRequest } from '../../request.ts'
import { type Api, type Route, readView } from '../../route.ts'
import { serve } from '../../serve.ts'
import { formatTime } from '../../shape/objects.ts'

const TOKEN_SECRET_BYTES = 24
const LIFETIME_SECONDS_MAX = 20 * 365 * 86_400

export const tokenRoutes: readonly Route[] = [
  serve('GET /tokens', async (api, ask) => {
    const view = await readView(api, ask)
    const measure = newUsageMeter(view)
    return [...view.tokens.list()].map((token) => ({
      ID: token.id,
      Name: token.name,
      Role: token.role,
      Stacks: token.stacks,
      Labels: Object.fromEntries(token.labels),
      Grants: token.grants,
      CreatedAt: formatTime(token.meta?.createdMs ?? 0),
      ExpiresAt: token.expiresMs === 0 ? undefined : formatTime(token.expiresMs),
      HasCertificate: token.certificateHash !== '',
      Paused: token.isPaused || undefined,
      Quota: token.quota && quotaToJson(token.quota),
      Usage: token.quota && quotaToJson(measure(token)),
      Domains: token.domains.length > 0 ? token.domains : undefined,
      PreviewsOnly: token.previewsOnly || undefined,
      Trust: trustsPeople(token) ? undefined : token.trust && trustToJson(token.trust),
      People: trustsPeople(token) ? peopleToJson(token) : undefined,
    }))
  }),
  serve('POST /tokens', (api, _ask, { body }) => createToken(api, body)),
  serve('POST /tokens/:name', async (api, ask, { name, body }) => {
    if (Object.keys(body).length === 0)
      throw refusal(
        `nothing would change: give one of ${Object.keys(TokenChange.entries).join(', ')}`,
      )
    const known = await getToken(api, ask)
    // A mistyped name must not give rights to the token whose ID happens to begin like it.
    if (name !== known.name && name !== known.id)
      throw new SwarmError('not-found', `token ${name} not found`)
    const token = withChange(await readView(api, ask), known, body, api.wallMs())
    await api.backend.write({ kind: 'tokenUpdate', tokenUpdate: { token } })
  }),
  serve('POST /tokens/:name/resume', async (api, ask, { name }) => {
    const known = await getToken(api, ask)
    if (name !== known.name && name !== known.id)
      throw new SwarmError('not-found', `token ${name} not found`)
    const token = { ...known, isPaused: false }
    if (known.isPaused) await api.backend.write({ kind: 'tokenUpdate', tokenUpdate: { token } })
  }),
  serve('DELETE /tokens/:name', async (api, ask) => {
    const { id } = await getToken(api, ask)
    await api.backend.write({ kind: 'tokenRemove', tokenRemove: { id } })
  }),
  serve('POST /passes', ({ passes }, _ask, { body }) => passes.issue(body)),
  serve('GET /roles', async (api, ask) => {
    const stored = [...(await readView(api, ask)).roles.list()]
    return [
      ...[...BUILT_IN_ROLES].map(([Name, Permissions]) => ({ Name, BuiltIn: true, Permissions })),
      ...stored.map((role) => ({ Name: role.name, BuiltIn: false, Permissions: role.permissions })),
    ]
  }),
  serve('POST /roles', ({ backend }, _ask, { body }) => {
    const rolePut = { name: body.Name ?? '', permissions: body.Permissions ?? [], isUpdate: false }
    return backend.write({ kind: 'rolePut', rolePut })
  }),
  serve('POST /roles/:name', ({ backend }, _ask, { name, body }) => {
    const rolePut = { name, permissions: body.Permissions ?? [], isUpdate: true }
    return backend.write({ kind: 'rolePut', rolePut })
  }),
  serve('DELETE /roles/:name', ({ backend }, _ask, { name }) =>
    backend.write({ kind: 'roleRemove', roleRemove: { name } }),
  ),
  serve('GET /api-ca', async (api) => showCa(api, await getApiCa(api))),
  serve('POST /api-ca/rotate', async (api) => showCa(api, await putApiCa(api, { replaces: true }))),
]

async function createToken(
  api: Api,
  body: Input<'POST /tokens'>['body'],
): Promise<Reply<'POST /tokens'>> {
  const nowMs = api.wallMs()
  const view = await api.backend.read('linearizable')
  const wanted = withChange(view, { ...emptyToken, name: body.Name }, body, nowMs)
  const ca = await getApiCa(api)
  // `getApiCa` might have just created the CA that signs the API server's certificate. Wait until
  // the server has such a certificate, so that clients can verify it.
  await api.refreshCertificates()
  // The client certificate outlives the API token. TLS then still succeeds, so the server can
  // report that the token has expired.
  const client = body.ClientCertificate
    ? await api.signer.issue(
        { usage: 'client', commonName: wanted.name, hosts: [], nowMs, notAfterMs: undefined },
        ca,
      )
    : undefined
  const secret = randomBytes(TOKEN_SECRET_BYTES).toString('hex')
  const token = {
    ...wanted,
    secretHash: sha256(Buffer.from(secret)),
    certificateHash: client === undefined ? '' : fingerprintOf(client),
  }
  const { id } = await api.backend.write({ kind: 'tokenCreate', tokenCreate: { token } })
  return {
    ID: id,
    Token: token.trust ? '' : formatApiToken({ fingerprint: fingerprintOf(ca), id, secret }),
    Address: findApiUrl(view) ?? api.findTokenAddress() ?? '',
    CACertificate: ca.certificatePem,
    Certificate: client?.certificatePem,
    Key: client?.keyPem,
  }
}

function withChange(view: View, token: Token, change: TokenChange, nowMs: number): Token {
  const { Role, Stacks, Labels, Grants, Quota, Trust, People, LifetimeSeconds: seconds } = change
  if (Trust && (People || token.client))
    throw refusal('a token trusts either people or jobs: create two')
  const quota = Quota ? quotaFromJson(Quota) : token.quota
  return {
    ...token,
    role: Role ?? token.role,
    stacks: Stacks ?? token.stacks,
    labels: Labels ? new Map(Object.entries(Labels)) : token.labels,
    grants: Grants ?? token.grants,
    quota: isEqual(quota, emptyQuota) ? undefined : quota,
    domains: change.Domains ?? token.domains,
    previewsOnly: change.PreviewsOnly ?? token.previewsOnly,
    expiresMs: seconds === undefined ? token.expiresMs : expiryOf(seconds, nowMs),
    trust: Trust ? trustFromJson(Trust, findApiUrl(view) ?? token.trust?.audience) : token.trust,
    ...(People && peopleFromJson(view, token, People)),
  }
}

/** A secret is kept only for its own issuer and client, so that no other provider is sent it. */
function peopleFromJson(
  view: View,
  token: Token,
  { Issuer, Claims, ClientID, ClientSecret, Scopes, Omitted }: PeopleJson,
): Pick<Token, 'trust' | 'client'> {
  const known = listPeopleTokens(view, Issuer)[0]?.client
  const id = ClientID ?? known?.id ?? ''
  const secret = ClientSecret ?? (id === known?.id ? known.secret : '')
  const omitted = Omitted ?? known?.omitted ?? []
  // The same group or subject at another provider means other people.
  const kept = token.trust?.issuer === Issuer ? trustToJson(token.trust).Claims : {}
  return {
    trust: trustFromJson({ Issuer, Claims: Claims ?? kept }),
    client: { id, secret, scopes: Scopes ?? known?.scopes ?? [], omitted },
  }
}

function peopleToJson({ trust, client }: PeopleToken): TokenJson['People'] {
  const { Issuer, Claims } = trustToJson(trust)
  const Omitted = client.omitted.length === 0 ? undefined : client.omitted
  return { Issuer, Claims, ClientID: client.id, Scopes: client.scopes, Omitted }
}

function trustFromJson({ Issuer, Audience, Claims }: TrustJson, usualAudience = ''): TrustRule {
  const claims = Object.entries(Claims).map(([name, values]) => ({ name, values }))
  return { issuer: Issuer, audience: Audience ?? usualAudience, claims }
}

function trustToJson({ issuer, audience, claims }: TrustRule): TrustJson {
  const Claims = Object.fromEntries(claims.map(({ name, values }) => [name, values]))
  return { Issuer: issuer, Audience: audience, Claims }
}

function expiryOf(lifetimeSeconds: number, nowMs: number): number {
  if (lifetimeSeconds > LIFETIME_SECONDS_MAX)
    throw refusal('LifetimeSeconds: a token can last up to 20 years')
  return lifetimeSeconds === 0 ? 0 : nowMs + lifetimeSeconds * 1_000
}

async function getToken(api: Api, ask: ApiRequest): Promise<Token> {
  const { tokens } = await readView(api, ask)
  return findObject<Token>(
    {
      kind: 'token',
      get: (wanted) => tokens.get(wanted),
      list: () => tokens.list(),
      hasName: (token, name) => token.name === name,
    },
    ask.params['name'] ?? '',
  )
}

function showCa(api: Api, ca: ApiCa): Reply<'GET /api-ca'> {
  const Address = api.findTokenAddress() ?? ''
  return { Certificate: ca.certificatePem, Fingerprint: fingerprintOf(ca), Address }
}
