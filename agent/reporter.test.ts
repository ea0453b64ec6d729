/** Scenario tests for how the agent reports task statuses to the managers. */
import { expect, test } from 'vitest'
import { emptyTaskStatus, type TaskStatus } from '../proto/gen/objects.ts'
import type { TaskState } from '../proto/gen/types.ts'
import { emptyVolumeReport, type VolumeReport } from '../proto/gen/volumes.ts'
import { BATCH_UPDATES_MAX, Reporter } from './reporter.ts'

function status(state: TaskState): TaskStatus {
  return { ...emptyTaskStatus, state }
}

test('a batch contains the newest status of each task, and the next one waits for the acknowledgement', () => {
  const reporter = new Reporter()
  reporter.enqueue('t1', status('preparing'))
  reporter.enqueue('t1', status('ready'))
  reporter.enqueue('t2', status('running'))

  const first = reporter.take(0, 2_000)
  reporter.enqueue('t1', status('starting'))
  const early = reporter.take(1_999, 2_000)
  reporter.acknowledge(1)
  const second = reporter.take(1_999, 2_000)

  expect(first).toMatchObject({
    sequence: 1,
    updates: [
      { taskId: 't1', status: { state: 'ready' } },
      { taskId: 't2', status: { state: 'running' } },
    ],
  })
  expect(early).toBeUndefined()
  expect(second).toMatchObject({ sequence: 2, updates: [{ status: { state: 'starting' } }] })
})

test('a batch that is not acknowledged in time or in this session is sent again', () => {
  const reporter = new Reporter()
  reporter.enqueue('t1', status('running'))
  reporter.take(0, 2_000)

  const late = reporter.take(2_000, 2_000)
  reporter.acknowledge(1)
  reporter.restart()
  const again = reporter.take(2_001, 2_000)

  expect([late?.sequence, again?.sequence]).toEqual([2, 3])
  expect(again?.updates).toHaveLength(1)
})

test('a status that is queued again during its transfer is sent again', () => {
  const reporter = new Reporter()
  const running = status('running')
  reporter.enqueue('t1', running)
  reporter.take(0, 2_000)

  // Queue the same status again, as the agent does if the managers seem to have missed it.
  reporter.enqueue('t1', running)
  reporter.acknowledge(1)
  const again = reporter.take(1, 2_000)
  reporter.acknowledge(2)

  expect(again).toMatchObject({ sequence: 2, updates: [{ status: { state: 'running' } }] })
  expect(reporter.waiting).toBe(0)
})

test('nothing is sent when all is acknowledged or forgotten', () => {
  const reporter = new Reporter()
  reporter.enqueue('t1', status('running'))
  reporter.enqueue('t2', status('running'))
  reporter.forget('t2')
  reporter.take(0, 2_000)

  reporter.acknowledge(1)

  expect(reporter.take(9_000, 2_000)).toBeUndefined()
  expect(reporter.waiting).toBe(0)
})

test('a batch has a limited size, and the rest follows', () => {
  const reporter = new Reporter()
  for (let at = 0; at < BATCH_UPDATES_MAX + 1; at++) reporter.enqueue(`t${at}`, status('running'))

  const first = reporter.take(0, 2_000)
  reporter.acknowledge(1)

  expect(first?.updates).toHaveLength(BATCH_UPDATES_MAX)
  expect(reporter.take(0, 2_000)?.updates).toHaveLength(1)
})

test("the report of a volume's job replaces only earlier reports of the same job", () => {
  const reporter = new Reporter()
  const ofVolume = { ...emptyVolumeReport, volumeId: 'v1' }
  const newest: readonly VolumeReport[] = [
    { ...ofVolume, jobId: 'copy', state: 'done' },
    { ...ofVolume, jobId: 'checkpoint', state: 'done' },
    // A link has the id of the job that has begun it.
    { ...ofVolume, jobId: 'copy', linkFault: 'silent' },
  ]
  reporter.enqueueReport({ ...ofVolume, jobId: 'copy', state: 'running' })
  for (const report of newest) reporter.enqueueReport(report)

  const batch = reporter.take(0, 2_000)
  reporter.acknowledge(1)

  expect(batch?.volumeReports).toEqual(newest)
  expect(reporter.take(2_000, 2_000)).toBeUndefined()
})
