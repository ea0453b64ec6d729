/** Tests what rollbacks claim, what a division tells, and that nothing works without its claim. */
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { emptyNodeDescription, emptyRouterStatus } from '../../../proto/gen/objects.ts'
import {
  emptyBackupDestination,
  emptyBackupSettings,
  emptyVolumeSettings,
} from '../../../proto/gen/specs.ts'
import { emptySwarmVolume } from '../../../proto/gen/volumes.ts'
import { member } from '../../../test/api-client.ts'
import { type Asker, inStack, specOf, TokenWorld } from '../../../test/token-world.ts'
import { RouteBook } from '../../dispatcher/route-book.ts'
import { getClaimedAccess } from '../volumes/backups.ts'
import { CLAIMS } from './table.ts'

const STACKS = 'POST /tsswarm/v1/stacks'
let world: TokenWorld
let shop: Asker

const routed = (stack: string, route: string): object => ({
  ...specOf(stack, 'web'),
  Labels: { ...inStack(stack, 'web').Labels, 'tsswarm.route': `${route}:80` },
})
const publishing = (stack: string, PublishMode = 'ingress'): object => ({
  ...specOf(stack, 'web'),
  EndpointSpec: { Ports: [{ TargetPort: 80, PublishedPort: 8_080, PublishMode }] },
})
const mounting = (stack: string, Source: string): object =>
  specOf(stack, 'web', { Mounts: [{ Type: 'volume', Source, Target: '/data' }] })
const deploy = (ask: Asker, stack: string, Spec = specOf(stack, 'web'), query = '') =>
  ask(`${STACKS}/${stack}${query}`, { Services: [{ Spec }] })

beforeEach(async () => {
  world = await new TokenWorld().deploy()
  shop = await world.asNew({ Role: 'deploy', Stacks: ['shop'] })
})

afterEach(() => void vi.restoreAllMocks())

describe.each([
  ['a host', (stack: string) => routed(stack, 'old.test')],
  ['a port', (stack: string) => publishing(stack)],
])('%s that a stack has given up', (_, using) => {
  beforeEach(async () => {
    await deploy(world.admin, 'blog', using('blog'))
    await deploy(world.admin, 'blog')
  })

  test('stays with it for a rollback, until it is removed', async () => {
    expect((await deploy(shop, 'shop', using('shop'))).text).toMatch(/may not.*rollback/)

    await world.succeed('DELETE /tsswarm/v1/stacks/blog')
    expect((await deploy(shop, 'shop', using('shop'))).status).toBe(200)
  })

  test('stays with it if only a revision of the stack has it', async () => {
    const Services = [{ Spec: specOf('blog', 'other') }]
    await world.succeed(`${STACKS}/blog`, { Services, Prune: true })

    expect((await deploy(shop, 'shop', using('shop'))).status).toBe(403)
  })

  test('can be given to another stack by an administrator, and returns there', async () => {
    expect((await deploy(world.admin, 'shop', using('shop'))).status).toBe(200)

    expect((await deploy(shop, 'shop')).status).toBe(200)
    expect((await shop(`${STACKS}/shop/rollback`)).status).toBe(200)
  })
})

test('a path that a stack has given up is not free below the path of another', async () => {
  await deploy(world.admin, 'blog', routed('blog', 'our.test/blog'))
  await deploy(world.admin, 'shop', routed('shop', 'our.test'))
  await deploy(world.admin, 'blog')

  expect((await deploy(shop, 'shop', routed('shop', 'our.test/blog/a'))).status).toBe(403)
  expect((await deploy(shop, 'shop', routed('shop', 'our.test/cart'))).status).toBe(200)
})

