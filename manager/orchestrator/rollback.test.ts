/**
 * Tests rollbacks, both after a failed update and on request. Each test runs twice. In the second
 * run the leader changes after every event, which must not affect the result.
 */

import { describe, expect, test } from 'vitest'
import { emptyUpdateStatus, type UpdateStatus } from '../../proto/gen/objects.ts'
import { emptyFileReference } from '../../proto/gen/specs.ts'
import { emptyPortConfig } from '../../proto/gen/types.ts'
import { node, service } from '../../test/build.ts'
import { type UpdateShape, UpdateStory } from '../../test/update-story.ts'

describe.each([
  ['one leader', false],
  ['a new leader after every event', true],
] as const)('with %s', (_name, isNewLeader) => {
  test('tasks that are outdated after a rollback are updated with the update config', () => {
    const story = begin({ replicas: 3, update: { parallelism: 1 }, rollback: { parallelism: 0 } })
    const web = story.world.getService('web')
    if (web.spec?.task === undefined) throw new Error('web has a spec')
    const specVersion = web.specVersion + 1

    // Tasks can still be outdated after a rollback, for example if the restored constraints exclude
    // their node. Simulate this by raising `forceUpdate` in the service's spec.
    const spec = { ...web.spec, task: { ...web.spec.task, forceUpdate: 1 } }
    const updateStatus: UpdateStatus = {
      ...emptyUpdateStatus,
      state: 'rollback-completed',
      targetSpecVersion: specVersion,
    }
    const object = { ...web, spec, specVersion, updateStatus }
    story.world.write([{ kind: 'update', table: 'services', object }])

    expect(story.status()?.state).toBe('updating')
    expect(story.tasks('new').length).toBe(1)
  })

  test('a failure after a manual rollback never restores the spec that the user left', () => {
    const story = begin({ update: { failureAction: 'rollback' } })
    const finish = (): void => {
      for (let step = 0; step < 2; step++) story.comeUp()
      story.advance(5_000)
    }
    // Gives one task the spec from before the rollback. In a real swarm, such a task can be left
    // over on a node that was paused while the service was rolled back.
    const outdateTask = (): void => {
      const task = story.get(story.tasks('new')[0])
      const spec = story.world.getService('web').previousSpec?.task
      const object = { ...task, id: `${task.id}-old`, spec, specVersion: 2 }
      story.world.write([
        { kind: 'remove', table: 'tasks', id: task.id },
        { kind: 'create', table: 'tasks', object },
      ])
    }
    story.update()
    finish()
    story.rollBack()
    finish()
    expect(story.status()?.state).toBe('rollback-completed')
    outdateTask()
    finish()
    expect(story.status()?.state).toBe('completed')
    outdateTask()
    story.stopOld()

    story.report(
      story.world.wantedOf('web').find((task) => task.spec?.forceUpdate === 0),
      'failed',
    )

    expect(story.world.getService('web').spec?.task?.forceUpdate).toBe(0)
    expect(story.status()).toMatchObject({
      state: 'paused',
      message: expect.stringContaining('the service was already rolled back'),
    })
  })

  test('a failed update rolls all slots back to the previous spec', () => {
    const story = begin({ replicas: 3, update: { failureAction: 'rollback' } })
    const before = story.tasks('old').map((task) => task.id)
    story.update()
    story.comeUp()
    const [, second] = story.tasks('new')
    story.stopOld()

    story.report(second, 'failed')

    const service = story.world.getService('web')
    expect(service.updateStatus).toMatchObject({
      state: 'rollback-started',
      message: `update rolled back due to failure or early termination of task ${second?.id}`,
      failedTaskIds: [],
    })
    expect([service.spec?.task?.forceUpdate, service.previousSpec]).toEqual([0, undefined])
    // The update never reached the third slot, so its old task keeps running.
    expect(story.world.getTask(before[2] ?? '').desiredState).toBe('running')
    for (let step = 0; step < 4; step++) story.comeUp()
    expect(story.running()).toBe(3)
    story.advance(5_000)
    expect(story.status()).toMatchObject({
      state: 'rollback-completed',
      message: 'rollback completed',
    })
  })

  test('a start-first rollback keeps the running task if the old one is lost in the same step', () => {
    const order = 'start-first'
    const story = begin({ replicas: 1, update: { order }, rollback: { order } })
    const [old] = story.tasks('old')
    story.update()
    story.report(story.tasks('new')[0], 'rejected')
    story.advance(10_000)
    story.comeUp()
    const [failing] = story.tasks('new')
    expect([story.status()?.state, story.running()]).toEqual(['paused', 2])

    const nodeId = old?.nodeId ?? ''
    const down = node({ ...story.world.getNode(nodeId), status: { state: 'down' } })
    story.rollBack([{ kind: 'update', table: 'nodes', object: down }])

    expect([story.get(old), story.get(failing)].map(({ desiredState }) => desiredState)).toEqual([
      'shutdown',
      'running',
    ])
    story.comeUp()
    expect(story.get(failing).desiredState).toBe('shutdown')
    expect(story.running()).toBe(1)
  })

  test('failures below the ratio cause no rollback', () => {
    const update = { failureAction: 'rollback', maxFailureRatio: 0.5 } as const
    const story = begin({ replicas: 2, update })
    story.update()
    story.stopOld()

    story.report(story.tasks('new')[0], 'failed')

    expect(story.status()).toMatchObject({ state: 'updating' })
    expect(story.status()?.failedTaskIds).toHaveLength(1)
  })

  test('a rollback uses the rollback config', () => {
    const story = begin({
      replicas: 4,
      update: { parallelism: 4, failureAction: 'rollback' },
      rollback: { parallelism: 2 },
    })
    story.update()
    const failing = story.tasks('new')[0]
    story.stopOld()

    story.report(failing, 'failed')

    const back = story.world.wantedOf('web').filter((task) => task.spec?.forceUpdate === 0)
    expect(back).toHaveLength(2)
  })

  test('a rollback that fails is paused, and never rolled back itself', () => {
    const story = begin({
      update: { failureAction: 'rollback' },
      rollback: { failureAction: 'rollback' },
    })
    story.update()
    story.stopOld()
    story.report(story.tasks('new')[0], 'failed')
    story.stopOld()
    const back = story.tasks('new')[0]

    story.report(back, 'failed')

    expect(story.status()).toMatchObject({
      state: 'rollback-paused',
      message: `rollback paused due to failure or early termination of task ${back?.id}`,
    })
    expect(story.world.getService('web').spec?.task?.forceUpdate).toBe(0)
    story.advance(60_000)
    expect(story.status()?.state).toBe('rollback-paused')
  })

  test('a rollback with the failure action continue ignores failures', () => {
    const story = begin({
      update: { failureAction: 'rollback' },
      rollback: { failureAction: 'continue' },
    })
    story.update()
    story.stopOld()
    story.report(story.tasks('new')[0], 'failed')
    story.stopOld()

    story.report(story.tasks('new')[0], 'failed')

    expect(story.status()?.state).toBe('rollback-started')
  })

  test('after an automatic rollback there is no previous spec, so the next failure pauses', () => {
    const story = begin({ update: { failureAction: 'rollback' } })
    story.update()
    story.stopOld()
    story.report(story.tasks('new')[0], 'failed')
    for (let step = 0; step < 3; step++) story.comeUp()
    story.advance(10_000)
    expect(story.status()?.state).toBe('rollback-completed')
    const service = story.world.getService('web')
    expect([service.previousSpec, service.previousSpecVersion]).toEqual([undefined, 0])
  })

  test('a failed update without a previous spec is paused with the reason', () => {
    const story = begin({ update: { failureAction: 'rollback' } })
    story.update()
    const made = story.tasks('new')[0]
    story.forgetPrevious()
    story.stopOld()

    story.report(made, 'failed')

    expect(story.status()).toMatchObject({
      state: 'paused',
      message: `update paused due to failure or early termination of task ${made?.id}: there is no previous spec to roll back to`,
    })
  })

  test('a manual rollback restores the previous spec, and a second one undoes it', () => {
    const story = begin({ replicas: 2 })
    story.update()
    for (let step = 0; step < 3; step++) story.comeUp()
    story.advance(5_000)
    expect(story.status()?.state).toBe('completed')

    story.rollBack()

    expect(story.status()).toMatchObject({
      state: 'rollback-started',
      message: 'manually requested rollback',
    })
    for (let step = 0; step < 3; step++) story.comeUp()
    story.advance(5_000)
    expect(story.status()?.state).toBe('rollback-completed')
    expect(story.tasks('new').map((task) => task.spec?.forceUpdate)).toEqual([0, 0])
    story.rollBack()
    for (let step = 0; step < 3; step++) story.comeUp()
    expect(story.tasks('new').map((task) => task.spec?.forceUpdate)).toEqual([1, 1])
  })

  test('a manual rollback during an update keeps tasks that were not replaced yet', () => {
    const order = 'stop-first'
    const story = begin({ replicas: 3, update: { order }, rollback: { order } })
    const before = story.tasks('old').map((task) => task.id)
    story.update()

    story.rollBack()

    for (let step = 0; step < 3; step++) story.comeUp()
    story.advance(5_000)
    expect(story.status()?.state).toBe('rollback-completed')
    const now = story.tasks('new').map((task) => task.id)
    expect(now.slice(1)).toEqual(before.slice(1))
    expect(now[0]).not.toBe(before[0])
  })

  test.each([
    ['start-first', 'stop-first', 'beside'],
    ['stop-first', 'start-first', 'instead of'],
  ] as const)(
    'a task that fails in a %s rollback of a %s update is replaced %s the old one',
    (order, updates, where) => {
      const story = begin({
        update: { order: updates },
        rollback: { order, failureAction: 'continue' },
      })
      story.update()
      for (let step = 0; step < 2; step++) story.comeUp()
      const old = story.tasks('new')[0]
      story.rollBack()
      if (where === 'instead of') story.stopOld()

      story.report(
        story.world.wantedOf('web').find((task) => task.id !== old?.id),
        'rejected',
      )
      story.advance(5_000)

      const running = story.world.wantedOf('web').filter((task) => task.desiredState === 'running')
      expect(running).toHaveLength(where === 'beside' ? 2 : 1)
      expect(running.some((task) => task.id === old?.id)).toBe(where === 'beside')
      for (let step = 0; step < 2; step++) story.comeUp()
      story.advance(10_000)
      expect(story.status()?.state).toBe('rollback-completed')
    },
  )

  test('slots that came up a moment ago are rolled back within the parallelism too', () => {
    const story = begin({
      replicas: 3,
      update: { parallelism: 3 },
      rollback: { parallelism: 1, delayMs: 10_000, order: 'start-first' },
    })
    story.update()
    // Update the service again, before the new tasks of the first update have started.
    story.update()
    story.comeUp()

    story.rollBack()

    expect(story.tasks('new')).toHaveLength(1)
  })

  test('slots that an update has just begun are rolled back within the parallelism too', () => {
    const story = begin({
      replicas: 2,
      update: { parallelism: 2 },
      rollback: { parallelism: 1, delayMs: 10_000 },
    })
    story.update()
    for (let step = 0; step < 2; step++) story.comeUp()
    expect(story.running()).toBe(2)
    story.update()

    story.rollBack()

    expect(story.tasks('new')).toHaveLength(1)
    for (let step = 0; step < 2; step++) story.comeUp()
    story.advance(10_000)
    story.comeUp()
    expect(story.running()).toBe(2)
  })

  test('the failure that caused a rollback does not count against it, even if it replaces no task', () => {
    const story = begin({
      replicas: 2,
      update: { failureAction: 'rollback', order: 'start-first' },
      rollback: { parallelism: 2 },
    })
    story.update()
    story.constrain(['node.id!=none'])
    story.advance(100)

    story.report(story.tasks('new')[0], 'failed')

    expect(story.status()).toMatchObject({ state: 'rollback-started', failedTaskIds: [] })
    for (let step = 0; step < 3; step++) {
      story.advance(5_000)
      story.comeUp()
    }
    story.advance(5_000)
    expect(story.status()).toMatchObject({ state: 'rollback-completed' })
    expect([story.tasks('new').length, story.running()]).toEqual([2, 2])
  })

  test('a rollback stops no extra running task if a failed task is not restarted', () => {
    const story = begin({
      replicas: 3,
      maxUnavailable: 1,
      restart: { condition: 'none' },
      update: { failureAction: 'rollback', order: 'start-first' },
      rollback: {},
    })
    story.update()
    story.constrain(['node.id!=none'])
    story.advance(100)

    story.report(story.tasks('new')[0], 'rejected')

    expect([story.status()?.state, story.running()]).toEqual(['rollback-started', 2])
    for (let step = 0; step < 4; step++) {
      story.comeUp()
      expect(story.running()).toBeGreaterThanOrEqual(2)
    }
    expect([story.tasks('new').length, story.running()]).toEqual([3, 3])
  })

  test('a failed update goes back without a port that another service has published since', () => {
    const story = begin({ update: { failureAction: 'rollback' } })
    const ports = [{ ...emptyPortConfig, publishedPort: 9_000, targetPort: 80 }]
    const web = story.world.getService('web')
    const spec = service({ ...web, spec: { endpoint: { ports } } }).spec
    story.update()
    const object = { ...story.world.getService('web'), previousSpec: spec }
    const other = service({
      id: 'other',
      spec: { annotations: { name: 'other' }, endpoint: { ports } },
    })
    story.world.write([
      { kind: 'update', table: 'services', object },
      { kind: 'create', table: 'services', object: other },
    ])
    story.stopOld()

    story.report(story.tasks('new')[0], 'failed')

    expect(story.status()).toMatchObject({
      state: 'rollback-started',
      message: expect.stringContaining(
        'published port 9000:80 of web may not reopen automatically',
      ),
    })
    expect(story.world.getService('web').spec?.endpoint?.ports).toEqual([])
  })

  test('a failed update is paused if the previous spec refers to a removed secret', () => {
    const story = begin({ update: { failureAction: 'rollback' } })
    const web = story.world.getService('web')
    const secrets = [{ ...emptyFileReference, id: 'key', name: 'key', target: 'key' }]
    const spec = service({ ...web, spec: { task: { container: { secrets } } } }).spec
    story.update()
    const object = { ...story.world.getService('web'), previousSpec: spec }
    story.world.write([{ kind: 'update', table: 'services', object }])
    story.stopOld()

    story.report(story.tasks('new')[0], 'failed')

    expect(story.status()).toMatchObject({
      state: 'paused',
      message: expect.stringContaining(
        'the previous spec refers to secret "key", which no longer exists',
      ),
    })
  })

  test('a waiting slot keeps no held-back task whose resources another one may need', () => {
    const story = begin({
      replicas: 2,
      update: { parallelism: 2, failureAction: 'rollback', order: 'start-first' },
    })
    for (const task of story.tasks('old')) story.report(task, 'failed')
    // Let the restart delay pass, so that the successors of the failed tasks may start.
    story.advance(5_000)
    for (const task of story.tasks('old')) story.report(task, 'starting')
    expect([story.tasks('old').length, story.running()]).toEqual([2, 0])
    story.update()
    // Add a constraint that all nodes satisfy. The rollback below then undoes only this change, and
    // need not replace the new tasks.
    story.constrain(['node.id!=none'])
    story.advance(100)

    story.report(story.tasks('new')[0], 'failed')

    expect(story.status()).toMatchObject({ state: 'rollback-started' })
    const [first, second] = [1, 2].map((slot) =>
      story.tasks('new').filter((task) => task.slot === slot),
    )
    expect([first?.length, second?.length]).toEqual([0, 1])
  })

  test('a new spec replaces a rollback', () => {
    const story = begin({ update: { failureAction: 'rollback' } })
    story.update()
    story.stopOld()
    story.report(story.tasks('new')[0], 'failed')

    story.update()

    expect(story.status()).toMatchObject({ state: 'updating' })
  })

  function begin(shape: UpdateShape): UpdateStory {
    return new UpdateStory(shape, isNewLeader)
  }
})
