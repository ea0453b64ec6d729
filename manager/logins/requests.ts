/**
 * Handles the writes to the swarm's logins. Users store and remove them, after the API has checked
 * the credentials with the registry. The leader's `renewer.ts` stores what helpers return.
 */
import { isEqual } from '../../lib/equal.ts'
import { refusal } from '../../lib/errors.ts'
import { newId } from '../../lib/id.ts'
import {
  emptyLoginCredentials,
  emptyLoginSpec,
  emptyRegistryLogin,
  type LoginChange,
  type LoginPut,
  type LoginRemove,
  type LoginRenew,
  type RegistryLogin,
} from '../../proto/gen/logins.ts'
import { checkLoginCredentials, checkLoginSpec } from '../../rules/registry-login.ts'
import { LOGINS_MAX } from '../model/access/shares.ts'
import { describeLogin, findStoredLogin } from '../model/logins/logins.ts'
import type { Handle, Handled } from '../store/handler.ts'
import type { View } from '../store/view.ts'

/** The limit for one stack, and for the logins of the whole swarm. */
const STACK_LOGINS_MAX = 20
const ERROR_LENGTH_MAX = 1_000

export const handleLoginChange: Handle<LoginChange> = (view, { body }, context) => {
  switch (body?.kind) {
    case 'put':
      return put(view, body.put, context)
    case 'remove':
      return remove(view, body.remove, context)
    case 'renew':
      return renew(view, body.renew, context)
    case undefined:
      throw refusal('this version does not know the type of the request')
    default:
      return body satisfies never
  }
}

const put: Handle<LoginPut> = (view, request, { wallMs, random }) => {
  const { spec = emptyLoginSpec, credentials = emptyLoginCredentials } = request
  checkLoginSpec(spec)
  checkLoginCredentials(credentials)
  const known = findStoredLogin(view, spec)
  const base = known ?? { ...emptyRegistryLogin, id: newId(random) }
  const object = { ...withCredentials(base, credentials, wallMs), spec }
  if (isEqual(object, known)) return { changes: [], reply: { id: object.id } }
  if (known !== undefined) return update({ ...object, generation: known.generation + 1 })
  checkRoom(view, spec.stack)
  return { changes: [{ kind: 'create', table: 'logins', object }], reply: { id: object.id } }
}

function checkRoom(view: View, stack: string): void {
  const refuse = (owner: string, max: number): Error =>
    refusal(
      `${owner} already has ${max} logins: remove one with 'tsswarm registry logout'`,
      'failed-precondition',
    )
  if (view.logins.size >= LOGINS_MAX) throw refuse('the swarm with its stacks', LOGINS_MAX)
  const own = [...view.logins.list()].filter(({ spec }) => spec?.stack === stack)
  if (own.length >= STACK_LOGINS_MAX)
    throw refuse(stack === '' ? 'the swarm' : `stack ${stack}`, STACK_LOGINS_MAX)
}

const remove: Handle<LoginRemove> = (view, place) => {
  const id = findStoredLogin(view, place)?.id
  if (id === undefined)
    throw refusal(
      `there is no login to ${describeLogin(place)}: see 'tsswarm registry ls'`,
      'not-found',
    )
  return { changes: [{ kind: 'remove', table: 'logins', id }], reply: { id } }
}

const renew: Handle<LoginRenew> = (view, { id, generation, credentials, error }, { wallMs }) => {
  const login = view.logins.get(id)
  if (login?.generation !== generation)
    throw refusal('the login was replaced or removed', 'failed-precondition')
  if (credentials === undefined) {
    const failedWallMs = login.failedWallMs || wallMs
    return update({ ...login, error: error.slice(0, ERROR_LENGTH_MAX), failedWallMs })
  }
  checkLoginCredentials(credentials)
  return update(withCredentials(login, credentials, wallMs))
}

function withCredentials(
  login: RegistryLogin,
  credentials: RegistryLogin['credentials'],
  wallMs: number,
): RegistryLogin {
  const changedWallMs = isEqual(credentials, login.credentials) ? login.changedWallMs : wallMs
  return { ...login, credentials, changedWallMs, error: '', failedWallMs: 0 }
}

function update(object: RegistryLogin): Handled {
  return { changes: [{ kind: 'update', table: 'logins', object }], reply: { id: object.id } }
}
