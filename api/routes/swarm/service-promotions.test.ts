/** Tests who may promote a canary, what the audit log says about it, and Docker's updates. */
import { expect, test } from 'vitest'
import { member } from '../../../test/api-client.ts'
import { inStack, specOf, TokenWorld } from '../../../test/token-world.ts'

const PROMOTE = 'POST /tsswarm/v1/services/shop_web/promote'

async function startCanary(): Promise<TokenWorld> {
  const world = await new TokenWorld().deploy()
  const Labels = { ...inStack('shop', 'web').Labels, 'tsswarm.route': 'shop.test:80' }
  for (const [Image, query] of [
    ['web:1', ''],
    ['web:2', '&canary=10%25'],
  ]) {
    const spec = { ...specOf('shop', 'web', { Image }), Labels }
    expect((await world.update(world.admin, '/services/shop_web', spec, query)).status).toBe(200)
  }
  return world
}

test('only a caller who may update the service can promote it, and the log says who did', async () => {
  const world = await startCanary()
  const promote = async (token: object) => (await (await world.asNew(token))(PROMOTE)).status

  expect(await promote({ Role: 'view' })).toBe(403)
  expect(await promote({ Role: 'deploy', Stacks: ['blog'] })).toBe(404)
  expect(await promote({ Name: 'ci', Role: 'deploy', Stacks: ['shop'] })).toBe(204)

  expect(world.audited.at(-1)).toMatchObject({
    User: 'ci',
    Action: expect.stringContaining('/promote'),
    Object: expect.stringContaining('shop_web'),
    Result: 'ok',
  })
  const history = await world.succeed('GET /tsswarm/v1/services/shop_web/history')
  expect(JSON.stringify(history)).toContain('promoted by ci')
})

test('a client that knows no canaries keeps one when it updates the service', async () => {
  const world = await startCanary()
  const spec = Object(member(await world.succeed('GET /services/shop_web'), 'Spec'))

  const scaled = { ...spec, Mode: { Replicated: { Replicas: 20 } } }
  await world.update(world.admin, '/services/shop_web', scaled)

  const service = await world.succeed('GET /services/shop_web')
  expect(member(service, 'Canary')).toMatchObject({ ServingPercent: 10, Tasks: 2 })
})
