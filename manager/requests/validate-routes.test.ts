/** Tests which routes the leader accepts, and from whom, through the HTTP API. */
import { beforeEach, describe, expect, test } from 'vitest'
import { planRoutes } from '../../engine/router/route-plan.ts'
import { newRouteLabels } from '../../lib/docker/route-labels.ts'
import {
  emptyHostCertificate,
  emptyIssuedCertificate,
  emptyRoutedService,
  emptyRouterSettings,
} from '../../proto/gen/routes.ts'
import { parseRoute } from '../../rules/routes/parse-route.ts'
import { member } from '../../test/api-client.ts'
import { task } from '../../test/build.ts'
import { routerNode } from '../../test/routed-objects.ts'
import { type Asker, inStack, specOf, TokenWorld } from '../../test/token-world.ts'
import { findRouteObstacle } from '../model/routes/claims.ts'

let world: TokenWorld

beforeEach(() => {
  world = new TokenWorld()
})

function routed(stack: string, name: string, routes: readonly string[], more: object = {}): object {
  const Labels = { ...inStack(stack, name).Labels, ...newRouteLabels(routes, () => false) }
  return { ...specOf(stack, name), Labels, ...more }
}

/** Returns the error's message, or an empty string. */
async function deploy(ask: Asker, stack: string, ...specs: readonly object[]): Promise<string> {
  const body = { Services: specs.map((Spec) => ({ Spec })) }
  return String(member((await ask(`POST /tsswarm/v1/stacks/${stack}`, body)).body, 'message') ?? '')
}

async function setRouting(spec: object): Promise<string> {
  const version = member(await world.succeed('GET /tsswarm/v1/routing'), 'Version.Index')
  const { body } = await world.admin(`POST /tsswarm/v1/routing?version=${version}`, spec)
  return String(member(body, 'message') ?? '')
}

/** Returns what a router reports if it cannot serve this route. */
function getFault(text: string): string {
  const routes = [{ ...parseRoute(text, new Map()), stickyCookie: ' ' }]
  const services = new Map([['s', { ...emptyRoutedService, id: 's', routes }]])
  return planRoutes({ settings: emptyRouterSettings, services })
    .faults.map(({ error }) => error)
    .join()
}

const publishing = (PublishedPort: number) => ({
  EndpointSpec: { Ports: [{ PublishedPort, TargetPort: 80 }] },
})

test.each<[string, readonly string[], object?]>([
  ['already belongs to service blog_web', ['Blog.example.com/:8080']],
  ['a TCP route takes all of it', ['db.example.com/admin']],
  ['only one route can approve names', ['*:80,approve=/ok', '*/api:80,approve=/known']],
  ['option "stiky" is unknown', ['shop.example.com,stiky']],
  ['middleware "login" is not defined', ['shop.example.com,use=login']],
  ['a job cannot have routes', ['shop.example.com'], { Mode: { ReplicatedJob: {} } }],
  ['routes need port 443, and service shop_web', [], publishing(443)],
  [
    'on the network "host"',
    ['a.example.com'],
    { TaskTemplate: { ContainerSpec: { Image: 'a' }, Networks: [{ Target: 'host' }] } },
  ],
])('a service is refused: %s', async (message, routes, more) => {
  await deploy(
    world.admin,
    'blog',
    routed('blog', 'web', ['blog.example.com', 'db.example.com,scheme=tcp']),
  )
  const spec = routed('shop', 'web', routes, more)

  expect(await deploy(world.admin, 'shop', spec)).toContain(message)
  expect(member((await world.admin('POST /services/create', spec)).body, 'message')).toContain(
    message,
  )
})

test('the first route is refused while a service publishes its port, unless the routers move', async () => {
  await deploy(world.admin, 'blog', routed('blog', 'proxy', [], publishing(80)))
  const shop = routed('shop', 'web', ['shop.example.com'])

  expect(await deploy(world.admin, 'shop', shop)).toContain('service blog_proxy publishes it')
  expect(await setRouting({ HTTPPort: 8080 })).toBe('')
  expect(await deploy(world.admin, 'shop', shop)).toBe('')
  expect(await setRouting({})).toContain('routes need port 80')
})

