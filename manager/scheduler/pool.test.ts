/**
 * Tests which services share a pool (a cached list of suitable nodes), and when unused pools are
 * evicted.
 */
import { expect, test } from 'vitest'
import type { Task } from '../../proto/gen/objects.ts'
import { applyTo, network, node, storeWith, task } from '../../test/build.ts'
import type { Store } from '../store/store.ts'
import { ClusterIndex } from './cluster-index.ts'
import { Pools } from './pool.ts'

const MINUTE_MS = 60_000
const NONE: ReadonlySet<string> = new Set()

/** Starts a scheduler run in which only these tasks have changed. */
function begin(pools: Pools, store: Store, now: number, taskIds: readonly string[] = []): void {
  const ids = {
    clusters: NONE,
    nodes: NONE,
    services: NONE,
    secrets: NONE,
    configs: NONE,
    networks: NONE,
    stacks: NONE,
    volumes: NONE,
    tasks: new Set(taskIds),
  }
  pools.begin({ view: store.view(), changed: { all: false, ids }, now })
}

function reserving(id: string, nanoCpus: number): Task {
  return task({ id, spec: { resources: { reservations: { nanoCpus } } } })
}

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

test.each([1, 7, 60])('a pool is removed with its last task, %i tasks at a time', (step) => {
  const tasks = Array.from({ length: 60 }, (_, at) => reserving(`t${at}`, at + 1))
  const store = storeWith({ nodes: [node({ id: 'n1' })], tasks })
  const pools = new Pools(new ClusterIndex(store.view()).nodes)
  for (const each of tasks) pools.get(each, store.view())

  for (let left = tasks.map(({ id }) => id); left.length > 0; left = left.slice(step)) {
    expect(pools.size).toBe(left.length)
    const removed = left.slice(0, step)
    applyTo(
      store,
      removed.map((id) => ({ kind: 'remove', table: 'tasks', id })),
    )
    begin(pools, store, 0, removed)
  }

  expect(pools.size).toBe(0)
})

test('a pool stays if its last task only changes, or an earlier one is removed', () => {
  const [earlier, last] = [reserving('t1', 1), reserving('t2', 1)]
  const store = storeWith({ nodes: [node({ id: 'n1' })], tasks: [earlier, last] })
  const pools = new Pools(new ClusterIndex(store.view()).nodes)
  for (const each of [earlier, last]) pools.get(each, store.view())

  applyTo(store, [{ kind: 'remove', table: 'tasks', id: earlier.id }])
  begin(pools, store, 0, [earlier.id, last.id])

  expect(pools.size).toBe(1)
})

test('an unused pool is removed, and the others stay', () => {
  const store = storeWith({ nodes: [node({ id: 'n1' })] })
  const pools = new Pools(new ClusterIndex(store.view()).nodes)

  for (let stack = 0; stack < 100; stack++) {
    begin(pools, store, stack * MINUTE_MS)
    pools.get(reserving('same', 1), store.view())
    pools.get(reserving(`t${stack}`, stack + 2), store.view())
  }

  expect(pools.size).toBe(2)
})
