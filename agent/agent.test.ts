/**
 * Scenario tests for the agent, which runs a node's tasks: which tasks it accepts from the
 * managers, which containers it adopts after a restart, what it saves to disk, and how it shuts
 * down.
 */
import { expect, test, vi } from 'vitest'
import type { Container } from '../engine/runtime/runtime.ts'
import { SwarmError } from '../lib/errors.ts'
import { silentLog } from '../lib/log.ts'
import { newSeededRandom } from '../lib/random.ts'
import { decodeAgentState } from '../proto/gen/agent.ts'
import type { Assignments } from '../proto/gen/dispatcher.ts'
import {
  emptyNodeDescription,
  emptyTaskStatus,
  type Task,
  type TaskStatus,
} from '../proto/gen/objects.ts'
import { emptyHealthcheck } from '../proto/gen/specs.ts'
import { emptyPortConfig } from '../proto/gen/types.ts'
import { assigned, change, container, full, Host, stateOf } from '../test/agent-host.ts'
import { task } from '../test/build.ts'
import { Agent } from './agent.ts'

test('a task is prepared, started and reported in this order', () => {
  const host = new Host()
  host.run()

  host.assign(full(5, [assigned('t1')]))
  const first = host.underway()
  host.done('prepare t1')
  const second = host.underway()
  host.done('start t1')

  expect([first, second, host.underway()]).toEqual([['prepare t1'], ['start t1'], []])
  expect(host.reported()).toEqual({ t1: 'running' })
})

test('a ready task starts once its desired state is running', () => {
  const host = new Host()
  host.run()
  host.assign(full(5, [assigned('t1', 'ready')]))
  host.done('prepare t1')

  const held = host.underway()
  host.assign(change(5, 6, { updates: [assigned('t1', 'running')] }))

  expect([held, host.underway()]).toEqual([[], ['start t1']])
})

test('the hello contains the boot ID, instance, task IDs and latest epoch and index', () => {
  const host = new Host({ state: stateOf(9, { t1: 'running' }) })
  host.run()

  expect(host.sent[0]).toMatchObject({
    kind: 'hello',
    hello: { bootId: 'b', instance: 'i', taskIds: ['t1'], seen: { epoch: 0, index: 9 } },
  })
})

test('no session is opened before the node is described and its containers are known', () => {
  const agent = new Agent({
    nodeId: 'n1',
    bootId: 'b',
    instance: 'i',
    random: newSeededRandom(5),
    log: silentLog,
    state: stateOf(9, {}),
    now: { nowMs: 0, wallMs: 0, bootMs: 0 },
  })
  const dials = (nowMs: number): boolean => {
    agent.tick({ nowMs, wallMs: 0, bootMs: nowMs })
    const outputs = agent.ready()
    if (outputs !== undefined) agent.advance(outputs)
    return outputs?.some((output) => output.kind === 'dial') ?? false
  }

  const before = dials(1_000)
  agent.step({ kind: 'described', description: emptyNodeDescription })
  const between = dials(2_000)
  agent.step({ kind: 'containers', list: [] })

  expect([before, between, dials(3_000)]).toEqual([false, false, true])
})

test('an assignment set older than the accepted one is refused, and the agent disconnects', () => {
  const host = new Host({ state: stateOf(9, { t1: 'running' }), containers: [live('t1')] })
  host.run()

  host.assign(full(8, []))
  host.wait(5_000)

  expect(host.underway()).toEqual([])
  expect(host.agent.status()).toMatchObject({ setsRefused: 1, mark: { epoch: 0, index: 9 } })
  expect(host.log.slice(0, 2)).toEqual(['dial', 'hangup'])
})

test('an assignment set from a later epoch is accepted at any index, but an earlier epoch is refused', () => {
  const host = new Host({ state: stateOf(9, { t1: 'running' }), containers: [live('t1')] })
  host.run()

  host.assign(full(2, [], 1))
  const stopping = host.underway()
  host.assign(full(99, [assigned('t2')], 0))

  expect(stopping).toEqual(['stop t1'])
  expect(host.agent.status()).toMatchObject({ setsRefused: 1, mark: { epoch: 1, index: 2 } })
})

test('a set with the same epoch and index is accepted again', () => {
  const host = new Host()
  host.run()
  host.assign(full(5, [assigned('t1')]))
  host.step({ kind: 'disconnected', session: host.session, error: undefined })
  host.run()

  host.assign(full(5, [assigned('t1')]))

  expect([host.agent.status().session, host.underway()]).toEqual(['running', ['prepare t1']])
})

