/**
 * Tests that services wait for their dependencies again after their hosts have restarted. `db` runs
 * on n1 and `web` on n2, and the hosts come back in any order.
 */
import { expect, test } from 'vitest'
import { newTaskErrors } from '../../api/routes/swarm/tasks.ts'
import { defined } from '../../lib/assert.ts'
import { emptyContainerStatus, type Task } from '../../proto/gen/objects.ts'
import {
  emptyServiceDependency,
  type ServiceDependency,
  type ServiceSpec,
} from '../../proto/gen/specs.ts'
import { node, type Part, service } from '../../test/build.ts'
import { Orchestration } from '../../test/orchestration.ts'
import { startOf } from '../model/start-order.ts'
import { getState } from '../model/task.ts'
import { isAttempt } from './restart-policy.ts'

const LONG_MS = 600_000
const container = { ...emptyContainerStatus, containerId: 'c' }
const GLOBAL: Part<ServiceSpec> = { mode: { kind: 'global', global: {} } }

test.each([
  ['db', 'web'],
  ['web', 'db'],
])(
  'if the host of %s returns before that of %s, web starts when db is healthy',
  (first, second) => {
    const world = newWorld()
    loseWithHost(world, first)
    world.advance(9_000)
    expect(startedOf(world, 'web')).toEqual([])
    loseWithHost(world, second)
    world.report(newest(world, 'db').id, 'starting', { container })
    world.changeLeader()
    world.advance(LONG_MS)
    expect(startedOf(world, 'web')).toEqual([])
    expect(newTaskErrors(world.view)(newest(world, 'web')).status?.error).toBe(
      'waits for db to be healthy',
    )
    run(world, 'db')

    expect(startedOf(world, 'web')).toHaveLength(1)
    expect(countAttempts(world, 'web')).toBe(0)
  },
)

test.each<[string, Part<ServiceSpec>]>([
  ['replicated', {}],
  ['global', GLOBAL],
])('a service waits while the host of a %s dependency is down', (_name, db) => {
  const world = newWorld({ db })
  const old = newest(world, 'db')
  loseWithHost(world, 'web')
  world.advance(12_000)
  world.turnNode('n1', 'down')
  world.advance(LONG_MS)
  world.turnNode('n1', 'ready')
  world.report(old.id, 'shutdown')
  world.advance(LONG_MS)
  expect(startedOf(world, 'web')).toEqual([])
  run(world, 'db')

  expect(startedOf(world, 'web')).toHaveLength(1)
})

test.each<[string, Part<ServiceSpec>]>([
  ['replicated', {}],
  ['global', GLOBAL],
])('a %s service waits if all hosts were declared down', (_name, web) => {
  const world = newWorld({ web })
  for (const state of ['down', 'ready'] as const) {
    const old = [newest(world, 'web'), newest(world, 'db')].map(({ id }) => id)
    for (const id of ['n2', 'n1']) world.turnNode(id, state)
    if (state === 'down') for (const id of old) world.report(id, 'shutdown')
    world.advance(LONG_MS)
  }
  expect(startedOf(world, 'web')).toEqual([])
  run(world, 'db')

  expect(startedOf(world, 'web')).toHaveLength(1)
})

test.each<[string, Part<ServiceSpec>]>([
  ['replicated', {}],
  ['global', GLOBAL],
])(
  'a %s service waits if its host left first, and the managers saw no other host go',
  (_name, web) => {
    const world = newWorld({ web })
    const old = newest(world, 'web')
    world.turnNode('n2', 'down')
    world.advance(LONG_MS)
    world.turnNode('n2', 'ready')
    world.report(old.id, 'shutdown')
    world.advance(9_000)
    loseWithHost(world, 'db')
    world.advance(LONG_MS)
    expect(startedOf(world, 'web')).toEqual([])
    run(world, 'db')

    expect(startedOf(world, 'web')).toHaveLength(1)
  },
)

test('a service starts once it is certain that the host of its dependency has not restarted', () => {
  const world = newWorld()
  loseWithHost(world, 'web')
  world.advance(14_000)

  expect(startedOf(world, 'web')).toHaveLength(1)
})

test('a service does not believe a host that has announced a restart until it has reported', () => {
  const world = newWorld()
  world.turnNode('n1', 'disconnected')
  loseWithHost(world, 'web')
  world.advance(LONG_MS)
  world.turnNode('n1', 'ready')
  expect(startedOf(world, 'web')).toEqual([])
  world.advance(2_000)

  expect(startedOf(world, 'web')).toHaveLength(1)
})

