/**
 * Tests that the cluster version increases when the last manager has been upgraded, and that it
 * never decreases.
 */
import { expect, test } from 'vitest'
import { newSeededRandom } from '../lib/random.ts'
import {
  emptyCaller,
  emptyServiceCreate,
  emptyServiceUpdate,
  emptyStackDeploy,
} from '../proto/gen/control.ts'
import type { Cluster, Node } from '../proto/gen/objects.ts'
import { cluster, node, service, storeWith } from '../test/build.ts'
import { handleWrite } from './handlers.ts'
import type { HandlerContext } from './store/handler.ts'
import type { Changed } from './store/round.ts'
import { findDowngrade, reconcileVersions, refuseOldVersion } from './versions.ts'

const NONE: ReadonlySet<string> = new Set()
const CHANGED: Changed = {
  all: true,
  ids: {
    clusters: NONE,
    nodes: NONE,
    services: NONE,
    tasks: NONE,
    secrets: NONE,
    configs: NONE,
    networks: NONE,
    stacks: NONE,
    volumes: NONE,
  },
}

function manager(id: string, version: number): Node {
  return node({ id, member: { raftId: id.charCodeAt(1), nodeId: id }, description: { version } })
}

function raisedTo(of: Cluster, nodes: readonly Node[]): number | undefined {
  const view = storeWith({ clusters: [of], nodes }).view()
  const { changes } = reconcileVersions({
    view,
    changed: CHANGED,
    now: 0,
    wallMs: 0,
    random: newSeededRandom(1),
  })
  const [change] = changes
  return change?.kind === 'update' && change.table === 'clusters'
    ? change.object.clusterVersion
    : undefined
}

test('cluster version rises to the lowest version of all managers', () => {
  const before = cluster({ clusterVersion: 1 })

  expect(raisedTo(before, [manager('m1', 2), manager('m2', 3)])).toBe(2)
  expect(raisedTo(before, [manager('m1', 1), manager('m2', 3)])).toBeUndefined()
})

test('cluster version waits for managers that have not reported theirs', () => {
  expect(raisedTo(cluster({ clusterVersion: 1 }), [manager('m1', 2), manager('m2', 0)])).toBe(
    undefined,
  )
})

test('cluster version waits for nodes that should be managers but are not members yet', () => {
  const joining = node({ id: 'm2', spec: { role: 'manager' }, description: { version: 1 } })

  expect(raisedTo(cluster({ clusterVersion: 1 }), [manager('m1', 2), joining])).toBe(undefined)
})

test('cluster version ignores workers and never decreases', () => {
  const worker = node({ id: 'w1', description: { version: 1 } })

  expect(raisedTo(cluster({ clusterVersion: 1 }), [manager('m1', 2), worker])).toBe(2)
  expect(raisedTo(cluster({ clusterVersion: 3 }), [manager('m1', 2)])).toBeUndefined()
})

test('a manager with an older version than the cluster is refused', () => {
  const view = storeWith({
    clusters: [cluster({ clusterVersion: 2 })],
    nodes: [manager('m1', 1), manager('m2', 2)],
  }).view()

  expect(() => refuseOldVersion(view, 'm1')).toThrow(/upgrade it first/)
  expect(() => refuseOldVersion(view, 'm2')).not.toThrow()
})

test('a manager that was downgraded below the cluster version must not start', () => {
  const view = storeWith({ clusters: [cluster({ clusterVersion: 2 })] }).view()

  expect(findDowngrade(view, 1)).toMatch(/version 1, but the cluster needs version 2: upgrade it/)
  expect(findDowngrade(view, 2)).toBeUndefined()
  expect(findDowngrade(view, 3)).toBeUndefined()
  expect(findDowngrade(storeWith({}).view(), 1)).toBeUndefined()
})

test.each(['serviceCreate', 'serviceUpdate'] as const)(
  'a leader refuses a %s with fields that an older manager does not know',
  (kind) => {
    const { spec } = service({ spec: { networksBesideTask: true } })
    const created = { ...emptyServiceCreate, spec }
    const updated = { ...emptyServiceUpdate, id: 'web', spec }
    const body =
      kind === 'serviceCreate' ? { kind, serviceCreate: created } : { kind, serviceUpdate: updated }
    const ask = (clusterVersion: number): unknown => {
      const clusters = [cluster({ clusterVersion })]
      const view = storeWith({ clusters, services: [service({ id: 'web' })] }).view()
      return handleWrite(view, { caller: emptyCaller, body }, newContext())
    }

    expect(() => ask(2)).toThrow('Networks needs cluster version 3')
    expect(() => ask(3)).not.toThrow('Networks')
  },
)

test('a leader refuses to deploy a stack that an older manager cannot store', () => {
  const stackDeploy = { ...emptyStackDeploy, name: 'shop' }
  const ask = (clusterVersion: number): unknown => {
    const view = storeWith({ clusters: [cluster({ clusterVersion })] }).view()
    const body = { kind: 'stackDeploy', stackDeploy } as const
    return handleWrite(view, { caller: emptyCaller, body }, newContext())
  }

  expect(() => ask(2)).toThrow('tsswarm stack needs cluster version 3')
  expect(() => ask(3)).not.toThrow()
})

function newContext(): HandlerContext {
  const random = newSeededRandom(1)
  return { now: 0, wallMs: 0, random, caller: emptyCaller, managers: [] }
}
