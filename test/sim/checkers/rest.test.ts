/**
 * Tests which cluster states count as stable. Each test case describes a small cluster and the
 * first problem that the checker must find in it.
 */
import { describe, expect, test } from 'vitest'
import type { Node, Service, Task } from '../../../proto/gen/objects.ts'
import { emptyPortConfig } from '../../../proto/gen/types.ts'
import { cluster, node, type Part, service, storeWith, task } from '../../build.ts'
import { findPlace } from './placeable.ts'
import { findUnrest } from './rest.ts'

type World = {
  readonly nodes?: readonly Node[]
  readonly services?: readonly Service[]
  readonly tasks?: readonly Task[]
}

function look({ nodes = [node({ id: 'n1' })], services = [], tasks = [] }: World) {
  return findUnrest(storeWith({ clusters: [cluster()], nodes, services, tasks }).view())
}

const web = (part: Part<Service> = {}): Service => service({ id: 'web', specVersion: 1, ...part })
const two: Part<Service> = { spec: { mode: { kind: 'replicated', replicated: { replicas: 2 } } } }
const everywhere: Part<Service> = { spec: { mode: { kind: 'global', global: {} } } }
const running = (id: string, part: Part<Task> = {}): Task =>
  task({
    id,
    serviceId: 'web',
    specVersion: 1,
    nodeId: 'n1',
    status: { state: 'running' },
    ...part,
  })
const waiting = (id: string, part: Part<Task> = {}): Task =>
  running(id, { nodeId: '', status: { state: 'pending', error: 'no suitable node' }, ...part })
const greedy: Part<Task> = { spec: { resources: { reservations: { nanoCpus: 9e9 } } } }
const dead = (id: string, part: Part<Task> = {}): Task =>
  running(id, { desiredState: 'shutdown', status: { state: 'failed' }, ...part })
const once: Part<Task> = { spec: { restart: { condition: 'none' } } }
const isDown: Part<Node> = { status: { state: 'down' } }
/**
 * A task of a global service. The task is configured to keep running when its node returns from an
 * outage.
 */
const kept: Part<Task> = { slot: 0, spec: { disconnect: { keep: 'original' } } }
const updated: Part<Service> = {
  specVersion: 2,
  spec: { task: { container: { image: 'nginx:2' } } },
  updateStatus: { state: 'completed' },
}
const updating: Part<Service> = { updateStatus: { state: 'updating' } }

describe('findUnrest()', () => {
  test.each<[string, World]>([
    ['running tasks', { services: [web()], tasks: [running('t1')] }],
    ['a task that fits nowhere', { services: [web()], tasks: [waiting('t1', greedy)] }],
    ['a task that ended for good', { services: [web()], tasks: [dead('t1', once)] }],
    [
      'a task that was lost for good',
      {
        nodes: [node({ id: 'n1', ...isDown })],
        services: [web()],
        tasks: [dead('t1', { ...once, status: { state: 'running' } })],
      },
    ],
    ['a global service', { services: [web(everywhere)], tasks: [running('t1', { slot: 0 })] }],
    [
      'an update with an absent node',
      {
        nodes: [node({ id: 'n1', ...isDown })],
        services: [web({ ...updated, spec: { ...updated.spec, ...everywhere.spec } })],
        tasks: [running('t1', kept)],
      },
    ],
    [
      'an update that waits for room',
      {
        services: [web({ ...updating, specVersion: 2 })],
        tasks: [running('t1'), waiting('t2', { ...greedy, specVersion: 2, createdClusterMs: 9 })],
      },
    ],
    [
      'a paused update',
      { services: [web({ ...two, updateStatus: { state: 'paused' } })], tasks: [running('t1')] },
    ],
  ])('treats %s as converged', (_what, world) => {
    expect(look(world)).toBeUndefined()
  })

  test.each<[string, string, World]>([
    ['L1', 'a missing replica', { services: [web(two)], tasks: [running('t1')] }],
    [
      'L1',
      'one too many',
      { services: [web()], tasks: [running('t1'), running('t2', { slot: 2 })] },
    ],
    ['L1', 'a node without its task', { services: [web(everywhere)], tasks: [] }],
    ['L2', 'a slot that runs twice', { services: [web()], tasks: [running('t1'), running('t2')] }],
    [
      'L2',
      'a task that is starting',
      { services: [web()], tasks: [running('t1', { status: { state: 'preparing' } })] },
    ],
    ['L3', 'an update without end', { services: [web(updating)], tasks: [running('t1')] }],
    [
      'L3',
      'an update that claims to be complete',
      {
        services: [web(updated)],
        tasks: [running('t1')],
      },
    ],
    [
      'L3',
      'an update that skips a present node',
      {
        services: [web({ ...updated, spec: { ...updated.spec, ...everywhere.spec } })],
        tasks: [running('t1', kept)],
      },
    ],
    ['L4', 'a task that could be placed', { services: [web()], tasks: [waiting('t1')] }],
    [
      'L4',
      'a task that waits without a reason',
      { services: [web()], tasks: [waiting('t1', { ...greedy, status: { state: 'pending' } })] },
    ],
    [
      'L5',
      'a long history',
      {
        services: [web()],
        tasks: [running('t1'), ...[1, 2, 3, 4, 5, 6].map((at) => dead(`dead${at}`))],
      },
    ],
    ['L7', 'what outlives its service', { tasks: [running('t1')] }],
    [
      'L7',
      'a task that should have ended',
      {
        services: [web()],
        tasks: [
          running('t1'),
          dead('t2', { slot: 2, status: { state: 'running' }, desiredState: 'remove' }),
        ],
      },
    ],
  ])('%s: finds %s', (rule, _what, world) => {
    expect(look(world)).toMatch(new RegExp(`^${rule}: `))
  })
})