test('a port in host mode may be that of the routers only if a label chooses them', async () => {
  await deploy(world.admin, 'shop', routed('shop', 'web', ['shop.test']))
  const Ports = [{ PublishedPort: 80, TargetPort: 80, PublishMode: 'host' }]
  const proxy = routed('blog', 'proxy', [], { EndpointSpec: { Ports } })

  expect(await deploy(world.admin, 'blog', proxy)).toMatch(
    /routes need port 80.* "tsswarm stack deploy --route \w+=HOST blog"/,
  )
  await setRouting({ NodeLabel: 'edge' })
  expect(await deploy(world.admin, 'blog', proxy)).toBe('')
})

test.each([
  [{ MaxHeaderBytes: 1_024 }, 'between 16KiB and 128KiB'],
  [{ ClientHeader: 'Forwarded' }, 'only from trusted proxies'],
  [{ TrustedProxies: ['192.0.2.1'], ClientHeader: 'a) b' }, 'the name of a header'],
])('the settings %j are refused', async (spec, message) => {
  expect(await setRouting(spec)).toContain(message)
})

test('a new route needs a port if the running tasks expose several', async () => {
  await deploy(world.admin, 'git', routed('git', 'web', []))
  const [stored] = world.backend.store.view().services.list()
  const status = { state: 'running', container: { exposedPorts: [22, 3_000] } } as const
  const object = { ...task({ serviceId: stored?.id ?? '', status }), spec: stored?.spec?.task }
  world.backend.commit([{ kind: 'create', table: 'tasks', object }])
  const Spec = routed('git', 'web', ['git.test'])

  const plan = await world.admin('POST /tsswarm/v1/stacks/git?plan=1', { Services: [{ Spec }] })

  expect(member(plan.body, 'message')).toContain('exposes the ports 22, 3000: write git.test:PORT')
  expect(await deploy(world.admin, 'git', Spec)).toContain('names no port')
  expect(await deploy(world.admin, 'git', routed('git', 'web', ['git.test:3000']))).toBe('')
})

test('a route keeps its port if the routed tasks expose none', async () => {
  await deploy(world.admin, 'git', routed('git', 'web', ['git.test:80']))
  const [stored] = world.backend.store.view().services.list()
  const running = task({ serviceId: stored?.id ?? '', status: { state: 'running' } })
  const object = {
    ...running,
    spec: stored?.spec?.task,
    serviceAnnotations: stored?.spec?.annotations,
  }
  world.backend.commit([{ kind: 'create', table: 'tasks', object }])

  expect(await deploy(world.admin, 'git', routed('git', 'web', ['git.test']))).toContain(
    'no TCP port',
  )
})

test('a swarm has at most 2,000 routes', async () => {
  const full = Array.from({ length: 20 }, (_, at) =>
    routed(
      'shop',
      `s${at}`,
      Array.from({ length: 100 }, (_, host) => `h${host}.s${at}.test`),
    ),
  )

  expect(await deploy(world.admin, 'shop', ...full)).toBe('')
  expect(await deploy(world.admin, 'blog', routed('blog', 'web', ['a.test']))).toContain(
    'at most 2000 routes',
  )
})

test('one deployment moves a route to another service', async () => {
  await deploy(world.admin, 'shop', routed('shop', 'a', []), routed('shop', 'b', ['shop.test']))

  expect(
    await deploy(world.admin, 'shop', routed('shop', 'a', ['shop.test']), routed('shop', 'b', [])),
  ).toBe('')
})

test('the first route replaces the tasks, and later ones do not', async () => {
  const listTasks = () => [...world.backend.store.view().tasks.by('desired', 'running')]
  await deploy(world.admin, 'shop', routed('shop', 'web', []))
  expect(listTasks()).toMatchObject([{ networks: [] }])

  await deploy(world.admin, 'shop', routed('shop', 'web', ['a.test:80']))
  const [task] = listTasks()
  expect(task?.networks).toMatchObject([{ networkId: 'ingress' }])

  await deploy(world.admin, 'shop', routed('shop', 'web', ['b.test:81']))
  expect(listTasks()).toMatchObject([{ id: task?.id }])
})

