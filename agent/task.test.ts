/** Table-driven tests of the task state machine: its steps, states and status messages. */
import { expect, test } from 'vitest'
import { beginProbe, type HealthMonitor, schedule } from '../engine/runtime/health.ts'
import type { Container, Exit } from '../engine/runtime/runtime.ts'
import { SwarmError } from '../lib/errors.ts'
import { emptyKnownTask } from '../proto/gen/agent.ts'
import { emptyActivity, emptyTaskStatus, type Task } from '../proto/gen/objects.ts'
import { emptyHealthcheck, emptyResourceRequirements, emptyTaskSpec } from '../proto/gen/specs.ts'
import { emptyResources, type TaskState, TaskStateNumber } from '../proto/gen/types.ts'
import { task } from '../test/build.ts'
import {
  adopt,
  begin,
  cancel,
  fail,
  forget,
  isSteady,
  mustBeDurable,
  newRecord,
  observeExit,
  observeProbe,
  planStep,
  reassign,
  restore,
  shouldProbe,
  succeed,
  type TaskRecord,
  toKnown,
} from './task.ts'

const STARTED = { containerId: 'c1', pid: 7, hostPorts: [] }
const BROKEN = new SwarmError('internal', 'no such image')
const BUSY = new SwarmError('unavailable', 'registry is down', { retriable: true })

function container(state: Container['state'], exit?: Partial<Exit>): Container {
  return {
    taskId: 'task1',
    containerId: 'c1',
    state,
    pid: 7,
    exit: state === 'exited' ? anExit(exit) : undefined,
    hostPorts: [],
  }
}

function anExit(part: Partial<Exit> = {}): Exit {
  return { taskId: 'task1', exitCode: 0, oomKilled: false, error: '', atMs: 5, ...part }
}

/**
 * Returns a task record in the given state, with no operation (such as an image pull) in progress.
 */
function at(state: TaskState, desiredState: TaskState = 'running'): TaskRecord {
  const record = newRecord(task({ desiredState }), undefined, 1)
  const held = { none: 'none', made: 'created', up: 'running', over: 'exited' } as const
  const has = { preparing: 'made', ready: 'made', starting: 'made', running: 'up' }[state as string]
  return {
    ...record,
    status: { ...emptyTaskStatus, state, message: state },
    container: held[(has ?? 'none') as keyof typeof held],
  }
}

/**
 * Steps the task until it needs a runtime operation, such as starting the container, or has no more
 * steps. Returns the states that it went through.
 */
function walk(record: TaskRecord): {
  readonly record: TaskRecord
  readonly path: readonly string[]
  readonly operation: string | undefined
} {
  const path: string[] = []
  let current = record
  for (;;) {
    const step = planStep(current, 9)
    if (step?.kind !== 'become') {
      const operation = step?.kind === 'operate' ? step.operation : step?.kind
      return { record: current, path, operation }
    }
    current = step.record
    path.push(`${current.status.state}: ${current.status.message}`)
  }
}

const EVERY: readonly TaskState[] = Object.keys(TaskStateNumber) as TaskState[]
test.each(EVERY.flatMap((state) => EVERY.map((desired) => ({ state, desired }))))(
  'a $state task with desired state $desired is steady only if no step is pending',
  ({ state, desired }) => {
    const limited = task({ desiredState: desired, spec: { disconnect: { stopAfterMs: 9 } } })
    const record = at(state, desired)

    if (isSteady(record)) expect(planStep(record, Number.MAX_SAFE_INTEGER)).toBeUndefined()
    for (const busy of [
      begin(record, 1, 'stop'),
      forget(record),
      fail(begin(record, 1, 'start'), BROKEN, 2),
      { ...record, task: limited },
    ])
      expect(isSteady(busy)).toBe(false)
  },
)

test('a running task needs no steps, unless it has health checks', () => {
  const checked = task({
    spec: { container: { healthcheck: { ...emptyHealthcheck, test: ['CMD', 'true'] } } },
  })
  const started = (of: Task): TaskRecord =>
    succeed(begin(walk(newRecord(of, container('created'), 1)).record, 2, 'start'), STARTED, 3)

  expect(isSteady(at('running'))).toBe(true)
  expect(isSteady(started(task()))).toBe(true)
  expect(isSteady({ ...at('running'), watch: started(checked).watch })).toBe(false)
})