test.each<[string, Assignments]>([
  ['does not follow on the one before', change(4, 7, {})],
  ['comes before any full set of its session', change(5, 7, {})],
])('an incremental set that %s ends the session', (what, assignments) => {
  const host = new Host({ state: stateOf(5, {}) })
  host.run()
  if (what.startsWith('does')) host.assign(full(5, []))

  host.assign(assignments)

  expect(host.log.at(-1)).toBe('hangup')
  expect(host.agent.status().mark.index).toBe(5)
})

test('a repeated incremental set is applied once', () => {
  const host = new Host()
  host.run()
  host.assign(full(5, []))
  const twice = change(5, 6, { updates: [assigned('t1')] })

  host.assign(twice)
  host.assign(change(6, 7, { updates: [assigned('t1', 'shutdown')] }))
  host.assign(twice)

  expect(host.agent.status()).toMatchObject({ session: 'running', mark: { index: 7 } })
  expect(host.reported()).toEqual({ t1: 'preparing' })
})

test('the session ends if a heartbeat reply reveals a missed assignment set', () => {
  const host = new Host()
  host.run()
  host.assign(full(5, []))

  const ack = (index: number): void =>
    host.receive({
      kind: 'heartbeatAck',
      heartbeatAck: { sequence: 1, mark: { epoch: 0, index }, ready: true },
    })
  ack(5)
  const before = host.agent.status().session
  ack(6)

  expect([before, host.agent.status().session]).toEqual(['running', 'idle'])
})

test('a task that is missing in a full set, or is withdrawn, is removed with its container', () => {
  const host = new Host({
    state: stateOf(5, { t1: 'running', t2: 'running' }),
    containers: [live('t1'), live('t2')],
  })
  host.run()

  host.assign(full(6, [assigned('t2')]))
  const first = host.underway()
  host.done('stop t1')
  host.done('remove t1')
  host.assign(change(6, 7, { removedIds: ['t2'] }))

  expect([first, host.underway()]).toEqual([['stop t1'], ['stop t2']])
  expect(host.agent.status().tasks).toBe(1)
})

test('after a restart, running containers are adopted and exited ones reported, without changes', () => {
  const host = new Host({
    state: stateOf(9, { t1: 'running', t2: 'running', t3: 'ready', t4: 'running' }),
    containers: [live('t1'), container('t2', 'exited'), container('t3', 'created'), live('t9')],
  })

  host.run()
  host.wait(3_000)

  expect(host.underway()).toEqual([])
  expect(host.reported()).toEqual({ t1: 'running', t2: 'failed', t3: 'ready', t4: 'failed' })
})

test('orphaned containers are removed only after a full assignment set', () => {
  const host = new Host({ containers: [live('t8'), container('t9', 'exited')] })
  host.run()

  const before = host.underway()
  host.assign(full(1, [{ ...assigned('t8'), status: { ...emptyTaskStatus, state: 'running' } }]))

  expect([before, host.underway()]).toEqual([[], ['remove t9']])
  expect(host.reported()).toEqual({ t8: 'running' })
})

test('operations and reports wait until the changes that they depend on are on disk', () => {
  const host = new Host()
  host.isQuick = false
  host.run()
  host.assign(full(5, [assigned('t1')]))

  const beforeSet = host.underway()
  host.persisted()
  host.done('prepare t1')
  const beforeStart = host.underway()
  const intent = decodeAgentState(host.persists[0]?.state ?? new Uint8Array(0))
  host.persisted()
  host.done('start t1')
  const exit = { taskId: 't1', exitCode: 1, oomKilled: false, error: '', atMs: 0 }
  host.step({ kind: 'exited', exit })
  // Two disk writes are needed. The one already in progress records the task as "running", and the
  // next one records its exit.
  host.persisted()
  const beforeEnd = host.reported()['t1']
  host.persisted()

  expect([beforeSet, beforeStart, beforeEnd]).toEqual([[], [], 'running'])
  expect(intent.mark).toEqual({ epoch: 0, index: 5 })
  expect(intent.tasks[0]?.status?.state).toBe('starting')
  expect(host.reported()).toEqual({ t1: 'failed' })
})

