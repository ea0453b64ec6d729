/**
 * Tests that managers accept the container options that simulated clients generate. If managers
 * refused these options, the simulator would not test them.
 */
import { expect, test } from 'vitest'
import { newSeededRandom } from '../../../lib/random.ts'
import { checkServiceSpec } from '../../../manager/requests/validate.ts'
import { withOptions } from './containers.ts'
import { drawServiceSpec } from './specs.ts'

test('managers accept every service with options, and most services have some', () => {
  const random = newSeededRandom(1)
  const mounted = Array.from({ length: 300 }, () => {
    const spec = withOptions(drawServiceSpec('web', 'c1', random), random)
    expect(() => checkServiceSpec(spec)).not.toThrow()
    return spec.task?.container?.mounts.length ?? 0
  })

  expect(mounted.filter((count) => count > 0).length).toBeGreaterThan(150)
})
