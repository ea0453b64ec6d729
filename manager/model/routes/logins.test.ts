/** Tests who may use which login, and what routers and people learn of it, through the HTTP API. */
import { beforeEach, describe, expect, test } from 'vitest'
import { newRouteLabels } from '../../../lib/docker/route-labels.ts'
import type { Route } from '../../../proto/gen/routes.ts'
import { member } from '../../../test/api-client.ts'
import { node } from '../../../test/build.ts'
import { type Asker, inStack, specOf, TokenWorld } from '../../../test/token-world.ts'
import { RouteBook } from '../../dispatcher/route-book.ts'
import { newFacts } from '../../problems/facts.ts'
import { findProblems } from '../../problems/sources.ts'
import { findRouteObstacle } from './claims.ts'

const API = '/tsswarm/v1'
const PREVIEW = { ExpiresSeconds: 30 * 86_400 }
const PORT = { EndpointSpec: { Ports: [{ TargetPort: 80 }] } }

let world: TokenWorld

beforeEach(async () => {
  world = new TokenWorld()
  const object = node({
    id: 'router',
    description: { router: { error: '' } },
  })
  world.backend.commit([{ kind: 'create', table: 'nodes', object }])
  await deploy(world.admin, 'auth', [routed('auth', 'proxy', 'auth.test:80')])
})

function routed(stack: string, name: string, route: string, more: object = {}): object {
  const Labels = { ...inStack(stack, name).Labels, ...newRouteLabels([route], () => false) }
  return { ...specOf(stack, name), Labels, ...more }
}

/** Returns the error's message, or an empty string. */
async function send(ask: Asker, operation: string, body?: object): Promise<string> {
  return String(member((await ask(operation, body)).body, 'message') ?? '')
}

function deploy(ask: Asker, stack: string, specs: readonly object[], more = {}): Promise<string> {
  return send(ask, `POST ${API}/stacks/${stack}`, {
    Services: specs.map((Spec) => ({ Spec })),
    ...more,
  })
}

function remember(ask: Asker, Route: string): Promise<string> {
  return send(ask, `POST ${API}/stacks/shop/routes`, { Add: [{ Service: 'web', Route }] })
}

async function setRouting(spec: object): Promise<string> {
  const version = member(await world.succeed(`GET ${API}/routing`), 'Version.Index')
  return send(world.admin, `POST ${API}/routing?version=${version}`, spec)
}

const view = () => world.backend.store.view()

function findServed(host: string, book = new RouteBook(view())): Route | undefined {
  const services = [...(book.find(view(), 'router')?.services.values() ?? [])]
  return services.flatMap(({ routes }) => routes).find((route) => route.host === host)
}

/** Returns the names of the services that routers ask. */
function listAsked(host: string, book?: RouteBook): readonly unknown[] | undefined {
  return findServed(host, book)?.logins.map(
    ({ serviceId }) => view().services.get(serviceId)?.spec?.annotations?.name,
  )
}

function listFindings(): string {
  return findProblems(newFacts(view(), 0))
    .map(({ title, cause }) => `${title}: ${cause}`)
    .join('\n')
}

test.each([
  ['login=auth', 'write SERVICE:PORT/PATH'],
  ['login=auth.example.com:443/', 'with a service of this swarm'],
  ['login=auth:70000/', 'write SERVICE:PORT/PATH'],
  ['login=auth:80/a b', 'its path may have'],
  ['login=a:80,login=b:80', 'only one'],
  ['login-header=X-User', 'it must follow login'],
  ['login=auth:80,login-header=X_Forwarded_For', 'cannot set x_forwarded_for'],
  ['login=auth:80,login-header=Content-Length', 'the router sets content-length'],
  ['login=auth:80,scheme=tcp', 'cannot have login'],
  ['use=staff,scheme=tls', 'cannot have login'],
  ['use=staff,login-header=Authorization', 'login is set by a middleware and once more'],
])('the options %s are refused', async (options, message) => {
  await setRouting({ Middlewares: { staff: 'login=auth_proxy:80/' } })

  const refusal = await deploy(world.admin, 'shop', [routed('shop', 'web', `a.test:80,${options}`)])

  expect(refusal).toContain(message)
})