test('a middleware cannot be removed while a route uses it', async () => {
  await setRouting({ Middlewares: { office: 'allow=192.0.2.0/24' } })
  await deploy(world.admin, 'shop', routed('shop', 'web', ['shop.test,use=office']))

  expect(await setRouting({})).toContain('service shop_web would lose its routes')
})

test.each<[string, object, object, object]>([
  [
    'has route a.test/login, whose host another service now uses',
    routed('shop', 'web', ['a.test/login']),
    routed('shop', 'web', ['b.test']),
    routed('blog', 'web', ['a.test']),
  ],
  [
    'has route a.test, whose host another service now uses',
    routed('shop', 'web', ['a.test,scheme=tls']),
    routed('shop', 'web', ['a.test']),
    routed('blog', 'web', ['a.test/blog']),
  ],
  [
    'publishes port 80, which routes now need',
    routed('shop', 'web', [], publishing(80)),
    routed('shop', 'web', ['a.test']),
    routed('blog', 'web', ['b.test']),
  ],
  [
    'has routes, but another service now publishes port 443',
    routed('shop', 'web', ['a.test']),
    routed('shop', 'web', []),
    routed('blog', 'web', [], publishing(443)),
  ],
])('no automatic rollback restores a spec that %s', async (obstacle, previous, current, other) => {
  await deploy(world.admin, 'shop', previous)
  await deploy(world.admin, 'shop', current)
  const findObstacle = () => {
    const view = world.backend.store.view()
    return [...view.services.by('name', 'shop_web')].map((each) => findRouteObstacle(view, each))
  }
  expect(findObstacle()).toEqual([undefined])

  expect(await deploy(world.admin, 'blog', other)).toBe('')

  expect(findObstacle()).toEqual([obstacle])
})

test('a route is refused if its middlewares add more headers than a router can', async () => {
  const header = (name: string): string => `response-header=${name}:${'x'.repeat(4_000)}`
  const pair = (name: string): string => `${header(`${name}1`)},${header(`${name}2`)}`
  await setRouting({ Middlewares: { a: pair('a'), b: header('b') } })
  const deployWith = (options: string) =>
    deploy(world.admin, 'shop', routed('shop', 'web', [`a.test,${options}`]))

  expect(await deployWith(`use=a,${pair('c')}`)).toContain('at most 15 KiB')
  expect(await deployWith('use=a,use=b')).toBe('')
  expect(await setRouting({ Middlewares: { a: pair('a'), b: pair('b') } })).toContain('15 KiB')
})

describe('a token for one stack', () => {
  const OWN = ['www.example.com/shop', 'shop.example.org']
  let shop: Asker

  beforeEach(async () => {
    const others = ['www.example.com', 'www.example.com/shop/news', '*.blog.example.com']
    await deploy(world.admin, 'blog', routed('blog', 'web', others))
    await deploy(world.admin, 'shop', routed('shop', 'web', OWN))
    shop = await world.asNew({ Role: 'deploy', Stacks: ['shop'] })
  })

  test.each([
    'new.example.com',
    'shop.example.org/api',
    'www.example.com/shop/cart',
    '*.example.org',
  ])('may add %s', async (route) => {
    expect(await deploy(shop, 'shop', routed('shop', 'web', [...OWN, route]))).toBe('')
  })

  test.each([
    'www.example.com',
    'www.example.com/login',
    'www.example.com/shop,match=prefix',
    'www.example.com/shop/news/today',
    'www.example.com/,match=exact',
    'ada.blog.example.com',
    '*.example.com',
  ])('may not add %s, and does not learn whose it is', async (route) => {
    const message = await deploy(shop, 'shop', routed('shop', 'web', [...OWN, route]))

    expect(message).toMatch(/may not add route|already belongs to another service/)
    expect(message).not.toContain('blog_web')
  })

  test.each([
    [getFault('www.example.com'), false],
    [getFault('www.example.com/shop'), true],
    ['HAProxy refuses the certificate of *.blog.example.com: replace it (weak)', false],
    ['HAProxy refuses the certificate of shop.example.org: replace it (weak)', true],
    ['HAProxy is not installed', true],
  ])('reads the error of a router only if it may see its subject: %s', async (error, isShown) => {
    world.backend.commit([{ kind: 'create', table: 'nodes', object: routerNode('edge', error) }])
    const warnings = async (ask: Asker) =>
      member((await ask('GET /tsswarm/v1/routes')).body, 'Warnings')

    expect(await warnings(world.admin)).toContain(
      `node edge does not route as configured: ${error}`,
    )
    expect(await warnings(shop)).toContain(
      `node edge does not route as configured: ${isShown ? error : 'some routes are not served, and an administrator can see why'}`,
    )
  })

  test('sees only its routes, and no settings', async () => {
    const routes = member((await shop('GET /tsswarm/v1/routes')).body, 'Routes')

    expect(routes).toMatchObject(OWN.toSorted().map((Name) => ({ Name })))
    expect((await shop('GET /tsswarm/v1/routing')).status).toBe(403)
    expect((await shop('GET /tsswarm/v1/certificates')).status).toBe(403)
  })
})

