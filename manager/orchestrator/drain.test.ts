/**
 * Tests how tasks leave nodes that are drained or no longer satisfy their constraints. Drains must
 * respect start-first updates, disruption budgets and deadlines. Each test runs twice. In the
 * second run the leader changes after every event, which must not affect the result.
 */
import { describe, expect, test } from 'vitest'
import type { Node, Task } from '../../proto/gen/objects.ts'
import { emptyMount, type Mount, type ServiceSpec } from '../../proto/gen/specs.ts'
import type { Availability, TaskState } from '../../proto/gen/types.ts'
import { isTerminal } from '../../proto/task-state.ts'
import { DEFAULT_UPDATE } from '../../rules/default-update.ts'
import { node, type Part, service } from '../../test/build.ts'
import { Orchestration } from '../../test/orchestration.ts'
import { RUN_MS } from '../model/history/one-time.ts'
import { getState } from '../model/task.ts'

const STOP_FIRST: Part<ServiceSpec> = { update: DEFAULT_UPDATE }
const START_FIRST: Part<ServiceSpec> = { update: { parallelism: 1, order: 'start-first' } }
const ONE_AWAY: Part<ServiceSpec> = { disruptionBudget: { maxUnavailable: 1 } }
/**
 * A spec with fencing enabled: an agent that loses contact with the managers for 60 seconds stops
 * the service's tasks. With this setting, a replacement starts only after the old task has ended.
 */
const FENCED: Part<ServiceSpec> = { task: { disconnect: { stopAfterMs: 60_000 } } }
const DEADLINE_MS = 100_000

const zoned = (zone: string): Part<Node> => ({
  spec: { annotations: { labels: new Map([['zone', zone]]) } },
})

/** The options keep the volume from a home, which the simple scheduler would ignore. */
function volume(part: Partial<Mount>): Mount {
  const volumeOptions = new Map([['type', 'nfs']])
  return { ...emptyMount, type: 'volume', source: 'data', target: '/data', volumeOptions, ...part }
}