test('a task goes from accepted to complete with Swarm’s status messages', () => {
  const texts: string[] = []
  const note = (record: TaskRecord): TaskRecord => {
    texts.push(`${record.status.state}: ${record.status.message}`)
    return record
  }

  const accepted = note(newRecord(task(), undefined, 1))
  const preparing = walk(accepted)
  note(preparing.record)
  const prepared = note(succeed(begin(preparing.record, 1, 'prepare'), undefined, 2))
  const starting = walk(prepared)
  note(starting.record)
  const running = note(succeed(begin(starting.record, 2, 'start'), STARTED, 3))
  const idle = walk(running)
  const complete = note(observeExit(running, anExit(), 4))

  expect([preparing.operation, starting.operation, idle.operation]).toEqual([
    'prepare',
    'start',
    undefined,
  ])
  expect(texts).toEqual([
    'accepted: accepted',
    'preparing: preparing',
    'ready: prepared',
    'starting: starting',
    'running: started',
    'complete: finished',
  ])
  expect(complete.status.container).toMatchObject({ containerId: 'c1', pid: 7, exitCode: 0 })
})

test.each<[TaskState, TaskState, string, string | undefined]>([
  ['accepted', 'ready', 'preparing', 'prepare'],
  ['ready', 'ready', 'ready', undefined],
  ['ready', 'running', 'starting', 'start'],
  ['accepted', 'shutdown', 'shutdown', undefined],
  ['ready', 'remove', 'shutdown', undefined],
  ['starting', 'shutdown', 'starting', 'stop'],
  ['running', 'shutdown', 'running', 'stop'],
  ['running', 'remove', 'running', 'stop'],
  ['failed', 'running', 'failed', undefined],
  ['failed', 'shutdown', 'failed', undefined],
])(
  'a %s task with desired state %s becomes %s and needs %s',
  (state, desired, becomes, operation) => {
    const walked = walk(at(state, desired))

    expect([walked.record.status.state, walked.operation]).toEqual([becomes, operation])
  },
)

test.each<[string, Partial<Exit>, string, string, string]>([
  ['exit 0', {}, 'complete', 'finished', ''],
  ['exit 0 after a child ran out of memory', { oomKilled: true }, 'complete', 'finished', ''],
  ['exit 3', { exitCode: 3 }, 'failed', 'running', 'task: non-zero exit (3)'],
  [
    'out of memory',
    { exitCode: 137, oomKilled: true },
    'failed',
    'running',
    'task: non-zero exit (137): OOM killed',
  ],
  ['no exit code', { error: 'runtime lost' }, 'failed', 'running', 'task: runtime lost'],
])('a running task that ends with %s', (_, exit, state, message, error) => {
  const { status } = observeExit(at('running'), anExit(exit), 9)

  expect(status).toMatchObject({ state, message, error, timestampMs: 9 })
})

test('a container lost with its runtime is not counted as a program failure', () => {
  const exits = [anExit({ error: 'runtime lost' }), anExit({ exitCode: 1 })]

  const unseen = exits.map((exit) => observeExit(at('running'), exit, 9).status.unseen)

  expect(unseen).toEqual([true, false])
})

test('the error of a task that ran out of memory contains its limit', () => {
  const running = at('running')
  const limits = { ...emptyResources, memoryBytes: 16 * 1_048_576 }
  const resources = { ...emptyResourceRequirements, limits }
  const spec = { ...emptyTaskSpec, resources }
  const limited = { ...running, task: { ...running.task, spec } }

  const { status } = observeExit(limited, anExit({ exitCode: 137, oomKilled: true }), 9)

  expect(status.error).toBe('task: non-zero exit (137): OOM killed, limit 16 MiB')
})

test.each([
  [true, [6379], 30_000, 'failed'],
  [true, [6379], 29_000, 'complete'],
  [true, [], 30_000, 'complete'],
  [false, [6379], 30_000, 'complete'],
])(
  'with restartsServers %s, exit code 0 after listening on %j for %i ms is %s',
  (restartsServers, listeningPorts, atMs, state) => {
    const running = at('running')
    const { spec } = task({ spec: { restart: { condition: 'on-failure', restartsServers } } })
    const activity = { ...emptyActivity, listeningPorts }
    const status = { ...running.status, timestampMs: 0, activity }
    const record = { ...running, task: { ...running.task, spec }, status }

    expect(observeExit(record, anExit({ atMs }), atMs).status.state).toBe(state)
  },
)