test('a failed preparation is a warning only if the task is still wanted', () => {
  const warn = vi.spyOn(silentLog, 'warn')
  const host = new Host()
  host.run()
  host.assign(full(5, [assigned('t1'), assigned('t2')]))

  host.assign(change(5, 6, { removedIds: ['t1'] }))
  host.fails('prepare t1', true)
  host.fails('prepare t2', true)

  const warned = warn.mock.calls.map(([fields]) => fields['task'])
  warn.mockRestore()
  expect(warned).toEqual(['t2'])
})

test('operations wait until the set is on disk', () => {
  const host = new Host({ state: stateOf(5, { t1: 'running' }), containers: [live('t1')] })
  host.run()
  host.assign(full(6, [assigned('t1')]))

  host.isQuick = false
  host.assign(change(6, 9, { removedIds: ['t1'] }))
  host.assign(change(9, 12, { updates: [assigned('t2')] }))
  host.wait(3_000)
  const [waiting] = host.persists
  const before = host.underway()
  host.persisted()

  expect(host.agent.status().mark.index).toBe(12)
  expect(decodeAgentState(waiting?.state ?? new Uint8Array()).mark?.index).toBe(9)
  expect([before, host.underway()]).toEqual([[], ['stop t1']])
})

test('on a full disk a new task is rejected, and running ones continue', () => {
  const host = new Host({ state: stateOf(5, { t1: 'running' }), containers: [live('t1')] })
  host.run()
  host.isQuick = false
  host.assign(full(6, [assigned('t1'), assigned('t2')]))

  host.step({ kind: 'not-persisted', error: 'no space left' })

  expect(host.reported()).toMatchObject({ t2: 'rejected' })
  expect(host.underway()).toEqual([])
  host.persisted()
  host.persisted()
  expect(host.underway()).toEqual([])
  expect(host.agent.listRunning().map(({ id }) => id)).toEqual(['t1'])
})

test('on a full disk tasks are stopped and removed, which may free space', () => {
  const host = new Host({ state: stateOf(5, { t1: 'running' }), containers: [live('t1')] })
  host.run()
  host.assign(full(6, [assigned('t1')]))
  host.isQuick = false
  host.assign(change(6, 7, { removedIds: ['t1'] }))

  const waiting = host.underway()
  host.step({ kind: 'not-persisted', error: 'no space left' })
  const stopping = host.underway()
  host.done('stop t1')

  expect([waiting, stopping, host.underway()]).toEqual([[], ['stop t1'], ['remove t1']])
})

test('on a full disk, failed tasks are still reported so that the managers can replace them', () => {
  const host = new Host({ state: stateOf(5, { t1: 'running' }), containers: [live('t1')] })
  host.run()
  host.assign(full(6, [assigned('t1'), assigned('t2', 'ready')]))
  host.done('prepare t2')
  host.isQuick = false
  host.assign(change(6, 7, { updates: [assigned('t2')] }))
  const exit = { taskId: 't1', exitCode: 1, oomKilled: false, error: '', atMs: 0 }
  host.step({ kind: 'exited', exit })

  host.step({ kind: 'not-persisted', error: 'no space left' })

  expect(host.underway()).toEqual([])
  expect(host.reported()).toMatchObject({ t1: 'failed', t2: 'rejected' })
})

test('the start time of a task is saved, and nothing waits for this write', () => {
  const host = new Host()
  host.isQuick = false
  host.run()
  host.assign(full(5, [assigned('t1')]))
  host.persisted()
  host.done('prepare t1')
  host.persisted()
  host.done('start t1')
  const told = host.reported()['t1']

  const kept = decodeAgentState(host.persists[0]?.state ?? new Uint8Array(0))

  expect(told).toBe('running')
  expect(kept.tasks[0]?.status?.state).toBe('running')
})

test('there is one write at a time', () => {
  const host = new Host()
  host.isQuick = false
  host.run()

  host.assign(full(5, [assigned('t1')]))
  host.assign(change(5, 6, { updates: [assigned('t2')] }))

  expect(host.persists).toHaveLength(1)
  host.persisted()
  expect(host.persists).toHaveLength(1)
})

test('after a crash during a start the task fails and is never started again', () => {
  const host = new Host({
    state: stateOf(5, { t1: 'starting' }),
    containers: [container('t1', 'created')],
  })
  host.run()

  host.assign(full(5, [assigned('t1')]))
  const first = host.underway()
  host.done('stop t1')

  expect([first, host.underway()]).toEqual([['stop t1'], []])
  expect(host.reported()).toEqual({ t1: 'failed' })
})

