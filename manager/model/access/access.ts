/**
 * Defines the access control model (docs/access.md). A permission is a verb on a kind of object,
 * and a role is a list of permissions. A token has a role and can be limited to certain stacks or
 * labels (its scope). `grants.ts` decides which privileges a caller's services may use.
 */

import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { refusal, SwarmError } from '../../../lib/errors.ts'
import type { Identity, Quota, Token } from '../../../proto/gen/access.ts'
import { nameKey } from '../../store/schema.ts'
import type { View } from '../../store/view.ts'
import { includesStack } from './stack-patterns.ts'

export type { Identity } from '../../../proto/gen/access.ts'

/** The verbs that permissions can use for each kind of object. Tasks and jobs count as services. */
export const VERBS = {
  service: ['read', 'create', 'update', 'delete', 'logs'],
  stack: ['read', 'update', 'delete'],
  secret: ['read', 'create', 'update', 'delete'],
  config: ['read', 'create', 'update', 'delete'],
  network: ['read', 'create', 'update', 'delete'],
  container: ['read', 'create', 'update', 'delete', 'logs', 'exec'],
  volume: ['read', 'create', 'delete'],
  // `volume` is about the volumes of one node, and `data` about those that have a home.
  data: ['read', 'update', 'delete', 'backup'],
  image: ['read', 'create', 'update', 'delete'],
  node: ['read', 'update', 'delete'],
  cluster: ['read', 'update'],
  registry: ['read'],
  audit: ['read'],
} as const

export type Kind = keyof typeof VERBS
export type Permission = { [K in Kind]: `${K}:${(typeof VERBS)[K][number]}` }[Kind]
export type Labels = ReadonlyMap<string, string>

/** The person or program that sent a request, and their rights. */
export type ApiCaller = Identity & {
  /** The name of the caller's token or of the person, or `local` if the caller needs no token. */
  readonly name: string
  readonly role: string
  /**
   * Whether the caller is an administrator, who may do everything regardless of permissions, scope
   * and grants.
   */
  readonly isAdmin: boolean
  readonly allowed: ReadonlySet<string>
  readonly stacks: readonly string[]
  readonly labels: Labels
  readonly grants: readonly string[]
  readonly quota?: Quota | undefined
  /** If there are any, the caller's routes may have only these hosts (`domains.ts`). */
  readonly domains?: readonly string[]
  /** Whether the caller stands for a removed token, which may have had domains. */
  readonly hasLostDomains?: boolean
  /** Whether the caller is a browser that has signed in to the dashboard, or a person. */
  readonly isSession?: boolean
  /** The repository and run of a CI job that has signed in with its identity. */
  readonly job?: string
  /** The issuer and the subject of a person who has signed in at a provider. */
  readonly person?: string
}

/** The stacks and labels that limit a caller or token. */
export type Scope = Pick<ApiCaller, 'stacks' | 'labels'>

export const PERMISSIONS: readonly string[] = Object.entries(VERBS).flatMap(([kind, verbs]) =>
  verbs.map((verb) => `${kind}:${verb}`),
)

/**
 * The permission that includes each of these. Whoever may change a service can read and overwrite
 * its volumes anyway. A role names `data` only to allow less than that.
 */
const INCLUDED_IN: ReadonlyMap<string, Permission> = new Map([
  ['data:read', 'service:read'],
  ['data:update', 'service:update'],
  ['data:backup', 'service:update'],
  ['data:delete', 'service:delete'],
])

const EVERYTHING = PERMISSIONS.filter((permission) => !INCLUDED_IN.has(permission))
const OPERATOR = EVERYTHING.filter((permission) => permission !== 'audit:read')

export const BUILT_IN_ROLES: ReadonlyMap<string, readonly string[]> = new Map([
  ['admin', EVERYTHING],
  ['operator', OPERATOR],
  [
    'deploy',
    [
      ...OPERATOR.filter((each) => /^(?:service|stack|secret|config|network):/.test(each)),
      ...['container:read', 'container:logs', 'node:read', 'cluster:read', 'registry:read'],
    ],
  ],
  ['view', OPERATOR.filter((each) => /:(?:read|logs)$/.test(each) && each !== 'registry:read')],
])

/**
 * The permissions to create standalone containers, run builds and change images. They take effect
 * only if the caller is also allowed to run privileged containers (the `privileged` grant).
 * Containers and builds can access the whole host, and a changed image can change the code that any
 * service runs.
 */
const NEEDS_PRIVILEGED = /^(?:container:create|image:update)$/
/**
 * Permissions for objects that belong to no stack, such as images and nodes. A caller never gets
 * these permissions if its access is limited to certain stacks or to objects with certain labels.
 */
