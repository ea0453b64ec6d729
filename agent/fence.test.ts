/**
 * Scenario tests for an agent that has lost contact with the managers (docs/disconnect.md). They
 * check which tasks the agent stops on its own, and when. They also check how a restarted agent
 * determines the time since the last contact.
 */
import { expect, test } from 'vitest'
import { decodeAgentState } from '../proto/gen/agent.ts'
import type { Task, TaskStatus } from '../proto/gen/objects.ts'
import type { TaskState } from '../proto/gen/types.ts'
import { change, container, full, Host, stateOf } from '../test/agent-host.ts'
import { task } from '../test/build.ts'

const STOP_AFTER_MS = 30_000

function fenced(id: string, desiredState: TaskState = 'running'): Task {
  return task({
    id,
    nodeId: 'n1',
    desiredState,
    status: { state: 'assigned' },
    spec: { disconnect: { stopAfterMs: STOP_AFTER_MS } },
  })
}

function unfenced(id: string): Task {
  return task({ id, nodeId: 'n1', status: { state: 'assigned' } })
}

/**
 * Returns a simulated host that runs these tasks. Its agent has a session with a manager, and has
 * just received the leader's answer to a heartbeat.
 */
function running(tasks: readonly Task[]): Host {
  const host = new Host()
  host.run()
  host.answer()
  host.assign(full(5, tasks))
  for (const { id } of tasks) {
    host.done(`prepare ${id}`)
    host.done(`start ${id}`)
  }
  return host
}

/**
 * Advances time by `durationMs` while the host has a manager session. The `answers` callback runs
 * every second and can answer the host's heartbeats. By default, heartbeats go unanswered.
 */
function live(host: Host, durationMs: number, answers: (host: Host) => void = () => {}): void {
  for (let lived = 0; lived < durationMs; lived += 1_000) {
    host.wait(1_000)
    answers(host)
  }
}

const statusOf = (host: Host, id: string): TaskStatus | undefined =>
  host.saved && decodeAgentState(host.saved).tasks.find((known) => known.task?.id === id)?.status

test('only tasks with a disconnect timeout are stopped when heartbeats go unanswered', () => {
  const host = running([fenced('t1'), unfenced('t2')])
  live(host, 10_000, (each) => each.answer())
  const { nowMs } = host

  // Check the task shortly before its disconnect timeout expires, and again when it expires.
  live(host, STOP_AFTER_MS - 3_000)
  const before = host.underway()
  live(host, 3_000)

  expect(host.nowMs - nowMs).toBe(STOP_AFTER_MS)
  expect([before, host.underway()]).toEqual([[], ['stop t1']])
  host.done('stop t1')
  expect(statusOf(host, 't1')).toMatchObject({
    state: 'failed',
    fenced: true,
    error: 'task: no manager was reached for 30s',
  })
  expect(statusOf(host, 't2')).toMatchObject({ state: 'running', fenced: false })
})

test('a task on a connected node continues', () => {
  const host = running([fenced('t1')])

  live(host, 300_000, (each) => each.answer())

  expect(host.underway()).toEqual([])
})

test('a heartbeat reply does not count as contact if the leader does not see the node as ready', () => {
  const host = running([fenced('t1')])

  live(host, STOP_AFTER_MS, (each) => each.answer(false))

  expect(host.underway()).toEqual(['stop t1'])
})

test('a session without assignments does not count as contact', () => {
  const host = running([fenced('t1')])
  host.step({ kind: 'disconnected', session: host.session, error: undefined })
  host.run()

  live(host, STOP_AFTER_MS, (each) => each.answer())

  expect(host.underway()).toContain('stop t1')
})

test('a task that is starting is stopped only after the start finishes', () => {
  const host = new Host()
  host.run()
  host.answer()
  host.assign(full(5, [fenced('t1')]))
  host.done('prepare t1')
  live(host, STOP_AFTER_MS)
  const before = host.underway()

  host.done('start t1')
  host.wait(50)

  expect([before, host.underway()]).toEqual([['start t1'], ['stop t1']])
})

test('a fenced task needs manager contact to start', () => {
  const host = new Host()
  host.run()
  host.answer()
  host.assign(full(5, [fenced('t1')]))
  live(host, STOP_AFTER_MS)
  host.done('prepare t1')
  host.wait(1_000)
  const before = host.underway()

  host.run()
  host.answer()
  host.assign(full(6, [fenced('t1')]))

  expect([before, host.underway()]).toEqual([[], ['start t1']])
})

test('the first assignment set counts as contact at the time the hello was sent', () => {
  const host = new Host()
  host.run()

  host.assign(full(5, [fenced('t1')]))

  expect(host.underway()).toEqual(['prepare t1'])
})

