/** Tests the limit on the failures that an update records. `update.test.ts` tests the rest. */
import { expect, test } from 'vitest'
import { emptyUpdateStatus } from '../../proto/gen/objects.ts'
import { emptyUpdateConfig } from '../../proto/gen/specs.ts'
import { service, task } from '../../test/build.ts'
import { FAILED_TASKS_MAX } from '../model/object-size.ts'
import { countFailures } from './update-failures.ts'

test.each([
  [FAILED_TASKS_MAX - 1, false],
  [FAILED_TASKS_MAX, true],
])('after %i failures, one more stops an update that would continue: %s', (length, stops) => {
  const failedTaskIds = Array.from({ length }, (_, at) => `t${at}`)
  const status = { ...emptyUpdateStatus, failedTaskIds }
  const config = { ...emptyUpdateConfig, failureAction: 'continue' } as const
  const works = [Object({ made: [], hopeless: task({ id: 'last' }) })]

  const counted = countFailures(status, { service: service(), status, config, works })

  expect(counted.status.failedTaskIds.length).toBe(FAILED_TASKS_MAX)
  expect(counted.end !== undefined).toBe(stops)
})
