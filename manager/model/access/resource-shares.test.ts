/** Tests that a scope cannot reserve all of the swarm's CPU, memory or generic resources. */
import { expect, test } from 'vitest'
import { MIB } from '../../../lib/amount.ts'
import { specOf, TokenWorld } from '../../../test/token-world.ts'

const RESOURCES = {
  nanoCpus: 4e9,
  memoryBytes: 4_096 * MIB,
  generic: [{ kind: 'gpu', name: '', count: 4 }],
}
const QUARTERS = {
  CPU: { NanoCPUs: 1e9 },
  memory: { MemoryBytes: 1_024 * MIB },
  gpu: { GenericResources: [{ DiscreteResourceSpec: { Kind: 'gpu', Value: 1 } }] },
}

/** Only the first node offers anything. */
async function reserve(Reservations: object, Replicas: number, Quota?: object) {
  const world = new TokenWorld()
  for (const [at, node] of [...world.backend.store.view().nodes.list()].entries()) {
    const resources = at === 0 ? RESOURCES : undefined
    const object = { ...node, description: node.description && { ...node.description, resources } }
    world.backend.commit([{ kind: 'update', table: 'nodes', object }])
  }
  const ask = await world.asNew({ Name: 'ci', Role: 'deploy', Stacks: ['shop'], Quota })
  const Resources = { Reservations, Limits: QUARTERS.memory }
  const spec = specOf('shop', 'web', {}, { Resources })
  return ask('POST /services/create', { ...spec, Mode: { Replicated: { Replicas } } })
}

test.each(Object.entries(QUARTERS))('a scope can reserve half of the %s', async (what, quarter) => {
  const [half, more] = [await reserve(quarter, 2), await reserve(quarter, 3)]

  expect([half.status, more.status]).toEqual([201, 403])
  expect(more.text).toMatch(new RegExp(`${what} reserved, because the share of its scope`))
})

test('a quota takes the place of the share', async () => {
  const reply = await reserve(QUARTERS.memory, 3, { MemoryBytes: 3_072 * MIB })

  expect(reply.status).toBe(201)
})
