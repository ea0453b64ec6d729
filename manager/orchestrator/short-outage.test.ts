/**
 * Tests a brief node outage (docs/disconnect.md). The node's tasks are replaced at once. If they
 * are still running when the node returns, they are kept and their successors are stopped. This is
 * the default for all services.
 */
import { expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import type { Task } from '../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../proto/gen/specs.ts'
import { node, type Part, service } from '../../test/build.ts'
import { Orchestration } from '../../test/orchestration.ts'
import { SHORT_OUTAGE_MS } from '../model/disconnect.ts'

const SETTLE_MS = 5_000

/** Simulates three nodes and a service whose tasks are running. */
function running(spec: Part<ServiceSpec> = {}): Orchestration {
  const isJob = spec.mode?.kind === 'replicatedJob'
  const world = new Orchestration({
    nodes: [node({ id: 'n1' }), node({ id: 'n2' }), node({ id: 'n3' })],
    services: [
      service({
        id: 'web',
        spec,
        ...(isJob && { jobStatus: { iteration: 1, lastExecutionMs: 1 } }),
      }),
    ],
  })
  world.settle()
  runAll(world)
  return world
}

/** Starts every task whose desired state is `running`, on all nodes that are reachable. */
function runAll(world: Orchestration): void {
  for (const task of world.tasksOf('web')) {
    const isUp = task.nodeId !== '' && world.getNode(task.nodeId).status?.state === 'ready'
    if (isUp && task.desiredState === 'running' && task.status?.state !== 'running')
      world.report(task.id, 'running')
  }
}

const idsOf = (tasks: readonly Task[]): readonly string[] => tasks.map(({ id }) => id).sort()

const replicas = (count: number): Part<ServiceSpec> => ({
  mode: { kind: 'replicated', replicated: { replicas: count } },
})

test.each<[string, Part<ServiceSpec>, number]>([
  ['replicated', replicas(6), 2],
  [
    'replicated, with attempts that are limited',
    { ...replicas(6), task: { restart: { maxAttempts: 1 } } },
    2,
  ],
  [
    'replicated, that is not to be restarted',
    { ...replicas(6), task: { restart: { condition: 'none' } } },
    0,
  ],
  ['replicated, updated start-first', { ...replicas(6), update: { order: 'start-first' } }, 2],
  ['global', { mode: { kind: 'global', global: {} } }, 0],
])('a node that returns in time keeps its tasks (%s)', (_name, spec, replacements) => {
  const world = running(spec)
  const before = idsOf(world.wantedOf('web'))
  world.turnNode('n2', 'down')
  runAll(world)
  const made = world.tasksOf('web').length - before.length
  world.advance(SHORT_OUTAGE_MS - 1)

  world.turnNode('n2', 'ready')
  world.changeLeader()
  world.advance(SETTLE_MS)

  expect(made).toBe(replacements)
  expect(idsOf(world.wantedOf('web'))).toEqual(before)
})

test('a node that is down for 30 seconds keeps its tasks', () => {
  const world = running(replicas(3))
  const before = idsOf(world.wantedOf('web'))
  world.turnNode('n2', 'down')
  runAll(world)
  world.advance(30_000)

  world.turnNode('n2', 'ready')
  world.advance(SETTLE_MS)

  expect(idsOf(world.wantedOf('web'))).toEqual(before)
})

test('tasks are shut down if their node returns too late', () => {
  const world = running(replicas(3))
  const lost = world.tasksOf('web').filter(({ nodeId }) => nodeId === 'n2')
  world.turnNode('n2', 'down')
  runAll(world)

  world.advance(SHORT_OUTAGE_MS)

  expect(lost.map(({ id }) => world.getTask(id).desiredState)).toEqual(['shutdown'])
  expect(world.wantedOf('web')).toHaveLength(3)
})

test('a task without a replacement is shut down if its node does not return in time', () => {
  const world = running({ task: { restart: { condition: 'none' } } })
  const [task] = world.tasksOf('web')
  world.turnNode(task?.nodeId ?? '', 'down')

  world.advance(SHORT_OUTAGE_MS)

  expect(world.wantedOf('web')).toEqual([])
})

test('a task that died in a power failure does not get its slot back', () => {
  const world = running()
  const [task] = world.tasksOf('web')
  world.turnNode(task?.nodeId ?? '', 'down')
  runAll(world)
  world.turnNode(task?.nodeId ?? '', 'ready')

  world.report(task?.id ?? '', 'failed', { unseen: true })
  world.advance(SETTLE_MS)

  expect(world.wantedOf('web')).toMatchObject([
    { replaces: task?.id, status: { state: 'running' } },
  ])
})

test('an old task survives an outage while its update to a missing image is paused', () => {
  const world = running()
  const before = world.wantedOf('web')
  const { nodeId = '' } = before[0] ?? {}
  const { spec } = service({ id: 'web', spec: { task: { container: { image: 'typo' } } } })
  world.isPreparing = false
  world.setSpec('web', defined(spec, 'web has a spec'))
  world.report(world.tasksOf('web').at(-1)?.id ?? '', 'rejected')

  world.turnNode(nodeId, 'down')
  world.advance(20_000)
  world.turnNode(nodeId, 'ready')
  world.advance(SETTLE_MS)

  expect(world.getService('web').updateStatus?.state).toBe('paused')
  expect(idsOf(world.wantedOf('web'))).toEqual(idsOf(before))
})

test('a replacement that finds no other node ends when the node returns', () => {
  const world = running({ task: { placement: { constraints: ['node.id==n2'] } } })
  const before = idsOf(world.wantedOf('web'))
  world.turnNode('n2', 'down')
  const waiting = world.wantedOf('web').filter(({ nodeId }) => nodeId === '')

  world.turnNode('n2', 'ready')
  world.advance(SETTLE_MS)

  expect(waiting).toHaveLength(1)
  expect(idsOf(world.wantedOf('web'))).toEqual(before)
})

test.each<[string, Part<ServiceSpec>]>([
  ['a fenced task', { task: { disconnect: { stopAfterMs: 30_000 } } }],
  ['a task whose service wants the replacement', { task: { disconnect: { keep: 'replacement' } } }],
  [
    'the task of a job',
    { mode: { kind: 'replicatedJob', replicatedJob: { maxConcurrent: 1, totalCompletions: 1 } } },
  ],
])('%s is shut down when its node is down', (_name, spec) => {
  const world = running(spec)
  const [task] = world.tasksOf('web')
  world.turnNode(task?.nodeId ?? '', 'down')

  world.advance(600_000)

  expect(world.getTask(task?.id ?? '').desiredState).toBe('shutdown')
  expect(world.getTask(task?.id ?? '').lostClusterMs).toBe(0)
})
