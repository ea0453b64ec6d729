/** Tests the bounds on the work that a scope's services give the routers and the nodes. */
import { expect, test } from 'vitest'
import { type Asker, inStack, specOf, TokenWorld } from '../../../test/token-world.ts'

const list = (count: number, get: (at: number) => string): readonly string[] =>
  Array.from({ length: count }, (_, at) => get(at))
const users = (count: number, cost = '10'): string =>
  list(count, (at) => `user=u${at}:$2y$${cost}$${'a'.repeat(53)}`).join()

function routed(stack: string, routes: readonly string[], Replicas = 0): object {
  const labels = Object.fromEntries(routes.map((route, at) => [`tsswarm.route.${at}`, route]))
  const Labels = { ...inStack(stack, 'web').Labels, ...labels }
  return { ...specOf(stack, 'web'), Labels, Mode: { Replicated: { Replicas } } }
}

function open(world: TokenWorld, stack = 'shop'): Promise<Asker> {
  return world.asNew({ Name: stack, Role: 'deploy', Stacks: [stack] })
}

test.each([
  ['slow passwords', [`a.test:80,${users(16)}`], 0, true],
  ['slow passwords on two routes', [`a.test:80,${users(8)}`, `b.test:80,${users(9)}`], 0, true],
  ['the same passwords on many routes', list(50, (at) => `r${at}.test:80,${users(15)}`), 0, false],
  [
    'many passwords of htpasswd',
    list(4, (at) => `r${at}.test:80,${users(99 + at, '05')}`),
    0,
    false,
  ],
  ['prefixes', list(100, (at) => `r${at}.test:80,${list(199, (n) => `strip=/${n}`)}`), 0, true],
  ['many routes with many tasks', list(100, (at) => `r${at}.test:80`), 110, true],
  ['one route with many tasks', ['a.test:80'], 110, false],
])('a scope with %s', async (_, routes, replicas, isRefused) => {
  const ask = await open(new TokenWorld())

  const { status, text } = await ask('POST /services/create', routed('shop', routes, replicas))

  expect([status, text.includes('the share of its scope is 1000 ms')]).toEqual(
    isRefused ? [403, true] : [201, false],
  )
})

test('stored passwords beyond the share stay, and leave other scopes room for a few', async () => {
  const world = new TokenWorld()
  const [shop, blog] = [await open(world), await open(world, 'blog')]
  const change = async (count: number): Promise<number> => {
    const spec = routed('shop', [`a.test:80,compress,${users(count)}`], 1)
    return (await world.update(shop, '/services/shop_web', spec)).status
  }
  const create = async (count: number): Promise<number> =>
    (await blog('POST /services/create', routed('blog', [`b.test:80,${users(count)}`]))).status
  await world.succeed('POST /services/create', routed('shop', [`a.test:80,${users(80)}`]))

  expect([await change(80), await change(81)]).toEqual([200, 403])
  expect([await create(4), await create(3)]).toEqual([403, 201])
})

test('a service of a scope joins at most 16 networks, unless it has more already', async () => {
  const world = new TokenWorld()
  const ask = await open(world)
  for (let at = 0; at < 18; at++)
    await world.succeed('POST /networks/create', {
      ...inStack('shop', `n${at}`),
      Driver: 'overlay',
    })
  const joined = (name: string, count: number): object =>
    specOf(
      'shop',
      name,
      {},
      { Networks: list(count, (at) => `shop_n${at}`).map((Target) => ({ Target })) },
    )
  await world.succeed('POST /services/create', joined('old', 18))

  expect((await ask('POST /services/create', joined('a', 16))).status).toBe(201)
  expect((await ask('POST /services/create', joined('b', 17))).text).toContain(
    'at most 16 networks',
  )
  expect((await world.update(ask, '/services/shop_old', joined('old', 17))).status).toBe(200)
})
