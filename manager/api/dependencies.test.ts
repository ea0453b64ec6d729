/** Tests the search for cycles. `orchestrator/start-order.test.ts` tests how services wait. */
import { expect, test } from 'vitest'
import { emptyServiceDependency } from '../../proto/gen/specs.ts'
import { service, storeWith } from '../../test/build.ts'
import { checkNoCycle } from './dependencies.ts'

test('a chain of 10,000 services is not a cycle', () => {
  const services = Array.from({ length: 10_000 }, (_, at) => {
    const dependencies = [{ ...emptyServiceDependency, service: `s${at + 1}` }]
    return service({ id: `s${at}`, spec: { annotations: { name: `s${at}` }, dependencies } })
  })

  expect(() => checkNoCycle(storeWith({ services }).view(), services)).not.toThrow()
})
