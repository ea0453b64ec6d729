/**
 * Checks that updating a task with a delta (a step) gives the same result as replacing the whole
 * object.
 */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { emptyNetworkAddress, emptyTask, emptyTaskStatus } from '../../proto/gen/objects.ts'
import { storeWith, task } from '../../test/build.ts'
import { decodeEntry, encodeEntry } from './entry.ts'

const STAMP = { timeMs: 5_000, wallMs: 6 }
const MADE = task({ id: 't1', serviceId: 's1', slot: 1 })

/**
 * Generates random tasks. Each field has only a few possible values, so that equal values and
 * default values come up often.
 */
const anyTask = fc
  .record({
    nodeId: fc.constantFrom('', 'n1', 'n2'),
    desiredState: fc.constantFrom('new', 'ready', 'running', 'shutdown'),
    status: fc.constantFrom(undefined, { state: 'new' }, { state: 'running', message: 'started' }),
    startAfterMs: fc.constantFrom(0, 1),
    endedClusterMs: fc.constantFrom(0, 7),
    networks: fc.constantFrom(emptyTask.networks, [{ ...emptyNetworkAddress, networkId: 'w1' }]),
    // The following fields normally never change after a task is created. The test varies them
    // anyway, to verify that delta encoding does not lose such a change.
    slot: fc.constantFrom(1, 1, 1, 2),
    serviceId: fc.constantFrom('s1', 's1', 's1', 's2'),
    madeByUpdate: fc.constantFrom(false, false, true),
  } as const)
  .map((fields) => task({ id: 't1', ...fields }))

test('task deltas produce the same state as whole objects', async () => {
  let steps = 0
  const property = fc.property(fc.array(anyTask, { minLength: 2, maxLength: 6 }), (tasks) => {
    const [bySteps, whole] = [storeWith({ tasks: [MADE] }), storeWith({ tasks: [MADE] })]
    for (const wanted of tasks) {
      const before = defined(bySteps.view().tasks.get('t1'), 'it was made')
      const { index } = bySteps.view()
      // Like production code, the test shares the unchanged parts of a task, such as its spec,
      // between the old and the new version.
      const { spec, serviceAnnotations, endpoint } = before
      const object = { ...wanted, spec, serviceAnnotations, endpoint }
      const change = { kind: 'update', table: 'tasks', object } as const
      const entry = decodeEntry(encodeEntry([{ ...change, before }], STAMP))
      if (entry.changes[0]?.kind === 'step') steps++
      bySteps.apply(index + 1, entry)
      whole.apply(index + 1, decodeEntry(encodeEntry([change], STAMP)))
      expect(bySteps.view().tasks.get('t1')).toEqual(whole.view().tasks.get('t1'))
    }
    expect(bySteps.digest()).toEqual(whole.digest())
  })
  await fc.assert(property, { numRuns: 300 })
  expect(steps).toBeGreaterThan(10)
})

test('a status change is encoded without unchanged fields', () => {
  const before = task({ id: 't1', serviceId: 's1', nodeId: 'n1', desiredState: 'running' })
  const object = { ...before, status: { ...emptyTaskStatus, state: 'running' } } as const
  const change = { kind: 'update', table: 'tasks', object } as const

  const [entry] = decodeEntry(encodeEntry([{ ...change, before }], STAMP)).changes
  expect([entry?.kind, entry?.object]).toMatchObject([
    'step',
    { task: { id: 't1', serviceId: '', nodeId: '', status: { state: 'running' } } },
  ])
})
