/** Tests log subscriptions on the manager that received the client's request. */
import { expect, test } from 'vitest'
import type { NodeState, TaskState } from '../../proto/gen/types.ts'
import { applyTo, node, service, storeWith, task } from '../../test/build.ts'
import type { Change } from '../store/change.ts'
import type { Store } from '../store/store.ts'
import { Logs, type LogsOutput, subscriptionOf } from './logs.ts'

const REQUEST = { follow: false, stdout: true, stderr: true, tail: -1, sinceMs: 0, untilMs: 0 }
const OF_WEB = { serviceIds: ['web'], nodeIds: [], taskIds: [] }

function world(): Store {
  return storeWith({
    services: [service({ id: 'web' })],
    nodes: [node({ id: 'n1' }), node({ id: 'n2' }), node({ id: 'n3', status: { state: 'down' } })],
    tasks: [
      task({ id: 't1', serviceId: 'web', nodeId: 'n1', status: { state: 'running' } }),
      task({ id: 't2', serviceId: 'web', nodeId: 'n2', status: { state: 'failed' } }),
      task({ id: 't3', serviceId: 'db', nodeId: 'n2', status: { state: 'running' } }),
    ],
  })
}

function logsOf(store: Store): Logs {
  let asks = 0
  const newId = (): string => String(++asks)
  return new Logs({ view: store.view(), addr: () => 'm1:2377', nowMs: 0, newId, findReadMs })

  function findReadMs(_id: string, taskId: string): number {
    return taskId === 't1' ? 77 : 0
  }
}

function take(logs: Logs): readonly LogsOutput[] {
  const outputs = logs.ready() ?? []
  if (outputs.length > 0) logs.advance(outputs)
  return outputs
}

/**
 * Shortens each log request in `outputs` to its node ID, request ID and task IDs. Other elements
 * stay unchanged.
 */
function asked(outputs: readonly LogsOutput[]): readonly unknown[] {
  return outputs.map((output) =>
    output.kind === 'command' && output.command.body?.kind === 'logs'
      ? [output.nodeId, output.ask, output.command.body.logs.taskIds]
      : output,
  )
}

test('a subscription asks each node for its tasks, and ends when all have ended', () => {
  const logs = logsOf(world())

  logs.step({ kind: 'subscribe', id: 's', selector: OF_WEB, request: REQUEST })
  const first = take(logs)
  logs.step({ kind: 'started', ask: 's/1' })
  logs.step({ kind: 'task-ended', ask: 's/1', taskId: 't1', error: '' })
  logs.step({ kind: 'task-ended', ask: 's/2', taskId: 't2', error: '' })

  expect(asked(first)).toEqual([
    ['n1', 's/1', ['t1']],
    ['n2', 's/2', ['t2']],
  ])
  expect(take(logs)).toEqual([
    { kind: 'closed', ask: 's/1' },
    { kind: 'closed', ask: 's/2' },
    { kind: 'end', id: 's', warning: '' },
  ])
  expect(subscriptionOf('s/12')).toBe('s')
})

test('a subscription reports why lines are missing', () => {
  const store = world()
  applyTo(store, [
    { kind: 'create', table: 'tasks', object: task({ id: 't4', serviceId: 'web' }) },
    {
      kind: 'create',
      table: 'tasks',
      object: task({ id: 't5', serviceId: 'web', nodeId: 'n3', status: { state: 'running' } }),
    },
  ])
  const logs = logsOf(store)

  logs.step({ kind: 'subscribe', id: 's', selector: OF_WEB, request: REQUEST })
  take(logs)
  logs.step({ kind: 'stream-ended', ask: 's/1' })
  logs.tick(10_000)

  expect(take(logs)).toEqual([
    { kind: 'closed', ask: 's/1' },
    { kind: 'closed', ask: 's/2' },
    {
      kind: 'end',
      id: 's',
      warning:
        'task t4 has not been scheduled, node n3 is not available, node n1 disconnected unexpectedly, node n2 is not available',
    },
  ])
})

const FOLLOW = { ...REQUEST, follow: true, tail: 5 }

function change(store: Store, logs: Logs, ...changes: readonly Change[]): void {
  applyTo(store, changes)
  logs.step({ kind: 'applied', view: store.view(), changes })
}

function extents(outputs: readonly LogsOutput[]): readonly unknown[] {
  return outputs.flatMap((output) => {
    if (output.kind !== 'command' || output.command.body?.kind !== 'logs') return []
    const { taskIds, tail, sinceMs } = output.command.body.logs
    return [{ nodeId: output.nodeId, taskIds, tail, sinceMs }]
  })
}

test('a subscription that follows the logs requests all lines of new tasks once they have started', () => {
  const store = world()
  const logs = logsOf(store)
  logs.step({ kind: 'subscribe', id: 's', selector: OF_WEB, request: FOLLOW })
  logs.step({ kind: 'task-ended', ask: 's/2', taskId: 't2', error: '' })
  take(logs)
  const at = (state: TaskState, nodeId = 'n1') =>
    task({ id: 't6', serviceId: 'web', nodeId, status: { state } })

  change(store, logs, { kind: 'create', table: 'tasks', object: at('new', '') })
  for (const state of ['assigned', 'preparing', 'starting'] as const)
    change(store, logs, { kind: 'update', table: 'tasks', object: at(state) })
  const early = take(logs)
  change(store, logs, { kind: 'update', table: 'tasks', object: at('running') })
  const later = take(logs)
  // The node has two open log streams, `s/1` and `s/3`. End the first one, so that only the second
  // is still open when the subscription is canceled.
  logs.step({ kind: 'task-ended', ask: 's/1', taskId: 't1', error: '' })
  logs.step({ kind: 'cancel', id: 's' })

  expect(early).toEqual([])
  expect(extents(later)).toEqual([{ nodeId: 'n1', taskIds: ['t6'], tail: -1, sinceMs: 0 }])
  expect(take(logs)).toEqual([
    { kind: 'closed', ask: 's/1' },
    {
      kind: 'command',
      ask: 's/3',
      nodeId: 'n1',
      command: { body: { kind: 'logCancel', logCancel: { id: 's/3' } } },
    },
  ])
})

