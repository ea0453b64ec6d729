/** Tests task creation, and that a task's desired and observed states can only advance. */
import { expect, test } from 'vitest'
import { newSeededRandom } from '../../lib/random.ts'
import { emptyToken } from '../../proto/gen/access.ts'
import { emptyRevision, emptyTaskStatus } from '../../proto/gen/objects.ts'
import type { TaskState } from '../../proto/gen/types.ts'
import { cluster, service, storeWith, task } from '../../test/build.ts'
import { compareAge, isDead, newTask, withDesired, withManagerState, withStatus } from './task.ts'

const stamp = {
  now: 5_000,
  wallMs: 1_700_000_000_000,
  random: newSeededRandom(1),
  view: storeWith({ clusters: [cluster()] }).view(),
}
const web = service({ id: 'web', specVersion: 7 })
const status = (state: TaskState) => ({ ...emptyTaskStatus, state })

test('newTask() copies the service’s current spec', () => {
  const made = newTask(web, { slot: 2, nodeId: '', desired: 'running' }, stamp)

  expect(made).toMatchObject({
    serviceId: 'web',
    slot: 2,
    nodeId: '',
    specVersion: 7,
    desiredState: 'running',
    status: { state: 'new', timestampMs: stamp.wallMs },
    createdClusterMs: 5_000,
    desiredClusterMs: 5_000,
    runningClusterMs: 0,
    endedClusterMs: 0,
    replaces: '',
  })
  expect(made.id).toMatch(/^[0-9a-z]{25}$/)
  expect(made.spec).toBe(web.spec?.task)
})

test.each([
  ['a token with a scope', 'ci', { stacks: ['shop'] }, 'ci'],
  ['a token that is removed', 'gone', {}, 'gone'],
  ['a token without a scope', 'ci', {}, ''],
  ['the administrator', '', {}, ''],
])('newTask() names the share for a service of %s', (_, name, scope, share) => {
  const tokens = [{ ...emptyToken, id: 'ci', name: 'ci', ...scope }]
  const view = storeWith({ clusters: [cluster()], tokens }).view()
  const authors = { ofWorkload: [{ tokenId: name, narrowedTo: '', name }], ofNames: [] }
  const deployed = { ...web, history: [{ ...emptyRevision, authors }] }

  const made = newTask(deployed, { slot: 1, nodeId: '', desired: 'running' }, { ...stamp, view })

  expect(made).toMatchObject({ share })
})

test('newTask() uses the log driver of the swarm if its service has none', () => {
  const logDriver = { name: 'local', options: new Map([['max-size', '1m']]) }
  const of = { ...stamp, view: storeWith({ clusters: [cluster({ spec: { logDriver } })] }).view() }
  const own = service({ id: 'own', spec: { task: { logDriver: { ...logDriver, name: '' } } } })
  const origin = { slot: 1, nodeId: '', desired: 'running' } as const

  expect(newTask(web, origin, of).logDriver).toEqual(logDriver)
  expect(newTask(own, origin, of).logDriver).toBeUndefined()
  expect(newTask(web, origin, stamp).logDriver).toBeUndefined()
})

test('newTask() sets a later creation time than that of the previous task', () => {
  const first = newTask(web, { slot: 1, nodeId: '', desired: 'running' }, stamp)
  const second = newTask(web, { slot: 1, nodeId: '', desired: 'ready', after: first }, stamp)
  const third = newTask(web, { slot: 1, nodeId: '', desired: 'ready', after: second }, stamp)

  expect([third, first, second].sort(compareAge)).toEqual([first, second, third])
})

test('newTask() asserts that a task has either a slot or a node', () => {
  expect(() => newTask(web, { slot: 0, nodeId: '', desired: 'running' }, stamp)).toThrow('slot')
  expect(() => newTask(web, { slot: 1, nodeId: 'n1', desired: 'running' }, stamp)).toThrow('slot')
})

test('withDesired() stores the time of the change and refuses to go back', () => {
  const made = task({ desiredState: 'ready', desiredClusterMs: 10 })
  const running = withDesired(made, 'running', 20)
  const ended = withDesired(running, 'shutdown', 30)

  expect([running.desiredState, running.desiredClusterMs]).toEqual(['running', 20])
  expect(withDesired(running, 'running', 99)).toBe(running)
  // The task was told to stop at time 30. Marking it for removal later does not change that
  // timestamp.
  expect(withDesired(ended, 'remove', 40).desiredClusterMs).toBe(30)
  expect(() => withDesired(ended, 'running', 50)).toThrow('never goes down')
})

test('withStatus() stores the times of the first run and the end, and refuses to go back', () => {
  const running = withStatus(task(), status('running'), 10)
  const again = withStatus(running, status('running'), 20)
  const failed = withStatus(again, status('failed'), 30)

  expect(again.runningClusterMs).toBe(10)
  expect([failed.runningClusterMs, failed.endedClusterMs]).toEqual([10, 30])
  expect(withStatus(failed, status('orphaned'), 40).endedClusterMs).toBe(30)
  expect(() => withStatus(failed, status('running'), 50)).toThrow('never goes down')
})

test('withManagerState() keeps the data that the agent observed', () => {
  const running = task({ status: { state: 'running', container: { containerId: 'c1' } } })

  const rejected = withManagerState(running, 'rejected', { ...stamp, message: 'm', error: 'e' })

  expect(rejected.status).toMatchObject({
    state: 'rejected',
    message: 'm',
    error: 'e',
    container: { containerId: 'c1' },
  })
  expect(rejected.endedClusterMs).toBe(stamp.now)
})

test.each<[TaskState, TaskState, boolean]>([
  ['running', 'pending', false],
  ['running', 'running', false],
  ['running', 'failed', true],
  ['shutdown', 'pending', true],
  ['shutdown', 'assigned', false],
  ['shutdown', 'running', false],
  ['remove', 'orphaned', true],
])('a task with desired state %s and state %s is dead: %s', (desiredState, state, expected) => {
  expect(isDead(task({ desiredState, status: { state } }))).toBe(expected)
})
