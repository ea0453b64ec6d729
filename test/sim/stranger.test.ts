/**
 * Tests which hosts the simulated operator treats as strangers: hosts that know none of the current
 * managers (docs/disasters.md). The operator must leave a host alone if it can still reach a
 * manager at a known address.
 */
import { expect, test } from 'vitest'
import { calmCluster, until } from './calm.ts'
import { Chaos } from './faults/chaos.ts'
import { setRole } from './operator.ts'
import { StrangerWatch } from './stranger.ts'
import type { World } from './world.ts'

/**
 * Stops the worker w1 and replaces the managers in its absence. The function adds the manager `m4`,
 * and demotes all other managers except those in `kept`.
 */
function replaceManagers(world: World, kept: readonly string[] = []): void {
  world.nodes.get('w1')?.crash('all')
  const before = world.listManagers().filter(({ id }) => ![...kept, 'm4'].includes(id))
  if (!world.nodes.has('m4')) world.join('m4', 'manager')
  until(world, () => world.nodes.get('m4')?.manager !== undefined)
  for (const { id } of before) setRole(world, id, { role: 'worker' })
  until(world, () => before.every(({ manager, raftId }) => manager === undefined && raftId === 0))
}

/**
 * Starts the worker w1, then runs the simulation for `ms` milliseconds. If a host has no address of
 * any current manager, the simulated operator makes that host join the cluster again.
 */
function watch(world: World, ms: number): void {
  const node = world.nodes.get('w1')
  if (node !== undefined) world.restart(node)
  const strangers = new StrangerWatch(world)
  const untilMs = world.schedule.nowMs + ms
  while (world.schedule.nowMs < untilMs) {
    strangers.look()
    world.run(world.schedule.nowMs + 2_000)
  }
}

function stateOf(world: World, id: string): string | undefined {
  return world.checkers.reference.view().nodes.get(id)?.status?.state
}

test.each([1, 2, 3])(
  'a worker whose managers were all replaced while it was down joins again (seed %i)',
  (seed) => {
    const world = calmCluster(seed)
    replaceManagers(world)

    watch(world, 60_000)

    expect(world.retired.has('w1')).toBe(true)
    expect([stateOf(world, 'w1'), stateOf(world, 'w2')]).toEqual([undefined, 'ready'])
    expect(world.violations).toEqual([])
  },
)

test('a worker that knows a current manager reconnects by itself', () => {
  const world = calmCluster(1)
  replaceManagers(world, ['m2'])

  watch(world, 60_000)

  expect([world.retired.has('w1'), stateOf(world, 'w1')]).toEqual([false, 'ready'])
})

test('the operator does not replace a worker that forgot a manager', () => {
  const world = calmCluster(1)
  const worker = world.nodes.get('w1')
  world.join('m4', 'manager')
  until(world, () => worker?.heardOf.has('m4:2377') === true)
  replaceManagers(world)
  if (worker === undefined) throw new Error('no worker')
  worker.managers = [{ nodeId: 'm1', addr: 'm1:2377' }]
  worker.disk.restore('agent', new Map())
  world.checkers.agentReplaced(worker, undefined)

  watch(world, 60_000)

  expect([world.retired.has('w1'), stateOf(world, 'w1')]).toEqual([false, 'down'])
})

test("a host that lost its agent's state still knows the managers in its identity file", () => {
  const world = calmCluster(1)
  const worker = world.nodes.get('w1')
  const known = (): readonly (boolean | undefined)[] => [
    worker?.heardOf.has('m1:2377'),
    worker?.managers.some(({ addr }) => addr === 'm1:2377'),
  ]
  const before = known()

  worker?.crash('all')
  worker?.removeAgentState()

  expect([before, known()]).toEqual([
    [true, true],
    [false, true],
  ])
})

test('a daemon that is stopping when the cluster heals starts again', () => {
  const world = calmCluster(1)
  const worker = world.nodes.get('w1')
  for (const id of ['m1', 'm2', 'm3']) {
    world.network.cut('w1', id)
    world.network.cut(id, 'w1')
  }
  worker?.stop(60_000)
  const wasUp = worker?.isUp

  new Chaos(world).heal()
  until(world, () => worker?.isUp === false)
  until(world, () => stateOf(world, 'w1') === 'ready' && worker?.isUp === true)

  expect(wasUp).toBe(true)
})
