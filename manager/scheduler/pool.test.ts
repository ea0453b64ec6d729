/**
 * Tests which services share a pool (a cached list of suitable nodes), and when unused pools are
 * evicted.
 */
import { expect, test } from 'vitest'
import { network, node, storeWith, task } from '../../test/build.ts'
import { ClusterIndex } from './cluster-index.ts'
import { Pools } from './pool.ts'

const MINUTE_MS = 60_000

test('stacks with their own networks share one pool', () => {
  const store = storeWith({
    nodes: [node({ id: 'n1' })],
    networks: Array.from({ length: 60 }, (_, at) => network({ id: `net${at}` })),
  })
  const pools = new Pools(new ClusterIndex(store.view()).nodes)

  for (let at = 0; at < 60; at++)
    pools.get(task({ networks: [{ networkId: `net${at}`, addresses: [] }] }), store.view())

  expect(pools.size).toBe(1)
})

test('an unused pool is removed, and the others stay', () => {
  const store = storeWith({ nodes: [node({ id: 'n1' })] })
  const pools = new Pools(new ClusterIndex(store.view()).nodes)
  const ask = (nanoCpus: number) =>
    pools.get(task({ spec: { resources: { reservations: { nanoCpus } } } }), store.view())

  for (let stack = 0; stack < 100; stack++) {
    pools.begin(stack * MINUTE_MS)
    ask(1)
    ask(stack + 2)
  }

  expect(pools.size).toBe(2)
})
