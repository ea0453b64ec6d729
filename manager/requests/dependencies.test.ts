/**
 * Tests the work that dependencies cost in a large swarm. `orchestrator/start-order.test.ts` tests
 * how services wait.
 */
import { expect, test } from 'vitest'
import { emptyServiceDependency } from '../../proto/gen/specs.ts'
import { service, storeWith } from '../../test/build.ts'
import { Draft } from '../store/draft.ts'
import { checkNoCycle, restartDependents } from './dependencies.ts'

test('a chain of 10,000 services is not a cycle', () => {
  const services = Array.from({ length: 10_000 }, (_, at) => {
    const dependencies = [{ ...emptyServiceDependency, service: `s${at + 1}` }]
    return service({ id: `s${at}`, spec: { annotations: { name: `s${at}` }, dependencies } })
  })

  expect(() => checkNoCycle(storeWith({ services }).view(), services)).not.toThrow()
})

test('an update restarts a chain of dependents, and reads no other service', () => {
  let readCount = 0
  const others = Array.from({ length: 100 }, (_, at) => {
    const other = service({ id: `other${at}`, spec: { annotations: { name: `other${at}` } } })
    const get = (): typeof other.spec => {
      readCount++
      return other.spec
    }
    return Object.defineProperty({ ...other }, 'spec', { get })
  })
  const chain = Array.from({ length: 1000 }, (_, at) => {
    const dependencies = [{ ...emptyServiceDependency, service: `s${at + 1}`, restart: true }]
    return service({ id: `s${at}`, spec: { annotations: { name: `s${at}` }, dependencies } })
  })
  const old = service({ id: 'last', spec: { annotations: { name: 's1000' } } })
  const view = storeWith({ services: [...others, ...chain, old] }).view()
  const object = service({ ...old, spec: { ...old.spec, task: { forceUpdate: 1 } } })
  const draft = new Draft(view)
  draft.apply([{ kind: 'update', table: 'services', object }])
  readCount = 0

  expect(restartDependents(view, draft, 0)).toHaveLength(1000)
  expect(readCount).toBe(0)
})
