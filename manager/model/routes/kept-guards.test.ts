/** Tests that the managers' rollback of a service opens no site. */
import { expect, test } from 'vitest'
import { ROUTE_LABEL, TRAEFIK_LABEL } from '../../../lib/docker/route-labels.ts'
import { emptyPortConfig } from '../../../proto/gen/types.ts'
import { listGuards } from '../../../rules/routes/guards.ts'
import { getRouteKey } from '../../../rules/routes/route.ts'
import { CanaryWorld } from '../../../test/canary-world.ts'
import { listRoutes } from './routes.ts'

const LOGIN = 'login=auth:80,login-header=X-User'
const userOf = (letter: string): string => `user=ann:$1$a$${letter.repeat(22)}`
const UPDATE = { failureAction: 'rollback', monitorMs: 10_000 } as const
const TRAEFIK = {
  [ROUTE_LABEL]: undefined,
  [TRAEFIK_LABEL]: 'true',
  'traefik.http.routers.w.rule': 'Host(`shop.test`)',
  'traefik.http.services.w.loadbalancer.server.port': '80',
}
const FORWARD_AUTH = {
  'traefik.http.routers.w.middlewares': 'sso',
  'traefik.http.middlewares.sso.forwardauth.address': 'http://auth',
}

const own = (text: string, second?: string) => ({ [ROUTE_LABEL]: text, 'tsswarm.route.2': second })

function describeRoutes({ world, web }: CanaryWorld): readonly string[] {
  return listRoutes(world.view, web.spec).map(
    (route) =>
      `${getRouteKey(route)}:${route.port} ${route.logins[0]?.service ?? (listGuards(route).join() || 'open')}`,
  )
}

test.each([
  [own('shop.test:80'), own(`shop.test:81,${LOGIN}`), ['shop.test:80 shop_auth']],
  [own('shop.test:80,scheme=tcp'), own(`shop.test:81,${LOGIN}`), ['shop.test:81 shop_auth']],
  [own('shop.test:80,login=old:80'), own(`shop.test:80,${LOGIN}`), ['shop.test:80 shop_auth']],
  [own('shop.test:80'), own(`new.test:80,${LOGIN}`), ['new.test:80 shop_auth']],
  [
    own('shop.test:80'),
    own('shop.test:81', `shop.test/admin:81,${LOGIN}`),
    ['shop.test:80 open', 'shop.test/admin:80 shop_auth'],
  ],
  [own('shop.test/api:80'), own(`shop.test:80,${LOGIN}`), ['shop.test/api:80 shop_auth']],
  [own('shop.test:80'), own(`shop.test:81,${userOf('a')}`), ['shop.test:80 user']],
  [own('shop.test:80,deny=::1'), own('shop.test:81,allow=::2'), ['shop.test:80 allow,deny']],
  [own('shop.test:80', 'b.test:80'), own('shop.test:81'), ['shop.test:80 open']],
  [own('shop.test:80'), own('shop.test:81', 'b.test:81'), ['shop.test:80 open']],
  [own(`shop.test:80,${LOGIN}`), own('shop.test:80'), ['shop.test:80 shop_auth']],
  [own(`beta.test:80,${LOGIN}`), own('shop.test:80'), []],
  [
    own('shop.test/admin:80', 'shop.test/x:80,strip'),
    own('shop.test/admin:80,allow=::1', 'shop.test/x:80'),
    ['shop.test/admin:80 allow', 'shop.test/x:80 open', 'shop.test/x/admin:80 allow'],
  ],
  [TRAEFIK, { ...TRAEFIK, ...FORWARD_AUTH }, ['shop.test:80 shop_auth']],
])('%j returns after a failed update with %j as %j', (old, labels, routes) => {
  const shop = new CanaryWorld({ labels: old, spec: { update: UPDATE } })

  shop.update('crash', undefined, { labels }).run(60)

  expect([shop.count(), describeRoutes(shop)]).toEqual([{ old: 4 }, routes])
})

test('a rollback keeps a new password, and says so', () => {
  const shop = new CanaryWorld({
    labels: own(`shop.test:80,${userOf('a')}`),
    spec: { update: UPDATE },
  })

  shop.update('crash', undefined, { labels: own(`shop.test:80,${userOf('b')}`) }).run(60)

  expect(shop.web.spec?.annotations?.labels.get(ROUTE_LABEL)).toBe(`shop.test:80,${userOf('b')}`)
  expect(shop.web.history.flatMap(({ verification }) => verification?.notes ?? [])).toContain(
    'route shop.test keeps its new user',
  )
})

const port = (publishedPort: number, more = {}) => ({
  ...emptyPortConfig,
  targetPort: 80,
  publishedPort,
  ...more,
})
const UDP = { protocol: 'udp' } as const
const IN_HOST = { publishMode: 'host' } as const

