/** Tests what a node learns about the shield, from the store to its agent. */
import { expect, test } from 'vitest'
import { Networks } from '../../agent/networks.ts'
import { emptyRouting, emptyRoutingSpec } from '../../proto/gen/routes.ts'
import { applyTo, cluster, node, storeWith } from '../../test/build.ts'
import { CLUSTER_VERSION, OLDEST_VERSION } from '../model/cluster-version.ts'
import type { Change } from '../store/change.ts'
import { AssignmentSet } from './assignments.ts'
import { NetworkBook } from './network-book.ts'
import { ShieldBook } from './shield-book.ts'

const listeners = { addresses: ['10.0.0.1', '203.0.113.1'], ports: [12377, 9323] }
const N1 = node({ id: 'n1', status: { addr: '10.0.0.1' }, description: { listeners } })
/** This node has not reported its listeners yet. */
const N2 = node({ id: 'n2', status: { addr: '10.0.0.2' }, description: { imagePort: 2378 } })

const UPGRADE: Change = {
  kind: 'update',
  table: 'clusters',
  object: cluster({ clusterVersion: CLUSTER_VERSION }),
}

function newNode() {
  const store = storeWith({
    clusters: [cluster({ clusterVersion: OLDEST_VERSION })],
    nodes: [N1, N2],
  })
  const book = new ShieldBook(store.view())
  const set = new AssignmentSet('n1', new NetworkBook(store.view()), undefined, book)
  const agent = new Networks('n1')
  return (...changes: readonly Change[]) => {
    applyTo(store, changes)
    const isChanged = book.apply(store.view(), changes)
    const message = set.next(store.view())
    if (message !== undefined) agent.accept(message)
    const shielded = agent.take(() => [])?.told.shielded
    return { isChanged, sent: message?.shield, hosts: shielded && [...shielded.values()] }
  }
}

test('a swarm with open ports gets the shield at the end of its upgrade', () => {
  const change = newNode()
  expect(change().hosts).toBeUndefined()

  expect(change(UPGRADE).hosts).toEqual([
    { id: 'n1', addresses: ['10.0.0.1', '203.0.113.1'], ports: [9323, 12377] },
    { id: 'n2', addresses: ['10.0.0.2'], ports: [2377, 2378, 7946] },
  ])
})

test('a worker of the previous release gets the shield only after its own upgrade', () => {
  const change = newNode()
  const runs = (version: number): Change => {
    const object = node({ id: 'n1', hadOpenPorts: true, description: { listeners, version } })
    return { kind: 'update', table: 'nodes', object }
  }

  expect(change(runs(OLDEST_VERSION), UPGRADE).hosts).toBeUndefined()
  expect(change(runs(CLUSTER_VERSION)).hosts).toHaveLength(2)
})

test('a node gets only the hosts that have changed', () => {
  const change = newNode()
  change(UPGRADE)
  const update = (status: object): Change => {
    const object = node({ id: 'n2', status, description: { imagePort: 2378 } })
    return { kind: 'update', table: 'nodes', object }
  }

  expect(change(update({ addr: '10.0.0.2', state: 'down' })).isChanged).toBe(false)
  expect(change(update({ addr: '10.0.0.9' }))).toMatchObject({
    isChanged: true,
    sent: { hosts: [{ addresses: ['10.0.0.9'] }] },
    hosts: [{ id: 'n1' }, { id: 'n2' }],
  })
  expect(change({ kind: 'remove', table: 'nodes', id: 'n2' }).hosts).toMatchObject([{ id: 'n1' }])
})

test('the floating address has the ports of all nodes', () => {
  const change = newNode()
  change(UPGRADE)
  const spec = { ...emptyRoutingSpec, floatingAddress: '10.0.0.100' }

  const { sent } = change({
    kind: 'create',
    table: 'routings',
    object: { ...emptyRouting, id: 'r', spec },
  })

  expect(sent?.hosts).toMatchObject([
    { addresses: ['10.0.0.100'], ports: [2377, 2378, 7946, 9323, 12377] },
  ])
})
