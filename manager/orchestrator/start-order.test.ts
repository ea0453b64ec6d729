/**
 * Tests when services start, when they wait for other services, and when they proceed. The tests
 * run the same control loops as a real manager.
 */
import { describe, expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import type { Service, Task } from '../../proto/gen/objects.ts'
import {
  type DependencyCondition,
  emptyServiceDependency,
  type ServiceDependency,
  type ServiceSpec,
} from '../../proto/gen/specs.ts'
import { node, type Part, service } from '../../test/build.ts'
import { Orchestration } from '../../test/orchestration.ts'
import { startOf } from '../model/start-order.ts'
import { getState } from '../model/task.ts'

const JOB: ServiceSpec['mode'] = {
  kind: 'replicatedJob',
  replicatedJob: { maxConcurrent: 1, totalCompletions: 1 },
}

describe('a service with dependencies', () => {
  test.each<[DependencyCondition, Part<Task>['status'], boolean]>([
    ['started', { state: 'starting' }, false],
    ['started', { state: 'starting', container: { containerId: 'c' } }, true],
    ['healthy', { state: 'starting', container: { containerId: 'c' } }, false],
    ['healthy', { state: 'running' }, true],
    ['completed', { state: 'running' }, false],
  ])(
    'with condition %s and a dependency task that is %o, starts: %s',
    (condition, status, isMet) => {
      const world = newWorld({ db: {}, web: { dependencies: [on('db', { condition })] } })
      expect(desiredOf(world, 'web')).toEqual(['ready'])
      world.changeLeader()
      const { state = 'new', container } = status ?? {}
      world.report(newest(world, 'db').id, state, {
        container: container && {
          containerId: 'c',
          pid: 1,
          exitCode: 0,
          startedMs: 1,
          exposedPorts: [],
          imageVolumes: [],
        },
      })

      expect(desiredOf(world, 'web')).toEqual([isMet ? 'running' : 'ready'])
      expect(world.getService('web').waitsFor).toEqual(isMet ? [] : ['db'])
    },
  )

  test('starts all tasks of a chain in order, and does not wait for one that fails later', () => {
    const world = newWorld({
      db: {},
      api: { dependencies: [on('db')] },
      web: { dependencies: [on('api')] },
    })
    run(world, 'db')
    expect([...desiredOf(world, 'api'), ...desiredOf(world, 'web')]).toEqual(['running', 'ready'])
    run(world, 'api')
    run(world, 'web')
    world.report(newest(world, 'db').id, 'failed')
    world.report(newest(world, 'web').id, 'failed')
    world.advance(6_000)

    expect(desiredOf(world, 'web')).toEqual(['running'])
  })

  test('waits for all replicas and all suitable nodes', () => {
    const mode: ServiceSpec['mode'] = { kind: 'replicated', replicated: { replicas: 2 } }
    const world = newWorld({
      db: { mode },
      agent: { mode: { kind: 'global', global: {} } },
      web: { dependencies: [on('db'), on('agent')] },
    })
    for (const task of world.wantedOf('agent')) world.report(task.id, 'running')
    const [first, second] = world.wantedOf('db')
    world.report(defined(first, 'task').id, 'running')
    expect(world.getService('web').waitsFor).toEqual(['db'])
    world.report(defined(second, 'task').id, 'running')

    expect(desiredOf(world, 'web')).toEqual(['running'])
  })

  test('does not wait for an optional service that fails, is missing or has no node', () => {
    const constraints = ['node.labels.none==x']
    const world = newWorld({
      bad: {},
      far: { task: { placement: { constraints } } },
      web: { dependencies: ['bad', 'far', 'gone'].map((name) => on(name, { optional: true })) },
    })
    expect(world.getService('web').waitsFor).toEqual(['bad'])
    world.report(newest(world, 'bad').id, 'failed')

    expect(desiredOf(world, 'web')).toEqual(['running'])
  })
})

test('does not wait for an optional service that waits for a failed one', () => {
  const world = newWorld({
    db: { task: { restart: { condition: 'none' } } },
    api: { dependencies: [on('db')] },
    web: { dependencies: [on('api', { optional: true })] },
  })
  expect(desiredOf(world, 'web')).toEqual(['ready'])
  world.report(newest(world, 'db').id, 'failed')

  expect([...desiredOf(world, 'api'), ...desiredOf(world, 'web')]).toEqual(['ready', 'running'])
})

test('does not wait for a global service without suitable nodes', () => {
  const task = { placement: { constraints: ['node.labels.none==x'] } }
  const world = newWorld({
    agent: { mode: { kind: 'global', global: {} }, task },
    web: { dependencies: [on('agent')] },
  })

  expect(desiredOf(world, 'web')).toEqual(['running'])
})

describe('an update with dependencies', () => {
  test('accepts the last run of a job whose settings have changed without another run', () => {
    const world = newWorld({
      migrate: { mode: JOB },
      web: { dependencies: [on('migrate', { condition: 'completed' })] },
    })
    world.report(newest(world, 'migrate').id, 'complete')
    run(world, 'web')
    const before = world.getService('migrate')
    const spec = { ...before.spec, task: { ...before.spec?.task, container: { image: 'v2' } } }
    const object = service({ ...before, spec, specVersion: before.specVersion + 1 })
    world.write([{ kind: 'update', table: 'services', object }])
    change(world, 'web', 'v2')
    world.advance(1_000)

    expect(newest(world, 'web').spec?.container?.image).toBe('v2')
  })

  test('lets the old version run until a migration has completed', () => {
    const world = newWorld({
      migrate: { mode: JOB },
      web: { dependencies: [on('migrate', { condition: 'completed' })] },
    })
    world.report(newest(world, 'migrate').id, 'complete')
    run(world, 'web')
    const old = newest(world, 'web')
    change(world, 'migrate', 'v2')
    change(world, 'web', 'v2')
    world.advance(60_000)
    expect(world.wantedOf('web')).toEqual([old])

    // While the service waits for its dependency, its old version keeps running, and failed tasks
    // of that version are restarted.
    world.report(old.id, 'failed')
    world.advance(6_000)
    const again = newest(world, 'web')
    expect([again.desiredState, again.spec?.container?.image]).toEqual(['running', 'nginx:1.29'])
    world.report(again.id, 'running')

    world.changeLeader()
    world.report(newest(world, 'migrate').id, 'complete')
    world.advance(1_000)
    expect(newest(world, 'web').spec?.container?.image).toBe('v2')
  })

  test('keeps the old version running if the migration fails permanently', () => {
    const task = { restart: { condition: 'none' as const } }
    const world = newWorld({
      migrate: { mode: JOB, task },
      web: { dependencies: [on('migrate', { condition: 'completed' })] },
    })
    world.report(newest(world, 'migrate').id, 'complete')
    run(world, 'web')
    const old = newest(world, 'web')
    change(world, 'migrate', 'v2')
    change(world, 'web', 'v2')
    world.report(newest(world, 'migrate').id, 'failed')
    world.advance(600_000)

    expect(world.wantedOf('web')).toEqual([old])
    expect(world.getService('web').waitsFor).toEqual(['migrate'])
  })

  /**
   * Creates a cluster where the service `web` depends on the job `migrate`, and then updates both
   * to v2.
   */
  const migrate = (web: Part<ServiceSpec> = {}): Orchestration => {
    const world = newWorld({
      migrate: { mode: JOB, task: { restart: { condition: 'none' } } },
      web: { ...web, dependencies: [on('migrate', { condition: 'completed' })] },
    })
    world.report(newest(world, 'migrate').id, 'complete')
    run(world, 'web')
    change(world, 'migrate', 'v2')
    change(world, 'web', 'v2')
    return world
  }

  test.each([
    ['pause', 'paused'],
    ['continue', 'paused'],
    ['rollback', 'rolled back'],
  ] as const)('ends with the reason if the migration fails for good: %s', (failureAction, end) => {
    const world = migrate({ update: { failureAction } })
    const old = newest(world, 'web')
    const failed = newest(world, 'migrate')
    expect(messageOf(world, 'web')).toBe('update waits for migrate to complete')

    world.report(failed.id, 'failed', { error: 'task: non-zero exit (1)' })

    expect(messageOf(world, 'web')).toBe(
      `update ${end} due to its dependencies: task ${failed.id} of service migrate has failed: task: non-zero exit (1)`,
    )
    expect(world.wantedOf('web')).toEqual([old])
  })

  test('is paused after ten minutes, and continues when the migration completes', () => {
    const world = migrate({ update: { failureAction: 'rollback' } })
    world.advance(599_999)
    expect(world.getService('web').updateStatus?.state).toBe('updating')
    world.changeLeader()
    world.advance(1)
    expect(messageOf(world, 'web')).toBe(
      'update paused due to its dependencies: it still waits for migrate to complete',
    )

    world.report(newest(world, 'migrate').id, 'complete')

    expect(messageOf(world, 'web')).toBe('update in progress')
    expect(newest(world, 'web').spec?.container?.image).toBe('v2')
  })

  test('is paused if an update in its chain of dependencies is paused', () => {
    const world = newWorld({
      db: {},
      api: { dependencies: [on('db')] },
      web: { dependencies: [on('api')] },
    })
    for (const id of ['db', 'api', 'web']) run(world, id)
    world.isPreparing = false
    for (const id of ['db', 'api', 'web']) change(world, id, 'v2')

    world.report(newest(world, 'db').id, 'rejected', { error: 'no such program' })

    expect(messageOf(world, 'web')).toBe(
      'update paused due to its dependencies: the update of service db is paused: no such program',
    )
  })

  test('keeps waiting if a user pauses the update of its dependency', () => {
    const world = newWorld({ db: {}, web: { dependencies: [on('db')] } })
    for (const id of ['db', 'web']) run(world, id)
    for (const id of ['db', 'web']) change(world, id, 'v2')
    const db = world.getService('db')
    const updateStatus = { ...defined(db.updateStatus, 'an update'), state: 'paused' as const }

    world.write([{ kind: 'update', table: 'services', object: { ...db, updateStatus } }])

    expect(messageOf(world, 'web')).toBe('update waits for db to be healthy')
  })

  test('replaces tasks that have never been allowed to start', () => {
    const world = newWorld({ db: {}, web: { dependencies: [on('db')] } })
    change(world, 'web', 'v2')
    expect(desiredOf(world, 'web')).toEqual(['ready'])
    expect(newest(world, 'web').spec?.container?.image).toBe('v2')
    for (const task of world.tasksOf('web'))
      if (task.desiredState === 'shutdown') world.report(task.id, 'shutdown')
    run(world, 'db')

    expect(desiredOf(world, 'web')).toEqual(['running'])
  })

  test.each<[string, (service: Service) => Part<Service>]>([
    ['a rollback of the stack', ({ spec }) => ({ spec })],
    ['a spec without dependencies', ({ spec }) => ({ spec: { ...spec, dependencies: [] } })],
  ])('starts no task of the waiting version if %s ends the wait', (_, replace) => {
    const mode: ServiceSpec['mode'] = { kind: 'replicated', replicated: { replicas: 3 } }
    const world = newWorld({ db: {}, web: { mode, dependencies: [on('db')] } })
    const before = world.getService('web')
    const spec = { ...replace(before).spec, task: { container: { image: 'v0' } } }
    const ended = { specVersion: 2, previousSpec: before.spec, waitsFor: [] }
    const object = service({ ...before, ...ended, spec })
    world.write([{ kind: 'update', table: 'services', object }])
    for (const task of world.tasksOf('web'))
      if (task.desiredState === 'shutdown') world.report(task.id, 'shutdown')

    const wanted = world.wantedOf('web')
    expect(wanted.map((task) => task.spec?.container?.image)).toEqual(['v0', 'v0', 'v0'])
    expect(desiredOf(world, 'web')).toEqual(['running', 'running', 'running'])
  })

  test('starts no task of an abandoned version during the wait of a later one', () => {
    const mode: ServiceSpec['mode'] = { kind: 'replicated', replicated: { replicas: 3 } }
    const world = newWorld({
      db: {},
      web: { mode, update: { parallelism: 1 }, dependencies: [on('db')] },
    })
    // Their replacements have a restart delay, so the update gets to only one of them.
    for (const { id } of world.wantedOf('web')) world.report(id, 'rejected')
    const before = world.getService('web')
    const spec = { ...before.spec, task: { container: { image: 'v0' } } }
    const object = service({ ...before, specVersion: 2, waitsFor: [], spec })
    world.write([{ kind: 'update', table: 'services', object }])

    change(world, 'web', 'later')
    world.advance(10_000)

    const wanted = world.wantedOf('web')
    expect(wanted.map((task) => task.spec?.container?.image)).toEqual(['v0', 'v0', 'v0'])
  })
})

type Specs = Readonly<Record<string, Part<ServiceSpec>>>

/** Returns a two-node cluster with these services, created as if by a deployment. */
function newWorld(specs: Specs): Orchestration {
  const nodes = ['n1', 'n2'].map((id) => node({ id }))
  const world = new Orchestration({ nodes })
  world.settle()
  world.write(
    Object.entries(specs).map(([id, spec]) => {
      const isJob = spec.mode?.kind === 'replicatedJob'
      const made = service({
        id,
        spec,
        specVersion: 1,
        ...(isJob && { jobStatus: { iteration: 1 } }),
      })
      const object = { ...made, ...startOf(undefined, made) }
      return { kind: 'create', table: 'services', object }
    }),
  )
  return world
}

function on(name: string, part: Partial<ServiceDependency> = {}): ServiceDependency {
  return { ...emptyServiceDependency, service: name, condition: 'healthy', ...part }
}

/** Changes a service's image the same way the API's service update handler does. */
function change(world: Orchestration, id: string, image: string): void {
  const before = world.getService(id)
  const made = service({
    ...before,
    spec: { ...before.spec, task: { ...before.spec?.task, container: { image } } },
  })
  const iteration = (before.jobStatus?.iteration ?? 0) + 1
  const after: Service = {
    ...made,
    specVersion: before.specVersion + 1,
    previousSpec: before.spec,
    updateStatus: undefined,
    jobStatus: before.jobStatus && { ...before.jobStatus, iteration },
  }
  const object = { ...after, ...startOf(before, after) }
  world.write([{ kind: 'update', table: 'services', object }])
}

function run(world: Orchestration, id: string): void {
  for (const task of world.wantedOf(id))
    if (getState(task) !== 'running') world.report(task.id, 'running')
}

function newest(world: Orchestration, id: string): Task {
  return defined(world.tasksOf(id).at(-1), 'the service has a task')
}

function messageOf(world: Orchestration, id: string): string | undefined {
  return world.getService(id).updateStatus?.message
}

function desiredOf(world: Orchestration, id: string): readonly string[] {
  return world.wantedOf(id).map(({ desiredState }) => desiredState)
}