test('a service that fails while its dependency waits for a host uses one attempt', () => {
  const world = newWorld()
  world.turnNode('n1', 'down')
  world.report(newest(world, 'web').id, 'failed')
  world.advance(LONG_MS)
  expect(startedOf(world, 'web')).toEqual([])
  world.turnNode('n1', 'ready')
  run(world, 'db')

  expect(startedOf(world, 'web')).toHaveLength(1)
  expect(countAttempts(world, 'web')).toBe(1)
})

test('one task of a dependency is enough', () => {
  const world = newWorld({ db: { mode: { kind: 'replicated', replicated: { replicas: 2 } } } })
  loseWithHost(world, 'db')
  loseWithHost(world, 'web')
  world.advance(1)
  world.report(newest(world, 'db').id, 'running', { container })

  expect(startedOf(world, 'web')).toHaveLength(1)
})

test('a service waits for the dependencies of a job that has completed', () => {
  const mode = {
    kind: 'replicatedJob',
    replicatedJob: { maxConcurrent: 1, totalCompletions: 1 },
  } as const
  const world = newWorld({
    migrate: { mode, dependencies: [on('db')] },
    web: { dependencies: [on('migrate', { condition: 'completed' })] },
  })
  loseWithHost(world, 'db')
  loseWithHost(world, 'web')
  world.advance(LONG_MS)
  expect(startedOf(world, 'web')).toEqual([])
  run(world, 'db')

  expect(startedOf(world, 'web')).toHaveLength(1)
})

test.each<[string, Record<string, Part<ServiceSpec>>]>([
  ['is optional and has no node', { web: { dependencies: [on('db', { optional: true })] } }],
  ['will not be restarted', { db: { task: { ...pinned('n1'), restart: { condition: 'none' } } } }],
])('a service does not wait for a dependency that %s', (_name, specs) => {
  const world = newWorld(specs)
  loseWithHost(world, 'web')
  world.turnNode('n1', 'down')

  expect(startedOf(world, 'web')).toHaveLength(1)
})

/** Returns a swarm in which all services have started in their order. */
function newWorld({ db, web, ...others }: Record<string, Part<ServiceSpec>> = {}): Orchestration {
  const world = new Orchestration({ nodes: [node({ id: 'n1' }), node({ id: 'n2' })] })
  const specs: Record<string, Part<ServiceSpec>> = {
    db: { task: pinned('n1'), ...db },
    ...others,
    web: { task: pinned('n2'), dependencies: [on('db')], ...web },
  }
  for (const [id, spec] of Object.entries(specs)) {
    const isJob = spec.mode?.kind === 'replicatedJob'
    const made = service({
      id,
      spec,
      specVersion: 1,
      ...(isJob && { jobStatus: { iteration: 1 } }),
    })
    world.write([
      { kind: 'create', table: 'services', object: { ...made, ...startOf(undefined, made) } },
    ])
    run(world, id)
    if (isJob) world.report(newest(world, id).id, 'complete')
  }
  world.advance(LONG_MS)
  return world
}

function pinned(nodeId: string): NonNullable<Part<ServiceSpec>['task']> {
  return { placement: { constraints: [`node.id==${nodeId}`] } }
}

function on(name: string, part: Partial<ServiceDependency> = {}): ServiceDependency {
  return { ...emptyServiceDependency, service: name, condition: 'healthy', ...part }
}

function run(world: Orchestration, id: string): void {
  for (const task of world.wantedOf(id)) world.report(task.id, 'running', { container })
}

/** Reports the service's tasks as an agent does after its host has restarted. */
function loseWithHost(world: Orchestration, id: string): void {
  for (const task of world.wantedOf(id)) world.report(task.id, 'failed', { unseen: true })
}

/** Returns the tasks that have been told to start, and do not run yet. */
function startedOf(world: Orchestration, id: string): readonly Task[] {
  return world
    .wantedOf(id)
    .filter((task) => task.desiredState === 'running' && getState(task) !== 'running')
}

function countAttempts(world: Orchestration, id: string): number {
  return world.tasksOf(id).filter((task, _at, slot) => isAttempt(task, slot)).length
}

function newest(world: Orchestration, id: string): Task {
  return defined(world.tasksOf(id).at(-1), 'the service has a task')
}