test('a short name means the service of the stack, and no other stands in for it', async () => {
  await world.succeed('POST /services/create', {
    ...specOf('', ''),
    Name: 'gate',
    Labels: { 'tsswarm.route': 'x.test:80' },
  })
  await deploy(world.admin, 'shop_eu', [routed('shop_eu', 'gate', 'eu.test:80')])
  const web = routed('shop', 'web', 'a.test:80,login=gate:80/ask')
  await deploy(world.admin, 'shop', [web, routed('shop', 'eu', 'b.test:80,login=shop_eu_gate:80')])

  expect([listAsked('a.test'), listAsked('b.test')]).toEqual([[undefined], [undefined]])
  const missing = 'a.test get 503: the login service shop_gate does not exist, or has no route'
  expect(listFindings()).toContain(missing)
  const shop = await world.asNew({ Role: 'deploy', Stacks: ['shop'] })
  const { text } = await shop(`GET ${API}/routes`)
  expect(text).toContain(missing)
  expect(text).toContain('"Logins":["shop_gate:80/ask"]')

  await deploy(world.admin, 'shop', [web, routed('shop', 'gate', 'gate.test:80')])

  expect(listAsked('a.test')).toEqual(['shop_gate'])
  expect(listFindings()).not.toContain(missing)
})

describe('a token with a scope', () => {
  const use = (ask: Asker, options: string) =>
    deploy(ask, 'shop', [routed('shop', 'web', `a.test:80,${options}`)])

  test('needs a middleware or a grant for the service of another stack', async () => {
    await setRouting({ Middlewares: { staff: 'login=auth_proxy:80/' } })
    const shop = await world.asNew({ Role: 'deploy', Stacks: ['shop'] })
    const Grants = ['service=auth_proxy', 'open']
    const granted = await world.asNew({ Role: 'deploy', Stacks: ['shop'], Grants })

    expect(await remember(shop, 'b.test:80,login=auth_proxy:9090/')).toContain(Grants[0])
    expect(await remember(shop, 'b.test:80,login=gate:80/')).toBe('')
    for (const login of ['80/admin', '81/', '80/,login-header=Authorization'])
      expect(await use(shop, `login=auth_proxy:${login}`)).toContain(Grants[0])
    expect(await use(shop, 'login=blog_later:80')).toContain('service=blog_later')
    expect(await use(shop, 'use=staff')).toBe('')
    expect(listAsked('a.test')).toEqual(['auth_proxy'])
    expect(await use(granted, 'login=auth_proxy:81/')).toBe('')
    expect(await use(shop, 'login=auth_proxy:81/,compress')).toBe('')
  })

  test("can keep a middleware's login in a rollback, and learns no name of another stack", async () => {
    await setRouting({ Middlewares: { staff: 'login=auth_proxy:80/' } })
    const shop = await world.asNew({ Role: 'deploy', Stacks: ['shop'], Grants: ['open'] })
    await use(shop, 'compress')
    await use(shop, 'use=staff')

    expect(await send(shop, `POST ${API}/stacks/shop/rollback?revision=1&automatic=1`)).toBe('')
    expect(listAsked('a.test')).toEqual(['auth_proxy'])

    await use(shop, 'login=proxy:80')
    expect((await world.admin(`GET ${API}/routes`)).text).toContain('did you mean auth_proxy')
    expect((await shop(`GET ${API}/routes`)).text + listFindings()).not.toContain('did you mean')
  })

  test.each([
    ['a middleware', () => setRouting({ Middlewares: { staff: 'login=gate:80' } })],
    ['the setting for previews', () => setRouting({ PreviewLogin: 'gate:80' })],
    [
      'a route',
      () => {
        const Labels = { 'tsswarm.route': 'a.test:80,login=gate:80' }
        return world.succeed('POST /services/create', { ...specOf('', ''), Name: 'wiki', Labels })
      },
    ],
  ])('cannot create the missing service that %s names', async (_, name) => {
    const shop = await world.asNew({ Role: 'deploy', Stacks: ['shop'] })
    const create = (Name: string) =>
      send(shop, 'POST /services/create', { ...specOf('shop', ''), Name })

    await name()

    expect(await create('Gate')).toContain('which a login names')
    expect(await create('other')).toBe('')
  })
})