test('a task that is stopped ends as shutdown, with its exit code', () => {
  const stopping = begin(walk(at('running', 'shutdown')).record, 1, 'stop')

  const ended = succeed(observeExit(stopping, anExit({ exitCode: 143 }), 8), undefined, 9)

  expect(ended.status).toMatchObject({ state: 'shutdown', message: 'shutdown', error: '' })
  expect(ended.status.container?.exitCode).toBe(143)
  expect(walk(ended).operation).toBeUndefined()
})

test('a failed prepare rejects the task, unless it may succeed later', () => {
  const preparing = begin(walk(at('accepted')).record, 1, 'prepare')

  const rejected = fail(preparing, BROKEN, 9)
  const waiting = fail(preparing, BUSY, 9)
  const stillWaiting = fail(begin(waiting, 2, 'prepare'), BUSY, 10)

  expect(rejected.status).toMatchObject({ state: 'rejected', error: 'no such image' })
  expect(waiting.status).toMatchObject({ state: 'preparing', error: 'registry is down' })
  expect([waiting.failures, stillWaiting.failures]).toEqual([1, 2])
  expect(stillWaiting.status).toBe(waiting.status)
  expect(walk(stillWaiting).operation).toBe('prepare')
})

test('a failed start is never repeated, even if retriable: the task is stopped and fails', () => {
  const starting = begin(at('starting'), 1, 'start')

  const failing = fail(starting, BUSY, 8)
  const stopping = walk(failing)
  const failed = succeed(begin(failing, 2, 'stop'), undefined, 9)

  expect([failing.status.state, stopping.operation]).toEqual(['starting', 'stop'])
  expect(failed.status).toMatchObject({
    state: 'failed',
    message: 'starting',
    error: 'registry is down',
  })
  expect(walk(failed).operation).toBeUndefined()
})

test('a container exit during startup is applied after the start call returns', () => {
  const starting = begin(at('starting'), 1, 'start')

  const ended = succeed(observeExit(starting, anExit({ exitCode: 1 }), 8), STARTED, 9)

  expect(ended.status).toMatchObject({ state: 'failed', error: 'task: non-zero exit (1)' })
  expect(ended.container).toBe('exited')
})

test('a failed stop or removal is repeated', () => {
  const stopping = fail(begin(walk(at('running', 'shutdown')).record, 1, 'stop'), BUSY, 9)
  const removing = fail(begin(forget(at('failed')), 1, 'remove'), BUSY, 9)

  expect(walk(stopping).operation).toBe('stop')
  expect([removing.failures, removing.isForgotten]).toEqual([1, true])
})

test('a task created by an update is rejected if preparation keeps failing for 30 seconds', () => {
  const ends = [true, false].map((madeByUpdate) => {
    const { record } = walk(newRecord({ ...at('accepted').task, madeByUpdate }, undefined, 1))
    const first = fail(begin(record, 1, 'prepare'), BUSY, 10)
    const second = fail(begin(first, 2, 'prepare'), BUSY, 30_009)
    const third = fail(begin(second, 3, 'prepare'), BUSY, 30_010)
    return [second, third].map(({ status }) => [status.state, status.error])
  })

  const waits = ['preparing', 'registry is down']
  expect(ends).toEqual([
    [waits, ['rejected', 'registry is down']],
    [waits, waits],
  ])
})

test('preparation of a forgotten task is cancelled once, and its leftovers are removed', () => {
  const preparing = forget(begin(walk(at('accepted')).record, 1, 'prepare'))

  const cancelled = cancel(preparing)
  const after = walk(fail(cancelled, BROKEN, 9))
  const removed = succeed(begin(after.record, 2, 'remove'), undefined, 9)

  expect([walk(preparing).operation, walk(cancelled).operation]).toEqual(['cancel', undefined])
  expect([after.record.status.state, after.operation]).toEqual(['shutdown', 'remove'])
  expect(walk(removed).operation).toBe('forget')
})