test('an agent with an old copy of its state starts no task a second time', () => {
  const told = task({ ...assigned('t1'), status: { state: 'running' } })
  const host = new Host({ state: stateOf(5, { t1: 'preparing', t2: 'ready' }) })
  host.run()

  host.assign(full(9, [told, assigned('t2')]))

  expect(host.underway()).toEqual(['prepare t2'])
  expect(host.reported()).toEqual({ t1: 'failed', t2: 'preparing' })
})

test('an agent that lost its state does not echo the managers’ stale running status (seed 1001362)', () => {
  const told = task({ ...assigned('t1'), status: { state: 'running' } })
  const host = new Host({ containers: [container('t1', 'created')] })
  host.run()

  host.assign(full(9, [told]))
  const before = [host.underway(), host.reported()]
  host.done('stop t1')

  expect(before).toEqual([['stop t1'], {}])
  expect(host.reported()).toEqual({ t1: 'failed' })
})

test('an operation is repeated after a second if its error is retriable, else never', () => {
  const host = new Host()
  host.run()
  host.assign(full(5, [assigned('t1'), assigned('t2')]))

  host.fails('prepare t1', true)
  host.fails('prepare t2', false)
  host.wait(450)
  const early = host.underway()
  host.wait(600)

  expect([early, host.underway()]).toEqual([[], ['prepare t1']])
  expect(host.reported()).toEqual({ t1: 'preparing', t2: 'rejected' })
})

test('the progress of a pull is reported at each tenth', () => {
  const host = new Host()
  host.run()
  host.assign(full(5, [assigned('t1')]))
  const id = host.operations.get('prepare t1') ?? -1
  const told = (): readonly (string | undefined)[] =>
    host.sent.flatMap((body) =>
      body?.kind === 'statuses' ? body.statuses.updates.map(({ status }) => status?.message) : [],
    )

  for (const megabytes of [0, 61, 69, 70, 500]) {
    const progress = { bytes: megabytes * 1e6, totalBytes: 500e6 }
    host.step({ kind: 'pull-progress', id, progress })
  }
  host.done('prepare t1')
  host.step({ kind: 'pull-progress', id, progress: { bytes: 1, totalBytes: 2 } })

  expect(told().filter((message) => message?.endsWith('pulled'))).toEqual([
    'preparing: 0 % of 500 MB pulled',
    'preparing: 10 % of 500 MB pulled',
    'preparing: 100 % of 500 MB pulled',
  ])
})

test('shutdown cancels a task’s preparation', () => {
  const host = new Host()
  host.run()
  host.assign(full(5, [assigned('t1')]))

  host.assign(change(5, 6, { updates: [assigned('t1', 'shutdown')] }))
  const { length } = host.cancelled
  host.fails('prepare t1', false)

  expect(length).toBe(1)
  expect(host.reported()).toEqual({ t1: 'shutdown' })
})

test('sixteen images are pulled at once, and stops do not wait for them', () => {
  const ids = Array.from({ length: 20 }, (_, at) => `p${at}`)
  const host = new Host({ state: stateOf(4, { t1: 'running' }), containers: [live('t1')] })
  host.run()

  host.assign(full(5, [...ids.map((id) => assigned(id)), assigned('t1', 'shutdown')]))

  expect(host.underway().filter((operation) => operation.startsWith('prepare'))).toHaveLength(16)
  expect(host.underway()).toContain('stop t1')
})

test('statuses that the managers lack are reported again after the next full set', () => {
  const host = new Host({ state: stateOf(4, { t1: 'running' }), containers: [live('t1')] })
  host.run()
  host.assign(full(5, [{ ...assigned('t1'), status: { ...emptyTaskStatus, state: 'running' } }]))
  host.sent.length = 0

  host.step({ kind: 'disconnected', session: host.session, error: undefined })
  host.run()
  host.assign(full(2, [assigned('t1')], 1))

  expect(host.reported()).toEqual({ t1: 'running' })
})

test('a status from a clone of the host is corrected after the next full set (seed 80694)', () => {
  const host = new Host({ state: stateOf(4, { t1: 'running' }), containers: [live('t1')] })
  host.run()
  host.assign(full(5, [assigned('t1')]))
  const own = host.sent.flatMap((body) => (body?.kind === 'statuses' ? body.statuses.updates : []))
  const status = own[0]?.status ?? emptyTaskStatus
  const hostPorts = [{ ...emptyPortConfig, publishedPort: 47197 }]
  const returns = (told: TaskStatus): Readonly<Record<string, string>> => {
    host.receive({ kind: 'statusAck', statusAck: { sequence: 1 } })
    host.step({ kind: 'disconnected', session: host.session, error: undefined })
    host.run()
    host.sent.length = 0
    host.assign(full(5, [{ ...assigned('t1'), status: told }]))
    return host.reported()
  }

  expect(returns(status)).toEqual({})
  expect(returns({ ...status, hostPorts })).toEqual({ t1: 'running' })
})

