/** Tests the comparison of who can reach what, also against a router that tries every request. */
import { expect, test } from 'vitest'
import { newSeededRandom, type Random } from '../../lib/random.ts'
import type { Route } from '../../proto/gen/routes.ts'
import { emptyPortConfig } from '../../proto/gen/types.ts'
import type { Site } from './entrances.ts'
import { describeOpening, listOpenings } from './openings.ts'
import { getRouteName, parseRoute } from './parse-route.ts'

const hashOf = (letter: string): string => `$1$a$${letter.repeat(22)}`
const ANN = `user=ann:${hashOf('a')}`
const BOB = `user=bob:${hashOf('b')}`
const LOGIN = 'login=auth:80,login-header=X-User'

/** A text such as `8080:80` or `lo=8080:80` is a published port. */
function site(texts: readonly string[], service = 'web'): Site {
  const ports = texts.flatMap((text) => {
    const [, device = '', published, target] = /^(?:(lo)=)?(\d+):(\d+)$/.exec(text) ?? []
    const numbers = { publishedPort: Number(published), targetPort: Number(target) }
    return target ? { ...emptyPortConfig, ...numbers, interface: device } : []
  })
  const routes = texts
    .filter((text) => text.includes('.test') || text.startsWith('*'))
    .map((text) => parseRoute(text, new Map()))
  return { service, routes, ports, isOnHostNetwork: false }
}

const describeAll = (before: readonly Site[], after: readonly Site[]): string =>
  listOpenings(before, after).map(describeOpening).join('; ')

const ADMIN = `s.test/admin:80,${ANN}`

test.each([
  [[ADMIN], ['s.test/admin:80'], 'route s.test/admin loses user'],
  [[ADMIN], [`${ADMIN},${BOB}`], 'gets a new user or password'],
  [[ADMIN], [`s.test/admin:80,user=ann:${hashOf('b')}`], 'gets a new user or password'],
  [[ADMIN], [`${ADMIN},preflight`], 'gets preflight'],
  [[`s.test:80,${LOGIN}`], ['s.test:80,login=auth:80'], 'loses login-header=x-user'],
  [[`s.test:80,${LOGIN}`], ['s.test:80,login=auth:80/yes'], 'loses one of its logins'],
  [['s.test:80,allow=10.0.0.0/16'], ['s.test:80,allow=10.0.0.0/8'], 'allows more addresses'],
  [['s.test:80,deny=10.0.0.0/8'], ['s.test:80,deny=10.0.0.0/16'], 'denies fewer addresses'],
  [['s.test:80', ADMIN], ['s.test:80'], 'route s.test of web opens what route s.test/admin'],
  [[ADMIN], [ADMIN, 's.test/x:80,strip'], 'route s.test/x of web opens what route s.test/admin'],
  [[ADMIN], [ADMIN, 'b.test:80'], 'route b.test of web opens'],
  [[ADMIN], [ADMIN, 'b.test/ADMIN:80'], 'route b.test/ADMIN of web opens'],
  [[ADMIN], [ADMIN, 'b.test:80,scheme=tcp'], 'route b.test of web opens'],
  [[ADMIN], [ADMIN, '8080:80'], 'published port 8080:80 of web opens'],
  [[ADMIN], [ADMIN, '8080:81'], 'published port 8080:81 of web may open'],
  [[ADMIN, 'lo=8080:80'], [ADMIN, '8080:80'], 'published port 8080:80 of web opens'],
  [[ADMIN, 'b.test:81'], [ADMIN, 'b.test:80'], 'route b.test of web opens'],
  [[ADMIN], [], 'route s.test/admin no longer protects web with user'],
  [[ADMIN], ['s.test/admin,redirect-to=/'], 'no longer protects'],
])('%j to %j opens: %s', (before, after, text) => {
  expect(describeAll([site(before)], [site(after)])).toContain(text)
})

test.each([
  [['s.test:80'], ['s.test:80', 'b.test:80', '8080:80']],
  [['s.test:80'], [`s.test:80,${ANN}`]],
  [[`${ADMIN},${BOB}`], [ADMIN]],
  [[ADMIN], [`b.test/admin:81,${ANN},compress`]],
  [[ADMIN], [ADMIN, 's.test:80']],
  [[ADMIN], [ADMIN, 'b.test,redirect=https://s.test']],
  [['s.test:80,allow=10.0.0.0/8'], ['s.test:80,allow=10.1.0.0/16']],
  [
    [ADMIN, 'b.test:80'],
    [`s.test/admin:81,${ANN}`, 'b.test:81'],
  ],
])('%j to %j opens nothing', (before, after) => {
  expect(describeAll([site(before)], [site(after)])).toBe('')
})

test('a private port opens when it becomes public, but not when it ends', () => {
  const open = site(['5432:5432'])
  const closed = { ...open, ports: open.ports.map((port) => ({ ...port, isPrivate: true })) }

  expect(describeAll([closed], [open])).toContain('port 5432:5432 of web is no longer private')
  expect(describeAll([closed], [site([])]) + describeAll([open], [closed])).toBe('')
})

test('a guard follows its route to another service, but does not hold for a neighbour', () => {
  const web = site([`s.test:80,${ANN}`])

  expect(describeAll([web], [site(['s.test:80'], 'app')])).toContain('route s.test loses user')
  expect(describeAll([web], [web, site(['s.test/hook:80'], 'hook')])).toBe('')
  expect(describeAll([web, site(['*:80'], 'rest')], [site(['*:80'], 'rest')])).toBe('')
})

