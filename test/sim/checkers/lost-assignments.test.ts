/**
 * Tests the case where `--force-new-cluster` discards the log entry that assigned a task to a node.
 * The agent is then allowed to stop the task. This permission ends when the agent receives a new
 * assignment of the task.
 */
import { expect, test } from 'vitest'
import { newEntry } from '../../../manager/store/entry.ts'
import type { Store } from '../../../manager/store/store.ts'
import type { TaskState } from '../../../proto/gen/types.ts'
import { storeWith, task } from '../../build.ts'
import { LostAssignments } from './lost-assignments.ts'
import { newStep } from './step.ts'

const of = (state: TaskState) => task({ id: 't1', nodeId: 'n1', status: { state } })

function survivor(state: TaskState): { readonly store: Store; readonly lost: LostAssignments } {
  const store = storeWith({ tasks: [of(state)] })
  const lost = new LostAssignments()
  lost.restored(store.view())
  return { store, lost }
}

test('the assignment of a waiting task is lost until the agent has the new one', () => {
  const { store, lost } = survivor('pending')
  const before = store.view()
  const waiting = lost.isLost('t1', { index: before.index })
  const object = of('assigned')
  const entry = newEntry([{ kind: 'update', table: 'tasks', object }], { timeMs: 1_000, wallMs: 0 })
  store.apply(before.index + 1, entry)

  expect([...lost.check(newStep(before, store.view(), entry))]).toEqual([])

  expect(waiting).toBe(true)
  expect(lost.isLost('t1', { index: before.index })).toBe(true)
  expect(lost.isLost('t1', { index: before.index + 1 })).toBe(false)
})

test('assignments that the survivor has, and new tasks, are not lost', () => {
  const { store, lost } = survivor('assigned')
  const { index } = store.view()

  expect(lost.isLost('t1', { index })).toBe(false)
  expect(lost.isLost('t2', { index })).toBe(false)
})
