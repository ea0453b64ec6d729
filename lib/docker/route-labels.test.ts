/** Tests the keys of the labels that hold routes. */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { isRouteLabel, newRouteLabels } from './route-labels.ts'

test.each([
  ['tsswarm.route', true],
  ['tsswarm.route.api', true],
  ['tsswarm.routes', false],
  ['x.tsswarm.route', false],
])('isRouteLabel(%j) is %s', (key, expected) => {
  expect(isRouteLabel(key)).toBe(expected)
})

test('new labels are numbered from the second one', () => {
  expect(newRouteLabels(['a', 'b'], () => false)).toEqual({
    'tsswarm.route': 'a',
    'tsswarm.route.2': 'b',
  })
})

test('new labels hold every route, and replace no other label', async () => {
  const keys = fc.subarray(['', '.2', '.3', '.5'].map((suffix) => `tsswarm.route${suffix}`))
  await fc.assert(
    fc.property(fc.array(fc.string()), keys, (routes, taken) => {
      const labels = newRouteLabels(routes, (key) => taken.includes(key))
      expect(Object.values(labels)).toEqual(routes)
      expect(
        Object.keys(labels).filter((key) => taken.includes(key) || !isRouteLabel(key)),
      ).toEqual([])
    }),
  )
})
