/** Tests which requests the audit log records, and that its entries contain no secret data. */
import { expect, test } from 'vitest'
import { member } from '../../test/api-client.ts'
import { inStack, specOf, TokenWorld } from '../../test/token-world.ts'

test('writes, commands and denials are recorded without their data, and reads are not', async () => {
  const world = await new TokenWorld().deploy()
  const token = await world.createToken({ Name: 'ada', Role: 'operator', Stacks: ['shop'] })
  const ask = world.as(token)
  const task = member((await ask('GET /tasks')).body, '0.ID')
  const service = member((await ask('GET /services/shop_web')).body, 'ID')
  world.audited.length = 0

  await ask('POST /secrets/create', { ...inStack('shop', 'new'), Data: btoa('hunter2') })
  await ask('POST /secrets/create', { ...inStack('shop', 'bad'), Data: '!hunter2' })
  await ask(`POST /containers/${task}/exec`, { Cmd: ['mysql', '-phunter2'], Env: ['A=hunter2'] })
  await ask('POST /services/create', specOf('shop', 'x', { Privileged: true, Env: ['A=hunter2'] }))
  await ask('GET /services')
  await ask(`DELETE /v1.41/services/${service}`)
  await ask('DELETE /nodes/beta')
  await world.admin('GET /swarm/unlockkey')

  expect(world.audited.map((each) => [each.User, each.Action, each.Object, each.Result])).toEqual([
    ['ada', 'POST /secrets/create', 'shop_new', 'ok'],
    ['ada', 'POST /secrets/create', 'shop_bad', 'failed'],
    ['ada', 'POST /containers/:id/exec', `shop_web.1.${task}`, 'ok'],
    ['ada', 'POST /services/create', 'shop_x', 'denied'],
    ['ada', 'DELETE /services/:id', 'shop_web', 'ok'],
    ['ada', 'DELETE /nodes/:id', 'beta', 'denied'],
    ['local', 'GET /swarm/unlockkey', '', 'ok'],
  ])
  expect(world.audited[2]).toMatchObject({ Command: 'mysql', Node: 'alpha', From: '127.0.0.1' })
  for (const secret of ['hunter2', btoa('hunter2'), token.slice(-48)])
    expect(JSON.stringify(world.audited)).not.toContain(secret)
})

test('wrong tokens neither fill the log nor make the manager ask the leader', async () => {
  const world = new TokenWorld()
  const token = await world.createToken({ Role: 'view' })
  const wrong = world.as(`${token.slice(0, -48)}${'0'.repeat(48)}`)
  const read = world.backend.read.bind(world.backend)
  const reads = new Set<string>()
  world.backend.read = (consistency) => read(reads.add(consistency) && consistency)
  world.audited.length = 0

  for (let count = 0; count < 50; count++) expect((await wrong('GET /nodes')).status).toBe(401)
  world.aheadMs = 60_000
  await wrong('GET /nodes')

  expect([...reads]).toEqual(['stale'])
  expect(world.audited).toHaveLength(11)
  expect(world.audited.at(-1)).toMatchObject({ User: '', Status: 401, Skipped: 40 })
  expect((await world.as(token)('GET /nodes')).status).toBe(200)
})

test('plans are marked, and reads of join tokens and images are recorded', async () => {
  const world = await new TokenWorld().deploy()
  const ask = await world.asNew({ Role: 'operator' })
  world.audited.length = 0

  await ask('POST /tsswarm/v1/stacks/a?plan=1', { Services: [{ Spec: specOf('a', 'web') }] })
  await ask('DELETE /secrets/shop_key?plan=1')
  await ask('GET /swarm')
  await world.admin('GET /swarm')
  await ask('GET /images/a/web:1/json')
  await ask('GET /images/a/web:1/get')
  await ask('GET /images/get?names=web&names=db')

  expect(world.audited.map((each) => [each.Action, each.Object])).toEqual([
    ['POST /tsswarm/v1/stacks/:name?plan=1', 'a'],
    ['DELETE /secrets/:id', 'shop_key'],
    ['GET /swarm', ''],
    ['GET /images/:name/get', 'a/web:1'],
    ['GET /images/get', 'web db'],
  ])
})

test('requests that every token may send are limited, counted, and hide nothing else', async () => {
  const world = await new TokenWorld().deploy()
  const ask = await world.asNew({ Role: 'deploy' })
  world.audited.length = 0

  for (let count = 0; count < 100; count++)
    await ask(`DELETE /tsswarm/v1/ui/links/${'%01'.repeat(300)}`)
  await ask('POST /tsswarm/v1/ui/links')
  await ask('DELETE /services/shop_web')
  await world.api.close()

  expect(world.audited.slice(10)).toMatchObject([
    { Action: 'POST /tsswarm/v1/ui/links' },
    { Action: 'DELETE /services/:id', Result: 'ok' },
    { Action: 'DELETE /tsswarm/v1/ui/links/:id', Skipped: 89 },
  ])
})

test('a token that has filled its share of the log must wait before it changes more', async () => {
  const world = await new TokenWorld().deploy()
  const [ask, other] = [
    await world.asNew({ Role: 'deploy' }),
    await world.asNew({ Role: 'deploy' }),
  ]
  const flood = `DELETE /secrets/${'%01'.repeat(300)}`
  let count = 0

  while (count < 5_000 && (await ask(flood)).status === 404) count++

  expect(count).toBeGreaterThan(3_000)
  expect(count).toBeLessThan(5_000)
  expect((await ask('GET /services/shop_web')).status).toBe(200)
  expect((await other('DELETE /services/blog_web')).status).toBe(200)
  world.aheadMs = 60_000
  expect((await ask('DELETE /services/shop_web')).status).toBe(200)
})
