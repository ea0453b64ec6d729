/**
 * Tests how tasks are rebalanced when a node returns or joins. Each test runs twice. In the second
 * run the leader changes after every event, which must not affect the result.
 */
import { describe, expect, test } from 'vitest'
import type { Task } from '../../proto/gen/objects.ts'
import type { Placement, ServiceSpec } from '../../proto/gen/specs.ts'
import { isTerminal } from '../../proto/task-state.ts'
import { node, type Part, service } from '../../test/build.ts'
import { Orchestration } from '../../test/orchestration.ts'
import { getState } from '../model/task.ts'

const STEADY_MS = 30_000
const RETRY_MS = 600_000

describe.each([
  ['one leader', false],
  ['a new leader after every event', true],
] as const)('with %s', (_name, isNewLeader) => {
  test('tasks move back one at a time, and each starts before the old one ends', () => {
    const story = begin({ rebalance: true }, 6)
    story.world.turnNode('n3', 'ready')
    story.advance(STEADY_MS - 1)
    expect(story.spread()).toEqual({ n1: 3, n2: 3 })

    story.advance(1)
    for (let moved = 1; moved <= 2; moved++) {
      const successors = story.wanted().filter((task) => getState(task) !== 'running')
      expect(successors).toMatchObject([{ nodeId: 'n3', desiredState: 'running' }])
      expect(story.wanted().length).toBe(7)
      story.comeUp()
      expect(story.wanted().length).toBe(6)
      story.advance(STEADY_MS)
    }

    expect(story.spread()).toEqual({ n1: 2, n2: 2, n3: 2 })
    story.advance(RETRY_MS)
    expect(story.wanted().every((task) => getState(task) === 'running')).toBe(true)
  })

  test('tasks do not move unless rebalancing is enabled', () => {
    const story = begin({}, 6)
    story.world.turnNode('n3', 'ready')
    story.advance(RETRY_MS)

    expect(story.spread()).toEqual({ n1: 3, n2: 3 })
  })

  test('an imbalance of one task is tolerated', () => {
    const story = begin({ rebalance: true }, 2)
    story.world.turnNode('n3', 'ready')
    story.advance(RETRY_MS)

    expect(story.spread()).toEqual({ n1: 1, n2: 1 })
  })

  test('spreading by label outranks spreading by node', () => {
    const zones = { n1: 'a', n2: 'a', n3: 'b' }
    const preferences = [{ label: 'node.labels.zone' }]
    const story = begin({ rebalance: true, preferences }, 2, zones)
    story.world.turnNode('n3', 'ready')
    story.advance(STEADY_MS)
    story.comeUp()

    expect(story.spread()['n3']).toBe(1)
  })

  test('a node that does not match the constraints gets no tasks', () => {
    const story = begin({ rebalance: true, constraints: ['node.id!=n3'] }, 6)
    story.world.turnNode('n3', 'ready')
    story.advance(RETRY_MS)

    expect(story.spread()).toEqual({ n1: 3, n2: 3 })
  })

  test('if the successor fails, the task stays, and is tried again much later', () => {
    const story = begin({ rebalance: true }, 6)
    story.world.turnNode('n3', 'ready')
    story.advance(STEADY_MS)
    const successor = story.wanted().find((task) => task.nodeId === 'n3')
    story.report(successor, 'failed')

    expect(story.spread()).toEqual({ n1: 3, n2: 3 })
    story.advance(RETRY_MS - 1)
    expect(story.spread()).toEqual({ n1: 3, n2: 3 })
    story.advance(1)
    expect(story.spread()['n3']).toBe(1)
  })

  test('a move in progress is cancelled if rebalancing is turned off', () => {
    const story = begin({ rebalance: true }, 6)
    story.world.turnNode('n3', 'ready')
    story.advance(STEADY_MS)
    expect(story.wanted().length).toBe(7)
    const { spec } = story.world.getService('web')
    if (spec?.task?.placement === undefined) throw new Error('web has a placement')
    const placement = { ...spec.task.placement, rebalance: false }
    story.world.setSpec('web', { ...spec, task: { ...spec.task, placement } })
    story.event()

    expect(story.spread()).toEqual({ n1: 3, n2: 3 })
  })

  function begin(
    placement: Part<Placement>,
    replicas: number,
    zones: Readonly<Record<string, string>> = {},
  ): Story {
    return new Story(placement, { replicas, zones, isNewLeader })
  }
})

/**
 * Simulates three nodes. Node n3 has failed, and all tasks of the service `web` are running on the
 * other two.
 */
class Story {
  readonly world: Orchestration
  readonly #isNewLeader: boolean

  constructor(
    placement: Part<Placement>,
    {
      replicas,
      zones,
      isNewLeader,
    }: {
      readonly replicas: number
      readonly zones: Readonly<Record<string, string>>
      readonly isNewLeader: boolean
    },
  ) {
    this.#isNewLeader = isNewLeader
    const mode: ServiceSpec['mode'] = { kind: 'replicated', replicated: { replicas } }
    const labels = (id: string): ReadonlyMap<string, string> => new Map([['zone', zones[id] ?? '']])
    this.world = new Orchestration({
      nodes: ['n1', 'n2', 'n3'].map((id) =>
        node({ id, spec: { annotations: { labels: labels(id) } } }),
      ),
      services: [service({ id: 'web', spec: { mode, task: { placement } } })],
    })
    this.world.turnNode('n3', 'down')
    this.comeUp()
    this.world.advance(60_000)
  }

  wanted(): readonly Task[] {
    return this.world.wantedOf('web')
  }

  /** Counts, for each node, the tasks that are assigned to it and have not been told to stop. */
  spread(): Readonly<Record<string, number>> {
    const counts: Record<string, number> = {}
    for (const { nodeId } of this.wanted()) counts[nodeId] = (counts[nodeId] ?? 0) + 1
    return counts
  }

  /** Starts every task that is allowed to run, and stops every task that should stop. */
  comeUp(): void {
    for (const task of this.wanted())
      if (task.desiredState === 'running' && getState(task) !== 'running')
        this.report(task, 'running')
    for (const task of this.world.tasksOf('web'))
      if (task.desiredState === 'shutdown' && !isTerminal(getState(task)))
        this.report(task, 'shutdown')
  }

  report(task: Task | undefined, state: 'running' | 'shutdown' | 'failed'): void {
    this.world.report(task?.id ?? '', state)
    this.event()
  }

  advance(ms: number): void {
    this.world.advance(ms)
    this.event()
  }

  event(): void {
    if (!this.#isNewLeader) return
    const before = this.world.view
    this.world.changeLeader()
    this.world.settle()
    expect(this.world.view).toBe(before)
  }
}