test('a forgotten task is stopped and removed', () => {
  const stopping = walk(forget(at('running')))
  const stopped = succeed(begin(stopping.record, 1, 'stop'), undefined, 9)
  const removed = succeed(begin(stopped, 2, 'remove'), undefined, 9)

  expect([stopping, walk(stopped), walk(removed)].map(({ operation }) => operation)).toEqual([
    'stop',
    'remove',
    'forget',
  ])
})

test.each<[TaskState, Container | undefined, TaskState, string, string | undefined]>([
  // In these cases, the daemon has restarted. The columns are:
  // - input: the task's state as saved by the agent, and the container found on the node
  // - expected result: the new state, the error and the next operation
  ['preparing', undefined, 'preparing', '', 'prepare'],
  ['preparing', container('created'), 'preparing', '', 'prepare'],
  ['ready', container('created'), 'starting', '', 'start'],
  ['ready', undefined, 'preparing', '', 'prepare'],
  ['starting', container('running'), 'running', '', undefined],
  ['starting', container('created'), 'starting', '', 'stop'],
  ['starting', undefined, 'failed', 'task: its container is gone', undefined],
  ['running', container('running'), 'running', '', undefined],
  ['running', container('exited'), 'complete', '', undefined],
  ['running', container('exited', { exitCode: 2 }), 'failed', 'task: non-zero exit (2)', undefined],
  ['running', undefined, 'failed', 'task: its container is gone', undefined],
  ['failed', container('exited'), 'failed', 'as it was', undefined],
  ['rejected', container('running'), 'rejected', 'as it was', 'stop'],
])('after a restart a task %s with %o is %s (%s) and needs %s', (state, found, ...expected) => {
  const error = expected[1] === 'as it was' ? 'as it was' : ''
  const status = { ...emptyTaskStatus, state, error }

  const record = adoptRestored({ ...emptyKnownTask, task: task(), status }, found)
  const walked = walk(record)

  expect([walked.record.status.state, walked.record.status.error, walked.operation]).toEqual(
    expected,
  )
})

test('an adopted task keeps its start time', () => {
  const status = { ...emptyTaskStatus, state: 'running' as const, timestampMs: 2 }

  const restored = adoptRestored({ ...emptyKnownTask, task: task(), status }, container('running'))
  const told = newRecord(
    task({ status: { state: 'running', timestampMs: 3 } }),
    container('running'),
    5,
  )

  expect([restored.status.timestampMs, told.status.timestampMs]).toEqual([2, 3])
  expect(restored.status.container).toMatchObject({ containerId: 'c1', pid: 7 })
})

test('an interrupted start fails after the container was stopped', () => {
  const status = { ...emptyTaskStatus, state: 'starting' as const }
  const record = adoptRestored({ ...emptyKnownTask, task: task(), status }, container('created'))

  const failed = succeed(begin(record, 1, 'stop'), undefined, 9)

  expect(failed.status).toMatchObject({
    state: 'failed',
    error: 'task: its start was interrupted',
    unseen: true,
  })
})

test.each<[string, Container | undefined, boolean]>([
  ['no container', undefined, true],
  ['one that went with its host', container('exited', { error: 'runtime lost' }), true],
  ['one that failed', container('exited', { exitCode: 1 }), false],
])(
  'after a restart, a task is flagged if its exit was not observed: %s',
  (_what, found, unseen) => {
    const status = { ...emptyTaskStatus, state: 'running' as const }

    const record = adoptRestored(
      { ...emptyKnownTask, task: task(), status, forgotten: false },
      found,
    )

    expect(record.status).toMatchObject({ state: 'failed', unseen })
  },
)

test.each<[TaskState, Container | undefined, TaskState, string | undefined]>([
  // In these cases, the agent has lost its saved state. The columns are:
  // - input: the task's state according to the managers, and the container found on the node
  // - expected result: the new state and the next operation
  ['assigned', undefined, 'preparing', 'prepare'],
  ['ready', undefined, 'preparing', 'prepare'],
  ['assigned', container('running'), 'running', undefined],
  ['assigned', container('exited', { exitCode: 1 }), 'failed', undefined],
  ['running', container('running'), 'running', undefined],
  ['starting', undefined, 'failed', undefined],
  ['running', undefined, 'failed', undefined],
  ['complete', undefined, 'complete', undefined],
  ['orphaned', container('running'), 'orphaned', 'stop'],
])(
  'an unknown task assigned in state %s with %o is %s and needs %s',
  (told, found, state, operation) => {
    const walked = walk(newRecord(task({ status: { state: told } }), found, 1))

    expect([walked.record.status.state, walked.operation]).toEqual([state, operation])
  },
)

