/** Declares the operations on the swarm's logins to registries (docs/registries.md). */
import type { Operations } from './operation.ts'
import { about, duration, type Infer, list, object, some, text, texts, time } from './schema.ts'

const LOGIN = {
  ID: text,
  Registry: text,
  Stack: about(text, 'empty for a login of the whole swarm'),
  Username: about(text, 'empty for an identity token'),
  ChangedAt: about(time, 'when the credentials last changed'),
}
const SOURCE = {
  PasswordSecret: about(text, 'the secret from which the password is copied'),
  Helper: text,
  RenewEvery: about(duration, 'nanoseconds between two runs of the helper'),
}
const FAILURE = { Error: about(text, 'why the renewals fail'), FailingSince: time }

export type LoginJson = Infer<typeof LoginJson>
export const LoginJson = object(LOGIN, { ...SOURCE, ...FAILURE })

export type ListedLogin = Infer<typeof ListedLogin>
const ListedLogin = object(
  { ...LOGIN, Services: about(texts, 'the services that use the login') },
  { ...SOURCE, ...FAILURE },
)

export type LoginBody = Infer<typeof LoginBody>
export const LoginBody = some({ Username: text, Password: text, ...SOURCE })

const query = some({
  stack: about(text, 'the stack that the login is for; without it, the whole swarm'),
})

export const LOGINS = {
  'GET /registries': {
    id: 'listRegistryLogins',
    permission: 'registry:read',
    summary: 'The logins to registries, without their passwords',
    reply: list(ListedLogin),
  },
  'POST /registries/:name': {
    id: 'putRegistryLogin',
    permission: 'stack:update',
    summary: 'Checks credentials with the registry, and stores them in place of earlier ones',
    query,
    body: LoginBody,
    refusals: { 400: 'a value is invalid, the helper failed, or the registry refused the login' },
    // The helper and the registry have timeouts of their own.
    isPatient: true,
  },
  'DELETE /registries/:name': {
    id: 'removeRegistryLogin',
    permission: 'stack:update',
    summary: 'Removes a login',
    query,
    refusals: { 404: 'there is no such login' },
  },
} as const satisfies Operations
