/**
 * Tests which methods a node may call. This depends on the node's certificate and on the replicated
 * state.
 */
import { expect, test } from 'vitest'
import { cluster, node, storeWith } from '../../test/build.ts'
import { authorize, barredUntilMs } from './authorize.ts'
import type { CertificateClaims } from './claims.ts'

const NOW_MS = 1_700_000_000_000
const MINUTE_MS = 60_000
const member = { raftId: 1, nodeId: 'n1', raftAddr: 'a:7946', addr: 'a:2377' }
const view = storeWith({
  clusters: [cluster({ id: 'c1', revoked: new Map([['gone', NOW_MS + MINUTE_MS]]) })],
  nodes: [
    node({ id: 'worker', spec: { role: 'worker' }, certificateExpiresMs: NOW_MS }),
    node({ id: 'manager', spec: { role: 'manager' }, member: { ...member, nodeId: 'manager' } }),
    node({ id: 'promoted', spec: { role: 'manager' } }),
    node({ id: 'demoted', spec: { role: 'worker' }, member: { ...member, nodeId: 'demoted' } }),
  ],
}).view()

function claims(part: Partial<CertificateClaims>): CertificateClaims {
  return {
    nodeId: 'worker',
    role: 'worker',
    clusterId: 'c1',
    notBeforeMs: NOW_MS - 3_600_000,
    notAfterMs: NOW_MS + 3_600_000,
    ...part,
  }
}

function call(part: Partial<CertificateClaims>, roles: readonly string[]) {
  return authorize(view, claims(part), { roles, clusterId: 'c1' })
}

test.each([
  // Each row lists a node's name, the role in its certificate, and the role that it is authorised
  // to act in.
  ['worker', 'worker', 'worker'],
  ['worker', 'manager', 'worker'],
  ['manager', 'manager', 'manager'],
  ['manager', 'worker', 'worker'],
  ['promoted', 'worker', 'worker'],
  ['promoted', 'manager', 'manager'],
  ['demoted', 'manager', 'manager'],
  ['demoted', 'worker', 'worker'],
  ['unheard of', 'worker', 'worker'],
  ['unheard of', 'manager', 'manager'],
] as const)('node %s with a certificate of a %s counts as a %s', (nodeId, role, counts) => {
  expect(call({ nodeId, role }, ['worker', 'manager'])).toEqual({ nodeId, role: counts })
  if (counts === 'manager') expect(call({ nodeId, role }, ['manager']).role).toBe('manager')
  else
    expect(() => call({ nodeId, role }, ['manager'])).toThrow('a worker may not call this method')
})

test.each([
  ['gone', Number.MAX_SAFE_INTEGER],
  ['worker', NOW_MS],
  // This node is being demoted but still belongs to the Raft group. Its manager certificate stays
  // valid, because the group may need its vote to commit its removal.
  ['demoted', 0],
  ['manager', 0],
  ['promoted', 0],
  ['unheard of', 0],
])('certificates of node %s that expire by %d do not grant the manager role', (nodeId, untilMs) => {
  expect(barredUntilMs(view, nodeId)).toBe(untilMs)
})

test('a method only for workers refuses managers', () => {
  expect(() => call({ nodeId: 'manager', role: 'manager' }, ['worker'])).toThrow(
    /a manager may not/,
  )
})

test.each([
  ['another cluster', { clusterId: 'c2' }, 'permission-denied', /another cluster/],
  ['no cluster', { clusterId: '' }, 'permission-denied', /another cluster/],
  ['a removed node', { nodeId: 'gone' }, 'permission-denied', /node gone was removed/],
] as const)('a certificate of %s is refused', (_, part, code, message) => {
  expect(() => call(part, ['worker'])).toThrow(
    expect.objectContaining({ code, message: expect.stringMatching(message) }),
  )
})

test('nodes are accepted by their certificates while the cluster object is unknown', () => {
  const empty = storeWith().view()

  expect(authorize(empty, claims({}), { roles: ['worker'], clusterId: 'c1' }).role).toBe('worker')
})
