/**
 * Tests `--force-new-cluster` in the simulator: the managers permanently lose quorum, and one
 * survivor continues alone. Tasks must keep running, and agents must accept the new Raft group.
 *
 * Managers from the old group must be shut out when they return. In some tests they return one at a
 * time. In others they return together, form a quorum, and serve clients until they learn of the
 * new group.
 */
import { expect, test } from 'vitest'
import { localCaller } from '../../manager/manager.ts'
import type { View } from '../../manager/store/view.ts'
import { decodeAgentState, encodeAgentState } from '../../proto/gen/agent.ts'
import {
  emptyAnnotations,
  emptyConfigSpec,
  emptyContainerSpec,
  emptyServiceSpec,
  emptyTaskSpec,
  type ServiceSpec,
} from '../../proto/gen/specs.ts'
import { calmCluster, leaderOf, until } from './calm.ts'
import { checkHistory } from './checkers/registers.ts'
import { watchOverRest } from './faults/quorum.ts'
import { forceNewCluster } from './force.ts'
import { setRole } from './operator.ts'
import type { SimNode } from './sim-node.ts'
import { Client } from './workload/client.ts'
import { withLabel } from './workload/specs.ts'
import type { World } from './world.ts'

const REPLICAS = 8

/** Returns a healthy cluster with a service whose replicas are all running. */
function newWorld(seed: number): World {
  const world = calmCluster(seed)
  const spec: ServiceSpec = {
    ...emptyServiceSpec,
    annotations: { ...emptyAnnotations, name: 'web' },
    task: { ...emptyTaskSpec, container: { ...emptyContainerSpec, image: 'busybox:1' } },
    mode: { kind: 'replicated', replicated: { replicas: REPLICAS } },
  }
  world.retry(() => world.findLeader(), {
    caller: localCaller,
    body: { kind: 'serviceCreate', serviceCreate: { spec } },
  })
  until(world, () => running(world).length === REPLICAS)
  return world
}

/** Returns the running tasks on nodes whose daemons are up. */
function running(world: World): readonly string[] {
  return [...world.nodes.values()]
    .filter((node) => node.isUp)
    .flatMap((node) => node.runtime.listRunning().map((task) => task.id))
}

function followerOf(world: World): SimNode {
  const follower = world.listManagers().find((node) => node !== leaderOf(world))
  if (follower === undefined) throw new Error('no follower')
  return follower
}

/**
 * Creates a config through the given manager. Returns a function for polling the result. That
 * function returns undefined while the request is pending.
 */
function writeConfig(world: World, at: SimNode, name: string): () => string | undefined {
  let came: string | undefined
  const label = world.history.newLabel()
  const annotations = withLabel({ ...emptyAnnotations, name }, label)
  new Client(world).write(
    at,
    {
      kind: 'config',
      name,
      request: { kind: 'create', label },
      body: {
        kind: 'configCreate',
        configCreate: { spec: { ...emptyConfigSpec, annotations, data: new Uint8Array([1]) } },
      },
      seen: undefined,
      onRefused: ({ code }) => {
        came = code
      },
    },
    () => {
      came = 'done'
    },
  )
  return () => came
}

function configsOf(view: View | undefined): readonly string[] {
  return [...(view?.configs.list() ?? [])].map(({ spec }) => spec?.annotations?.name ?? '').sort()
}

function cutAll(world: World, node: SimNode): void {
  for (const other of world.nodes.values()) {
    world.network.cut(node.id, other.id)
    world.network.cut(other.id, node.id)
  }
}

const SEEDS = [1, 2, 3, 4, 5]

test.for(SEEDS)(
  'a survivor accepts a write within five seconds of the command (seed %s)',
  (seed) => {
    const world = calmCluster(seed)
    const survivor = followerOf(world)
    until(world, () => survivor.manager?.view().index === world.checkers.reference.view().index)
    for (const node of world.listManagers()) if (node !== survivor) node.crash('all')
    world.run(world.schedule.nowMs + 10_000)
    const beganMs = world.schedule.nowMs

    forceNewCluster(world, survivor)
    until(world, () => world.findLeader() === survivor)
    const outcome = writeConfig(world, survivor, 'after')
    until(world, () => outcome() !== undefined)

    expect(outcome()).toBe('done')
    expect(world.schedule.nowMs - beganMs).toBeLessThanOrEqual(5_000)
  },
)

