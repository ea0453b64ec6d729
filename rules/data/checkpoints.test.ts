/** Tests the ids of checkpoints, and which checkpoints stay. */
import { expect, test } from 'vitest'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import { newSeededRandom } from '../../lib/random.ts'
import {
  type Checkpoint,
  type CheckpointCause,
  emptyCheckpoint,
} from '../../proto/gen/checkpoints.ts'
import { CHECKPOINT_ID, getIdWallMs, newCheckpointId, thinOut } from './checkpoints.ts'

const END_MS = 3 * DAY_MS

/** Thins out after each checkpoint, as the managers do. */
function collect(everyMs: number, causeAt: (ms: number) => CheckpointCause): readonly Checkpoint[] {
  let points: readonly Checkpoint[] = []
  for (let takenMs = 77_000; takenMs <= END_MS; takenMs += everyMs) {
    const all = [...points, { ...emptyCheckpoint, takenMs, cause: causeAt(takenMs) }]
    const kept = thinOut(all, takenMs)
    points = all.filter((point) => kept.has(point))
  }
  return points
}

test('ids sort by age, and tell their time', () => {
  const times = [35, 36, 1_700_000_000_000, 4_000_000_000_000]
  const ids = times.map((wallMs) => newCheckpointId(wallMs, newSeededRandom(wallMs)))

  expect(ids.filter((id) => CHECKPOINT_ID.test(id)).toSorted()).toEqual(ids)
  expect(ids.map(getIdWallMs)).toEqual(times)
})

test.each([
  [HOUR_MS, 5 * MINUTE_MS],
  [6 * HOUR_MS, 30 * MINUTE_MS],
  [DAY_MS, 2 * HOUR_MS],
  [2 * DAY_MS, 6 * HOUR_MS],
])('up to the age of %i ms, checkpoints are %i ms apart', (ageMs, gapMs) => {
  const points = collect(5 * MINUTE_MS, () => 'period')
  const times = points.map(({ takenMs }) => takenMs).filter((ms) => END_MS - ms < ageMs)

  expect(Math.max(...times.slice(1).map((ms, at) => ms - (times[at] ?? 0)))).toBe(gapMs)
  expect(END_MS - (times[0] ?? 0)).toBeGreaterThanOrEqual(ageMs - gapMs)
})

test('a job that runs every minute pushes out no deployment, and the list stays short', () => {
  const deployedMs = 77_000 + 2 * DAY_MS + 7 * MINUTE_MS
  const points = collect(MINUTE_MS, (ms) => (ms === deployedMs ? 'deployment' : 'job'))

  expect(points.filter(({ cause }) => cause === 'deployment')).toHaveLength(1)
  expect(points.length).toBeLessThan(60)
  expect(END_MS - (points[0]?.takenMs ?? 0)).toBeLessThan(2 * DAY_MS + MINUTE_MS)
})
