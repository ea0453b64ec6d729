/** Runs the search of `cost.ts`. */
import { expect, test } from 'vitest'
import { callReleased } from '../released-code.ts'
import { findCostly } from './cost.ts'
import { listGrowths } from './growths.ts'

test.each([...new Set(listGrowths().map(({ operation }) => operation))])(
  'the cost of %s grows with its input',
  async (operation) => {
    expect(await findCostly(`${operation} `)).toEqual([])
  },
)

test('the search finds the service with many volumes that stalls the last release', async () => {
  const name = 'POST /services/create TaskTemplate.ContainerSpec.Mounts volumes'

  const found = await callReleased(
    new URL('./cost.ts', import.meta.url),
    'findCostly',
    name,
    [10, 250],
  )

  expect(found).toEqual([expect.stringMatching(/ takes \d+ ms/)])
})