test('a daemon with no record of manager contact keeps running tasks that are still assigned', () => {
  // The agent starts without saved state, and finds the task's container still running.
  const host = new Host({ containers: [container('t1', 'running')] })
  host.run()

  host.assign(full(5, [fenced('t1')]))

  expect(host.underway()).toEqual([])
})

test('a failed stop is repeated each second without waiting for the disk', () => {
  const host = running([fenced('t1')])
  host.isQuick = false
  host.assign(change(5, 6, { updates: [{ ...fenced('t1'), startAfterMs: 1 }] }))
  live(host, STOP_AFTER_MS)
  let tries = 0
  for (let second = 0; second < 10; second++) {
    if (host.underway().includes('stop t1')) {
      tries++
      host.fails('stop t1', true)
    }
    host.wait(1_500)
  }

  expect(tries).toBeGreaterThanOrEqual(9)
})

test('after long downtime, a daemon stops tasks with a disconnect timeout before it has a session', () => {
  const state = stateOf(9, { t1: 'running' }, { contact: { bootId: 'b', bootMs: 1_000 } }, fenced)
  const containers = [container('t1', 'running')]

  const late = new Host({ state, containers, upMs: 1_000 + STOP_AFTER_MS })
  late.wait(50)
  const soon = new Host({ state, containers, upMs: STOP_AFTER_MS - 5_000 })
  soon.wait(5_900)
  const before = soon.underway()
  soon.wait(200)

  expect([late.underway(), before, soon.underway()]).toEqual([['stop t1'], [], ['stop t1']])
})

test.each([
  ['knows of none in this boot', { contact: { bootId: 'before', bootMs: 99_000 } }],
  ['was never in contact', {}],
])('a daemon that %s fences the task immediately', (_name, part) => {
  const state = stateOf(9, { t1: 'running' }, part, fenced)

  const host = new Host({ state, containers: [container('t1', 'running')], upMs: 100_000 })
  host.wait(50)

  expect(host.underway()).toEqual(['stop t1'])
})

test('a task being shut down is stopped even without manager contact, and ends as shutdown', () => {
  const ending = (id: string): Task => fenced(id, 'shutdown')
  const state = stateOf(9, { t1: 'running' }, {}, ending)
  const host = new Host({ state, containers: [container('t1', 'running')] })
  host.wait(50)

  host.done('stop t1')

  expect(statusOf(host, 't1')).toMatchObject({ state: 'shutdown', fenced: false })
})

test('the contact time is saved every sixth of the disconnect timeout, and only if a task has one', () => {
  const ages: number[] = []
  const host = running([fenced('t1')])
  live(host, 60_000, (each) => {
    each.answer()
    const { contact } = decodeAgentState(each.saved ?? new Uint8Array())
    ages.push(each.nowMs - (contact?.bootMs ?? Number.NEGATIVE_INFINITY))
  })
  const other = running([unfenced('t1')])
  live(other, 10_000, (each) => each.answer())

  expect(Math.max(...ages)).toBeLessThanOrEqual(STOP_AFTER_MS / 6 + 2_000)
  expect(Math.max(...ages)).toBeGreaterThan(STOP_AFTER_MS / 6 - 2_000)
  expect(decodeAgentState(other.saved ?? new Uint8Array()).contact).toBeUndefined()
})

test('a task is listed for the keeper from before its start until its end', () => {
  const host = new Host()
  const list = (): unknown =>
    host.agent.listFenced().map(({ task, isStopping }) => [task.id, isStopping])
  host.run()
  host.assign(full(5, [fenced('t1'), unfenced('t2')]))
  const seen = [list()]

  for (const operation of ['prepare t2', 'start t2', 'prepare t1']) host.done(operation)
  seen.push(list())
  host.done('start t1')
  live(host, STOP_AFTER_MS)
  seen.push(list())
  host.done('stop t1')

  expect([...seen, list()]).toEqual([[], [['t1', false]], [['t1', true]], []])
})

test.each([
  [true, { state: 'failed', fenced: true, error: 'task: no manager was reached for 30s' }],
  [false, { state: 'complete', fenced: false, error: '' }],
])('a task that ended without the daemon is reported as fenced: %s', (isFenced, expected) => {
  const state = stateOf(9, { t1: 'running' }, { contact: { bootId: 'b', bootMs: 1_000 } }, fenced)
  const exit = { taskId: 't1', exitCode: 0, oomKilled: false, error: '', atMs: 0, isFenced }

  const host = new Host({
    state,
    containers: [{ ...container('t1', 'exited'), exit }],
    upMs: 90_000,
  })

  expect(host.agent.listContainers()).toMatchObject([{ status: expected }])
})

test('a node leaves the swarm although its fence runs out while the task stops', () => {
  const host = running([fenced('t1')])
  host.step({ kind: 'leave' })
  live(host, STOP_AFTER_MS + 1_000)

  host.done('stop t1')
  host.done('remove t1')

  expect(host.log.at(-1)).toBe('done')
})