test('a followed task’s logs resume from the last line when its node returns', () => {
  const store = world()
  const logs = logsOf(store)
  const selector = { serviceIds: [], nodeIds: [], taskIds: ['t1'] }
  const nodeIs = (state: NodeState) =>
    change(store, logs, {
      kind: 'update',
      table: 'nodes',
      object: node({ id: 'n1', status: { state } }),
    })
  logs.step({ kind: 'subscribe', id: 's', selector, request: FOLLOW })
  logs.step({ kind: 'started', ask: 's/1' })
  take(logs)

  logs.step({ kind: 'stream-ended', ask: 's/1' })
  nodeIs('disconnected')
  logs.tick(2_000)
  const away = take(logs)
  nodeIs('ready')
  logs.tick(4_000)
  const back = take(logs)
  // Simulates a log request that never reaches the agent, so this attempt returns no lines.
  logs.step({ kind: 'command-failed', ask: 's/2' })
  logs.tick(6_000)
  const again = take(logs)
  logs.step({ kind: 'task-ended', ask: 's/3', taskId: 't1', error: '' })

  expect(away).toEqual([{ kind: 'closed', ask: 's/1' }])
  expect(extents(back)).toEqual([{ nodeId: 'n1', taskIds: ['t1'], tail: -1, sinceMs: 77 }])
  expect(extents(again)).toEqual(extents(back))
  expect(take(logs)).toEqual([
    { kind: 'closed', ask: 's/3' },
    { kind: 'end', id: 's', warning: '' },
  ])
})

test('a followed task on a node that remains down ends with the reason', () => {
  const store = world()
  const logs = logsOf(store)
  const down = node({ id: 'n1', status: { state: 'down' } })
  change(store, logs, { kind: 'update', table: 'nodes', object: down })
  const selector = { serviceIds: [], nodeIds: [], taskIds: ['t1'] }

  logs.step({ kind: 'subscribe', id: 's', selector, request: FOLLOW })
  logs.tick(1_000)

  expect(take(logs)).toEqual([{ kind: 'end', id: 's', warning: 'node n1 is not available' }])
})

test('a followed service ends when it was removed and all its lines have arrived', () => {
  const store = world()
  const logs = logsOf(store)
  logs.step({ kind: 'subscribe', id: 's', selector: OF_WEB, request: FOLLOW })
  logs.step({ kind: 'task-ended', ask: 's/2', taskId: 't2', error: '' })
  take(logs)

  change(store, logs, { kind: 'remove', table: 'services', id: 'web' })
  const early = take(logs)
  const error = 'a container was removed before its log was read to the end'
  logs.step({ kind: 'task-ended', ask: 's/1', taskId: 't1', error })

  expect(early).toEqual([])
  expect(take(logs)).toEqual([
    { kind: 'closed', ask: 's/1' },
    { kind: 'end', id: 's', warning: `node n1: ${error}` },
  ])
})

test('tasks that were removed before their request are named', () => {
  const logs = logsOf(world())
  const selector = { serviceIds: [], nodeIds: [], taskIds: ['gone'] }

  logs.step({ kind: 'subscribe', id: 's', selector, request: REQUEST })

  expect(take(logs)).toEqual([{ kind: 'end', id: 's', warning: 'task gone has been removed' }])
})

test('a subscription without tasks ends immediately', () => {
  const logs = logsOf(world())
  const selector = { serviceIds: ['none'], nodeIds: [], taskIds: [] }

  logs.step({ kind: 'subscribe', id: 's', selector, request: REQUEST })

  expect(take(logs)).toEqual([{ kind: 'end', id: 's', warning: '' }])
})

test('readers beyond the limit are refused', () => {
  const logs = logsOf(world())
  const request = { ...REQUEST, follow: true }
  for (let at = 0; at < 5_000; at++)
    logs.step({ kind: 'subscribe', id: `s${at}`, selector: OF_WEB, request })
  take(logs)

  logs.step({ kind: 'subscribe', id: 'more', selector: OF_WEB, request })

  expect(take(logs)).toMatchObject([
    { kind: 'end', id: 'more', warning: expect.stringContaining('5000') },
  ])
})

test('a search does not miss the tasks of a node that was removed', () => {
  const store = world()
  applyTo(
    store,
    ['n1', 'n2'].map((id): Change => ({ kind: 'remove', table: 'nodes', id })),
  )
  const logs = logsOf(store)

  logs.step({ kind: 'subscribe', id: 's', selector: OF_WEB, request: { ...REQUEST, grep: 'x' } })

  expect(take(logs)).toEqual([{ kind: 'end', id: 's', warning: '' }])
})