const NEEDS_NO_SCOPE =
  /^(?:volume:|image:|audit:|container:(?:create|delete)$|(?:node|cluster):(?!read$))/

/** A quota cannot count standalone containers and builds, because the managers do not store them. */
const NEEDS_NO_QUOTA = 'container:create'

const NO_LABELS: Labels = new Map()

/**
 * The identity of every client that uses the local socket or the mutual TLS listener. It has
 * administrator rights.
 */
export const ADMIN: ApiCaller = {
  tokenId: '',
  narrowedTo: '',
  name: 'local',
  role: 'admin',
  isAdmin: true,
  allowed: new Set(PERMISSIONS),
  stacks: [],
  labels: NO_LABELS,
  grants: [],
}

/**
 * Represents an unauthenticated caller of a public API endpoint. It has no permissions, and its
 * token ID matches no token.
 */
export const NOBODY: ApiCaller = {
  ...ADMIN,
  tokenId: 'none',
  name: '',
  role: '',
  isAdmin: false,
  allowed: new Set(),
}

export function isBuiltInRole(name: string): boolean {
  return BUILT_IN_ROLES.has(name)
}

/** Returns the permissions of a built-in or stored role, or undefined if it does not exist. */
export function findPermissions(view: View, role: string): readonly string[] | undefined {
  return BUILT_IN_ROLES.get(role) ?? [...view.roles.by('name', nameKey(role))][0]?.permissions
}

/**
 * Returns a copy of the identity. The copy's rights are capped at those of the given built-in role.
 * The copy never gains a right that the original lacks.
 */
export function narrow({ tokenId, narrowedTo }: Identity, role: string): Identity {
  if (role === '' || role === 'admin') return { tokenId, narrowedTo }
  if (!isBuiltInRole(role))
    throw refusal(`"${role}" is not a built-in role: use ${[...BUILT_IN_ROLES.keys()].join(', ')}`)
  const present = BUILT_IN_ROLES.get(narrowedTo) ?? PERMISSIONS
  if (BUILT_IN_ROLES.get(role)?.every((permission) => present.includes(permission)))
    return { tokenId, narrowedTo: role }
  throw new SwarmError('permission-denied', `the role ${narrowedTo} does not include ${role}`)
}

/**
 * Returns the rights of an identity. Throws SwarmError `unauthenticated` if its token was removed,
 * has expired or is paused.
 */
export function getCaller(view: View, identity: Identity, wallMs: number): ApiCaller {
  if (identity.tokenId === '') return getLocalCaller(identity.narrowedTo)
  const token = view.tokens.get(identity.tokenId)
  if (token === undefined) throw newInvalidToken()
  if (isExpired(token, wallMs))
    throw new SwarmError(
      'unauthenticated',
      `the token ${token.name} has expired: ask an administrator for a new one`,
    )
  if (token.isPaused) throw new SwarmError('unauthenticated', describePause(token.name))
  const { id: tokenId, name, role, stacks, labels, grants } = token
  const caller = { tokenId, narrowedTo: identity.narrowedTo, name, role, stacks, labels, grants }
  const { quota, domains } = token
  return withRights({ ...caller, quota, domains }, findPermissions(view, role) ?? [])
}

/**
 * Returns the rights of the local administrator, who has no token. If `narrowedTo` names a built-in
 * role, the rights are limited to that role.
 */
export function getLocalCaller(narrowedTo: string): ApiCaller {
  return narrowedTo === '' ? ADMIN : withRights({ ...ADMIN, narrowedTo }, PERMISSIONS)
}

function withRights(
  caller: Omit<ApiCaller, 'isAdmin' | 'allowed'>,
  permissions: readonly string[],
): ApiCaller {
  const limit = new Set(BUILT_IN_ROLES.get(caller.narrowedTo || 'admin'))
  // A limit that takes nothing away from the caller's own role does not change its name.
  const isNarrowed = permissions.some((permission) => !includes(limit, permission))
  const role = isNarrowed ? caller.narrowedTo : caller.role
  const isAdmin = role === 'admin' && caller.role === 'admin'
  const isPrivileged = isAdmin || caller.grants.includes('privileged')
  const allowed = permissions.filter(
    (permission) =>
      includes(limit, permission) &&
      (isPrivileged || !NEEDS_PRIVILEGED.test(permission)) &&
      !(caller.quota !== undefined && permission === NEEDS_NO_QUOTA) &&
      !(isScoped(caller) && NEEDS_NO_SCOPE.test(permission)),
  )
  return { ...caller, role, isAdmin, allowed: new Set(allowed) }
}

