/**
 * Tests the order, parallelism, delay, monitoring and failure handling of rolling updates,
 * including cases from SwarmKit. Each test runs twice. In the second run the leader changes after
 * every event, which must not affect the result.
 */
import { describe, expect, test } from 'vitest'
import type { Task } from '../../proto/gen/objects.ts'
import { emptyDisconnect, type TaskSpec, type UpdateConfig } from '../../proto/gen/specs.ts'
import type { TaskState } from '../../proto/gen/types.ts'
import { node, service } from '../../test/build.ts'
import { Orchestration } from '../../test/orchestration.ts'
import { type UpdateShape, UpdateStory } from '../../test/update-story.ts'
import { VolumeSwarm } from '../../test/volume-swarm.ts'
import { getState } from '../model/task.ts'

describe.each([
  ['one leader', false],
  ['a new leader after every event', true],
] as const)('with %s', (_name, isNewLeader) => {
  test('stop-first ends the old task before it lets the new one run', () => {
    const story = begin({ replicas: 1 })
    const [old] = story.tasks('old')

    story.update()

    const [made] = story.tasks('new')
    expect(story.get(old).desiredState).toBe('shutdown')
    expect(made).toMatchObject({ desiredState: 'ready', replaces: old?.id, madeByUpdate: true })
    expect(story.status()).toMatchObject({ state: 'updating', message: 'update in progress' })
    story.report(old, 'shutdown')
    expect(story.get(made).desiredState).toBe('running')
  })

  test.each<[UpdateConfig['order'], string]>([
    ['stop-first', 'ready'],
    ['start-first', 'running'],
  ])('with %s, the old task keeps running while the new one is prepared', (order, desired) => {
    const story = begin({ replicas: 2, update: { order }, isPreparing: false })
    const [old] = story.tasks('old')
    story.update()
    const [made, ...others] = story.tasks('new')

    story.report(made, 'preparing')
    expect([others, story.get(old).desiredState, made?.desiredState]).toEqual([
      [],
      'running',
      'ready',
    ])
    story.report(made, 'ready')

    expect(story.get(made).desiredState).toBe(desired)
    expect(story.get(old).desiredState).toBe(order === 'stop-first' ? 'shutdown' : 'running')
  })

  test.each<[UpdateConfig['failureAction'], string, string]>([
    ['pause', 'paused', 'update paused due to'],
    ['rollback', 'rollback-completed', 'rollback completed: update rolled back due to'],
    ['continue', 'completed', 'update completed, but 3 old tasks keep running: no such image'],
  ])('a task that fails to prepare stops no running task: %s', (failureAction, state, message) => {
    const story = begin({ replicas: 3, update: { failureAction }, isPreparing: false })
    const before = story.tasks('old')
    story.update()

    for (let slot = 0; slot < 3; slot++) {
      for (const task of story.tasks('new').filter((each) => getState(each) === 'assigned'))
        story.report(task, 'rejected', { error: 'no such image' })
      story.advance(5_000)
    }
    story.advance(60_000)

    expect(story.status()).toMatchObject({ state })
    expect(story.status()?.message).toContain(message)
    expect(story.world.wantedOf('web').map(({ id }) => id)).toEqual(before.map(({ id }) => id))
    expect(story.status()?.message).toContain(': no such image')
  })

  test('a new task that no node has room for is a failure after half a minute', () => {
    const story = begin({ replicas: 2 })
    const before = story.tasks('old')
    for (const id of ['n1', 'n2', 'n3']) story.changeNode(id, { spec: { availability: 'pause' } })
    story.update()

    story.advance(29_999)
    expect(story.status()?.state).toBe('updating')
    story.advance(1)

    expect(story.status()).toMatchObject({ state: 'paused' })
    expect(story.status()?.message).toContain(': no suitable node')
    expect(story.world.wantedOf('web').map(({ id }) => id)).toEqual(before.map(({ id }) => id))
  })

  test.each<[UpdateConfig['order']]>([['stop-first'], ['start-first']])(
    'with %s, old tasks stop first, one at a time, if no node has room for both',
    (order) => {
      const story = begin({ replicas: 3, maxReplicas: 1, update: { order } })
      story.update()

      for (let slot = 1; slot <= 3; slot++) {
        story.advance(1_000)
        const ending = story.world
          .tasksOf('web')
          .filter((task) => task.desiredState === 'shutdown' && getState(task) === 'running')
        expect([ending.length, story.running()]).toEqual([1, 2])
        expect(story.status()?.message).toContain('no node has room for both')
        story.report(ending[0], 'shutdown')
        const [made] = story.tasks('new').filter((task) => getState(task) !== 'running')
        expect(made?.nodeId).toBe(ending[0]?.nodeId)
        story.report(made, 'running')
      }

      story.advance(10_000)
      expect(story.status()?.state).toBe('completed')
    },
  )

  test('start-first lets the old task run until the new one does', () => {
    const story = begin({ replicas: 1, update: { order: 'start-first' } })
    const [old] = story.tasks('old')

    story.update()

    const [made] = story.tasks('new')
    expect([story.get(old).desiredState, made?.desiredState]).toEqual(['running', 'running'])
    story.report(made, 'starting')
    expect(story.get(old).desiredState).toBe('running')
    story.report(made, 'running')
    expect(story.get(old).desiredState).toBe('shutdown')
  })

  test.each<[UpdateConfig['order'], number | undefined]>([
    ['stop-first', undefined],
    ['stop-first', 1],
    ['start-first', undefined],
  ])('%s, a changed constraint moves tasks without a gap, one by one', (order, maxUnavailable) => {
    const story = begin({
      replicas: 3,
      update: { order },
      ...(maxUnavailable && { maxUnavailable }),
    })
    const old = story.world.wantedOf('web').filter(({ nodeId }) => nodeId !== 'n3')

    story.constrain(['node.id == n3'])

    for (const task of old) {
      const [made, ...others] = story.world
        .wantedOf('web')
        .filter((each) => getState(each) !== 'running')
      expect([made?.slot, made?.nodeId, made?.desiredState]).toEqual([task.slot, 'n3', 'running'])
      expect([others, story.get(task).desiredState]).toEqual([[], 'running'])
      story.report(made, 'running')
      expect(story.get(task).desiredState).toBe('shutdown')
      story.stopOld()
    }
    story.advance(5_000)
    expect(story.status()?.state).toBe('completed')
    expect(story.world.wantedOf('web').map(({ nodeId }) => nodeId)).toEqual(['n3', 'n3', 'n3'])
  })

  test('a changed constraint that no node satisfies ends no task', () => {
    const story = begin({ replicas: 2 })
    const before = story.world.wantedOf('web').map(({ id }) => id)

    story.constrain(['node.labels.zone == typo'])
    story.advance(60_000)

    expect(story.status()?.state).toBe('paused')
    expect(story.world.wantedOf('web').map(({ id }) => id)).toEqual(before)
  })

  test.each([
    [1, 1],
    [2, 2],
    [4, 4],
    [9, 6],
    [0, 6],
  ])('parallelism %i starts updating %i of six slots', (parallelism, expected) => {
    const story = begin({ replicas: 6, update: { parallelism } })

    story.update()

    expect(story.tasks('new').length).toBe(expected)
    expect(story.tasks('new').map((task) => task.slot)).toEqual(
      Array.from({ length: expected }, (_, at) => at + 1),
    )
  })

  test.each<[string, Partial<UpdateConfig>, number]>([
    ['whatever the parallelism', { parallelism: 0 }, 2],
    ['or the parallelism, which is less', { parallelism: 1 }, 1],
    ['but for start-first, which takes nothing down', { order: 'start-first', parallelism: 4 }, 4],
  ])('a budget of two takes two slots down, %s', (_what, update, expected) => {
    const story = begin({ replicas: 6, maxUnavailable: 2, update })

    story.update()

    expect(story.tasks('new').length).toBe(expected)
  })

  test.each([
    ['pause', 'paused'],
    ['rollback', 'rollback-started'],
    ['continue', 'updating'],
  ] as const)('a budget that lasting failures use up: %s', (failureAction, state) => {
    const story = begin({
      replicas: 4,
      maxUnavailable: 1,
      update: { failureAction, maxFailureRatio: 0.5 },
    })
    story.update()
    story.stopOld()
    const [made] = story.tasks('new')
    story.report(made, 'failed')
    expect(story.status()?.state).toBe('updating')
    story.advance(5_000)
    const [again] = story.tasks('new')
    story.report(again, 'failed')

    expect(story.status()?.state).toBe(state)
    expect(story.running()).toBe(3)
  })

  test('a budget counts slots that are already down, and these are replaced first', () => {
    const story = begin({ replicas: 4, maxUnavailable: 2, update: { parallelism: 0 } })
    story.report(story.tasks('old')[3], 'failed')

    story.update()

    expect(story.tasks('new').map((task) => task.slot)).toEqual([1, 4])
    story.comeUp()
    expect(story.tasks('new').map((task) => task.slot)).toEqual([1, 2, 3, 4])
  })

  test.each<[string, number, Partial<TaskSpec>]>([
    ['there is no room for both', 1, {}],
    ['the new ones are fenced', 0, { disconnect: { ...emptyDisconnect, stopAfterMs: 60_000 } }],
  ])('a used-up budget creates no tasks in a loop if %s', (_what, maxReplicas, task) => {
    const update = { order: 'start-first' } as const
    const story = begin({ replicas: 3, maxUnavailable: 1, maxReplicas, update })
    story.report(story.tasks('old')[0], 'failed')

    story.update(undefined, task)

    expect(story.world.tasksOf('web').length).toBeLessThan(9)
  })

  test('the next slot starts when the previous one is running', () => {
    const story = begin({ replicas: 3 })
    story.update()

    for (const slot of [1, 2, 3]) {
      expect(story.tasks('new').map((task) => task.slot)).toContain(slot)
      expect(story.tasks('new').length).toBe(slot)
      story.comeUp()
    }
    expect(story.tasks('old')).toEqual([])
  })

  test('each update worker waits for the delay independently', () => {
    const story = begin({ replicas: 4, update: { parallelism: 2, delayMs: 10_000 } })
    story.update()
    const [first, second] = story.tasks('new')
    story.stopOld()
    story.report(first, 'running')
    story.advance(4_000)
    story.report(second, 'running')

    story.advance(5_999)
    expect(story.tasks('new').length).toBe(2)
    story.advance(1)
    expect(story.tasks('new').length).toBe(3)
    story.advance(3_999)
    expect(story.tasks('new').length).toBe(3)
    story.advance(1)
    expect(story.tasks('new').length).toBe(4)
  })

  test('the update is complete when the last slot was watched for the monitor time', () => {
    const story = begin({ replicas: 2, update: { parallelism: 0, monitorMs: 7_000 } })
    story.update()
    story.advance(500)
    story.comeUp()

    story.advance(6_999)
    expect(story.status()).toMatchObject({ state: 'updating', completedMs: 0 })
    story.advance(1)
    expect(story.status()).toMatchObject({ state: 'completed', message: 'update completed' })
    expect(story.status()?.completedMs).toBeGreaterThan(0)
  })

  test('the monitor time is longer than the delay', () => {
    const story = begin({ replicas: 1, update: { delayMs: 20_000, monitorMs: 5_000 } })
    story.update()
    story.comeUp()

    story.advance(20_999)
    expect(story.status()?.state).toBe('updating')
    story.advance(1)
    expect(story.status()?.state).toBe('completed')
  })

  test.each<TaskState>(['rejected', 'failed', 'complete'])(
    'a new task that is %s pauses the update',
    (state) => {
      const story = begin({ replicas: 3 })
      story.update()
      const [made] = story.tasks('new')
      story.stopOld()

      story.report(made, state)

      expect(story.status()).toMatchObject({
        state: 'paused',
        message: `update paused due to failure or early termination of task ${made?.id}`,
        failedTaskIds: [made?.id],
      })
      story.advance(600_000)
      expect(story.tasks('old').length).toBe(2)
    },
  )

  test('a new task that ends after the monitor time does not count', () => {
    const story = begin({ replicas: 3, update: { delayMs: 30_000, monitorMs: 40_000 } })
    story.update()
    const [made] = story.tasks('new')
    story.comeUp()
    story.advance(40_001)

    story.report(made, 'failed')

    expect(story.status()).toMatchObject({ state: 'updating', failedTaskIds: [] })
  })

  test('an old task that fails does not count', () => {
    const story = begin({ replicas: 3 })
    story.update()

    story.report(story.tasks('old').at(-1), 'failed')

    expect(story.status()).toMatchObject({ state: 'updating', failedTaskIds: [] })
  })

  test('failures up to the ratio are tolerated, and each task counts once', () => {
    const story = begin({ replicas: 4, update: { maxFailureRatio: 0.5 }, restart: { delayMs: 0 } })
    story.update()

    for (const expected of [1, 2]) {
      story.stopOld()
      story.report(
        story.tasks('new').findLast((task) => task.madeByUpdate),
        'failed',
      )
      story.advance(1_000)
      expect(story.status()).toMatchObject({ state: 'updating' })
      expect(story.status()?.failedTaskIds.length).toBe(expected)
    }
    // Two of four replicas have failed. A third failure would exceed the `maxFailureRatio` of 0.5,
    // so the update must not stop another old task.
    expect(story.tasks('old').length).toBe(2)
    const [again] = story.tasks('new')
    story.report(again, 'failed')
    expect(story.status()).toMatchObject({
      state: 'paused',
      message: `update paused due to failure or early termination of task ${again?.id}`,
    })
  })

  test('a ratio of a quarter leaves three quarters of the old tasks running', () => {
    const story = quarter({ parallelism: 3 })
    story.update()
    story.stopOld()
    for (const made of story.tasks('new')) story.report(made, 'failed')

    expect(story.status()).toMatchObject({ state: 'updating' })
    expect([story.tasks('old').length, story.running()]).toEqual([9, 9])
    story.advance(5_000)
    expect(story.status()).toMatchObject({ state: 'updating' })
    story.report(story.tasks('new')[1], 'failed')

    expect(story.status()).toMatchObject({ state: 'rollback-started' })
    expect(story.running()).toBe(9)
    for (let slot = 0; slot < 3; slot++) story.comeUp()
    story.advance(60_000)
    story.comeUp()
    expect(story.status()).toMatchObject({ state: 'rollback-completed' })
    expect(story.running()).toBe(12)
  })

  test('after a failure, slots that are being replaced count as down', () => {
    const story = quarter({ parallelism: 6 })
    story.update()
    story.stopOld()

    // Before the first failure, only `parallelism` limits the update, so it replaces six tasks at
    // once.
    const [first, second, ...others] = story.tasks('new')
    expect(others.length).toBe(4)
    story.report(first, 'failed')
    story.report(second, 'running')
    for (const made of others.slice(0, 2)) story.report(made, 'running')
    expect(story.tasks('old').length).toBe(6)
    story.report(others[2], 'running')
    expect(story.tasks('old').length).toBe(5)
  })

  test('a failed slot that runs for the monitor time no longer counts', () => {
    const story = quarter({ parallelism: 3 })
    story.update()
    story.stopOld()
    for (const made of story.tasks('new')) story.report(made, 'failed')
    story.advance(5_000)
    const [again] = story.tasks('new')
    story.report(again, 'running')

    story.advance(4_999)
    expect(story.tasks('old').length).toBe(9)
    story.advance(1)
    expect(story.tasks('old').length).toBe(8)
    expect(story.status()).toMatchObject({ state: 'updating' })
  })

  test('a slot whose old task is serving is not down, even if the new one failed', () => {
    const story = begin({
      replicas: 3,
      update: { parallelism: 2, order: 'start-first', maxFailureRatio: 0.5 },
    })
    story.update()
    const [, second] = story.tasks('new')
    // Reconfigure the update so that it does not retry right after the failure below.
    story.configure({ parallelism: 1, order: 'stop-first' })
    story.report(second, 'failed')
    expect([story.status()?.failedTaskIds.length, story.running()]).toEqual([1, 2])

    for (let step = 0; step < 6; step++) {
      story.advance(5_000)
      story.comeUp()
    }
    story.advance(5_000)

    expect(story.status()).toMatchObject({ state: 'completed' })
    expect([story.tasks('new').length, story.running()]).toEqual([3, 3])
  })

  test('one slot that keeps failing does not exceed a ratio of a quarter', () => {
    const story = quarter({ parallelism: 3 })
    story.update()
    for (let round = 0; round < 8; round++) {
      story.comeUp()
      const bad = story.world.wantedOf('web').find(({ slot }) => slot === 2)
      if (bad?.desiredState === 'running') story.report(bad, 'failed')
      story.advance(5_000)
    }

    expect(story.tasks('old')).toEqual([])
    expect(story.status()).toMatchObject({ state: 'completed' })
  })

  test.each([
    ['none', { condition: 'none' as const }],
    ['on-failure, once', { condition: 'on-failure' as const, maxAttempts: 1, delayMs: 0 }],
  ])('if failed tasks are not restarted (%s), the limit is reached at once', (_what, restart) => {
    const story = quarter({ parallelism: 3 }, restart)
    story.update()
    story.stopOld()
    for (const made of story.tasks('new')) story.report(made, 'failed')
    const isGoing = story.status()?.state === 'updating'
    expect(isGoing).toBe(restart.condition === 'on-failure')
    for (const again of isGoing ? story.tasks('new') : []) story.report(again, 'failed')

    expect(story.status()).toMatchObject({ state: 'rollback-started' })
    expect(story.running()).toBe(9)
  })

  test('start-first stops nothing, so only the ratio limits it', () => {
    const story = quarter({ parallelism: 3, order: 'start-first' }, { condition: 'none' })
    story.update()
    for (const made of story.tasks('new')) story.report(made, 'failed')

    expect([story.running(), story.tasks('new').length]).toEqual([12, 3])
    story.report(story.tasks('new')[0], 'failed')
    expect(story.status()).toMatchObject({ state: 'rollback-started' })
    expect(story.running()).toBe(12)
  })

  test('failure action continue completes despite failures', () => {
    const story = begin({
      replicas: 3,
      update: { failureAction: 'continue' },
      restart: { condition: 'none' },
    })
    story.update()

    for (let slot = 1; slot <= 3; slot++) {
      story.stopOld()
      story.report(
        story.tasks('new').findLast((task) => task.madeByUpdate),
        'failed',
      )
    }
    story.advance(5_000)

    expect(story.status()).toMatchObject({ state: 'completed' })
    expect(story.status()?.failedTaskIds.length).toBe(3)
    expect(story.tasks('old')).toEqual([])
  })

  test('start-first keeps the old task if the new one failed for good', () => {
    const story = begin({
      replicas: 1,
      update: { order: 'start-first', failureAction: 'continue' },
      restart: { condition: 'none' },
    })
    story.update()

    story.report(story.tasks('new')[0], 'failed')
    story.advance(60_000)

    expect(story.tasks('old').map((task) => task.desiredState)).toEqual(['running'])
    expect(story.tasks('new')).toEqual([])
    expect(story.status()).toMatchObject({ state: 'completed' })
  })

  test('start-first waits for stopping old tasks before it starts more slots', () => {
    const story = begin({ replicas: 6, update: { order: 'start-first', parallelism: 2 } })
    story.update()
    for (const made of story.tasks('new')) story.report(made, 'running')
    const ending = story.world.tasksOf('web').filter((task) => task.desiredState === 'shutdown')

    expect(story.tasks('new').length).toBe(2)
    story.report(ending[0], 'shutdown')
    expect(story.tasks('new').length).toBe(3)
    story.advance(59_999)
    expect(story.tasks('new').length).toBe(3)
    story.advance(1)
    expect(story.tasks('new').length).toBe(4)
  })

  test('a new task that was lost with its daemon is not a failure, and its slot keeps the worker', () => {
    const story = begin({ replicas: 4, update: { parallelism: 2 } })
    story.update()
    story.stopOld()
    const [made] = story.tasks('new')

    story.report(made, 'failed', { unseen: true })

    const [again] = story.tasks('new')
    expect(story.status()).toMatchObject({ state: 'updating', failedTaskIds: [] })
    expect(again).toMatchObject({
      replaces: made?.id,
      desiredState: 'running',
      startAfterMs: 0,
      madeByUpdate: true,
    })
    expect(story.tasks('new').length).toBe(2)
    story.report(again, 'failed', { unseen: true })
    expect(story.status()).toMatchObject({ state: 'paused', failedTaskIds: [again?.id] })
  })

  test('a paused update continues with the next spec', () => {
    const story = begin({ replicas: 2 })
    story.update()
    story.stopOld()
    story.report(story.tasks('new')[0], 'failed')
    expect(story.status()?.state).toBe('paused')

    story.update()

    expect(story.status()).toMatchObject({ state: 'updating', failedTaskIds: [] })
    for (let round = 0; round < 4; round++) {
      story.advance(5_000)
      story.comeUp()
    }
    story.advance(5_000)
    expect(story.status()?.state).toBe('completed')
    expect(story.running()).toBe(2)
  })

  test('a new spec replaces a running update within the same parallelism', () => {
    const story = begin({ replicas: 3 })
    story.update()
    const [first] = story.tasks('new')

    story.update()

    expect(story.get(first).desiredState).toBe('shutdown')
    expect(story.tasks('new').map((task) => task.slot)).toEqual([1])
    expect(story.tasks('old').map((task) => task.slot)).toEqual([2, 3])
  })

  test('waiting slots keep one of two tasks that a paused update left', () => {
    const story = begin({ replicas: 3, update: { order: 'start-first', parallelism: 0 } })
    const [, ...first] = story.tasks('old')
    story.update()
    const [failing, ...second] = story.tasks('new')
    story.report(failing, 'failed')
    for (const task of second) story.report(task, 'running')
    expect(story.status()?.state).toBe('paused')

    story.update({ order: 'stop-first', parallelism: 1 })

    // The paused update left two tasks in each of these slots, and the new spec makes both
    // outdated. The newer task keeps the replica available. The older one is stopped to free
    // resources.
    expect(first.map((task) => story.get(task).desiredState)).toEqual(['shutdown', 'shutdown'])
    expect(second.map((task) => story.get(task).desiredState)).toEqual(['running', 'running'])
  })

  test('a waiting slot keeps the running one of two tasks', () => {
    const story = begin({ replicas: 2, update: { order: 'start-first', parallelism: 0 } })
    const [, first] = story.tasks('old')
    story.update()
    const [, second] = story.tasks('new')

    story.update({ order: 'stop-first', parallelism: 1 })

    expect([story.get(first).desiredState, story.get(second).desiredState]).toEqual([
      'running',
      'shutdown',
    ])
  })

  test('returning to the previous spec keeps slots that were not replaced yet', () => {
    const story = begin({ replicas: 3 })
    const before = story.tasks('old')
    story.update()
    story.revert()

    for (let round = 0; round < 3; round++) story.comeUp()
    story.advance(5_000)

    expect(before.map((task) => story.get(task).desiredState)).toEqual([
      'shutdown',
      'running',
      'running',
    ])
    expect(story.status()?.state).toBe('completed')
  })

  test('scaling does not start an update', () => {
    const story = begin({ replicas: 2 })

    story.scale(3)

    expect(story.world.wantedOf('web').length).toBe(3)
    expect(story.world.wantedOf('web').every((task) => !task.madeByUpdate)).toBe(true)
    expect(story.status()).toBeUndefined()
  })

  test('scaling during an update does not interrupt it', () => {
    const story = begin({ replicas: 2 })
    story.update()

    story.scale(4)

    expect(story.tasks('new').map((task) => task.slot)).toEqual([1, 3, 4])
    story.comeUp()
    expect(story.tasks('old')).toEqual([])
    story.comeUp()
    story.advance(5_000)
    expect(story.status()?.state).toBe('completed')
  })

  test('slots without a running task are replaced first', () => {
    const story = begin({ replicas: 3 })
    story.report(story.tasks('old')[2], 'failed')

    story.update()

    expect(story.tasks('new').map((task) => task.slot)).toEqual([3])
  })

  test('an old task that is stuck in starting is replaced too', () => {
    const story = begin({ replicas: 1 })
    story.report(story.tasks('old')[0], 'failed')
    story.advance(5_000)
    const [stuck] = story.tasks('old')
    story.report(stuck, 'starting')

    story.update()

    expect(story.get(stuck).desiredState).toBe('shutdown')
    story.report(stuck, 'shutdown')
    expect(story.tasks('new')[0]?.desiredState).toBe('running')
  })

  test('a paused update leaves no prepared task beside one that is starting', () => {
    const story = begin({ replicas: 2, update: { parallelism: 2 }, isPreparing: false })
    story.report(story.tasks('old')[1], 'failed')
    story.advance(5_000)
    story.report(story.tasks('old')[1], 'starting')
    story.update()
    expect(story.tasks('new').length).toBe(2)

    story.report(story.tasks('new')[0], 'rejected')

    expect(story.status()?.state).toBe('paused')
    expect(story.tasks('new')).toEqual([])
  })

  test('the replacement of a lost new task belongs to the update', () => {
    const story = begin({ replicas: 3 })
    story.update()
    story.stopOld()
    const [made] = story.tasks('new')

    story.changeNode(made?.nodeId ?? '', { status: { state: 'down' } })

    const successor = story.tasks('new').find((task) => task.replaces === made?.id)
    expect(successor).toMatchObject({ madeByUpdate: true, slot: 1 })
    expect(story.status()).toMatchObject({ state: 'updating', failedTaskIds: [] })
  })

  test('unstarted tasks of an earlier update do not belong to this one', () => {
    const story = begin({ replicas: 3, update: { parallelism: 0 } })
    story.update()
    story.stopOld()
    story.update({ parallelism: 1 })
    const [made] = story.tasks('old')

    story.changeNode(made?.nodeId ?? '', { status: { state: 'down' } })

    const begun = story.tasks('new').map(({ slot, madeByUpdate }) => [slot, madeByUpdate])
    expect(begun).toEqual([
      [1, true],
      [2, false],
    ])
  })

  test('a slot releases its worker if its old task can stay after all', () => {
    const story = begin({ replicas: 3, maxUnavailable: 1, update: { order: 'start-first' } })
    const [first, second] = story.tasks('old')
    const nodeId = first?.nodeId ?? ''
    story.changeNode(nodeId, {
      spec: { availability: 'drain' },
      drainUntilMs: story.world.now + 9e6,
    })
    story.report(second, 'failed')
    story.update({ order: 'stop-first' })
    expect(story.tasks('new').map(({ slot }) => slot)).toEqual([1])

    story.changeNode(nodeId, { spec: { availability: 'active' }, drainUntilMs: 0 })

    expect(story.get(first).desiredState).toBe('running')
    expect(story.tasks('new').map(({ slot }) => slot)).toEqual([2])
  })

  test('a slot waits for a node that announced its return', () => {
    const story = begin({ replicas: 1 })
    const [old] = story.tasks('old')
    story.changeNode(old?.nodeId ?? '', { status: { state: 'disconnected' } })

    story.update()
    story.advance(3_600_000)
    expect(story.get(old).desiredState).toBe('running')
    expect(story.status()?.state).toBe('updating')

    story.changeNode(old?.nodeId ?? '', { status: { state: 'ready' } })
    expect(story.get(old).desiredState).toBe('shutdown')
  })

  test('an update without an update config replaces slot by slot', () => {
    const story = begin({ replicas: 3, update: undefined })

    story.update()

    expect(story.tasks('new').length).toBe(1)
  })

  function begin(shape: UpdateShape): UpdateStory {
    return new UpdateStory({ update: { order: 'stop-first' }, ...shape }, isNewLeader)
  }

  /**
   * Starts updating a service with 12 slots. The update tolerates failures in a quarter of them.
   */
  function quarter(
    update: Partial<UpdateConfig>,
    restart: NonNullable<UpdateShape['restart']> = {},
  ): UpdateStory {
    const config = { maxFailureRatio: 0.25, failureAction: 'rollback' as const, ...update }
    return begin({ replicas: 12, update: config, rollback: {}, restart })
  }
})