test('a volume without a home stays with the stack whose revision mounts it', async () => {
  const global = { ...mounting('blog', 'blog_eu_data'), Name: 'blog_all', Mode: { Global: {} } }
  await deploy(world.admin, 'blog', global)
  await world.succeed(`${STACKS}/blog`, {
    Services: [{ Spec: specOf('blog', 'web') }],
    Prune: true,
  })
  const ask = await world.asNew({ Role: 'deploy', Stacks: ['blog_eu'] })

  expect((await deploy(ask, 'blog_eu', mounting('blog_eu', 'blog_eu_data'))).status).toBe(403)
  expect((await deploy(ask, 'blog_eu', mounting('blog_eu', 'blog_eu_own'))).status).toBe(200)
})

test('a stack has its prefix as soon as it stores variables', async () => {
  await world.succeed(`${STACKS}/shop_eu/env`, { Set: { A: '1' } })

  expect((await deploy(shop, 'shop', mounting('shop', 'shop_eu_data'))).status).toBe(403)
})

describe('an administrator', () => {
  test.each([
    ['host our.test', routed('blog', 'our.test'), routed('shop', 'our.test/shop')],
    ['host a.our.test', routed('blog', '*.our.test'), routed('shop', 'a.our.test')],
    ['port 8080/tcp', publishing('blog', 'host'), publishing('shop', 'host')],
    ['volume files', mounting('blog', 'files'), mounting('shop', 'files')],
    ['volume blog_data', specOf('blog', 'web'), mounting('shop', 'blog_data')],
  ])('who divides %s is told so once, also in the plan', async (what, first, second) => {
    const warning = `${what} is now divided between stack shop and stack blog`
    expect((await deploy(world.admin, 'blog', first)).text).not.toContain('divided')

    for (const query of ['?plan=1', '']) {
      const { body } = await deploy(world.admin, 'shop', second, query)
      expect(String(member(body, 'Warnings'))).toContain(warning)
    }
    expect((await deploy(world.admin, 'shop', second)).text).not.toContain('divided')
  })

  test('is told about a route that only waits for its stack', async () => {
    await deploy(world.admin, 'blog', routed('blog', 'our.test'))
    const Add = [{ Service: 'web', Route: 'our.test/wiki:80' }]

    const { text } = await world.admin(`${STACKS}/wiki/routes`, { Add })

    expect(text).toContain('host our.test is now divided between stack wiki and stack blog')
  })

  test('is told nothing about what the services of one stack share', async () => {
    const Services = ['a', 'b'].map((name) => ({
      Spec: {
        ...routed('shop_eu', `our.test/${name}`),
        TaskTemplate: member(mounting('shop_eu', 'shop_eu_data'), 'TaskTemplate'),
        Name: `shop_eu_${name}`,
      },
    }))

    const { status, text } = await world.admin(`${STACKS}/shop_eu`, { Services })

    expect([status, text]).toEqual([200, expect.not.stringContaining('divided')])
  })
})

describe('without its claim', () => {
  test('a route does not reach the routers', async () => {
    await deploy(shop, 'shop', routed('shop', 'shop.test'))
    const [node] = world.backend.store.view().nodes.list()
    const description = { ...emptyNodeDescription, ...node?.description, router: emptyRouterStatus }
    if (node)
      world.backend.commit([{ kind: 'update', table: 'nodes', object: { ...node, description } }])
    const view = world.backend.store.view()
    expect(new RouteBook(view).find(view, node?.id ?? '')?.services.size).toBe(1)

    vi.spyOn(CLAIMS, 'routes').mockReturnValue([])

    expect(new RouteBook(view).find(view, node?.id ?? '')).toBeUndefined()
  })

  test('a secret does not reach a backup', () => {
    const destination = { ...emptyBackupDestination, repository: '/b', passwordSecret: 'shop_key' }
    const read = () => getClaimedAccess(world.backend.store.view(), destination).password
    expect(read()).toHaveLength(0)

    const settings = { ...emptyVolumeSettings, backup: { ...emptyBackupSettings, destination } }
    const object = { ...emptySwarmVolume, id: 'v', name: 'shop_data', settings }
    world.backend.commit([{ kind: 'create', table: 'volumes', object }])

    expect(Buffer.from(read()).toString()).toBe('data of shop')
  })
})