function includes(permissions: ReadonlySet<string>, permission: string): boolean {
  return permissions.has(permission) || permissions.has(INCLUDED_IN.get(permission) ?? permission)
}

/** Returns whether the caller's role has the permission, or one that includes it. */
export function holds(caller: ApiCaller, permission: string): boolean {
  return includes(caller.allowed, permission)
}

/** These permissions let a caller put any variable to use, and it must send back what it has read. */
export const SEE_VALUES = ['service:update', 'stack:update', 'container:create'] as const

/** Returns whether the caller gets the values of variables, and the password hashes of routes. */
export function maySeeValues(caller: ApiCaller): boolean {
  return SEE_VALUES.some((permission) => may(caller, permission))
}

/** Says why a token is paused, and what ends the pause. */
export function describePause(name: string): string {
  return `the token ${name} is paused, because the swarm was restored: an administrator confirms it with "tsswarm token resume ${name}"`
}

export function isExpired({ expiresMs }: Token, wallMs: number): boolean {
  return expiresMs !== 0 && expiresMs <= wallMs
}

/**
 * Returns the error for an invalid token. It does not reveal whether the token exists, because the
 * caller is not authenticated.
 */
export function newInvalidToken(): SwarmError {
  return new SwarmError(
    'unauthenticated',
    'the token is not valid: it was removed, is incomplete, or belongs to another cluster',
  )
}

export function isScoped({ stacks, labels }: Scope): boolean {
  return stacks.length > 0 || labels.size > 0
}

/** Returns whether an object with these labels is in the caller's scope. */
export function isInScope(caller: Scope, labels: Labels = NO_LABELS): boolean {
  if (!isScoped(caller) || includesStack(caller.stacks, labels.get(STACK_LABEL) ?? '')) return true
  if (caller.labels.size === 0) return false
  for (const [name, value] of caller.labels) if (labels.get(name) !== value) return false
  return true
}

/**
 * Returns whether the caller has the permission. If an object's labels are passed, the object must
 * also be in the caller's scope. For a task, pass its service's labels.
 */
export function may(caller: ApiCaller, permission: Permission, labels?: Labels): boolean {
  if (caller.isAdmin) return true
  return holds(caller, permission) && (labels === undefined || isInScope(caller, labels))
}

/**
 * Throws SwarmError `permission-denied` if the caller lacks the permission, or if an object with
 * these labels is outside the caller's scope.
 */
export function checkMay(caller: ApiCaller, permission: Permission, labels?: Labels): void {
  if (may(caller, permission, labels)) return
  if (holds(caller, permission))
    throw newDenial(caller, `may only change objects with ${formatScope(caller)}`)
  if (isScoped(caller) && NEEDS_NO_SCOPE.test(permission))
    throw newDenial(
      caller,
      `lacks the permission ${permission}, because it has a scope: use a token without one`,
    )
  if (caller.quota !== undefined && permission === NEEDS_NO_QUOTA)
    throw newDenial(caller, `lacks the permission ${permission}, because it has a quota`)
  const hint = NEEDS_PRIVILEGED.test(permission) ? ', which also needs the grant privileged' : ''
  throw newDenial(caller, `lacks the permission ${permission}${hint}`)
}

/** Throws SwarmError `permission-denied` unless the caller is an administrator. */
export function checkAdmin(caller: ApiCaller, action: string): void {
  if (!caller.isAdmin) throw newDenial(caller, `may not ${action}: this needs the role admin`)
}

/**
 * Throws SwarmError `permission-denied` if the caller's access is limited to certain stacks or to
 * objects with certain labels.
 */
export function checkUnscoped(caller: ApiCaller, action: string): void {
  if (isScoped(caller))
    throw newDenial(caller, `may not ${action}, because it is limited to stacks or labels`)
}

/**
 * Describes, for an error message, which labels an object must have to be accessible to this
 * caller.
 */
export function formatScope({ stacks, labels }: ApiCaller): string {
  const all = [...labels].map(([name, value]) => `${name}=${value}`).join(' and ')
  const choices = [...stacks.map((stack) => `${STACK_LABEL}=${stack}`), ...(all ? [all] : [])]
  return `the label ${choices.join(' or ')}`
}

/**
 * Returns a `permission-denied` error whose message is the caller's name followed by `predicate`,
 * such as "may not change stack shop".
 */
export function newDenial(caller: ApiCaller, predicate: string): SwarmError {
  const { tokenId, name, role, person } = caller
  const who = tokenId === '' ? 'this session' : person ? name : `token ${name}`
  return new SwarmError('permission-denied', `${who} (role ${role}) ${predicate}`)
}