describe('the login of previews', () => {
  const PreviewLogin = 'auth_proxy:80/,login-header=X-User'
  const web = (options = '', more = {}) => routed('pr-1', 'web', `pr-1.test:80${options}`, more)
  let ci: Asker

  beforeEach(async () => {
    ci = await world.asNew({ Role: 'deploy', Stacks: ['pr-*'], PreviewsOnly: true })
  })

  test("comes before a preview's own login, whatever its services are called", async () => {
    await setRouting({ PreviewLogin })
    const own = routed('pr-1', 'auth_proxy', 'own.pr-1.test:80')

    expect(await deploy(ci, 'pr-1', [web(',login=web:80'), own], PREVIEW)).toBe('')

    expect(listAsked('pr-1.test')).toEqual(['auth_proxy', 'pr-1_web'])
    expect([listAsked('own.pr-1.test'), listAsked('auth.test')]).toEqual([['auth_proxy'], []])
    expect((await ci(`GET ${API}/routes`)).text).toContain('["auth_proxy:80/","pr-1_web:80/"]')
  })

  test('begins and ends with the expiry of a stack, which its token cannot end', async () => {
    await setRouting({ PreviewLogin })
    for (const options of [',compress', '']) await deploy(world.admin, 'pr-1', [web(options)])
    await deploy(world.admin, 'pr-1', [web()], { ...PREVIEW, MakePreview: true })
    const book = new RouteBook(view())

    expect(await send(ci, `DELETE ${API}/stacks/pr-1/expiry`)).toContain('only previews')
    for (const revision of [1, 2])
      expect(await send(ci, `POST ${API}/stacks/pr-1/rollback?revision=${revision}`)).toContain(
        'only previews',
      )
    expect(listAsked('pr-1.test', book)).toEqual(['auth_proxy'])

    await world.succeed(`DELETE ${API}/stacks/pr-1/expiry`)
    book.apply(view(), [{ kind: 'remove', table: 'stackSettings', id: '' }])

    expect(listAsked('pr-1.test', book)).toEqual([])
  })

  test('leaves no published port or TCP route', async () => {
    await deploy(ci, 'pr-1', [web('', PORT)], PREVIEW)
    expect(await setRouting({ PreviewLogin })).toContain(
      'pr-1_web of a preview publishes its port 80',
    )
    await deploy(ci, 'pr-1', [web()], PREVIEW)
    expect(await setRouting({ PreviewLogin })).toBe('')

    const [service] = view().services.by('name', 'pr-1_web')
    expect(service && findRouteObstacle(view(), service)).toContain('publishes its port 80')
    const host = { EndpointSpec: { Ports: [{ TargetPort: 80, PublishMode: 'host' }] } }
    for (const refusal of [
      (await world.update(ci, '/services/pr-1_web', web('', PORT))).text,
      await send(ci, 'POST /services/create', { ...specOf('pr-1', 'db'), ...host }),
      await send(ci, `POST ${API}/stacks/pr-1/rollback`, {}),
      await deploy(ci, 'pr-1', [web(',scheme=tcp')], PREVIEW),
      await send(
        world.admin,
        'POST /services/create',
        specOf('pr-1', 'db', {}, { Networks: [{ Target: 'host' }] }),
      ),
    ])
      expect(refusal).toContain('the login of previews cannot protect')
    expect(await deploy(ci, 'pr-1', [web('', PORT)], PREVIEW)).toBe('')
    expect(view().services.get(service?.id ?? '')?.spec?.endpoint?.ports ?? []).toEqual([])
  })

  test('is refused to a stack whose other services publish a port', async () => {
    await setRouting({ PreviewLogin })
    await deploy(world.admin, 'pr-1', [{ ...specOf('pr-1', 'db'), ...PORT }])

    const refusal = await deploy(world.admin, 'pr-1', [web()], { ...PREVIEW, MakePreview: true })

    expect(refusal).toContain('pr-1_db of a preview publishes')
  })

  test('takes no other option, and doctor names a token that can avoid it', async () => {
    expect(await setRouting({ PreviewLogin: 'auth_proxy:80,compress' })).toContain(
      'only login-header',
    )
    await setRouting({ PreviewLogin })
    await deploy(ci, 'pr-1', [web()], PREVIEW)
    expect(listFindings()).not.toContain('can be avoided')

    await world.createToken({ Name: 'loose', Role: 'deploy', Stacks: ['pr-*'] })

    expect(listFindings()).toContain('can be avoided: token loose')
  })
})
