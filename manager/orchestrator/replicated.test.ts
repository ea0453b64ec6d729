/**
 * Tests how many slots a replicated service gets, how they are numbered, and which slots are
 * removed first.
 */
import { expect, test } from 'vitest'
import type { Task } from '../../proto/gen/objects.ts'
import { node, service, task } from '../../test/build.ts'
import { Orchestration } from '../../test/orchestration.ts'

const three = [node({ id: 'n1' }), node({ id: 'n2' }), node({ id: 'n3' })]
const replicated = (replicas: number) =>
  ({ mode: { kind: 'replicated', replicated: { replicas } } }) as const
const run = (world: Orchestration): void => {
  for (const wanted of world.wantedOf('web')) world.report(wanted.id, 'running')
}
const slots = (tasks: readonly Task[]): readonly number[] => tasks.map((each) => each.slot)

function scaled(world: Orchestration, replicas: number): void {
  const { spec } = world.getService('web')
  if (spec !== undefined) world.setSpec('web', { ...spec, ...replicated(replicas) })
}

test('a replicated service gets one task per slot, numbered from 1', () => {
  const world = new Orchestration({
    nodes: three,
    services: [service({ id: 'web', spec: replicated(3) })],
  })

  world.settle()

  const tasks = world.tasksOf('web')
  expect(slots(tasks)).toEqual([1, 2, 3])
  expect(tasks.map((each) => each.desiredState)).toEqual(['running', 'running', 'running'])
  expect(new Set(tasks.map((each) => each.nodeId)).size).toBe(3)
})

test('scaling up fills the lowest free slot numbers', () => {
  const world = new Orchestration({
    nodes: three,
    services: [service({ id: 'web', spec: replicated(4) })],
    tasks: [2, 5].map((slot) => task({ id: `t${slot}`, serviceId: 'web', slot })),
  })

  world.settle()

  expect(slots(world.wantedOf('web'))).toEqual([1, 2, 3, 5])
})

test('scaling down removes slots without a running task first', () => {
  const world = new Orchestration({
    nodes: three,
    services: [service({ id: 'web', spec: replicated(3) })],
  })
  world.settle()
  const [, second, third] = world.tasksOf('web')
  for (const running of [second, third]) world.report(running?.id ?? '', 'running')

  scaled(world, 2)

  expect(slots(world.wantedOf('web'))).toEqual([2, 3])
})

test('scaling down removes slots from the node with the most tasks', () => {
  const placed = (slot: number, nodeId: string): Task =>
    task({ id: `t${slot}`, serviceId: 'web', slot, nodeId, status: { state: 'running' } })
  const world = new Orchestration({
    nodes: three,
    services: [service({ id: 'web', spec: replicated(3) })],
    tasks: [placed(1, 'n1'), placed(2, 'n1'), placed(3, 'n1'), placed(4, 'n2'), placed(5, 'n3')],
  })

  world.settle()

  expect(slots(world.wantedOf('web'))).toEqual([1, 4, 5])
  expect(world.getTask('t2').desiredState).toBe('remove')
})

test('a new task waits while the old task in its slot is still stopping', () => {
  const world = new Orchestration({
    nodes: three,
    services: [service({ id: 'web', spec: replicated(2) })],
  })
  world.settle()
  run(world)
  scaled(world, 1)
  scaled(world, 2)
  const [, ending, successor] = world.tasksOf('web')
  expect([ending?.desiredState, successor?.desiredState]).toEqual(['remove', 'ready'])

  world.report(ending?.id ?? '', 'shutdown')

  expect(world.wantedOf('web').map((each) => each.desiredState)).toEqual(['running', 'running'])
  expect(world.tasksOf('web')).toHaveLength(2)
})

test('a replicated service scales to zero and back', () => {
  const world = new Orchestration({
    nodes: three,
    services: [service({ id: 'web', spec: replicated(3) })],
  })
  world.settle()
  run(world)

  scaled(world, 0)
  for (const ending of world.tasksOf('web')) world.report(ending.id, 'shutdown')
  expect(world.tasksOf('web')).toEqual([])
  scaled(world, 2)

  expect(slots(world.wantedOf('web'))).toEqual([1, 2])
})

test('a slot whose task has completed is not refilled', () => {
  const world = new Orchestration({
    nodes: three,
    services: [service({ id: 'web', spec: { task: { restart: { condition: 'on-failure' } } } })],
  })
  world.settle()
  const [only] = world.tasksOf('web')

  world.report(only?.id ?? '', 'complete')
  world.changeLeader()
  world.settle()

  expect(world.tasksOf('web').map((each) => each.desiredState)).toEqual(['shutdown'])
})

test('a slot is refilled if its task was stopped before it completed', () => {
  const world = new Orchestration({ nodes: three, services: [service({ id: 'web' })] })
  world.settle()
  run(world)
  const [first] = world.tasksOf('web')
  if (first === undefined) throw new Error('web has a task')

  world.write([{ kind: 'update', table: 'tasks', object: { ...first, desiredState: 'shutdown' } }])

  expect(world.wantedOf('web').map((each) => [each.slot, each.desiredState])).toEqual([
    [1, 'ready'],
  ])
})
