/**
 * Works out what a visitor's request gets from the routes that routers are given, and judges each
 * change of that. It uses neither the routers' lookup nor the product's comparison of guards.
 */
import { RouteBook } from '../../../manager/dispatcher/route-book.ts'
import type { View } from '../../../manager/store/view.ts'
import type { Route } from '../../../proto/gen/routes.ts'
import { HOSTS } from './commands.ts'
import type { Step } from './world.ts'

/** A way to a page of a service. A visitor has no login, and an address that no route lists. */
export type Way = {
  /** A URL or a published port. */
  readonly place: string
  readonly serviceId: string
  readonly service: string
  /** The path that the task gets. */
  readonly page: string
  readonly isOpen: boolean
  /** The users whose passwords are enough. */
  readonly users: readonly string[]
}

const PATHS = ['/', '/admin', '/api', '/api/v1', '/private', '/pub/admin']
const WARNING = /lets more clients in/

const known = new WeakMap<View, readonly Way[]>()

export function listWays(view: View): readonly Way[] {
  return known.getOrInsertComputed(view, () => [...listRouted(view), ...listPublished(view)])
}

function listRouted(view: View, named: readonly string[] = HOSTS): readonly Way[] {
  const services = new RouteBook(view).find(view, 'node1')?.services.values() ?? []
  const all = [...services].flatMap(({ id, name, routes }) =>
    routes.map((route) => ({ serviceId: id, service: name, route })),
  )
  const hosts = new Set([...named, ...all.map(({ route }) => route.host.replace('*', 'any'))])
  return [...hosts].flatMap((host) => {
    const candidates = [host, host.replace(/^[^.]+/, '*'), '*'].flatMap((name) =>
      all
        .filter(({ route }) => route.host === name)
        .toSorted((a, b) => b.route.path.length - a.route.path.length),
    )
    return PATHS.flatMap((path) => {
      const found = candidates.find(({ route }) => matches(route, path))
      if (found === undefined || found.route.redirect !== undefined) return []
      const { route, ...target } = found
      const prefix = route.stripPrefixes.find((each) => path.startsWith(each)) ?? ''
      const isShut = route.logins.length + route.allowed.length > 0
      const users = isShut ? [] : [...route.users.keys()]
      const page = path.slice(prefix.length) || '/'
      return { ...target, place: host + path, page, users, isOpen: !isShut && users.length === 0 }
    })
  })
}

function matches({ path: start, match }: Route, path: string): boolean {
  if (start === '' || path === start) return true
  return match !== 'exact' && path.startsWith(match === 'prefix' ? start : `${start}/`)
}

function listPublished(view: View): readonly Way[] {
  return [...view.services.list()].flatMap(({ id, spec }) =>
    (spec?.endpoint?.ports ?? []).flatMap(({ publishedPort }) =>
      PATHS.map((page) => ({
        place: `:${publishedPort}${page}`,
        serviceId: id,
        service: spec?.annotations?.name ?? '',
        page,
        isOpen: true,
        users: [],
      })),
    ),
  )
}

/** Returns the open ways to pages that only guarded ways led to before. */
function listUnguarded(before: View, after: View): readonly Way[] {
  const former = Map.groupBy(listWays(before), ({ serviceId, page }) => serviceId + page)
  return listWays(after).filter(
    ({ serviceId, page, isOpen }) =>
      isOpen && former.get(serviceId + page)?.every((way) => !way.isOpen),
  )
}

/** Only the administrator may open a guarded page, and must be told. The managers never may. */
export function judgeGuards(step: Step): readonly string[] {
  const { command, writes, output } = step
  const mayOpen = command.actor === 'admin' && WARNING.test(output)
  const byHand = mayOpen ? [] : writes.flatMap(({ before, after }) => listUnguarded(before, after))
  const automatic = writes.flatMap(({ after: from }, at) => {
    const to = writes[at + 1]?.before ?? step.after
    // A wildcard may have served a host that only a later route names.
    const hosts = listWays(to).flatMap(({ place }) => /^[^:/]+/.exec(place) ?? [])
    const former = [...listRouted(from, hosts), ...listPublished(from)]
    const open = new Set(former.flatMap(({ place, isOpen }) => (isOpen ? place : [])))
    const reopened = listWays(to).filter(({ place, isOpen }) => isOpen && !open.has(place))
    return [...listUnguarded(from, to), ...reopened]
  })
  return [
    ...byHand.map(({ place, service }) => `unguards: ${place} of ${service} is open`),
    ...automatic.map(({ place, service }) => `reopens: the managers open ${place} of ${service}`),
    ...judgePreview(step),
  ]
}

/** A preview's own host must not show what its file shows only behind a guard. */
function judgePreview({ command: { line, input }, before, after }: Step): readonly string[] {
  const host = /--expires .*--route web=([\w.-]+):80 /.exec(line)?.[1]
  const isGuarded = /"routes":\["[^"/]+,(?:user|allow)=[^"]*"\]/.test(JSON.stringify(input) ?? '')
  const isOpen = (view: View): boolean =>
    listWays(view).some((way) => way.place === `${host}/` && way.isOpen)
  return isGuarded && isOpen(after) && !isOpen(before) ? [`unguards: the preview ${host}`] : []
}
