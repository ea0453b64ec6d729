/**
 * Estimates how much a service's routes slow down each reload of each router. It counts only what a
 * few bytes can make expensive, because the number and the size of routes have limits of their own.
 * The times are those of HAProxy 2.6 on a small server.
 */
import type { Route } from '../../../proto/gen/routes.ts'

/** HAProxy computes each hash whenever it reads its configuration. The keys are crypt's prefixes. */
const HASH_MS: Readonly<Record<string, number>> = { 1: 0.25, 5: 3, 6: 3.5 }
/** Each step of the cost doubles the time of bcrypt. */
const BCRYPT_ROUND_MS = 1 / 16
/** Each prefix is a regular expression. */
const PREFIX_MS = 1 / 16
/** Each route has a server for each task. One that speaks TLS takes longer. */
const SERVER_MS = { plain: 0.1, tls: 0.3 } as const

/** Returns the time in milliseconds. `tasks` is how many the service can have at once. */
export function estimateRouterMs(routes: readonly Route[], tasks: number): number {
  // Routes with the same users share them (`engine/router/user-lists.ts`).
  const lists = new Map(routes.map(({ users }) => [[...users].join(), users]))
  const hashes = [...lists.values()].flatMap((users) => [...users.values()])
  const served = routes.filter(({ redirect }) => redirect === undefined)
  const times = [
    ...hashes.map(estimateHashMs),
    ...routes.map(({ stripPrefixes }) => stripPrefixes.length * PREFIX_MS),
    // A task's first server is little beside the task itself, which a quota covers.
    ...served.slice(1).map(({ scheme }) => tasks * SERVER_MS[scheme === 'https' ? 'tls' : 'plain']),
  ]
  return times.reduce((sum, ms) => sum + ms, 0)
}

function estimateHashMs(hash: string): number {
  const [, kind = '', cost] = hash.split('$')
  return HASH_MS[kind] ?? BCRYPT_ROUND_MS * 2 ** Number(cost)
}