test.each([
  [{ FloatingAddress: '2001:db8::1' }, 'must be a single IPv4 address'],
  [{ FloatingAddress: '192.0.2.9/24' }, 'must be a single IPv4 address'],
  [{ FloatingHook: '/bin/true' }, 'needs a floating address'],
  [{ FloatingAddress: '192.0.2.9', FloatingHook: 'hook' }, 'absolute path'],
])('the setting %j is refused', async (spec, reason) => {
  expect(await setRouting(spec)).toContain(reason)
})

test('only an administrator adds a route for all hosts, and it leaves named hosts to others', async () => {
  const scoped = await world.asNew({ Role: 'deploy', Stacks: ['shop'] })

  expect(await deploy(scoped, 'shop', routed('shop', 'web', ['*:80']))).toContain('takes all hosts')
  expect(await deploy(world.admin, 'saas', routed('saas', 'web', ['*:80,approve=/ok']))).toBe('')
  expect(await deploy(scoped, 'shop', routed('shop', 'web', ['shop.example.com:80']))).toBe('')
})

test.each(['one.customers.test', '*.customers.test'])(
  'a scoped token takes no customer of the route for all hosts with %s',
  async (host) => {
    const scoped = await world.asNew({ Role: 'deploy', Stacks: ['shop'] })
    const add = (route: string): Promise<string> =>
      deploy(scoped, 'shop', routed('shop', 'web', ['own.customers.test:80', `${route}:80`]))
    await deploy(world.admin, 'saas', routed('saas', 'web', ['*:80,approve=/ok']))
    const object = {
      ...emptyHostCertificate,
      id: 'c',
      name: 'one.customers.test',
      issued: { ...emptyIssuedCertificate, hosts: ['one.customers.test'] },
    }
    world.backend.commit([{ kind: 'create', table: 'certificates', object }])

    expect(await add('*.others.test')).toBe('')
    expect(await add(host)).toContain('a service outside its scope uses that host')
  },
)

describe("the API's host", () => {
  const both = 'cannot both have the host api.example.com'

  test('belongs to no stack, whichever comes first', async () => {
    await deploy(world.admin, 'blog', routed('blog', 'web', ['blog.example.com/a']))

    expect(await setRouting({ APIHost: 'blog.example.com' })).toContain('cannot both have the host')
    expect(await setRouting({ APIHost: 'API.example.com' })).toBe('')
    for (const route of ['api.example.com', 'api.example.com/path', 'api.example.com:80,http=only'])
      expect(await deploy(world.admin, 'shop', routed('shop', 'web', [route]))).toContain(both)
  })

  test("needs the routers' ports, and shows in the table of protection", async () => {
    await setRouting({ APIHost: 'api.example.com', HTTPSPort: 8443 })

    expect(
      await deploy(world.admin, 'shop', routed('shop', 'web', [], publishing(8443))),
    ).toContain('routes need port 8443')
    expect(await world.succeed('GET /tsswarm/v1/protection')).toMatchObject({
      API: 'https://api.example.com:8443',
    })
  })

  test.each(['*.example.com', 'https://api.example.com', 'api', '192.0.2.1', 'a b.example.com'])(
    'cannot be %s',
    async (APIHost) => {
      expect(await setRouting({ APIHost })).toContain('the host of the API')
    },
  )
})
