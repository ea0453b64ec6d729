/**
 * Tests the enforcer, which stops tasks that are no longer allowed to run on their node after a
 * change to the node.
 */
import { expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import {
  emptyUpdateStatus,
  type Node,
  type Task,
  type UpdateStatus,
} from '../../proto/gen/objects.ts'
import { emptyTaskSpec, type RestartPolicy, type ServiceSpec } from '../../proto/gen/specs.ts'
import { node, type Part, service, task } from '../../test/build.ts'
import { Orchestration } from '../../test/orchestration.ts'

const GIB = 2 ** 30
const zoned = (zone: string): Part<Node> => ({
  spec: { annotations: { labels: new Map([['zone', zone]]) } },
})
const placed = ['node.labels.zone==a']

/**
 * Returns a cluster where the service `web` has two tasks on node n1 in zone a. They started at
 * cluster times 10 ms and 20 ms.
 */
function running(
  memoryBytes = 0,
  part: Part<ServiceSpec> = {},
  condition: RestartPolicy['condition'] = 'any',
  stopAfterMs = 0,
): Orchestration {
  const spec = {
    disconnect: { stopAfterMs },
    placement: { constraints: placed },
    restart: { condition },
    resources: { reservations: { memoryBytes } },
  }
  const web = service({
    id: 'web',
    spec: { task: spec, mode: { kind: 'replicated', replicated: { replicas: 2 } }, ...part },
  })
  const on = (slot: number, runningClusterMs: number): Task =>
    task({
      id: `t${slot}`,
      serviceId: 'web',
      slot,
      nodeId: 'n1',
      ...(web.spec?.task && { spec: web.spec.task }),
      status: { state: 'running' },
      runningClusterMs,
    })
  const world = new Orchestration({
    nodes: [node({ id: 'n1', ...zoned('a') }), node({ id: 'n2', ...zoned('a') })],
    services: [web],
    tasks: [on(1, 20), on(2, 10)],
  })
  world.settle()
  return world
}

/** Node n1 after its memory has shrunk to 1 GiB. A task that reserves 3 GiB no longer fits. */
const SHRUNK = node({
  id: 'n1',
  ...zoned('a'),
  description: { resources: { memoryBytes: GIB } },
})

const stateOf = (world: Orchestration, id: string) => world.getTask(id).status

test('a job task whose node no longer meets the constraints is rejected and replaced elsewhere', () => {
  const mode: ServiceSpec['mode'] = {
    kind: 'replicatedJob',
    replicatedJob: { maxConcurrent: 1, totalCompletions: 1 },
  }
  const world = new Orchestration({
    nodes: [node({ id: 'n1', ...zoned('a') }), node({ id: 'n2', ...zoned('b') })],
    services: [
      service({
        id: 'job',
        jobStatus: { iteration: 1 },
        spec: { mode, task: { placement: { constraints: placed } } },
      }),
    ],
  })
  world.settle()
  const [old] = world.wantedOf('job')
  world.report(old?.id ?? '', 'running')

  world.setNode(node({ id: 'n2', ...zoned('a') }))
  world.setNode(node({ id: 'n1', ...zoned('b') }))

  expect(stateOf(world, old?.id ?? '')).toMatchObject({
    state: 'rejected',
    message: 'task rejected by constraint enforcer',
    error: 'assigned node no longer meets constraints',
  })
  expect(world.wantedOf('job').map(({ nodeId }) => nodeId)).toEqual(['n2'])
})

test.each<[string, Part<Node>]>([
  ['paused', { spec: { availability: 'pause', annotations: { labels: new Map() } } }],
  ['never registered', { description: undefined, spec: { annotations: { labels: new Map() } } }],
])('tasks on a node that is %s are left alone', (_what, part) => {
  const world = running()

  world.setNode(node({ id: 'n1', ...part }))

  expect(stateOf(world, 't1')?.state).toBe('running')
})

test('tasks that no longer fit are rejected, and the longest-running one stays', () => {
  const world = running(3 * GIB)

  world.setNode(
    node({ id: 'n1', ...zoned('a'), description: { resources: { memoryBytes: 4 * GIB } } }),
  )

  expect(stateOf(world, 't2')?.state).toBe('running')
  expect(stateOf(world, 't1')?.state).toBe('rejected')
})

test('a rejected task is replaced after the restart delay, and this is no restart attempt', () => {
  const restart = { maxAttempts: 1, delayMs: 5_000 }
  const task = { restart, resources: { reservations: { memoryBytes: 3 * GIB } } }
  const world = new Orchestration({
    nodes: [node({ id: 'n1' }), node({ id: 'n2' })],
    services: [service({ id: 'web', spec: { task } })],
  })
  world.settle()
  const runWanted = (): Task => {
    world.advance(60_000)
    const wanted = defined(world.wantedOf('web')[0], 'the slot has a task')
    world.report(wanted.id, 'running')
    return wanted
  }
  const rejectWanted = (): void => {
    const { id, nodeId } = runWanted()
    world.setNode(node({ id: nodeId, description: { resources: { memoryBytes: GIB } } }))
    world.setNode(node({ id: nodeId }))
    expect(stateOf(world, id)?.state).toBe('rejected')
    expect(world.wantedOf('web').filter((each) => each.id !== id && isStarted(each))).toEqual([])
  }
  const isStarted = ({ desiredState }: Task): boolean => desiredState === 'running'

  rejectWanted()
  world.report(runWanted().id, 'failed')
  rejectWanted()
  world.report(runWanted().id, 'failed')
  world.advance(60_000)

  expect(world.wantedOf('web')).toEqual([])
})

test('a changed constraint rejects nothing: the update replaces tasks slot by slot', () => {
  const world = running()
  const { spec } = world.getService('web')
  if (spec?.task?.placement === undefined) throw new Error('web has a placement')

  world.setSpec('web', {
    ...spec,
    task: { ...spec.task, placement: { ...spec.task.placement, constraints: ['node.id==n2'] } },
  })
  world.changeLeader()
  world.settle()

  const [, made] = world.wantedOf('web')
  expect([made?.slot, made?.nodeId]).toEqual([1, 'n2'])
  world.report(made?.id ?? '', 'running')
  expect(stateOf(world, 't1')?.state).toBe('running')
  expect(world.getTask('t1').desiredState).toBe('shutdown')
  expect(world.getTask('t2').desiredState).toBe('running')
})

test.each(['any', 'none'] as const)(
  'evictions stay within the disruption budget, with restart condition %s',
  (condition) => {
    // Tasks t1 and t2 must both leave the shrunken node, but `maxUnavailable` is 1. One task is
    // evicted now, and the other once the replacement runs. Even the restart condition `none` must
    // not prevent that replacement.
    const world = running(3 * GIB, { disruptionBudget: { maxUnavailable: 1 } }, condition)

    world.setNode(SHRUNK)

    const states = () => ['t1', 't2'].map((id) => stateOf(world, id)?.state)
    expect(states()).toEqual(['running', 'rejected'])
    world.advance(5_000)
    const [, made] = world.wantedOf('web')
    world.report(made?.id ?? '', 'running')
    expect(states()).toEqual(['rejected', 'rejected'])
  },
)

test.each(['any', 'none'] as const)(
  'evictions of fenced tasks stay within the budget (restart condition %s), and each successor waits',
  (condition) => {
    // Both tasks must leave the shrunken node, but `maxUnavailable` is 1. One task, t2, stops now.
    // Task t1 runs until t2's replacement is running. Even the restart condition `none` must not
    // prevent that replacement.
    const world = running(3 * GIB, { disruptionBudget: { maxUnavailable: 1 } }, condition, 12_000)

    world.setNode(SHRUNK)

    const desired = () => ['t1', 't2'].map((id) => world.getTask(id).desiredState)
    expect(desired()).toEqual(['running', 'shutdown'])
    const [, made] = world.wantedOf('web')
    expect(made).toMatchObject({ slot: 2, nodeId: 'n2', desiredState: 'ready' })
    world.report('t2', 'shutdown')
    world.report(made?.id ?? '', 'running')
    expect(desired()).toEqual(['shutdown', 'shutdown'])
  },
)

test('a slot with two tasks is down when both have ended', () => {
  // A paused start-first update has left two tasks in the slot.
  const world = running(3 * GIB, { disruptionBudget: { maxUnavailable: 1 } })
  const web = world.getService('web')
  const updateStatus: UpdateStatus = {
    ...emptyUpdateStatus,
    state: 'paused',
    targetSpecVersion: web.specVersion,
  }
  world.write([{ kind: 'update', table: 'services', object: { ...web, updateStatus } }])
  const made = world.getTask('t1')
  const spec = { ...(made.spec ?? emptyTaskSpec), forceUpdate: 9 }
  const old = { ...made, id: 'old', spec, specVersion: 99, createdClusterMs: 5 }
  world.write([{ kind: 'create', table: 'tasks', object: { ...old, runningClusterMs: 30 } }])
  expect(world.wantedOf('web').length).toBe(3)

  world.setNode(SHRUNK)

  const states = ['t1', 'old', 't2'].map((id) => stateOf(world, id)?.state)
  expect(states).toEqual(['rejected', 'running', 'rejected'])
})
