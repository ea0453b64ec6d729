/**
 * Scenario tests for secrets and configs on a node: when their contents are available, and when
 * they are removed.
 */
import { expect, test } from 'vitest'
import { type Assignments, emptyAssignments } from '../proto/gen/dispatcher.ts'
import { emptyFileReference } from '../proto/gen/specs.ts'
import { task } from '../test/build.ts'
import { Dependencies } from './dependencies.ts'

const DATA = new Uint8Array([7])

function accepting(dependencies: Dependencies, part: Partial<Assignments>): boolean {
  const message = { ...emptyAssignments, ...part }
  const isComplete = dependencies.areComplete(message)
  if (isComplete) dependencies.accept(message)
  dependencies.release(() => [])
  return isComplete
}

test('an assignment set is incomplete if one of its secrets is missing', () => {
  const dependencies = new Dependencies()

  const before = accepting(dependencies, { full: true, dependencyIds: ['key'] })
  dependencies.receive({ id: 'key', data: DATA, template: false })

  expect([before, accepting(dependencies, { full: true, dependencyIds: ['key'] })]).toEqual([
    false,
    true,
  ])
})

test('dependencies stay until a set withdraws them, or a full one does not contain them', () => {
  const dependencies = new Dependencies()
  for (const id of ['a', 'b', 'c']) dependencies.receive({ id, data: DATA, template: false })
  accepting(dependencies, { full: true, dependencyIds: ['a', 'b', 'c'] })

  accepting(dependencies, { removedDependencyIds: ['a'] })
  expect(dependencies.listIds()).toEqual(['b', 'c'])
  accepting(dependencies, { full: true, dependencyIds: ['c'] })
  expect(dependencies.listIds()).toEqual(['c'])
})

test('a withdrawn dependency stays while a task waits for it, for example if a clone has started the task', () => {
  const dependencies = new Dependencies()
  for (const id of ['a', 'b']) dependencies.receive({ id, data: DATA, template: false })
  dependencies.accept({ ...emptyAssignments, full: true, dependencyIds: ['a', 'b'] })
  const configs = [{ ...emptyFileReference, id: 'a' }]

  dependencies.accept({ ...emptyAssignments, full: true })
  dependencies.release(() => [task({ spec: { container: { configs } } })])
  expect(dependencies.listIds()).toEqual(['a'])
  dependencies.release(() => [])
  expect(dependencies.listIds()).toEqual([])
})

test('dependencies of a broken session are dropped', () => {
  const dependencies = new Dependencies()
  dependencies.receive({ id: 'key', data: DATA, template: false })

  dependencies.restart()

  expect(dependencies.listIds()).toEqual([])
})

test('a task gets only its own dependencies', () => {
  const dependencies = new Dependencies()
  for (const id of ['a', 'b']) dependencies.receive({ id, data: DATA, template: false })
  accepting(dependencies, { full: true, dependencyIds: ['a', 'b'] })
  const secrets = [{ ...emptyFileReference, id: 'a' }]

  expect(dependencies.find(task({ spec: { container: { secrets } } }))).toEqual(
    new Map([['a', { data: DATA, isTemplate: false }]]),
  )
  expect(dependencies.find(task())).toBeUndefined()
})
