/**
 * Tests updates in which no node has room for both an old task and its replacement. The tests use
 * the real control loops and scheduler. The leader changes after each update and task report.
 */

import { describe, expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import type { Node, Task } from '../../proto/gen/objects.ts'
import type { ServiceSpec, TaskSpec } from '../../proto/gen/specs.ts'
import { emptyGenericResource, emptyPortConfig, type TaskState } from '../../proto/gen/types.ts'
import { newMessage } from '../../rules/reasons/codes.ts'
import { node, type Part, service } from '../../test/build.ts'
import { Orchestration } from '../../test/orchestration.ts'
import { newLoops } from '../handlers.ts'
import { getState } from '../model/task.ts'
import { rollBack } from '../model/update-status.ts'
import type { Change } from '../store/change.ts'
import { STALL_MS } from './update-stall.ts'

const GIB = 2 ** 30
const REFUSED = 'pull access denied: the registry refused the credentials that were given'
const HOST_PORT: Part<ServiceSpec> = {
  endpoint: {
    ports: [{ ...emptyPortConfig, publishMode: 'host', publishedPort: 80, targetPort: 80 }],
  },
}
const GPU = { ...emptyGenericResource, kind: 'GPU', count: 1 }
const ONE_GPU = { resources: { reservations: { generic: [GPU] } } }
const reserving = (gib: number): Part<TaskSpec> => ({
  resources: { reservations: { memoryBytes: gib * GIB } },
})
const replicas = (count: number): Part<ServiceSpec> => ({
  mode: { kind: 'replicated', replicated: { replicas: count } },
})

describe.each<[string, Part<ServiceSpec>]>([
  ['a host port', HOST_PORT],
  ['the host port of a global service', { ...HOST_PORT, mode: { kind: 'global', global: {} } }],
  ['a host port under a budget', { ...HOST_PORT, disruptionBudget: { maxUnavailable: 1 } }],
  ['the memory', { task: reserving(5) }],
  ['the only GPU', { task: ONE_GPU }],
  ['the only place on the node', { task: { placement: { maxReplicas: 1 } } }],
  ['a node to itself', { task: { placement: { affinities: [{ service: 'web', isAnti: true }] } } }],
])('an old task that has %s', (_what, spec) => {
  describe.each(['stop-first', 'start-first'] as const)('in a %s update', (order) => {
    const begin = (): { world: Orchestration; old: Task; made: Task } => {
      const world = newWorld({ web: { ...spec, update: { order, parallelism: 1 } } })
      const old = newest(world)
      update(world, 'web')
      return { world, old, made: newest(world) }
    }

    test('ends when its successor is prepared, and the successor starts after this end', () => {
      const { world, old, made } = begin()
      expect([made.nodeId, ...desiredOf(world, old, made)]).toEqual(['n1', 'running', 'ready'])
      expect(statusOf(world)).toContain('no node has room for both')

      report(world, made, 'ready')
      world.advance(600_000)
      expect(desiredOf(world, old, made)).toEqual(['shutdown', 'ready'])
      report(world, old, 'shutdown')

      expect(desiredOf(world, made)).toEqual(['running'])
    })

    test('keeps running if the registry refuses the credentials of its successor', () => {
      const { world, old, made } = begin()

      report(world, made, 'rejected', REFUSED)
      world.advance(600_000)

      expect(world.wantedOf('web')).toEqual([old])
      expect(statusOf(world)).toMatch(new RegExp(`^update paused .*: ${REFUSED}$`))
    })
  })
})

test('a rollback that cannot be prepared leaves the task with the host port running', () => {
  const world = newWorld({ web: { ...HOST_PORT, update: { failureAction: 'rollback' } } })
  const first = newest(world)
  update(world, 'web')
  const second = newest(world)
  report(world, second, 'ready')
  report(world, first, 'shutdown')
  report(world, second, 'running')
  const web = world.getService('web')
  const object = rollBack(web, { now: world.now, wallMs: 0, ...newMessage('requested') })
  world.write([{ kind: 'update', table: 'services', object: defined(object, 'a previous spec') }])
  world.advance(1_000)

  report(world, newest(world), 'rejected', 'no such image')

  expect(world.wantedOf('web').map(({ id }) => id)).toEqual([second.id])
  expect(statusOf(world)).toMatch(/^rollback paused .*no such image$/)
})

test.each([1, 2])(
  'an update of %i replicas pauses if an old task never frees its resources',
  (count) => {
    const nodes = [host(8), { ...host(8), id: 'n2' }].slice(0, count)
    const spec = { ...HOST_PORT, ...replicas(count), update: { parallelism: 1 } }
    const world = newWorld({ web: spec }, nodes)
    update(world, 'web')
    const made = defined(
      world.wantedOf('web').find(({ madeByUpdate }) => madeByUpdate),
      'a new task',
    )
    report(world, made, 'ready')
    const old = world.getTask(made.takesRoomOf)

    world.advance(STALL_MS)
    expect(statusOf(world)).toContain('in progress')
    world.advance(60_000)
    expect(statusOf(world)).toBe(
      `update paused because task ${old.id} does not stop on node ${old.nodeId}, and its replacement needs its resources`,
    )

    report(world, old, 'shutdown')
    expect(world.wantedOf('web').filter(({ slot }) => slot === old.slot)).toMatchObject([
      { desiredState: 'running' },
    ])
  },
)

test('a corrected image replaces a successor that is still being prepared', () => {
  const world = newWorld({ web: HOST_PORT })
  const old = newest(world)
  update(world, 'web')
  const typo = newest(world)

  update(world, 'web')
  report(world, typo, 'shutdown')

  expect(desiredOf(world, old, typo)).toEqual(['running', 'shutdown'])
  expect(newest(world)).toMatchObject({ nodeId: 'n1', takesRoomOf: old.id })
})

test('successors that fit together are prepared at the same time, each for its own GPU', () => {
  const spec = { ...replicas(2), task: ONE_GPU, update: { parallelism: 2 } }
  const world = newWorld({ web: spec }, [host(8, ['a', 'b'])])

  update(world, 'web')

  const names = world.wantedOf('web').map(({ assignedGeneric }) => assignedGeneric[0]?.name)
  expect(names).toEqual(['a', 'a', 'b', 'b'])
})

test('the GPU of an old task that has ended stays with its successor', () => {
  const world = newWorld({ web: { task: ONE_GPU } }, [host(8, ['a', 'b'])])
  create(world, 'other', { task: ONE_GPU })
  const [old, other] = [newest(world), newest(world, 'other')]
  update(world, 'web')
  world.report(newest(world).id, 'ready')
  world.report(old.id, 'shutdown')

  world.report(other.id, 'failed')

  expect(newest(world, 'other').assignedGeneric).toEqual(other.assignedGeneric)
})

test('two successors never count on the same free memory', () => {
  const world = newWorld({ web: { task: reserving(3) }, api: { task: reserving(3) } })

  world.write(['web', 'api'].map((id) => newSpec(world, id, reserving(5))))

  expect(['web', 'api'].map((id) => newest(world, id).nodeId).sort()).toEqual(['', 'n1'])
})

test('no other task gets the memory that a successor waits for', () => {
  const world = newWorld({ web: { task: reserving(4) } })
  update(world, 'web', reserving(7))

  create(world, 'other', { task: reserving(2) })

  expect([newest(world).nodeId, newest(world, 'other').nodeId]).toEqual(['n1', ''])
})

test.each([
  [7, 'assigned'],
  [6, 'rejected'],
])('on a node that shrinks to %i GiB, a successor that needs 7 GiB is %s', (gib, state) => {
  const world = newWorld({ web: { task: reserving(4) } })
  const old = newest(world)
  update(world, 'web', reserving(7))
  const made = newest(world)

  world.setNode(host(gib))

  expect([old, made].map(({ id }) => getState(world.getTask(id)))).toEqual(['running', state])
})

function host(gib: number, gpus: readonly string[] = ['a']): Node {
  const generic = gpus.map((name) => ({ ...GPU, name }))
  return node({ id: 'n1', description: { resources: { memoryBytes: gib * GIB, generic } } })
}

/**
 * Returns a simulated cluster in which all tasks of these services are running. From then on, a
 * task's state changes only when the test reports it.
 */
function newWorld(
  specs: Readonly<Record<string, Part<ServiceSpec>>>,
  nodes: readonly Node[] = [host(8)],
): Orchestration {
  const world = new Orchestration({ nodes }, 1, newLoops)
  world.isPreparing = false
  for (const [id, spec] of Object.entries(specs)) create(world, id, spec)
  world.advance(60_000)
  return world
}

function create(world: Orchestration, id: string, spec: Part<ServiceSpec>): void {
  const object = service({ id, spec: { annotations: { name: id }, ...spec } })
  world.write([{ kind: 'create', table: 'services', object }])
  for (const task of world.wantedOf(id)) if (task.nodeId !== '') report(world, task, 'running')
}

/**
 * Returns a store change that updates the service to a new image and applies the settings in
 * `task`.
 */
function newSpec(world: Orchestration, id: string, task: Part<TaskSpec> = {}): Change {
  const before = world.getService(id)
  const specVersion = before.specVersion + 1
  const container = { image: `app:${specVersion}` }
  const spec = { ...before.spec, task: { ...before.spec?.task, container, ...task } }
  const object = { ...service({ ...before, spec, specVersion }), previousSpec: before.spec }
  return { kind: 'update', table: 'services', object }
}

function update(world: Orchestration, id: string, task?: Part<TaskSpec>): void {
  world.write([newSpec(world, id, task)])
  world.changeLeader()
  world.settle()
}

function report(world: Orchestration, { id }: Task, state: TaskState, error = ''): void {
  world.report(id, state, { error })
  world.changeLeader()
  world.advance(1_000)
}

function newest(world: Orchestration, id = 'web'): Task {
  return defined(world.tasksOf(id).at(-1), 'the service has a task')
}

function desiredOf(world: Orchestration, ...tasks: readonly Task[]): readonly string[] {
  return tasks.map(({ id }) => world.getTask(id).desiredState)
}

function statusOf(world: Orchestration): string | undefined {
  return world.getService('web').updateStatus?.message
}