test.each<[TaskState, TaskState, TaskState, string, string | undefined]>([
  // In these cases, the agent's saved state is out of date. The columns are:
  // - input: the task's state as saved by the agent, and its state according to the managers
  // - expected result: the new state, the error and the next operation
  ['preparing', 'ready', 'preparing', '', 'prepare'],
  ['ready', 'ready', 'starting', '', 'start'],
  ['accepted', 'running', 'failed', 'task: its container is gone', undefined],
  ['preparing', 'starting', 'preparing', '', 'stop'],
  ['ready', 'starting', 'ready', '', 'stop'],
  ['ready', 'running', 'ready', '', 'stop'],
  ['starting', 'running', 'starting', '', 'start'],
  ['ready', 'failed', 'failed', '', undefined],
  ['complete', 'running', 'complete', '', undefined],
])(
  'a task saved as %s that managers report as %s is %s (%s) and needs %s',
  (known, told, ...expected) => {
    const assigned = task({ desiredState: 'running', status: { state: told } })
    const walked = walk(reassign(at(known), assigned, 9))

    expect([walked.record.status.state, walked.record.status.error, walked.operation]).toEqual(
      expected,
    )
  },
)

test('a task whose start is missing from the agent’s state is stopped and then fails', () => {
  const told = task({ status: { state: 'running' } })
  const known = at('ready')
  const preparing = begin(at('preparing'), 1, 'prepare')

  const stopped = succeed(begin(reassign(known, told, 8), 1, 'stop'), undefined, 9)
  const prepared = walk(succeed(reassign(preparing, told, 8), undefined, 9))
  const notPrepared = walk(fail(reassign(preparing, told, 8), BUSY, 9))

  expect(stopped.status).toMatchObject({
    state: 'failed',
    error: 'task: its start was interrupted',
  })
  expect(walk(stopped).operation).toBeUndefined()
  expect([prepared.operation, notPrepared.operation]).toEqual(['stop', 'stop'])
})

test('a task that the managers marked as ended is stopped, and keeps that status', () => {
  const given = reassign(at('running'), task({ status: { state: 'rejected', error: 'moved' } }), 8)

  const stopped = succeed(begin(given, 1, 'stop'), undefined, 9)

  expect(walk(given).operation).toBe('stop')
  expect(stopped.status).toMatchObject({ state: 'rejected', error: 'moved' })
})

test('a task that is orphaned while it starts is stopped', () => {
  const starting = begin(at('starting'), 1, 'start')
  const given = reassign(starting, task({ status: { state: 'orphaned' } }), 8)

  const started = succeed(given, STARTED, 9)

  expect([started.status.state, walk(started).operation]).toEqual(['orphaned', 'stop'])
})

test('reassigning a forgotten task restores it, and a changed desired state resets its failure count', () => {
  const failing = { ...at('preparing'), failures: 3 }

  expect(reassign(forget(failing), failing.task, 8).isForgotten).toBe(false)
  expect(reassign(failing, failing.task, 8).failures).toBe(3)
  expect(reassign(failing, task({ desiredState: 'shutdown' }), 8).failures).toBe(0)
})

test.each<[TaskState, TaskState, boolean]>([
  ['accepted', 'preparing', false],
  ['preparing', 'ready', false],
  ['ready', 'starting', true],
  ['starting', 'running', false],
  ['running', 'failed', true],
  ['preparing', 'rejected', true],
])('the step from %s to %s must be durable: %s', (from, to, expected) => {
  const before = at(from)
  const after = { ...before, status: { ...before.status, state: to } }

  expect(mustBeDurable(before, after)).toBe(expected)
  expect(mustBeDurable(before, forget(before))).toBe(true)
  expect(mustBeDurable(before, reassign(before, task(), 9))).toBe(true)
})

function adoptRestored(
  known: Parameters<typeof restore>[0],
  found: Container | undefined,
): TaskRecord {
  return adopt(restore(known), found, 5)
}