describe.each([
  ['one leader', false],
  ['a new leader after every event', true],
] as const)('with %s', (_name, isNewLeader) => {
  test('with start-first, the replacement runs before the old task ends', () => {
    const story = begin(START_FIRST, 1)
    const [old] = story.wanted()
    story.set(old?.nodeId, 'drain')

    const [, made] = story.wanted()
    expect(story.states()).toEqual(['running', 'ready'])
    expect(made).toMatchObject({ replaces: old?.id, madeByUpdate: false, desiredState: 'running' })
    expect(made?.nodeId).not.toBe(old?.nodeId)
    story.report(made, 'running')
    expect(story.wanted().map(({ id }) => id)).toEqual([made?.id])
    expect(story.updateState()).toBeUndefined()
  })

  test('with start-first, a task that is not running yet is replaced at once', () => {
    const story = begin(START_FIRST, 1)
    const [old] = story.wanted()
    story.set(old?.nodeId, 'drain')
    const [, made] = story.wanted()
    story.set(made?.nodeId, 'drain')

    const wanted = story.wanted()
    expect(wanted.map(({ id }) => id)).not.toContain(made?.id)
    expect(wanted.length).toBe(2)
    expect(story.states()[0]).toBe('running')
  })

  test.each<[string, 'failed' | 'rejected', 'any' | 'none']>([
    ['that fails', 'failed', 'any'],
    ['that fails and would not be restarted', 'rejected', 'none'],
  ])('with start-first, a successor %s is retried after the delay', (_what, state, condition) => {
    const story = begin({ ...START_FIRST, task: { restart: { condition, delayMs: 5_000 } } }, 1)
    // Until then, a task without restarts may be a migration.
    story.advance(RUN_MS)
    const [old] = story.wanted()
    story.set(old?.nodeId, 'drain')
    story.report(story.wanted()[1], state)

    expect(story.wanted()).toMatchObject([{ id: old?.id }, { desiredState: 'ready' }])
    story.advance(4_999)
    expect(story.wanted()[1]?.desiredState).toBe('ready')
    story.advance(1)
    expect(story.wanted()).toMatchObject([{ id: old?.id }, { desiredState: 'running' }])
  })

  test('with start-first, a node that is active again keeps its task', () => {
    const story = begin(START_FIRST, 1)
    const [old] = story.wanted()
    story.set(old?.nodeId, 'drain')
    story.set(old?.nodeId, 'active')

    expect(story.wanted().map(({ id }) => id)).toEqual([old?.id])
    expect(story.updateState()).toBeUndefined()
  })

  test('with start-first, a delayed successor ends if the node is active again', () => {
    const story = begin(START_FIRST, 1)
    const [old] = story.wanted()
    story.set(old?.nodeId, 'drain')
    story.report(story.wanted()[1], 'failed')
    story.set(old?.nodeId, 'active')

    expect(story.wanted().map(({ id }) => id)).toEqual([old?.id])
  })

  test('a disruption budget stops tasks one at a time, as their successors start', () => {
    const story = begin({ ...ONE_AWAY, ...FENCED }, 3)
    for (const id of ['n1', 'n2', 'n3']) story.set(id, 'drain')

    for (let moved = 1; moved <= 3; moved++) {
      expect(story.states().filter((state) => state === 'running').length).toBe(2)
      story.stopOld()
      story.comeUp()
    }
    expect(story.wanted().map(({ nodeId }) => nodeId)).toEqual(['n4', 'n4', 'n4'])
  })

  test('a budget counts slots that are already down', () => {
    const story = begin({ ...ONE_AWAY, ...FENCED }, 2)
    const [first, second] = story.wanted()
    story.report(first, 'failed')
    story.set(second?.nodeId, 'drain')

    expect(story.get(second).desiredState).toBe('running')
    story.advance(5_000)
    story.comeUp()
    expect(story.get(second).desiredState).toBe('shutdown')
  })

  test('a budget also moves tasks that would not be restarted', () => {
    const task = { ...FENCED.task, restart: { condition: 'none' as const } }
    const story = begin({ ...ONE_AWAY, task }, 3)
    for (const id of ['n1', 'n2', 'n3']) story.set(id, 'drain')

    // The drain must leave two of the three replicas running. It must also replace the stopped
    // task, despite the restart condition `none`. Otherwise that replica would not count as
    // unavailable, and the drain would stop another task.
    expect(story.states().filter((state) => state === 'running').length).toBe(2)
    expect(new Set(story.wanted().map(({ slot }) => slot)).size).toBe(3)
  })

  test.each([
    ['start-first', START_FIRST],
    ['a budget', ONE_AWAY],
  ])('%s: remaining tasks stop at the drain deadline', (_what, spec) => {
    const story = begin(spec, 2)
    for (const id of ['n1', 'n2', 'n3', 'n4']) story.set(id, 'drain')
    const old = story.wanted().filter((task) => getState(task) === 'running')
    expect(old.length).toBeGreaterThan(0)

    story.advance(DEADLINE_MS - 1)
    expect(old.map((task) => story.get(task).desiredState)).toContain('running')
    story.advance(1)
    expect(old.map((task) => story.get(task).desiredState)).not.toContain('running')
  })

  test('the update skips a slot that is leaving its node', () => {
    const story = begin(START_FIRST, 2)
    const [first, second] = story.wanted()
    story.set(first?.nodeId, 'drain')
    story.update()

    // The service has two tasks. The drain replaces the first one, using the updated spec. The
    // rolling update therefore replaces only the second one.
    for (let round = 0; round < 6; round++) {
      story.comeUp()
      story.stopOld()
      story.advance(1_000)
    }
    expect(story.wanted().every((task) => task.spec?.forceUpdate === 1)).toBe(true)
    expect(story.wanted().length).toBe(2)
    expect([story.get(first).desiredState, story.get(second).desiredState]).toEqual([
      'shutdown',
      'shutdown',
    ])
  })

  test('by default, the replacement runs before the old task ends', () => {
    const story = begin({}, 1)
    const [old] = story.wanted()
    story.set(old?.nodeId, 'drain')

    const [, made] = story.wanted()
    expect(made?.desiredState).toBe('running')
    expect(story.get(old).desiredState).toBe('running')
    story.report(made, 'running')
    expect(story.get(old).desiredState).toBe('shutdown')
  })

  test.each<[string, string, Part<Node>]>([
    ['a label', 'node.labels.zone != b', zoned('b')],
    ['its role', 'node.role == worker', { certificateRole: 'manager' }],
  ])('a node that changed %s keeps the task until another one runs', (_what, constraint, part) => {
    const story = begin({ task: { placement: { constraints: [constraint] } } }, 1)
    const [old] = story.wanted()
    story.change(old?.nodeId, part)

    const [, made] = story.wanted()
    expect(made).toMatchObject({ replaces: old?.id, desiredState: 'running' })
    expect(made?.nodeId).not.toBe(old?.nodeId)
    expect(story.get(old)).toMatchObject({ desiredState: 'running', status: { state: 'running' } })
    story.report(made, 'running')
    expect(story.get(old)).toMatchObject({ desiredState: 'shutdown', status: { state: 'running' } })
  })

  test.each<[string, Part<ServiceSpec>]>([
    ['', {}],
    [', starting first', START_FIRST],
    [', with a budget', ONE_AWAY],
  ])('a node that lost a label keeps the task for half a minute if no node has it%s', (_, part) => {
    const constraints = ['node.labels.zone != b']
    const story = begin({ ...part, task: { placement: { constraints } } }, 1)
    const [old] = story.wanted()
    for (const id of ['n1', 'n2', 'n3', 'n4']) if (id !== old?.nodeId) story.change(id, zoned('b'))
    story.change(old?.nodeId, zoned('b'))

    story.advance(29_999)
    expect(story.get(old).desiredState).toBe('running')
    story.advance(1)
    expect(story.get(old).desiredState).toBe('shutdown')
    expect(story.wanted()).toMatchObject([{ status: { state: 'pending' } }])
  })

  test('a node that gets its label back keeps the task', () => {
    const story = begin({ task: { placement: { constraints: ['node.labels.zone != b'] } } }, 1)
    const [old] = story.wanted()
    story.change(old?.nodeId, zoned('b'))
    story.change(old?.nodeId, zoned('a'))

    expect(story.wanted().map(({ id }) => id)).toEqual([old?.id])
  })

  test.each<[string, Part<ServiceSpec>, boolean]>([
    ['a volume', { task: { container: { mounts: [volume({})] } } }, false],
    [
      'a volume that it only reads',
      { task: { container: { mounts: [volume({ readOnly: true })] } } },
      true,
    ],
    ['a fence', FENCED, false],
  ])('for a single replica with %s, old and new tasks overlap: %s', (_what, spec, isBeside) => {
    const story = begin(spec, 1)
    const [old] = story.wanted()
    story.isPreparing = false
    story.set(old?.nodeId, 'drain')
    const [, made] = story.wanted()

    expect([story.get(old).desiredState, made?.desiredState]).toEqual(['running', 'ready'])
    story.report(made, 'ready')

    expect(story.get(old).desiredState).toBe(isBeside ? 'running' : 'shutdown')
    expect(story.get(made).desiredState).toBe(isBeside ? 'running' : 'ready')
    story.report(old, 'shutdown')
    expect(story.get(made).desiredState).toBe('running')
  })

  test('a task whose successor cannot be prepared keeps running until the drain deadline', () => {
    const story = begin({}, 1)
    const [old] = story.wanted()
    story.isPreparing = false
    story.set(old?.nodeId, 'drain')

    for (let attempt = 0; attempt < 5; attempt++) {
      story.report(story.wanted()[1], 'rejected')
      story.advance(5_000)
    }

    expect(story.get(old).desiredState).toBe('running')
    story.advance(DEADLINE_MS)
    expect(story.get(old).desiredState).toBe('shutdown')
  })

  test('a node that lost a label keeps the task until an allowed node has room', () => {
    const story = begin({ task: { placement: { constraints: ['node.labels.zone != b'] } } }, 1)
    const [old] = story.wanted()
    const others = ['n1', 'n2', 'n3', 'n4'].filter((id) => id !== old?.nodeId)
    for (const id of others) story.set(id, 'pause')
    story.change(old?.nodeId, zoned('b'))

    story.advance(DEADLINE_MS)
    expect(story.get(old).desiredState).toBe('running')
    story.set(others[0], 'active')
    story.comeUp()
    expect(story.get(old).desiredState).toBe('shutdown')
  })

  test('a waiting task stops when the last node that it could move to is drained', () => {
    const story = begin(STOP_FIRST, 1)
    const [old] = story.wanted()
    const others = ['n1', 'n2', 'n3', 'n4'].filter((id) => id !== old?.nodeId)
    for (const id of others) story.set(id, 'pause')
    story.set(old?.nodeId, 'drain')
    story.advance(30_000)

    for (const id of others) {
      expect(story.get(old).desiredState).toBe('running')
      story.set(id, 'drain')
    }
    expect(story.get(old).desiredState).toBe('shutdown')
  })

  test('a drain stops a task after half a minute if all other nodes have their one replica', () => {
    const story = begin({ ...STOP_FIRST, task: { placement: { maxReplicas: 1 } } }, 4)
    const [old] = story.wanted()
    story.set(old?.nodeId, 'drain')

    story.advance(29_999)
    expect(story.get(old).desiredState).toBe('running')
    story.advance(1)
    expect(story.get(old).desiredState).toBe('shutdown')
  })

  test.each<[string, Part<ServiceSpec>, 'pause' | 'drain', number]>([
    ['until the deadline, if others are paused', STOP_FIRST, 'pause', DEADLINE_MS],
    ['half a minute, if all are drained', STOP_FIRST, 'drain', 30_000],
    ['until the deadline, with the default order', {}, 'drain', DEADLINE_MS],
    ['until the deadline, starting first', START_FIRST, 'drain', DEADLINE_MS],
    ['until the deadline, with a budget', ONE_AWAY, 'drain', DEADLINE_MS],
  ])('a task waits for a node that has room: %s', (_what, spec, others, waitMs) => {
    const story = begin(spec, 1)
    const [old] = story.wanted()
    for (const id of ['n1', 'n2', 'n3', 'n4']) if (id !== old?.nodeId) story.set(id, others)
    story.set(old?.nodeId, 'drain')

    story.advance(waitMs - 1)
    expect(story.get(old).desiredState).toBe('running')
    story.advance(1)
    expect(story.get(old).desiredState).toBe('shutdown')
  })

  function begin(spec: Part<ServiceSpec>, replicas: number): DrainStory {
    return new DrainStory(spec, replicas, isNewLeader)
  }
})

