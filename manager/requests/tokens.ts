/**
 * Creates, changes and removes tokens and roles, and stores the API's certificate authority
 * (docs/access.md). The manager that receives a request generates the secrets and keys. Only a hash
 * of a token's secret enters the Raft log.
 */

import { isEqual } from '../../lib/equal.ts'
import { refusal, SwarmError } from '../../lib/errors.ts'
import { newId } from '../../lib/id.ts'
import {
  type ApiCaPut,
  emptyToken,
  encodeToken,
  type RolePut,
  type RoleRemove,
  type SignInEnd,
  type Token,
  type TokenCreate,
  type TokenRemove,
  type TokenUpdate,
} from '../../proto/gen/access.ts'
import {
  BUILT_IN_ROLES,
  findPermissions,
  isBuiltInRole,
  isScoped,
  PERMISSIONS,
  VERBS,
} from '../model/access/access.ts'
import { checkTokenDomains } from '../model/access/domains.ts'
import { checkGrant } from '../model/access/grants.ts'
import { listPeopleTokens, trustsPeople } from '../model/access/people.ts'
import { findPatternStart } from '../model/access/stack-patterns.ts'
import { checkTrust } from '../model/access/trust.ts'
import { type Change, requireVersion } from '../store/change.ts'
import type { Handle } from '../store/handler.ts'
import { nameKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { checkSize } from './validate.ts'

const NAME = /^[a-zA-Z0-9][\w.@-]{0,63}$/
const TOKEN_BYTES_MAX = 4_096
const PASS_KEY_BYTES = 32
const TOKENS_MAX = 10_000
const ROLES_MAX = 1_000
const ENDED_SIGN_INS_MAX = 1_000

export const handleTokenCreate: Handle<TokenCreate> = (view, request, { random }) => {
  const token = { ...(request.token ?? emptyToken), id: newId(random) }
  checkToken(view, token)
  if ([...view.tokens.by('name', nameKey(token.name))].length > 0)
    throw new SwarmError('already-exists', `token ${token.name} already exists: remove it first`)
  if (view.tokens.size >= TOKENS_MAX)
    throw refusal(`there are ${TOKENS_MAX} tokens, which is the limit`)
  const created: Change = { kind: 'create', table: 'tokens', object: token }
  return { changes: [created, ...shareClient(view, token)], reply: { id: token.id } }
}

/** Changes the rights of a token. Its holder keeps the secret, and has the new rights at once. */
export const handleTokenUpdate: Handle<TokenUpdate> = (view, request, { random }) => {
  const token = request.token ?? emptyToken
  const { id, meta, role, stacks, labels, grants, quota, expiresMs, trust, previewsOnly } = token
  const known = view.tokens.get(id)
  if (known === undefined) throw new SwarmError('not-found', `token ${id} not found`)
  requireVersion(known, meta?.version ?? 0)
  if ((trust === undefined) !== (known.trust === undefined))
    throw refusal(
      `token ${known.name} cannot change between a secret and a trust rule: create another one`,
    )
  if (trustsPeople(token) !== trustsPeople(known))
    throw refusal(`token ${known.name} cannot change between people and jobs: create another one`)
  // A new key ends the passes of the former rule for good, even if that rule returns.
  const secretHash = isEqual(trust, known.trust) ? known.secretHash : random.bytes(PASS_KEY_BYTES)
  const rights = { role, stacks, labels, grants, quota, previewsOnly, domains: token.domains }
  const object = { ...known, ...rights, expiresMs, trust, secretHash, client: token.client }
  checkToken(view, object)
  const isPaused = known.isPaused && token.isPaused
  const updated: Change = { kind: 'update', table: 'tokens', object: { ...object, isPaused } }
  return { changes: [updated, ...shareClient(view, object)], reply: { id } }
}

/** Gives the token's client to the other tokens of its issuer, so that a secret is replaced once. */
function shareClient(view: View, token: Token): readonly Change[] {
  if (!trustsPeople(token)) return []
  const { id, trust, client } = token
  return listPeopleTokens(view, trust.issuer)
    .filter((other) => other.id !== id && !isEqual(other.client, client))
    .map((other) => ({ kind: 'update', table: 'tokens', object: { ...other, client } }))
}

/** Makes all managers refuse the passes of a sign-in. */
export const handleSignInEnd: Handle<SignInEnd> = (view, { tokenId, ended }, { wallMs }) => {
  const token = view.tokens.get(tokenId)
  const reply = { id: tokenId }
  if (!token || !ended || token.endedSignIns.some(({ id }) => id === ended.id))
    return { changes: [], reply }
  const kept = token.endedSignIns.filter(({ untilMs }) => untilMs > wallMs)
  const object = { ...token, endedSignIns: [...kept, ended].slice(-ENDED_SIGN_INS_MAX) }
  return { changes: [{ kind: 'update', table: 'tokens', object }], reply }
}

function checkToken(view: View, token: Token): void {
  checkName('token', token.name)
  // The name "local" is reserved, because the audit log uses it for callers without a token.
  if (nameKey(token.name) === 'local') throw refusal('the token name "local" is reserved')
  checkSize('token', encodeToken({ ...token, endedSignIns: [] }), TOKEN_BYTES_MAX)
  if (findPermissions(view, token.role) === undefined) {
    const known = [...BUILT_IN_ROLES.keys(), ...[...view.roles.list()].map(({ name }) => name)]
    throw refusal(`there is no role "${token.role}": use ${known.join(', ')}`)
  }
  if (token.role === 'admin' && (isScoped(token) || token.grants.length > 0))
    throw refusal('the role admin may do everything, so it takes no stacks, labels or grants')
  if (token.role === 'admin' && token.quota !== undefined)
    throw refusal('the role admin can create tokens, so it takes no quota: use the role operator')
  if (token.previewsOnly && token.stacks.length === 0)
    throw refusal("a token for previews needs their names: add --stack, as in --stack 'shop-pr-*'")
  if (token.stacks.includes('') || token.labels.has(''))
    throw refusal('the name of a stack or label is empty')
  for (const stack of token.stacks.filter((each) => each.includes('*')))
    if (findPatternStart(stack) === undefined)
      throw refusal(
        `invalid pattern of stacks "${stack}": write the beginning of their names and one * at the end, such as shop-pr-*`,
      )
  const wide = token.stacks.find((each) => each.includes('_') && /[^-]\*$/.test(each))
  if (wide !== undefined)
    throw refusal(
      `the pattern "${wide}" would take the volumes and secrets of stack ${wide.split('_')[0]}: end it with -*, as in shop-pr-*`,
    )
  for (const grant of token.grants) checkGrant(grant)
  checkTokenDomains(view, token)
  checkTrust(view, token)
}

export const handleTokenRemove: Handle<TokenRemove> = (view, { id }) => {
  if (view.tokens.get(id) === undefined) throw new SwarmError('not-found', `token ${id} not found`)
  return { changes: [{ kind: 'remove', table: 'tokens', id }], reply: { id } }
}

/** Creates a role, or replaces its permissions. The change applies to existing tokens at once. */
export const handleRolePut: Handle<RolePut> = (view, request, { random }) => {
  const { name, isUpdate } = request
  checkName('role', name)
  checkNotBuiltIn(name)
  const [known] = view.roles.by('name', nameKey(name))
  if (isUpdate && known === undefined) throw new SwarmError('not-found', `role ${name} not found`)
  if (!isUpdate && known !== undefined)
    throw new SwarmError('already-exists', `role ${name} already exists: update it instead`)
  if (!isUpdate && view.roles.size >= ROLES_MAX)
    throw refusal(`there are ${ROLES_MAX} roles, which is the limit`)
  const wanted = request.permissions.flatMap(expandPermission)
  if (wanted.length === 0) throw refusal('a role needs a permission, such as service:read')
  const permissions = PERMISSIONS.filter((permission) => wanted.includes(permission))
  const object = { ...(known ?? { id: newId(random), meta: undefined, name }), permissions }
  const kind = isUpdate ? 'update' : 'create'
  return { changes: [{ kind, table: 'roles', object }], reply: { id: object.id } }
}

function expandPermission(text: string): readonly string[] {
  if (PERMISSIONS.includes(text)) return [text]
  const [kind = ''] = text.split(':')
  const ofKind = PERMISSIONS.filter((permission) => permission.startsWith(`${kind}:`))
  if (ofKind.length > 0 && text === `${kind}:*`) return ofKind
  const choices =
    ofKind.length > 0 ? ofKind.join(', ') : `KIND:VERB with ${Object.keys(VERBS).join(', ')}`
  throw refusal(`invalid permission "${text}": use ${choices}`)
}

export const handleRoleRemove: Handle<RoleRemove> = (view, { name }) => {
  checkNotBuiltIn(name)
  const [role] = view.roles.by('name', nameKey(name))
  if (role === undefined) throw new SwarmError('not-found', `role ${name} not found`)
  const users = [...view.tokens.list()].filter((token) => nameKey(token.role) === nameKey(name))
  if (users.length > 0)
    throw new SwarmError(
      'failed-precondition',
      `role ${name} is in use: first remove the tokens ${users.map((token) => token.name).join(', ')}`,
    )
  return { changes: [{ kind: 'remove', table: 'roles', id: role.id }], reply: { id: role.id } }
}

export const handleApiCaPut: Handle<ApiCaPut> = (view, { replaces, ...keys }, { random }) => {
  const [known] = view.apiCas.list()
  if (known !== undefined && !replaces) return { changes: [], reply: { id: known.id } }
  const object = { ...keys, id: known?.id ?? newId(random), meta: known?.meta }
  const changes: readonly Change[] = [
    ...[...view.tokens.list()].map(({ id }): Change => ({ kind: 'remove', table: 'tokens', id })),
    { kind: known === undefined ? 'create' : 'update', table: 'apiCas', object },
  ]
  return { changes, reply: { id: object.id } }
}

function checkName(kind: string, name: string): void {
  if (!NAME.test(name))
    throw refusal(`invalid ${kind} name "${name}": use up to 64 letters, digits, and _ . @ -`)
}

function checkNotBuiltIn(name: string): void {
  if (isBuiltInRole(nameKey(name))) throw refusal(`role ${name} is built in and cannot be changed`)
}