test('a paused node is not updated until it is active again', () => {
  const world = new Orchestration({
    nodes: ['n1', 'n2'].map((id) => node({ id })),
    services: [service({ id: 'web', spec: { mode: { kind: 'global', global: {} } } })],
  })
  world.settle()
  for (const task of world.wantedOf('web')) world.report(task.id, 'running')
  world.setNode(node({ id: 'n1', spec: { availability: 'pause' } }))
  const { spec } = world.getService('web')
  if (spec?.task === undefined) throw new Error('web has a spec')
  world.setSpec('web', { ...spec, task: { ...spec.task, forceUpdate: 1 } })
  const isNew = (task: Task): boolean => task.spec?.forceUpdate === 1
  expect(
    world
      .wantedOf('web')
      .filter(isNew)
      .map((task) => task.nodeId),
  ).toEqual(['n2'])

  world.setNode(node({ id: 'n1' }))
  for (const task of world.tasksOf('web'))
    if (task.nodeId === 'n2') world.report(task.id, isNew(task) ? 'running' : 'shutdown')

  expect(
    world
      .wantedOf('web')
      .filter(isNew)
      .map((task) => task.nodeId),
  ).toEqual(['n1', 'n2'])
})

test('a global task that finds room only after its update has ended replaces the old one', () => {
  const withCpus = (nanoCpus: number) =>
    node({ id: 'n1', description: { resources: { nanoCpus } } })
  const swarm = new VolumeSwarm({ nodes: [withCpus(1e9)] })
  const global = { mode: 'global', mounts: [] } as const
  swarm.create('web', global)
  const [old] = swarm.running('web')
  swarm.update('web', { ...global, task: { resources: { reservations: { nanoCpus: 2e9 } } } })
  swarm.pass(120_000)
  expect(swarm.service('web').updateStatus?.message).toContain('1 old task keeps running')

  swarm.isPreparing = false
  swarm.put(withCpus(4e9))
  swarm.pass(60_000)

  expect(swarm.running('web').map(({ id }) => id === old?.id)).toEqual([false])
})
