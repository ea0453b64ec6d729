/** Tests that a slow step of a plan is ended, and leaves the manager as it was. */
import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { isolate } from '../../manager/store/runner.ts'
import { TestBackend } from '../../test/backend.ts'
import { newPatientRunner, spin } from '../../test/runner.ts'
import { PlanBudget } from './plan-budget.ts'
import { systemStopwatch } from './stopwatch.ts'

const view = new TestBackend().store.view()

test('a step that never returns is ended, and later work is not affected', async () => {
  const runner = newPatientRunner(() => view)
  runner.fail('part', new Error('a bug'), { table: 'services', id: 'aside' })
  const touch = (): string | undefined => isolate('services', 'aside', () => 'touched')
  const budget = new PlanBudget({
    ...systemStopwatch,
    runFor: (limitMs, work) => systemStopwatch.runFor(limitMs / speed, work),
  })
  let speed = 100

  await expect(budget.run(runner, spin)).rejects.toMatchObject({
    code: 'resource-exhausted',
    message: expect.stringContaining('the plan takes too long'),
  })

  speed = 1
  expect(touch()).toBe('touched')
  expect(await budget.run(runner, () => [touch()])).toEqual([undefined])
})

test('the error of a step reaches its caller', async () => {
  const error = new Error('refused')
  const runner = newPatientRunner(() => view)
  const fail = (): never => {
    throw error
  }

  await expect(new PlanBudget(systemStopwatch).run(runner, fail)).rejects.toBe(error)
})

test.each([
  [1, ['a', 'b', 'c', 'turn', 'turn']],
  [9_000, ['a', 'turn', 'b', 'turn', 'c']],
])('steps of %i ms run in the order %j', async (stepMs, expected) => {
  const runner = newPatientRunner(() => view)
  let nowMs = 0
  const budget = new PlanBudget({ ...systemStopwatch, monotonicMs: () => nowMs })
  const order: string[] = []
  const noteTurns = async (): Promise<void> => {
    order.push(await setImmediate('turn'))
    order.push(await setImmediate('turn'))
  }
  const step = (name: string): Promise<void> =>
    budget.run(runner, () => {
      order.push(name)
      nowMs += stepMs
    })

  await Promise.all([noteTurns(), ...['a', 'b', 'c'].map(step)])

  expect(order).toEqual(expected)
})
