/** Declares the operations on tokens, roles, sessions and the audit log (docs/access.md). */
import type { Operations } from './operation.ts'
import {
  about,
  between,
  choice,
  count,
  either,
  flag,
  type Infer,
  integer,
  labels,
  list,
  mapOf,
  object,
  some,
  text,
  texts,
  time,
  withKeywords,
} from './schema.ts'

export const TAIL_DEFAULT = 1_000
export const TAIL_MAX = 100_000

export type QuotaJson = Infer<typeof QuotaJson>
export const QuotaJson = some({ Tasks: count, NanoCPUs: count, MemoryBytes: count })

const SCOPE = { Stacks: texts, Labels: labels, Grants: texts }
const Quota = about(QuotaJson, 'what the services in the scope may use; 0 means no limit')
const Usage = about(QuotaJson, 'what the services in the scope use; absent without a quota')
const Job = about(text, 'the repository and run of a CI job that has signed in with its identity')
const Person = about(text, 'the issuer and the subject of a person who has signed in at a provider')

export type TrustJson = Infer<typeof TrustJson>
const TrustJson = object(
  {
    Issuer: about(text, 'the https:// URL of an OpenID Connect provider'),
    Claims: about(mapOf(texts), 'the allowed values by claim; a final * stands for any rest'),
  },
  { Audience: about(text, "default: the URL of the API's host") },
)
const Trust = about(TrustJson, 'the CI jobs that get the rights of a token without a secret')
const Issuer = about(text, 'the https:// URL of the OpenID Connect provider of the people')
const PEOPLE = {
  Claims: about(mapOf(texts), 'the allowed values by claim, such as groups or email'),
  ClientID: about(text, 'all tokens of an issuer share the client'),
  Scopes: about(texts, 'the scopes to ask for besides the usual ones'),
}
const Omitted = about(texts, 'the usual scopes not to ask for, or consent')
const ClientSecret = about(text, 'no reply has it')
export type PeopleJson = Infer<typeof PeopleJson>
const PeopleJson = object({ Issuer }, { ...PEOPLE, Omitted, ClientSecret })
const People = about(PeopleJson, "the people who get the token's rights; absent fields are kept")
const PreviewsOnly = about(flag, 'whether the token may deploy only stacks that expire')
const Domains = about(texts, 'the only hosts for new routes; *.example.com includes all below')
const LIMITS = { ...SCOPE, Domains, Quota, LifetimeSeconds: count, Trust, People, PreviewsOnly }
const Address = about(text, 'where this node accepts tokens; empty if nowhere')
const ca = object({ Certificate: text, Fingerprint: text, Address })

export type TokenJson = Infer<typeof TokenJson>
const TokenJson = object(
  { ID: text, Name: text, Role: text, ...SCOPE, CreatedAt: time, HasCertificate: flag },
  {
    ExpiresAt: about(time, 'absent if the token never expires'),
    Paused: about(flag, 'whether the token waits for an administrator after a restore'),
    Quota,
    Usage,
    Trust,
    People: object({ Issuer, ...PEOPLE }, { Omitted }),
    PreviewsOnly,
    Domains,
  },
)

export type TokenChange = Infer<typeof TokenChange>
export const TokenChange = some({ Role: text, ...LIMITS })

export type RoleJson = Infer<typeof RoleJson>
const RoleJson = object({ Name: text, BuiltIn: flag, Permissions: texts })

export type CallerJson = Infer<typeof CallerJson>
const CallerJson = object(
  { Name: text, Role: text, Allowed: about(mapOf(texts), 'verbs by kind'), ...SCOPE },
  { Quota, Usage, Job, Person, Domains },
)

export type AuditEntry = Infer<typeof AuditEntry>
const AuditEntry = object(
  {
    Time: time,
    Node: about(text, 'the hostname of the node that received the request'),
    User: about(text, 'the token or the person; empty if the request had no valid credentials'),
    Role: text,
    TokenID: text,
    From: text,
    Action: about(text, 'the route, such as POST /services/:id/update'),
    Object: text,
    Result: choice('ok', 'denied', 'failed'),
    Status: integer,
  },
  {
    Job,
    Person,
    Command: about(text, 'for an exec: the program, without its arguments'),
    Port: about(integer, 'for a forwarded connection: the port of the task'),
    Quota: about(text, 'the quota that a token gets'),
    Expires: about(text, 'the lifetime that a deployment gives to a preview'),
    DataFrom: about(text, 'the stack whose data a preview or a restore has asked for'),
    Outbound: about(flag, 'whether that preview may reach the outside'),
    Allowed: about(list(text), 'what else the deployment of a preview has allowed, such as public'),
    AcceptedLosses: about(list(text), 'the volumes whose loss the request has accepted'),
    Reason: about(text, 'why the request was denied or ended'),
    Skipped: about(integer, "the caller's similar requests that were left out before this one"),
  },
)

