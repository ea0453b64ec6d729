/** Compares the guards of two routes. A guard is an option that keeps clients out. */
import { findSubnet, isInSubnet, type Subnet } from '../../lib/cidr.ts'
import type { Route } from '../../proto/gen/routes.ts'
import { formatLogin } from './login.ts'

export type Guard = 'user' | 'login' | 'allow' | 'deny'
/** A guard that lets more clients in than before. `how` is absent if the guard is gone. */
export type Loosened = { readonly guard: Guard; readonly how?: string }

export function listGuards({ users, logins, allowed, denied }: Route): readonly Guard[] {
  const sizes = [
    ['user', users.size],
    ['login', logins.length],
    ['allow', allowed.length],
    ['deny', denied.length],
  ] as const
  return sizes.flatMap(([guard, size]) => (size > 0 ? guard : []))
}

export function hasGuard(route: Route): boolean {
  return listGuards(route).length > 0
}

/**
 * Returns the guards of `was` that keep out a client whom `is` may let in. Nobody can tell who knows
 * a new password, or whom another login service admits, so those count too.
 */
export function listLoosened(was: Route, is: Route): readonly Loosened[] {
  const left = listGuards(is)
  return listGuards(was).flatMap((guard): readonly Loosened[] => {
    if (!left.includes(guard)) return [{ guard }]
    const how = findLoosening(guard, was, is)
    return how === undefined ? [] : [{ guard, how }]
  })
}

/** Returns a predicate such as `loses user and allow`. */
export function formatLoosened(loosened: readonly Loosened[]): string {
  const gone = loosened.flatMap(({ guard, how }) => (how === undefined ? guard : []))
  const others = loosened.flatMap(({ how }) => how ?? [])
  return [...(gone.length > 0 ? [`loses ${gone.join(' and ')}`] : []), ...others].join(', ')
}

function findLoosening(guard: Guard, was: Route, is: Route): string | undefined {
  switch (guard) {
    case 'user':
      if ([...is.users].some(([name, hash]) => was.users.get(name) !== hash))
        return 'gets a new user or password'
      return is.allowsPreflight && !was.allowsPreflight ? 'gets preflight' : undefined
    case 'login':
      for (const login of was.logins) {
        const same = is.logins.find(
          (each) => formatLogin(each) === formatLogin(login) && each.stack === login.stack,
        )
        if (same === undefined) return 'loses one of its logins'
        // The site may trust such a header, which visitors could then send themselves.
        const header = login.headers.find((name) => !same.headers.includes(name))
        if (header !== undefined) return `loses login-header=${header}`
      }
      return undefined
    case 'allow':
      return areWithin(is.allowed, was.allowed) ? undefined : 'allows more addresses'
    case 'deny':
      return areWithin(was.denied, is.denied) ? undefined : 'denies fewer addresses'
    default:
      return guard satisfies never
  }
}

function areWithin(inner: readonly string[], outer: readonly string[]): boolean {
  const known = new Set(outer)
  const others = inner.filter((text) => !known.has(text)).map(findSubnet)
  const wide = others.length === 0 ? [] : outer.flatMap((text) => findSubnet(text) ?? [])
  const isWithin = ({ address, prefixLength }: Subnet): boolean =>
    wide.some((each) => each.prefixLength <= prefixLength && isInSubnet(address, each))
  return others.every((subnet) => subnet !== undefined && isWithin(subnet))
}
