/** Tests the limit of published ports, each of which costs every node a socket and rules. */
import { expect, test } from 'vitest'
import { deployAs, startProduction } from '../../../test/production-swarm.ts'
import { specOf, TokenWorld } from '../../../test/token-world.ts'

function publishing(name: string, first: number, count: number): object {
  const Ports = Array.from({ length: count }, (_, at) => ({
    TargetPort: 80,
    PublishedPort: first + at,
    PublishMode: 'host',
  }))
  return { ...specOf('shop', name), EndpointSpec: { Ports } }
}

test.each([
  [['shop'], 2_000, 'the share of its scope is 2000'],
  [[], 4_000, 'at most 4000 ports'],
])('a token for %j may publish %i ports', async (Stacks, count, text) => {
  const ask = await new TokenWorld().asNew({ Name: 'ci', Role: 'deploy', Stacks })

  expect((await ask('POST /services/create', publishing('a', 10_000, count))).status).toBe(201)
  expect((await ask('POST /services/create', publishing('b', 20_000, 1))).text).toContain(text)
})

test('a large range is refused, with advice', async () => {
  const many = Array.from(
    { length: 4_001 },
    (_, at) => `{ target: 80, published: ${9_000 + at}, mode: host }`,
  )
  const file = `services: { turn: { image: x, ports: [${many}] } }`

  const result = await deployAs(await startProduction(), file, 'shop')

  expect([result.code, result.err.includes('network_mode: host')]).toEqual([1, true])
})

test('the ports that a scope keeps for rollbacks have a share too', async () => {
  const world = new TokenWorld()
  const ask = await world.asNew({ Name: 'ci', Role: 'deploy', Stacks: ['shop'] })
  const replies: string[] = []

  for (const at of [0, 1, 2]) {
    await ask('POST /services/create', publishing(`s${at}`, 10_000 + at * 2_000, 1_900))
    replies.push((await world.update(ask, `/services/shop_s${at}`, specOf('shop', `s${at}`))).text)
  }

  expect(replies.map((text) => text.includes('ports in earlier revisions'))).toEqual([
    false,
    false,
    true,
  ])
})
