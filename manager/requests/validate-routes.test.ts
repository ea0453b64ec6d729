/** Tests which routes the leader accepts, and from whom, through the HTTP API. */
import { beforeEach, describe, expect, test } from 'vitest'
import { newRouteLabels } from '../../lib/docker/route-labels.ts'
import { member } from '../../test/api-client.ts'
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

const publishing = (PublishedPort: number) => ({
  EndpointSpec: { Ports: [{ PublishedPort, TargetPort: 80 }] },
})

test.each<[string, readonly string[], object?]>([
  ['already belongs to service blog_web', ['Blog.example.com/:8080']],
  ['a TCP route takes all of it', ['db.example.com/admin']],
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

test('an automatic rollback does not take back a host that another stack has now', async () => {
  await deploy(world.admin, 'shop', routed('shop', 'web', ['a.test/login']))
  await deploy(world.admin, 'shop', routed('shop', 'web', ['b.test']))
  const findObstacle = () => {
    const view = world.backend.store.view()
    return [...view.services.by('name', 'shop_web')].map((each) => findRouteObstacle(view, each))
  }
  expect(findObstacle()).toEqual([undefined])

  await deploy(world.admin, 'blog', routed('blog', 'web', ['a.test']))

  expect(findObstacle()).toEqual(['has route a.test/login, whose host another service now uses'])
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

  test('sees only its routes, and no settings', async () => {
    const routes = member((await shop('GET /tsswarm/v1/routes')).body, 'Routes')

    expect(routes).toMatchObject(OWN.toSorted().map((Name) => ({ Name })))
    expect((await shop('GET /tsswarm/v1/routing')).status).toBe(403)
    expect((await shop('GET /tsswarm/v1/certificates')).status).toBe(403)
  })
})
