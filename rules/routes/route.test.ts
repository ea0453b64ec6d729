/** Tests the names of routes, what they match, and their order. */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import type { Route } from '../../proto/gen/routes.ts'
import { parseRoute } from './parse-route.ts'
import {
  compareRoutes,
  getRouteKey,
  getWildcard,
  isLocalHost,
  matchesPath,
  needsCertificate,
  needsExposedPort,
} from './route.ts'

const parse = (text: string): Route => parseRoute(text, new Map())

/** These routes are in the order in which a router tries them. */
const ORDERED = [
  ['x.a.test/x,match=exact', 'x.a.test/x$', '/x'],
  ['x.a.test,match=exact', 'x.a.test/$', '/'],
  ['x.a.test/x/y', 'x.a.test/x/y', '/x/y'],
  ['x.a.test/x/,match=prefix', 'x.a.test/x/*', '/x/ /x/y /x/yz'],
  ['x.a.test/x:80', 'x.a.test/x', '/x /x/ /x/y /x/yz'],
  ['x.a.test/x,match=prefix', 'x.a.test/x*', '/x /x/ /xy /x/y /x/yz'],
  ['x.a.test', 'x.a.test', '/ /X /x /x/ /xy /x/y /x/yz'],
  ['*.a.test/x/y,match=exact', '*.a.test/x/y$', '/x/y'],
] as const

test.each(ORDERED)('the route %s has the key %s and matches %s', (text, key, paths) => {
  const route = parse(text)
  const requests = ['/', '/X', '/x', '/x/', '/xy', '/x/y', '/x/yz']
  expect(getRouteKey(route)).toBe(key)
  expect(requests.filter((path) => matchesPath(route, path)).join(' ')).toBe(paths)
})

test('compareRoutes() puts the closest match first, from any order', async () => {
  const routes = ORDERED.map(([text]) => parse(text))
  await fc.assert(
    fc.property(fc.shuffledSubarray(routes), (some) => {
      expect(some.toSorted(compareRoutes)).toEqual(routes.filter((route) => some.includes(route)))
    }),
  )
  expect(compareRoutes(parse('a.test'), parse('b.test'))).toBeLessThan(0)
  expect(compareRoutes(parse('a.test'), parse('a.test:80'))).toBe(0)
})

test.each([
  ['a.test', true, true],
  ['a.test:80,http=allow', true, false],
  ['a.test,http=only', false, true],
  ['a.test,scheme=tcp', true, true],
  ['a.test:80,scheme=tls', false, false],
  ['a.test,redirect=https://b.test', true, false],
])('the route %s needs a certificate: %s, and an exposed port: %s', (text, certificate, port) => {
  expect([needsCertificate(parse(text)), needsExposedPort(parse(text))]).toEqual([
    certificate,
    port,
  ])
})

test.each([
  ['x.a.test', '*.a.test', true],
  ['*.a.internal', '*.a.internal', true],
  ['localhost', '*', true],
  ['test.example.com', '*.example.com', false],
  ['a.contest', '*.contest', false],
])('the host %s has the wildcard %s, and is local: %s', (host, wildcard, isLocal) => {
  expect([getWildcard(host), isLocalHost(host)]).toEqual([wildcard, isLocal])
})
