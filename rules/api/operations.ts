/**
 * Lists all operations of `/tsswarm/v1` by their method and path. The validators (`api/serve.ts`),
 * the OpenAPI document (`openapi.ts`) and the types of the server, the CLI and the dashboard come
 * from here. Clients import only types.
 *
 * The CLI also talks to daemons of the last release, so a new field of a reply is optional.
 */

import { ACCESS } from './access.ts'
import { BACKUPS } from './backups.ts'
import { CLUSTER } from './cluster.ts'
import { FOLLOWING } from './following.ts'
import { LOGINS } from './logins.ts'
import { LOGS } from './logs.ts'
import { NOTIFICATIONS } from './notifications.ts'
import { PROBLEMS } from './problems.ts'
import { PRODUCTION } from './production.ts'
import { PROTECTION } from './protection.ts'
import { ROUTING } from './routes.ts'
import type { Infer } from './schema.ts'
import { SERVICES } from './services.ts'
import { SIGN_IN } from './sign-in.ts'
import { STACK_SETTINGS } from './stack-settings.ts'
import { STACKS } from './stacks.ts'
import { TIMELINES } from './timeline.ts'
import { VOLUME_MERGES } from './volume-merges.ts'
import { VOLUMES } from './volumes.ts'

export const OPERATIONS = {
  ...ACCESS,
  ...BACKUPS,
  ...CLUSTER,
  ...FOLLOWING,
  ...LOGINS,
  ...LOGS,
  ...NOTIFICATIONS,
  ...PROBLEMS,
  ...PRODUCTION,
  ...PROTECTION,
  ...ROUTING,
  ...SERVICES,
  ...SIGN_IN,
  ...STACKS,
  ...STACK_SETTINGS,
  ...TIMELINES,
  ...VOLUMES,
  ...VOLUME_MERGES,
}

type Declared = typeof OPERATIONS

/** Names an operation, such as `GET /volumes/:name`. */
export type Key = keyof Declared

/** The parameters of the path and of the query, by their names, and the `body`. */
export type Input<K extends Key> = K extends unknown
  ? Readonly<Record<ParameterOf<K>, string>> &
      (Declared[K] extends { query: infer S } ? Infer<S> : unknown) &
      (Declared[K] extends { body: infer S } ? { readonly body: Infer<S> } : unknown)
  : never

export type Reply<K extends Key> = Declared[K] extends { reply: infer S } ? Infer<S> : unknown

/** One line of a reply that is a stream of JSON. */
export type ReplyLine<K extends Key> = Declared[K] extends { lines: infer S } ? Infer<S> : never

type ParameterOf<K> = K extends `${string}:${infer Rest}`
  ? Rest extends `${infer Name}/${infer Tail}`
    ? Name | ParameterOf<Tail>
    : Rest
  : never