test.for(SEEDS)('one survivor continues alone and stops no task (seed %s)', (seed) => {
  const world = newWorld(seed)
  const survivor = followerOf(world)
  // Wait until the manager that will survive has every committed write, so that killing the other
  // managers loses no data.
  until(world, () => survivor.manager?.view().index === world.checkers.reference.view().index)
  const gone = world.listManagers().filter((node) => node !== survivor)
  const before = running(world)
  for (const node of gone) node.crash('all')
  world.run(world.schedule.nowMs + 10_000)

  survivor.disk.dieAfter(seed * 7)
  forceNewCluster(world, survivor)
  until(world, () => world.findLeader() === survivor)
  const worker = world.nodes.get('w1')
  until(world, () => worker?.agent?.status().mark.epoch === 2)
  const kept = worker?.runtime.listRunning().map((task) => task.id) ?? []
  // The dead managers are eventually marked as down, and their containers move to the two live
  // nodes.
  until(world, () => running(world).length === REPLICAS)

  expect(kept.length).toBeGreaterThan(0)
  expect(before).toEqual(expect.arrayContaining(kept))
  expect(running(world)).toEqual(expect.arrayContaining(kept))
  expect(world.violations).toEqual([])
})

test.for(SEEDS)(
  'writes that only the lost managers had are undone for clients (seed %s)',
  (seed) => {
    const world = newWorld(seed)
    const survivor = followerOf(world)
    const kept = writeConfig(world, leaderOf(world), 'kept')
    until(world, () => kept() === 'done' && configsOf(survivor.manager?.view()).includes('kept'))
    world.drops = ({ to, type }) => to === survivor.raftId && type === 'append'
    const lost = writeConfig(world, leaderOf(world), 'lost')
    until(world, () => lost() === 'done')
    const gone = world.listManagers().filter((node) => node !== survivor)
    for (const node of gone) node.crash('all')
    world.drops = () => false

    forceNewCluster(world, survivor)
    until(world, () => world.findLeader() === survivor)
    const again = writeConfig(world, survivor, 'lost')
    until(world, () => again() === 'done')
    new Client(world).list(survivor, 'config', ['kept', 'lost'])
    world.run(world.schedule.nowMs + 1_000)

    expect(configsOf(survivor.manager?.view())).toEqual(['kept', 'lost'])
    expect([...checkHistory(world.history)]).toEqual([])
    expect(world.violations).toEqual([])
  },
)

test.for(SEEDS)(
  'old managers that return are excluded, and their agents follow the new leader (seed %s)',
  (seed) => {
    const world = newWorld(seed)
    const survivor = followerOf(world)
    const gone = world.listManagers().filter((node) => node !== survivor)
    for (const node of gone) node.crash('all')
    forceNewCluster(world, survivor)
    until(world, () => world.findLeader() === survivor)

    for (const node of gone) world.restart(node)
    until(world, () => gone.every((node) => node.shutOutBy === 2 && node.manager === undefined))
    for (const node of gone) {
      node.crash('all')
      world.restart(node)
    }
    until(world, () => gone.every((node) => node.agent?.status().mark.epoch === 2))
    world.run(world.schedule.nowMs + 20_000)

    expect(gone.every((node) => node.isUp && node.manager === undefined && node.hasLog)).toBe(true)
    expect(survivor.manager?.status().members).toHaveLength(1)
    expect(world.violations).toEqual([])
  },
)

