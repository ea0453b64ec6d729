/**
 * Tests root certificate rotation: how it is requested, which roots nodes trust during it, and when
 * it ends.
 */
import { expect, test } from 'vitest'
import { newSeededRandom } from '../../lib/random.ts'
import { emptyClusterUpdate } from '../../proto/gen/control.ts'
import { emptyNextRoot, type NextRoot } from '../../proto/gen/objects.ts'
import { cluster, node, storeWith } from '../../test/build.ts'
import { lookAtAll } from '../../test/orchestration.ts'
import { planRotation, signingRoot, trustedRoots } from '../model/keys/root-ca.ts'
import { newRootCa, reconcileRoot } from './root-rotation.ts'

const random = newSeededRandom('root')
const old = newRootCa({ certificatePem: 'OLD\n', keyPem: 'KEY', digest: 'o'.repeat(50) }, random)
const next: NextRoot = { ...emptyNextRoot, certificatePem: 'NEW\n', digest: 'n'.repeat(50) }

test('a requested rotation must contain the next root, which replaces an earlier next root', () => {
  const before = cluster({ rootCa: { ...old, next: { ...next, certificatePem: 'BETWEEN' } } })
  const { spec } = cluster({ spec: { forceRotate: 1 } })

  expect(planRotation(before, { ...emptyClusterUpdate, spec, nextRoot: next })).toEqual({
    ...old,
    next,
  })
  expect(() => planRotation(before, { ...emptyClusterUpdate, spec })).toThrow(/has no new root/)
})

test('during a rotation both roots are trusted, and the next one signs', () => {
  expect([trustedRoots(old), signingRoot(old).certificatePem]).toEqual(['OLD\n', 'OLD\n'])
  const rotated = { ...old, next }
  expect([trustedRoots(rotated), signingRoot(rotated)]).toEqual(['NEW\nOLD\n', next])
})

test.each([
  ['no root is on its way', undefined, ['OLD'], false],
  ['one node has a certificate of the old one', next, ['NEW\nOLD', 'OLD\nNEW'], false],
  ['one node has not said what it has', next, ['NEW\nOLD', ''], false],
  ['all nodes say that they have one of the next', next, ['NEW\nOLD', 'NEW\nOLD'], true],
])('rotation state when %s', (_, nextRoot, trusted, isDone) => {
  const store = storeWith({
    clusters: [cluster({ rootCa: { ...old, next: nextRoot } })],
    nodes: trusted.map((trustRootPem, at) => node({ id: `n${at}`, description: { trustRootPem } })),
  })

  const { changes } = lookAtAll(reconcileRoot, store.view())

  expect(changes).toHaveLength(isDone ? 1 : 0)
  if (!isDone) return
  const [change] = changes
  const rootCa =
    change?.kind === 'update' && change.table === 'clusters' ? change.object.rootCa : old
  expect(rootCa).toMatchObject({ certificatePem: 'NEW\n', next: undefined })
  expect(rootCa?.workerToken).toContain(next.digest)
  expect(rootCa?.workerToken).not.toBe(rootCa?.managerToken)
})