/** Returns a task that has a health check and a started container. */
function started(retries = 2): TaskRecord {
  const healthcheck = { ...emptyHealthcheck, test: ['CMD', 'x'], retries }
  const record = newRecord(task({ spec: { container: { healthcheck } } }), undefined, 1)
  const ready = succeed(begin(walk(record).record, 1, 'prepare'), undefined, 2)
  return succeed(begin(walk(ready).record, 2, 'start'), STARTED, 3)
}

/** Runs one health check that exits with the given code. */
function checked(record: TaskRecord, exitCode: number): TaskRecord {
  const probed = { ...record, watch: beginProbe(schedule(watchOf(record), 3, NOW), 7, NOW) }
  return observeProbe(probed, { kind: 'exited', exitCode, output: 'said' }, NOW)
}

const NOW = { nowMs: 10, wallMs: 10 }

function watchOf({ watch }: TaskRecord): HealthMonitor {
  if (watch === undefined) throw new Error('it is watched')
  return watch
}

/**
 * Simulates a daemon restart. The task's record is saved and restored, and the agent then finds the
 * container in the given `state`.
 */
function found(record: TaskRecord, state: Container['state'], exit?: Partial<Exit>): TaskRecord {
  return adopt(restore(toKnown(record)), container(state, exit), 20)
}

const UNHEALTHY = 'dockerexec: unhealthy container: said'

test('a task with a health check is starting until its first success', () => {
  const record = started()
  const up = checked(record, 0)

  expect(record.status).toMatchObject({ state: 'starting', timestampMs: 3 })
  expect(record.status.container).toMatchObject({ containerId: 'c1', pid: 7 })
  expect(walk(record).operation).toBeUndefined()
  expect(up.status).toMatchObject({ state: 'running', message: 'started', timestampMs: 10 })
  expect(up.status.health).toMatchObject({ state: 'healthy' })
})

test('the image’s health check is used if the spec has none, unless the spec contains NONE', () => {
  const imageCheck = { ...emptyHealthcheck, test: ['CMD', 'y'] }
  const start = (test: readonly string[]): TaskRecord => {
    const healthcheck = { ...emptyHealthcheck, test }
    const record = newRecord(task({ spec: { container: { healthcheck } } }), undefined, 1)
    const starting = { ...record, status: { ...record.status, state: 'starting' as const } }
    return succeed(begin(starting, 1, 'start'), { ...STARTED, imageCheck }, 3)
  }

  expect(start([]).watch?.check.test).toEqual(['CMD', 'y'])
  expect(start([]).status.state).toBe('starting')
  expect(start(['NONE']).watch).toBeUndefined()
  expect(start(['NONE']).status.state).toBe('running')
})

test.each<[string, readonly number[], Partial<Exit>, string]>([
  ['never healthy', [1, 1], { exitCode: 143 }, `task: non-zero exit (143): ${UNHEALTHY}`],
  ['healthy once', [0, 1, 1], { exitCode: 137 }, `task: non-zero exit (137): ${UNHEALTHY}`],
  ['that ends well when told to', [0, 1, 1], { exitCode: 0 }, UNHEALTHY],
])('an unhealthy container, %s, is stopped and its task failed', (_name, codes, exit, error) => {
  const ill = codes.reduce(checked, started())
  const stopped = succeed(
    begin(observeExit(begin(ill, 3, 'stop'), anExit(exit), 11), 3, 'stop'),
    undefined,
    12,
  )

  expect(walk(ill).operation).toBe('stop')
  expect(mustBeDurable(started(), ill)).toBe(true)
  expect(stopped.status).toMatchObject({ state: 'failed', error, container: exit })
  expect(walk(stopped).operation).toBeUndefined()
})

test('the error of an unhealthy container has the end of its last check’s output, in one line', () => {
  const output = `${'x'.repeat(600)}\nconnection refused\n`
  const checkedOnce = checked(started(), 1)
  const probed = { ...checkedOnce, watch: beginProbe(watchOf(checkedOnce), 7, NOW) }
  const ill = observeProbe(probed, { kind: 'exited', exitCode: 1, output }, NOW)
  const stopped = observeExit(ill, anExit({ exitCode: 0 }), 11)

  expect(stopped.status.error).toMatch(/^dockerexec: unhealthy container: …x+ connection refused$/)
  expect(stopped.status.error.length).toBeLessThan(250)
})