test.for(SEEDS)(
  'an old quorum answers until it is excluded, and no agent follows it (seed %s)',
  (seed) => {
    const world = newWorld(seed)
    const survivor = followerOf(world)
    const worker = world.nodes.get('w1')
    const old = world.listManagers().filter((node) => node !== survivor)
    for (const node of old) node.crash('all')
    forceNewCluster(world, survivor)
    until(world, () => worker?.agent?.status().mark.epoch === 2)
    const before = worker?.runtime.listRunning().map((task) => task.id)

    world.letsOldGroupsAnswer = true
    cutAll(world, survivor)
    for (const node of old) world.restart(node)
    until(world, () => old.some((node) => node.manager?.isLeading === true))
    world.run(world.schedule.nowMs + 15_000)
    const mark = worker?.agent?.status().mark
    const during = worker?.runtime.listRunning().map((task) => task.id)
    world.network.heal()
    until(world, () => old.every((node) => node.shutOutBy === 2 && node.manager === undefined))
    until(world, () => world.findLeader() === survivor)

    expect(mark?.epoch).toBe(2)
    expect(during).toEqual(before)
    expect(world.violations).toEqual([])
  },
)

test.for(SEEDS)(
  'the operator recovers a member that was removed before the quorum was lost (seed %s)',
  (seed) => {
    const world = calmCluster(seed)
    const removed = followerOf(world)
    const { id, raftId } = removed
    cutAll(world, removed)
    const stored = () => world.checkers.reference.view().nodes.get(id)
    setRole(world, id, { role: 'worker', isWanted: () => stored()?.member !== undefined })
    until(world, () => stored()?.member === undefined)
    const survivor = leaderOf(world)
    const gone = world.listManagers().filter((node) => node !== survivor && node !== removed)
    for (const node of gone) node.crash('all')
    forceNewCluster(world, survivor)
    until(world, () => world.findLeader() === survivor)
    watchOverRest(world, 1, gone)

    // The partitioned node has missed its demotion. Promote it and heal the network. The simulated
    // operator then demotes the node again. Make the node miss this second demotion too, and
    // promote it once more.
    setRole(world, id, { role: 'manager' })
    until(world, () => stored()?.spec?.role === 'manager')
    world.network.heal()
    until(world, () => removed.shutOutBy === 2 && removed.manager === undefined)
    cutAll(world, removed)
    world.run(world.schedule.nowMs + 25_000)
    setRole(world, id, { role: 'manager' })
    until(world, () => stored()?.spec?.role === 'manager')
    world.network.heal()
    until(world, () => removed.raftId !== raftId)
    until(world, () => (removed.manager !== undefined) === (stored()?.spec?.role === 'manager'))

    expect(removed.epoch === 2 || removed.raftId === 0).toBe(true)
    expect(world.violations).toEqual([])
  },
)

/** Adds a manager to the list of managers that the node's agent keeps on disk. */
function tellAgent(node: SimNode, { id, addr }: SimNode): void {
  const bytes = node.disk.read('agent/state', 0, node.disk.size('agent/state'))
  const state = decodeAgentState(bytes)
  const managers = [...state.managers, { nodeId: id, addr }]
  node.restoreAgentState(encodeAgentState({ ...state, managers }))
}

test.for(SEEDS)(
  'an old manager whose peers are all gone is excluded by a manager that its agent knows (seed %s)',
  (seed) => {
    const world = newWorld(seed)
    const survivor = followerOf(world)
    const [old, ...others] = world.listManagers().filter((node) => node !== survivor)
    if (old === undefined) throw new Error('no other manager')
    for (const node of [old, ...others]) node.crash('all')
    forceNewCluster(world, survivor)
    until(world, () => world.findLeader() === survivor)
    const joined = world.join('m4', 'manager')
    until(world, () => joined.manager !== undefined)
    setRole(world, survivor.id, { role: 'worker' })
    until(world, () => survivor.raftId === 0 && joined.manager?.isLeading === true)

    tellAgent(old, joined)
    world.restart(old)
    const isBack = old.manager !== undefined
    until(world, () => old.shutOutBy === 2 && old.manager === undefined)

    expect(isBack).toBe(true)
    expect([old.hasLog, old.epoch]).toEqual([true, 1])
    expect(world.violations).toEqual([])
  },
)