/**
 * Simulates four nodes with running tasks of the service `web`. The user drains some of the nodes.
 */
class DrainStory {
  readonly #world: Orchestration
  readonly #isNewLeader: boolean

  constructor(spec: Part<ServiceSpec>, replicas: number, isNewLeader: boolean) {
    this.#isNewLeader = isNewLeader
    const mode: ServiceSpec['mode'] = { kind: 'replicated', replicated: { replicas } }
    this.#world = new Orchestration({
      nodes: ['n1', 'n2', 'n3', 'n4'].map((id) => node({ id })),
      services: [service({ id: 'web', spec: { ...spec, mode } })],
    })
    this.#world.settle()
    this.comeUp()
    this.#world.advance(1_000)
  }

  /**
   * Sets whether the simulated agents prepare a task as soon as its desired state is `ready`.
   * Preparing a task does not start it.
   */
  set isPreparing(is: boolean) {
    this.#world.isPreparing = is
  }

  wanted(): readonly Task[] {
    return this.#world.wantedOf('web')
  }

  states(): readonly TaskState[] {
    return this.wanted().map(getState)
  }

  get(task: Task | undefined): Task {
    return this.#world.getTask(task?.id ?? '')
  }

  updateState(): string | undefined {
    return this.#world.getService('web').updateStatus?.state
  }

  set(nodeId: string | undefined, availability: Availability): void {
    const present = this.#world.getNode(nodeId ?? '')
    const drainUntilMs = availability === 'drain' ? this.#world.now + DEADLINE_MS : 0
    this.#world.setNode(node({ ...present, spec: { ...present.spec, availability }, drainUntilMs }))
    this.#event()
  }

  change(nodeId: string | undefined, part: Part<Node>): void {
    this.#world.setNode(node({ ...this.#world.getNode(nodeId ?? ''), ...part }))
    this.#event()
  }

  update(): void {
    const { spec } = this.#world.getService('web')
    if (spec?.task === undefined) throw new Error('web has a spec')
    this.#world.setSpec('web', { ...spec, task: { ...spec.task, forceUpdate: 1 } })
    this.#event()
  }

  report(task: Task | undefined, state: TaskState): void {
    this.#world.report(task?.id ?? '', state)
    this.#event()
  }

  comeUp(): void {
    for (const task of this.wanted())
      if (task.desiredState === 'running' && getState(task) !== 'running')
        this.report(task, 'running')
  }

  stopOld(): void {
    for (const task of this.#world.tasksOf('web'))
      if (task.desiredState === 'shutdown' && !isTerminal(getState(task)))
        this.report(task, 'shutdown')
  }

  advance(ms: number): void {
    this.#world.advance(ms)
    this.#event()
  }

  #event(): void {
    if (!this.#isNewLeader) return
    const before = this.#world.view
    this.#world.changeLeader()
    this.#world.settle()
    expect(this.#world.view).toBe(before)
  }
}
