/** Runs the search of `cost.ts`. */
import { expect, test } from 'vitest'
import { withDefinition } from '../engine-checks.ts'
import { findCostly } from './cost.ts'
import { listGrowths } from './growths.ts'
import { callWithBug } from './planted.ts'

test.each([...new Set(listGrowths().map(({ operation }) => operation))])(
  'the cost of %s grows with its input',
  async (operation) => {
    if (!operation.includes(' /tsswarm/')) withDefinition()

    expect(await findCostly(`${operation} `)).toEqual([])
  },
)

test('the search finds a control loop that stalls', async () => {
  const bug = {
    name: 'a slow step',
    file: 'manager/allocator/network-changes.ts',
    search: 'const isDue =',
    replacement:
      'for (const start = process.cpuUsage(); view.services.size > 0 && process.cpuUsage(start).user < 2.5e6; );\nconst isDue =',
  }
  const name = 'POST /services/create TaskTemplate.ContainerSpec.Mounts volumes'

  const found = await callWithBug(
    bug,
    new URL('./cost.ts', import.meta.url),
    'findCostly',
    name,
    [10],
  )

  expect(found).toEqual([expect.stringMatching(/ takes \d+ ms/)])
})
