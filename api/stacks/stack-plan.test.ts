/** Tests how a stack's deployment plan shows the differences between two specs. */
import { expect, test } from 'vitest'
import { listDifferences } from './stack-plan.ts'

test.each([
  ['equal lists', ['a', 'b'], ['a', 'b'], []],
  ['another item', ['a'], ['a', 'b'], [{ Path: 'Args', After: 'b' }]],
  [
    'another order',
    ['-f', 'a', 'b'],
    ['-f', 'b', 'a'],
    [{ Path: 'Args', Before: ['-f', 'a', 'b'], After: ['-f', 'b', 'a'] }],
  ],
])('%s', (_, before, after, differences) => {
  expect(listDifferences({ Args: before }, { Args: after }, '')).toEqual(differences)
})
