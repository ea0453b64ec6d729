/**
 * Tests stalled updates. In most tests, the update has reached its limit on unavailable replicas
 * and cannot stop more tasks. It must resume if those replicas recover, and fail with a reason if
 * they do not.
 */
import { describe, expect, test } from 'vitest'
import { MINUTE_MS } from '../../lib/clock.ts'
import type { UpdateConfig } from '../../proto/gen/specs.ts'
import { type UpdateShape, UpdateStory } from '../../test/update-story.ts'

describe.each([
  ['one leader', false],
  ['a new leader after every event', true],
] as const)('with %s', (_name, isNewLeader) => {
  /**
   * Starts updating a service that has four replicas and allows at most one unavailable replica.
   * One replica is already unavailable, because it cannot be scheduled.
   */
  const beginCrowded = (update: UpdateShape['update']): UpdateStory => {
    const story = new UpdateStory(
      { replicas: 3, maxReplicas: 1, maxUnavailable: 1, update },
      isNewLeader,
    )
    story.scale(4)
    story.advance(MINUTE_MS)
    story.update()
    return story
  }

  test.each<[Partial<UpdateConfig>, string]>([
    [{ failureAction: 'pause' }, 'update paused'],
    [{ failureAction: 'continue' }, 'update paused'],
    [{ failureAction: 'rollback' }, 'update rolled back'],
    [{ order: 'start-first', parallelism: 2 }, 'update paused'],
  ])('a replica without a node uses up the budget: %o', (update, outcome) => {
    const story = beginCrowded(update)

    story.advance(29_999)
    expect(story.status()?.state).toBe('updating')
    story.advance(1)

    expect(story.status()?.message).toMatch(
      new RegExp(`^${outcome} due to the disruption budget: task \\w+ .*: no suitable node$`),
    )
    expect(story.running()).toBe(3)
  })

  test('the update continues if the replica finds a node in time', () => {
    const story = beginCrowded({})
    story.advance(20_000)

    story.world.setNode({ ...story.world.getNode('n1'), id: 'n4' })
    for (let step = 0; step < 10; step++) {
      story.comeUp()
      story.advance(5_000)
    }

    expect([story.status()?.state, story.tasks('old')]).toEqual(['completed', []])
  })

  test.each<[string, UpdateShape, string]>([
    ['the budget', { maxUnavailable: 1, update: { failureAction: 'continue' } }, 'the disruption'],
    ['the failure ratio', { update: { maxFailureRatio: 0.25 } }, 'its failure ratio'],
  ])('a restarted task that never runs exhausts %s', (_what, shape, cause) => {
    const story = new UpdateStory({ replicas: 4, ...shape }, isNewLeader)
    story.update()
    story.stopOld()
    story.report(story.tasks('new')[0], 'failed')

    story.advance(10 * MINUTE_MS - 1)
    expect(story.status()?.state).toBe('updating')
    story.advance(1)

    expect(story.status()?.message).toContain(`update paused due to ${cause}`)
    expect(story.running()).toBe(3)
  })

  test('a long delay and a slow start of a new task do not count as a stall', () => {
    const update = { delayMs: 60 * MINUTE_MS }
    const story = new UpdateStory({ replicas: 2, maxUnavailable: 1, update }, isNewLeader)
    story.update()
    story.stopOld()

    story.advance(30 * MINUTE_MS)
    story.comeUp()
    story.advance(59 * MINUTE_MS)

    expect(story.status()?.state).toBe('updating')
  })
})
