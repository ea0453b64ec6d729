/** Tests the limit for a service's tasks together, each of which stores a copy of the spec. */
import { expect, test } from 'vitest'
import { specOf, TokenWorld } from '../../test/token-world.ts'

function sized(bytes: number, Mode: object): object {
  return { ...specOf('shop', 'web', { Args: ['a'.repeat(bytes)] }), Mode }
}

test.each([
  [390_000, { Replicated: { Replicas: 20 } }, 201],
  [390_000, { Replicated: { Replicas: 25 } }, 400],
  [390_000, { ReplicatedJob: { TotalCompletions: 25 } }, 400],
  [12_000, { Replicated: { Replicas: 1_000 } }, 201],
  [12_000, { Replicated: { Replicas: 1_100 } }, 400],
  [3_500, { Replicated: { Replicas: 2_500 } }, 201],
])("a token's spec of %i bytes with %j gets the status %i", async (bytes, mode, status) => {
  const ask = await new TokenWorld().asNew({ Name: 'ci', Role: 'deploy', Stacks: ['shop'] })

  expect((await ask('POST /services/create', sized(bytes, mode))).status).toBe(status)
})

test('an administrator has the same limit', async () => {
  const spec = sized(390_000, { Replicated: { Replicas: 100_000 } })

  expect((await new TokenWorld().admin('POST /services/create', spec)).text).toContain(
    'at most 21 tasks',
  )
})

test('a service above the limit can shrink, but not grow', async () => {
  const world = new TokenWorld()
  const ask = await world.asNew({ Name: 'ci', Role: 'deploy', Stacks: ['shop'] })
  const scaled = (Replicas: number): object => sized(390_000, { Replicated: { Replicas } })
  await world.succeed('POST /services/create', scaled(1))
  for (const service of world.backend.store.view().services.by('name', 'shop_web')) {
    const mode = { kind: 'replicated', replicated: { replicas: 60 } } as const
    const object = { ...service, spec: service.spec && { ...service.spec, mode } }
    world.backend.commit([{ kind: 'update', table: 'services', object }])
  }

  expect((await world.update(ask, '/services/shop_web', scaled(55))).status).toBe(200)
  expect((await world.update(ask, '/services/shop_web', scaled(56))).text).toContain('a config')
})
