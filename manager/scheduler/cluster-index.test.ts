/** Tests the scheduler's groups of pending tasks. */
import { expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { storeWith, task } from '../../test/build.ts'
import { ClusterIndex } from './cluster-index.ts'

// A finished group can still be in the list of those that are retried when a node changes.
test('a group that is dropped twice leaves the other group of its service', () => {
  const tasks = [1, 2].map((specVersion) =>
    task({ id: `t${specVersion}`, specVersion, status: { state: 'pending' } }),
  )
  const index = new ClusterIndex(storeWith({ tasks }).view())
  index.load(100)
  const [first, second] = index.takeFresh()
  const finished = defined(first, 'there is a group')

  index.drop(finished)
  index.drop(finished)

  expect(finished.service.groups).toEqual([second])
})
