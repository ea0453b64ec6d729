/**
 * Generates HAProxy's lists of users. HAProxy computes every hash in them whenever it reads its
 * configuration, so the routes of a service share a list if they have the same users.
 * `manager/model/routes/router-work.ts` limits how many hashes a scope may store.
 */
import type { Route } from '../../proto/gen/routes.ts'
import { digestVersion } from '../network/nft-table.ts'
import type { PlannedRoute, RoutePlan } from './route-plan.ts'
import { formatSection, quote } from './syntax.ts'

const digests: WeakMap<Route['users'], string> = new WeakMap()

/** Returns the name of the route's list. It changes whenever a user or a hash does. */
export function getUserList({ serviceId, route: { users } }: PlannedRoute): string {
  const digest = digests.getOrInsertComputed(users, () => digestVersion(JSON.stringify([...users])))
  return `${serviceId}_users${digest}`
}

/** Returns the users of each list that the served routes need, by the list's name. */
export function listUserLists({ routes }: RoutePlan): ReadonlyMap<string, Route['users']> {
  const asking = routes.filter(({ route, fault }) => route.users.size > 0 && fault === undefined)
  return new Map(asking.map((each) => [getUserList(each), each.route.users]))
}

/** Returns the sections of all lists. Those that `emptied` names get no users. */
export function formatUserLists(plan: RoutePlan, emptied: ReadonlySet<string> = new Set()): string {
  const sections = [...listUserLists(plan)].map(([name, users]) => {
    const kept = emptied.has(name) ? [] : [...users]
    const lines = kept.map(([user, hash]) => `user ${user} password ${quote(hash)}`)
    return formatSection(`userlist ${name}`, lines)
  })
  return sections.join('')
}
