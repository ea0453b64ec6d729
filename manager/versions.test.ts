/**
 * Tests that the cluster version increases when the last manager has been upgraded, and that it
 * never decreases.
 */
import { expect, test } from 'vitest'
import type { Node } from '../proto/gen/objects.ts'
import { cluster, node, storeWith } from '../test/build.ts'
import { lookAtAll } from '../test/orchestration.ts'
import { findDowngrade, reconcileVersions, refuseOldVersion } from './versions.ts'

function manager(id: string, version: number): Node {
  return node({ id, member: { raftId: id.charCodeAt(1), nodeId: id }, description: { version } })
}

const PROMOTED = node({ id: 'm2', spec: { role: 'manager' }, description: { version: 7 } })

test.each<[string, number, Node, number | undefined]>([
  ['another upgraded manager', 7, manager('m2', 8), 8],
  ['a manager that is not upgraded, or is on trial', 7, manager('m2', 7), undefined],
  ['a manager that has not reported its version', 7, manager('m2', 0), undefined],
  ['a node that is being promoted', 7, PROMOTED, undefined],
  ['a worker that is not upgraded', 7, node({ id: 'w1', description: { version: 7 } }), 8],
  ['a manager that has not returned with the new program', 3, manager('m2', 3), 8],
  ['a newer manager', 8, manager('m2', 9), undefined],
])('beside %s, a leader raises version %d as it should', (_, clusterVersion, other, raised) => {
  const clusters = [cluster({ clusterVersion })]
  const view = storeWith({ clusters, nodes: [manager('m1', 8), other] }).view()

  const { changes } = lookAtAll(reconcileVersions, view)

  expect(raised === undefined ? changes : changes.slice(-1)).toMatchObject(
    raised === undefined ? [] : [{ object: { clusterVersion: raised } }],
  )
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