test.each([
  [[port(8080)], [], []],
  [[port(8080), port(8080, UDP)], [port(8080)], [port(8080)]],
  [
    [port(53, UDP)],
    [port(53, { ...UDP, isPrivate: true })],
    [port(53, { ...UDP, isPrivate: true })],
  ],
  [[port(8080)], [port(8080), port(8081)], [port(8080)]],
  [[port(8080)], [port(8081)], [port(8081)]],
  [[port(8080)], [port(8080, { interface: 'lo' })], [port(8080, { interface: 'lo' })]],
  [[port(8080)], [port(8080, { isPrivate: true })], [port(8080, { isPrivate: true })]],
  [[port(8080, IN_HOST)], [port(8081, IN_HOST)], [port(8081, IN_HOST)]],
  [[port(8080, { interface: 'lo' })], [port(8081)], [port(8081, { interface: 'lo' })]],
  [[port(8080)], [port(8081, { targetPort: 81 })], []],
  [[port(8080)], [port(8081), port(9090, { targetPort: 90 })], [port(8081)]],
  [
    [port(8080)],
    [port(8080, { interface: 'lo', targetPort: 81 })],
    [port(8080, { interface: 'lo' })],
  ],
])('the ports %j return after a failed update with %j as %j', (old, failed, ports) => {
  const shop = new CanaryWorld({ replicas: 1, spec: { update: UPDATE, endpoint: { ports: old } } })

  shop.update('crash', undefined, { spec: { update: UPDATE, endpoint: { ports: failed } } }).run(60)

  expect([shop.count(), shop.web.spec?.endpoint?.ports]).toEqual([{ old: 1 }, ports])
})

test.each([
  [{}, ['shop.test:80 open']],
  [{ interface: 'lo' }, []],
])('a route takes the place of a closed port with the limit %j: %j', (limit, routes) => {
  const shop = new CanaryWorld({
    labels: { [ROUTE_LABEL]: undefined },
    spec: { update: UPDATE, endpoint: { ports: [port(8080, limit)] } },
  })
  const spec = { update: UPDATE, endpoint: { ports: [] } }

  shop.update('crash', undefined, { labels: own('shop.test:80'), spec }).run(60)

  expect([shop.count(), describeRoutes(shop)]).toEqual([{ old: 4 }, routes])
})

test('a rollback names the port that it leaves closed, its heir, and the way back', () => {
  const withPort = (number: number) => ({ update: UPDATE, endpoint: { ports: [port(number)] } })
  const shop = new CanaryWorld({ spec: withPort(8080) })

  shop.update('crash', undefined, { spec: withPort(8081) }).run(60)

  expect(shop.web.history.flatMap(({ verification }) => verification?.notes ?? [])).toEqual([
    'published port 8080:80 of shop_web may not reopen automatically',
    'shop_web keeps the new published port 8081:80',
    'to reopen what is closed, run: tsswarm service rollback --revision 1 shop_web',
  ])
})

test.each([
  ['shop.test:80,allow=::1', 1],
  ['shop.test:80,compress', 0],
])('the verdict on the route %s has %i notes about a node that is down', (route, count) => {
  const shop = new CanaryWorld({ labels: own('shop.test:80') }).run(60)
  const node = shop.world.getNode('n3')
  const status = node.status && { ...node.status, state: 'down' as const }
  shop.world.write([{ kind: 'update', table: 'nodes', object: { ...node, status } }])

  shop.update('new', undefined, { labels: own(route) }).run(120)

  expect(shop.web.verification).toMatchObject({
    state: 'passed',
    notes: Array(count).fill(expect.stringMatching(/^n3 .* may still serve the earlier routes/)),
  })
})

const inHost = (number: number) => ({
  update: UPDATE,
  endpoint: { ports: [port(number, IN_HOST)] },
})

test.each([
  ['unprepared', 1, 8080],
  ['unprepared', 3, 8080],
  ['stillborn', 1, 8081],
  ['stillborn', 3, 8081],
])('after an update with %s tasks, %i of them publish %i in host mode', (image, old, number) => {
  const shop = new CanaryWorld({ replicas: old, spec: inHost(8080) })
  shop.world.isPreparing = image !== 'unprepared'

  shop.update(image, undefined, { spec: inHost(8081) }).run(90)

  expect([shop.count(), shop.web.spec?.endpoint]).toMatchObject([{ old }, inHost(number).endpoint])
})

test('a rollback waits if another service has taken the former port in host mode', () => {
  const shop = new CanaryWorld({ replicas: 1, spec: inHost(8080) })
  const other = { ...shop.specOf('other'), annotations: { name: 'other', labels: new Map() } }
  const endpoint = other.endpoint && { ...other.endpoint, ports: [port(8080)] }
  shop.world.isPreparing = false

  shop.update('unprepared', undefined, { spec: inHost(8081) })
  shop.send({ kind: 'serviceCreate', serviceCreate: { spec: { ...other, endpoint } } }).run(60)

  expect(shop.message).toContain('publishes port 8080/tcp, which another service now uses')
})

test('a failed canary keeps the login that it has added', () => {
  const shop = new CanaryWorld()

  shop.update('crash', '10%', { labels: own(`shop.test:80,${LOGIN}`) }).run(15)

  expect([shop.count(), describeRoutes(shop)]).toEqual([{ old: 4 }, ['shop.test:80 shop_auth']])
})