test('routes that are too costly to compare count as opened, and a hundred usual ones do not', () => {
  const many = (options: (at: number) => string): readonly string[] =>
    Array.from({ length: 100 }, (_, at) => `s.test/p${at}:80,${ANN}${options(at)}`)
  const costly = many((at) => Array.from({ length: 150 }, (_, n) => `,strip=/${at}/${n}`).join(''))
  const usual = many((at) => (at < 10 ? ',strip' : ''))

  expect(describeAll([site(costly)], [site(costly.slice(1))])).toContain('too many routes')
  expect(describeAll([site(usual)], [site([...usual, '*,redirect-to=/'])])).toBe('')
})

const HOSTS = ['a.x.test', 'b.x.test', 'c.x.test', 'd.test']
const PATHS = ['', 'a', 'b', 'ab', 'z'].flatMap((first) =>
  ['', '/', '/a', '/b', '/z', 'z', '/a/', '/a/b', '/a/z', '/az', '/ab', '/b/a'].map((rest) =>
    `/${first}${rest}`.replace('//', '/'),
  ),
)
const CLIENTS = ['', 'ann', 'bob'].flatMap((user) => [1, 2].map((net) => ({ user, net })))

function pick<T>(random: Random, all: readonly [T, ...T[]]): T {
  return all[random.integer(all.length)] ?? all[0]
}

function inventEntrance(random: Random): string {
  if (random.integer(12) === 0) return '8080:80'
  const path = pick(random, ['', '', '/a', '/b', '/a/b'])
  return [
    `${pick(random, ['a.x.test', 'a.x.test', 'b.x.test', '*.x.test', '*'])}${path}:80`,
    pick(random, ['', '', 'match=prefix', 'match=exact']),
    pick(random, ['', '', path && 'strip', 'strip=/a']),
    pick(random, ['', '', ANN, BOB, `${ANN},${BOB}`]),
    pick(random, ['', '', '', 'allow=10.1.0.0/16', 'deny=10.1.0.0/16']),
  ]
    .filter(Boolean)
    .join(',')
}

function serve({ routes }: Site, host: string, path: string): Route | undefined {
  const rank = (route: Route): number =>
    [
      route.host === '*',
      route.host === host.replace(/^[^.]+/, '*'),
      route.host === host,
    ].lastIndexOf(true)
  const score = (route: Route): number =>
    rank(route) * 1000 +
    route.path.length * 10 +
    { prefix: 0, segments: 1, exact: 500 }[route.match]
  const matches = ({ match, path: own }: Route): boolean =>
    path === own || (match !== 'exact' && path.startsWith(match === 'prefix' ? own : `${own}/`))
  return routes
    .filter((route) => rank(route) >= 0 && matches(route))
    .sort((left, right) => score(right) - score(left))[0]
}

function admits({ users, allowed, denied }: Route, { user, net }: (typeof CLIENTS)[number]) {
  return (users.size === 0 || users.has(user)) && !(net === 1 ? denied : allowed)[0]
}

/** Returns whether this client gets through with each request, and to each path of the task. */
function visit(model: Site, client: (typeof CLIENTS)[number]): ReadonlyMap<string, boolean> {
  const seen = new Map(model.ports[0] ? PATHS.map((path) => [path, true]) : [])
  for (const host of HOSTS)
    for (const path of new Set(
      ['', '/a', '/b', '/a/b'].flatMap((p) => PATHS.map((q) => p + q)).concat(PATHS),
    )) {
      const route = serve(model, host, path)
      if (route === undefined) continue
      const prefix = route.stripPrefixes.find((each) => path.startsWith(each))
      const inner = prefix ? `/${path.slice(prefix.length)}`.replace('//', '/') : path
      seen.set(host + path, admits(route, client))
      if (PATHS.includes(inner)) seen.set(inner, seen.get(inner) || admits(route, client))
    }
  return seen
}

test('each client who gets past a former guard is found, and each finding has a request', () => {
  const counts = { opened: 0, closed: 0 }
  for (let seed = 1; seed <= 150; seed++) {
    const random = newSeededRandom(seed)
    const invent = (count: number) => Array.from({ length: count }, () => inventEntrance(random))
    const toSite = (texts: readonly string[]) =>
      site([...new Map(texts.map((text) => [getRouteName(text), text])).values()])
    const old = invent(1 + random.integer(3))
    const next = [...old.filter(() => random.integer(4) > 0), ...invent(random.integer(2))]
    const [before, after] = [toSite(old), toSite(next)]

    const found = listOpenings([before], [after]).filter((each) => each.kind === 'wider')

    const isOpened = CLIENTS.some((client) => {
      const was = visit(before, client)
      return [...visit(after, client)].some(([key, isIn]) => isIn && was.get(key) === false)
    })
    const story = JSON.stringify({ seed, old, next })
    if (isOpened) expect(found, story).not.toEqual([])
    for (const { is, was, host, path } of found) {
      if (is.kind === 'route') expect(serve(after, host, path), story).toBe(is.route)
      expect(was.route, story).not.toEqual(is.route)
    }
    counts.opened += Number(isOpened)
    counts.closed += Number(found.length === 0)
  }
  expect(Math.min(counts.opened, counts.closed)).toBeGreaterThan(20)
})

test.each(['udp', 'sctp'] as const)('a port for %s is an entrance of its own', (protocol) => {
  const [guarded, withTcp] = [site([ADMIN]), site([ADMIN, '8080:80'])]
  const other = { ...guarded, ports: withTcp.ports.map((port) => ({ ...port, protocol })) }

  expect(describeAll([guarded], [other])).toContain(`published port 8080:80/${protocol} of web`)
  expect(describeAll([other], [withTcp])).toContain('published port 8080:80 of web opens')
  expect(
    describeAll([other], [{ ...other, routes: site([ADMIN, `b.test:80,${ANN}`]).routes }]),
  ).toBe('')
})