export const ACCESS = {
  'GET /whoami': {
    id: 'showCaller',
    permission: 'authenticated',
    summary: 'The name and the rights of the caller',
    reply: CallerJson,
  },
  'GET /tokens': {
    id: 'listTokens',
    permission: 'admin',
    summary: 'All tokens, without their secrets',
    reply: list(TokenJson),
  },
  'POST /tokens': {
    id: 'createToken',
    permission: 'admin',
    summary: 'Creates a token. Only this reply has its secrets.',
    body: object({ Name: text, Role: text }, { ...LIMITS, ClientCertificate: flag }),
    status: 201,
    reply: object(
      { ID: text, Token: about(text, 'empty with a trust rule'), Address, CACertificate: text },
      { Certificate: text, Key: text },
    ),
    refusals: { 400: 'a field is invalid' },
  },
  'POST /tokens/:name': {
    id: 'updateToken',
    permission: 'admin',
    summary: 'Replaces the given fields of a token',
    body: TokenChange,
    refusals: { 400: 'a field is invalid', 404: 'there is no such token' },
  },
  'POST /tokens/:name/resume': {
    id: 'resumeToken',
    permission: 'admin',
    summary: 'Confirms a token that a restore has paused',
    refusals: { 404: 'there is no such token' },
  },
  'DELETE /tokens/:name': {
    id: 'removeToken',
    permission: 'admin',
    summary: 'Removes a token and aborts its open requests',
    refusals: { 404: 'there is no such token' },
  },
  'POST /passes': {
    id: 'createPass',
    permission: 'public',
    summary: "Exchanges a CI job's identity for a pass with the rights of the token that trusts it",
    body: object(
      { Identity: about(text, 'the identity token of the job') },
      {
        Name: about(text, 'the token to use, if several trust the job'),
        Pass: about(
          text,
          'a valid pass for this identity, to renew it; the identity may have expired',
        ),
      },
    ),
    status: 201,
    reply: object({ Pass: about(text, 'a bearer token for all managers'), ExpiresAt: time }),
    refusals: {
      400: 'several tokens trust the job',
      401: 'the identity or the pass is not valid, or no token trusts the job',
    },
  },
  'GET /roles': {
    id: 'listRoles',
    permission: 'admin',
    summary: 'The built-in and user-defined roles',
    reply: list(RoleJson),
  },
  'POST /roles': {
    id: 'createRole',
    permission: 'admin',
    summary: 'Creates a role',
    body: some({ Name: text, Permissions: texts }),
    refusals: { 400: 'a field is invalid' },
  },
  'POST /roles/:name': {
    id: 'updateRole',
    permission: 'admin',
    summary: 'Replaces the permissions of a role',
    body: some({ Permissions: texts }),
    refusals: { 400: 'a field is invalid', 404: 'there is no such role' },
  },
  'DELETE /roles/:name': {
    id: 'removeRole',
    permission: 'admin',
    summary: 'Removes a role',
    refusals: { 400: 'the role is built in or in use', 404: 'there is no such role' },
  },
  'GET /api-ca': {
    id: 'showApiCa',
    permission: 'admin',
    summary: 'The certificate authority of the API',
    reply: ca,
  },
  'POST /api-ca/rotate': {
    id: 'rotateApiCa',
    permission: 'admin',
    summary: 'Replaces the certificate authority of the API, and removes all tokens',
    reply: ca,
  },
  'GET /audit': {
    id: 'showAudit',
    permission: 'audit:read',
    summary: 'The audit log of all nodes',
    query: some({
      since: about(text, 'seconds since 1970'),
      tail: about(between(0, TAIL_MAX), `number of past entries; default: ${TAIL_DEFAULT}`),
      follow: about(flag, 'also send new entries'),
      local: about(flag, 'only the entries of this node'),
    }),
    lines: withKeywords(either(AuditEntry, object({ Warning: text })), {
      type: 'object',
      additionalProperties: true,
    }),
    refusals: { 400: 'a parameter is invalid' },
  },
  'POST /ui/links': {
    id: 'createLink',
    permission: 'authenticated',
    summary: "Creates the single-use link /ui/?link=CODE on this manager, with the caller's rights",
    query: some({ role: about(text, 'a built-in role that limits the rights') }),
    status: 201,
    reply: object({ ID: text, Code: text, ExpiresAt: time }),
    refusals: { 400: 'the role is not built in' },
  },
  'DELETE /ui/links/:id': {
    id: 'endLink',
    permission: 'authenticated',
    summary: 'Revokes a link, or the session that it was exchanged for',
  },
  'POST /ui/sessions': {
    id: 'signIn',
    permission: 'public',
    summary: 'Exchanges the code of a link for a session',
    body: some({ Code: text }),
    status: 201,
    reply: object({ Session: about(text, 'a bearer token for this manager') }),
    refusals: { 401: 'the link was already used or has expired' },
  },
  'DELETE /ui/sessions': {
    id: 'signOut',
    permission: 'authenticated',
    summary: 'Ends the session of the caller',
  },
} as const satisfies Operations