test('manager lists and commands are forwarded, and the manager list is saved', () => {
  const host = new Host()
  host.run()
  host.log = []
  const managers = [{ nodeId: 'm2', addr: 'm2' }]

  host.isQuick = false
  host.receive({ kind: 'managers', managers: { managers } })
  host.receive({ kind: 'command', command: { body: undefined } })

  expect(host.log).toEqual(['managers-changed', 'command'])
  expect(decodeAgentState(host.persists[0]?.state ?? new Uint8Array(0)).managers).toEqual(managers)
})

test('a manager list received before the session starts is merged into the saved list', () => {
  const host = new Host({ state: stateOf(4, {}) })
  while (host.session === 0) host.wait(50)
  host.step({ kind: 'connected', session: host.session })
  host.log = []
  host.persists = []
  host.isQuick = false

  host.receive({ kind: 'managers', managers: { managers: [{ nodeId: 'm2', addr: 'm2' }] } })

  // The manager has not accepted the session, so its list of managers could be outdated. The agent
  // therefore adds this list to the saved one instead of replacing it.
  expect(host.log).toEqual([])
  const heard = decodeAgentState(host.persists[0]?.state ?? new Uint8Array(0))
  expect(heard.managers.map(({ addr }) => addr)).toEqual(['m2', 'm1'])
  host.persisted()
  host.receive({ kind: 'start', start: { heartbeatPeriodMs: 2_000 } })
  host.receive({
    kind: 'managers',
    managers: { managers: [{ nodeId: 'm2', addr: 'm2' }] },
  })
  const told = decodeAgentState(host.persists[0]?.state ?? new Uint8Array(0))
  expect(told.managers.map(({ addr }) => addr)).toEqual(['m2'])
  expect(told.formerManagers.map(({ addr }) => addr)).toEqual(['m1'])
})

test('a stopping agent reports its expected downtime and leaves its tasks alone', () => {
  const host = new Host({ state: stateOf(4, { t1: 'running' }), containers: [live('t1')] })
  host.run()
  host.assign(full(5, [assigned('t1', 'shutdown'), assigned('t2')]))
  const before = host.underway()
  const running = host.agent.listRunning().map((task) => task.id)

  host.step({ kind: 'stop', returnMs: 60_000 })
  host.assign(full(6, []))
  host.done('prepare t2')
  const after = host.underway()
  host.step({ kind: 'disconnected', session: host.session, error: undefined })
  host.wait(10_000)

  expect(host.sent.at(-1)).toEqual({ kind: 'goodbye', goodbye: { returnMs: 60_000 } })
  expect([before, after]).toEqual([['prepare t2', 'stop t1'], ['stop t1']])
  expect(running).toEqual(['t1'])
  expect(host.log.at(-1)).toBe('done')
})

test('a leaving agent says goodbye, and then stops and removes all its tasks', () => {
  const host = new Host({
    state: stateOf(4, { t1: 'running' }),
    containers: [live('t1'), live('t9')],
  })
  host.run()

  host.step({ kind: 'leave' })
  const before = host.underway()
  host.step({ kind: 'disconnected', session: host.session, error: undefined })
  const stopping = host.underway()
  for (const id of ['t1', 't9']) host.done(`stop ${id}`)
  for (const id of ['t1', 't9']) host.done(`remove ${id}`)

  expect(host.sent.at(-1)).toEqual({ kind: 'goodbye', goodbye: { returnMs: 0 } })
  expect([before, stopping]).toEqual([[], ['stop t1', 'stop t9']])
  expect(host.log.at(-1)).toBe('done')
})

test('after a crash during a leave no task is started a second time', () => {
  const host = new Host({ state: stateOf(5, { t1: 'running' }), containers: [live('t1')] })
  // The node leaves the cluster while no manager can be reached.
  host.step({ kind: 'leave' })
  host.done('stop t1')
  host.done('remove t1')

  const next = new Host(host.saved === undefined ? {} : { state: host.saved })
  next.run()
  next.assign(full(6, [assigned('t1')]))

  expect(next.underway()).toEqual([])
  expect(next.reported()).toEqual({ t1: 'shutdown' })
})

