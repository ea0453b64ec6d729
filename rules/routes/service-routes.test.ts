/** Tests which labels of a service count as routes. */
import { expect, test } from 'vitest'
import { getRouteKey } from './route.ts'
import { isRouted, parseServiceRoutes } from './service-routes.ts'

type Labels = Readonly<Record<string, string>>

const ROUTER = { 'traefik.http.routers.t.rule': 'Host(`t.test`)' }
const TRAEFIK = { ...ROUTER, 'tsswarm.traefik': 'true' }

function listKeys(labels: Labels): readonly string[] {
  return parseServiceRoutes(new Map(Object.entries(labels)), new Map()).map(getRouteKey)
}

test.each<[Labels, readonly string[]]>([
  [{ 'tsswarm.routes': 'a.test' }, []],
  [{ 'tsswarm.route.x': 'b.test', 'tsswarm.route': 'a.test' }, ['a.test', 'b.test']],
  [ROUTER, []],
  [{ ...ROUTER, 'tsswarm.traefik': 'false' }, []],
  [TRAEFIK, ['t.test']],
  [{ ...TRAEFIK, 'traefik.enable': 'false' }, []],
  [{ ...TRAEFIK, 'tsswarm.route': 'a.test' }, ['a.test', 't.test']],
])('the labels %j give the routes %j', (labels, keys) => {
  expect(listKeys(labels)).toEqual(keys)
  expect(isRouted(new Map(Object.entries(labels)))).toBe(keys.length > 0)
})

test.each<[string, Labels]>([
  ['route "a.test": option user', { 'tsswarm.route': 'a.test,user=ann:secret' }],
  ['route t.test is given twice', { ...TRAEFIK, 'tsswarm.route': 'T.test/:80' }],
  ['"tsswarm.traefik" must be true or false', { ...ROUTER, 'tsswarm.traefik': 'yes' }],
  [
    'at most 100 routes',
    Object.fromEntries(
      Array.from({ length: 101 }, (_, at) => [`tsswarm.route.${at}`, `a${at}.test`]),
    ),
  ],
])('labels are refused with %j', (message, labels) => {
  expect(isRouted(new Map(Object.entries(labels)))).toBe(true)
  expect(() => listKeys(labels)).toThrow(message)
})