test('a container that ends before it is healthy ends like any other', () => {
  expect(observeExit(started(), anExit(), 9).status).toMatchObject({ state: 'complete', error: '' })
  expect(observeExit(started(), anExit({ exitCode: 3 }), 9).status).toMatchObject({
    state: 'failed',
    error: 'task: non-zero exit (3)',
  })
})

test('a restarted agent keeps the saved health status', () => {
  const running = checked(started(3), 0)
  const once = checked(running, 1)
  const waiting = checked(started(3), 1)

  expect(found(running, 'running').status).toEqual(running.status)
  expect(found(once, 'running').watch?.health).toMatchObject({ state: 'healthy', failingStreak: 1 })
  expect(found(waiting, 'running').status).toEqual(waiting.status)
  expect(checked(checked(found(waiting, 'running'), 1), 1).ending?.state).toBe('failed')
  expect(checked(found(waiting, 'running'), 0).status.state).toBe('running')
})

test('a restarted agent stops an unhealthy container, or reports why it was stopped', () => {
  const ill = checked(checked(started(), 1), 1)

  expect(walk(found(ill, 'running')).operation).toBe('stop')
  expect(found(ill, 'exited', { exitCode: 0 }).status).toMatchObject({
    state: 'failed',
    error: UNHEALTHY,
  })
})

test.each<[string, TaskRecord, string]>([
  ['a failed start', fail(begin(at('starting'), 1, 'start'), BROKEN, 5), 'no such image'],
  [
    'an interrupted start',
    adopt(at('starting'), container('created'), 5),
    'task: its start was interrupted',
  ],
  [
    'a start that only managers know of',
    newRecord(task({ status: { state: 'running' } }), container('created'), 5),
    'task: its start was interrupted',
  ],
])(
  'a restarted agent finishes stopping the task after %s (seed 80974)',
  (_name, failing, error) => {
    const running = found(failing, 'running')
    const created = found(failing, 'created')
    const gone = adopt(restore(toKnown(failing)), undefined, 20)
    const failed = { state: 'failed', error }

    expect(mustBeDurable({ ...failing, ending: undefined }, failing)).toBe(true)
    expect(walk(running)).toMatchObject({ path: [], operation: 'stop' })
    expect(walk(created)).toMatchObject({ path: [], operation: 'stop' })
    expect(succeed(begin(created, 3, 'stop'), undefined, 21).status).toMatchObject(failed)
    expect(observeExit(running, anExit(), 21).status).toMatchObject(failed)
    expect(found(failing, 'exited', { exitCode: 0 }).status).toMatchObject(failed)
    expect(gone.status).toMatchObject(failed)
  },
)

test('a restarted agent stops an orphaned task only if its container is still running', () => {
  const failing = fail(begin(at('starting'), 1, 'start'), BROKEN, 5)
  const given = reassign(failing, task({ status: { state: 'orphaned' } }), 6)

  expect(walk(found(given, 'exited')).operation).toBeUndefined()
  expect(walk(found(given, 'running')).operation).toBe('stop')
})

test('an agent without its state considers a running task healthy', () => {
  const healthcheck = { ...emptyHealthcheck, test: ['CMD', 'x'] }
  const told = (state: TaskState): TaskRecord => {
    const assigned = task({ spec: { container: { healthcheck } }, status: { state } })
    return newRecord(assigned, container('running'), 5)
  }

  expect(told('running').status.state).toBe('running')
  expect(told('running').watch?.health.state).toBe('healthy')
  expect(told('starting').status.state).toBe('starting')
  expect(told('assigned').status.state).toBe('starting')
})

test('the health of an ending task is not checked', () => {
  const up = checked(started(), 0)

  expect(shouldProbe(up)).toBe(true)
  expect(shouldProbe(forget(up))).toBe(false)
  expect(shouldProbe(reassign(up, { ...up.task, desiredState: 'shutdown' }, 9))).toBe(false)
  expect(shouldProbe(begin(up, 4, 'stop'))).toBe(false)
  expect(shouldProbe(observeExit(up, anExit(), 9))).toBe(false)
  expect(shouldProbe(at('running'))).toBe(false)
})