test('invalid state is refused', () => {
  expect(() => new Host({ state: new Uint8Array([255, 255, 255]) })).toThrow(SwarmError)
})

function live(taskId: string): Container {
  return container(taskId, 'running')
}

function checked(id: string, retries = 2, intervalMs = 1_000): Task {
  const healthcheck = { ...emptyHealthcheck, test: ['CMD', 'x'], intervalMs, retries }
  return { ...assigned(id), spec: task({ spec: { container: { healthcheck } } }).spec }
}

test('a new task is checked early, and an early failure does not count', () => {
  const host = new Host()
  host.run()
  host.assign(full(5, [checked('t1', 1, 10_000)]))
  host.done('prepare t1')
  host.done('start t1')
  for (const exitCode of [1, 0]) {
    host.wait(400)
    host.probed(exitCode)
  }

  expect(host.reported()).toEqual({ t1: 'running' })
})

function withStarted(): Host {
  const host = new Host()
  host.run()
  host.assign(full(5, [checked('t1')]))
  host.done('prepare t1')
  host.done('start t1')
  return host
}

test('a task with a health check is reported as running after its first success', () => {
  const host = withStarted()
  host.wait(900)
  expect(host.probes).toEqual([])
  host.wait(200)
  expect(host.probes).toHaveLength(1)
  expect(host.reported()).toEqual({ t1: 'starting' })

  host.probed(0)

  expect(host.reported()).toEqual({ t1: 'running' })
  host.wait(900)
  expect(host.probes).toHaveLength(1)
  host.wait(200)
  expect(host.probes).toHaveLength(2)
})

test('a task with consecutive failed health checks is stopped and reported as failed', () => {
  const host = withStarted()
  for (const exitCode of [0, 1, 1]) {
    host.wait(1_100)
    host.probed(exitCode)
  }

  expect(host.underway()).toEqual(['stop t1'])
  expect(host.reported()).toEqual({ t1: 'running' })
  host.done('stop t1')
  expect(host.reported()).toEqual({ t1: 'failed' })
  host.wait(5_000)
  expect(host.probes).toHaveLength(3)
})

test('an unhealthy task is stopped only after the decision is on disk', () => {
  const host = withStarted()
  host.isQuick = false
  for (const exitCode of [1, 1]) {
    host.wait(1_100)
    host.probed(exitCode)
  }

  expect(host.underway()).toEqual([])
  while (host.persists.length > 0) host.persisted()
  expect(host.underway()).toEqual(['stop t1'])
})

test('a failed start is stopped only after the failure is on disk, and stays failed after a crash', () => {
  const host = new Host()
  host.run()
  host.assign(full(5, [assigned('t1')]))
  host.done('prepare t1')
  host.isQuick = false
  host.fails('start t1', false)

  const before = host.underway()
  host.persisted()
  const after = host.underway()
  // The container exited normally after the stop request, but the agent crashed before it could
  // record the exit.
  const exit = { taskId: 't1', exitCode: 0, oomKilled: false, error: '', atMs: 5 }
  const ended = { ...container('t1', 'exited'), exit }
  const state = host.saved ?? new Uint8Array()
  const next = new Host({ state, containers: [ended] })
  next.run()

  expect([before, after]).toEqual([[], ['stop t1']])
  expect(next.reported()).toEqual({ t1: 'failed' })
})

test('a running health check is cancelled when its task is shut down', () => {
  const host = withStarted()
  host.wait(1_100)
  const [probe = -1] = host.probes

  host.assign(change(5, 6, { updates: [{ ...checked('t1'), desiredState: 'shutdown' }] }))

  expect(host.cancelled).toEqual([probe])
  expect(host.underway()).toEqual(['stop t1'])
  host.probed(1)
  host.done('stop t1')
  expect(host.reported()).toEqual({ t1: 'shutdown' })
})

test('after a restart an agent continues its health checks', () => {
  const first = withStarted()
  for (const exitCode of [0, 1]) {
    first.wait(1_100)
    first.probed(exitCode)
  }
  const second = new Host({
    state: first.saved ?? new Uint8Array(),
    containers: [{ ...container('t1', 'running'), containerId: 'c' }],
  })
  second.wait(3_000)
  expect(second.probes).toEqual([])

  second.run()
  second.assign(full(5, [checked('t1')]))
  second.wait(1_100)
  expect(second.probes).toHaveLength(1)
  expect(second.underway()).toEqual([])
  second.probed(1)

  expect(second.underway()).toEqual(['stop t1'])
})