describe('findPlace()', () => {
  const port = {
    ...emptyPortConfig,
    targetPort: 80,
    publishedPort: 80,
    publishMode: 'host',
  } as const
  const on80: Part<Task> = { endpoint: { ports: [port] } }
  const half: Part<Task> = { spec: { resources: { reservations: { nanoCpus: 2e9 } } } }
  const single: Part<Task> = { spec: { placement: { maxReplicas: 1 } } }

  test.each<[string, boolean, readonly Task[], Part<Task>]>([
    ['an empty node', true, [], half],
    ['half a node', true, [running('t1', half)], half],
    ['a full node', false, [running('t1', half), running('t2', half)], half],
    ['a taken port', false, [running('t1', on80)], on80],
    ['another port', true, [running('t1', on80)], {}],
    ['a node that already has a task', false, [running('t1', single)], single],
    [
      'a node where a task is ending',
      true,
      [running('t1', { ...single, desiredState: 'shutdown' })],
      single,
    ],
    ['another role', false, [], { spec: { placement: { constraints: ['node.role==manager'] } } }],
  ])('with %s, the task fits: %s', (_what, isOne, tasks, wanted) => {
    const view = storeWith({ nodes: [node({ id: 'n1' })], services: [web()], tasks }).view()

    const place = findPlace(view, waiting('new', wanted))

    expect(place?.id).toBe(isOne ? 'n1' : undefined)
  })
})

test.each([
  [1, undefined],
  [2, 'L2: slot web/1 of service web: task t2 is wanted ready and is ready on n2'],
])(
  'a move may wait only if the disruption budget is used up (budget %i)',
  (maxUnavailable, problem) => {
    const placement = { constraints: ['node.id==n2'] }
    const spec = { ...two.spec, task: { placement }, disruptionBudget: { maxUnavailable } }
    const prepared: Part<Task> = { nodeId: 'n2', desiredState: 'ready', status: { state: 'ready' } }

    const found = look({
      nodes: [node({ id: 'n1' }), node({ id: 'n2' })],
      services: [web({ spec })],
      tasks: [running('t1'), running('t2', prepared), waiting('t3', { ...greedy, slot: 2 })],
    })

    expect(found).toBe(problem)
  },
)

test.each([
  ['is used up', 1, 599_000, undefined],
  ['allows a stop', 2, 599_000, 'L3: the update of service web is updating'],
  ['has been used up for ten minutes', 1, 600_000, 'L3: the update of service web is updating'],
])('an update may wait only for a time, if its budget %s', (_, maxUnavailable, timeMs, problem) => {
  const spec = { ...two.spec, ...updated.spec, disruptionBudget: { maxUnavailable } }
  const services = [web({ specVersion: 2, spec, updateStatus: { state: 'updating' } })]
  const tasks = [running('t1'), dead('t2', { ...once, slot: 2 })]
  const world = { clusters: [cluster()], nodes: [node({ id: 'n1' })], services, tasks, timeMs }

  expect(findUnrest(storeWith(world).view())).toBe(problem)
})
