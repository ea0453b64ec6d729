/**
 * Tests the restart policy, which decides if an ended task gets a successor. The decision must
 * depend only on the history of the task's slot, and not on the time of the decision.
 */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import type { Task } from '../../proto/gen/objects.ts'
import { type Part, task } from '../../test/build.ts'
import { shouldRestart } from './restart-policy.ts'

const policy = { maxAttempts: 2, windowMs: 10_000 }
/** Returns a failed task that replaced an earlier one. Its restart delay is 0. */
const made = (createdClusterMs: number, part: Part<Task> = {}) =>
  task({
    id: `t${createdClusterMs}`,
    createdClusterMs,
    startAfterMs: createdClusterMs,
    status: { state: 'failed' },
    replaces: 'before',
    spec: { restart: policy },
    ...part,
  })

/** Returns a task with a restart delay of 19 s. */
const held = (createdClusterMs: number) =>
  made(createdClusterMs, { startAfterMs: createdClusterMs + 19_000 })

/**
 * Returns a job's task with the given run number and spec version. The two numbers can change
 * independently: replacing one of the job's secrets raises the spec version, but does not start a
 * new run.
 */
const ofJob = (jobIteration: number, specVersion: number) =>
  made(90_000 + specVersion, { jobIteration, specVersion })

test.each<[string, readonly Task[], boolean]>([
  ['one restart', [made(90_000)], true],
  ['two restarts', [made(80_000), made(99_000)], true],
  ['two in the window', [made(91_000), made(99_000)], false],
  ['one by an update', [made(91_000, { madeByUpdate: true }), made(99_000)], true],
  ['one that replaced none', [made(91_000, { replaces: '' }), made(99_000)], true],
  ['two that waited longer than the window', [held(60_000), held(80_000)], false],
  ['two of which one ran longer than the window', [held(50_000), held(80_000)], true],
  ['one of another spec version', [made(91_000, { specVersion: 9 }), made(99_000)], true],
  ['two of a job that got a newer secret', [ofJob(1, 8), ofJob(1, 9)], false],
  ['one of a job that was run anew', [ofJob(1, 8), ofJob(2, 9)], true],
  [
    'one, and one for which the node was lost',
    [made(91_000, { startAfterMs: 0 }), made(99_000)],
    true,
  ],
  [
    'two, when the node is lost',
    [made(91_000), made(99_000, { status: { state: 'running' } })],
    true,
  ],
  [
    'two, when the host loses its power',
    [made(91_000), made(99_000, { status: { state: 'failed', unseen: true } })],
    true,
  ],
  [
    'two, when the agent stops it because it is cut off',
    [made(91_000), made(99_000, { status: { state: 'failed', fenced: true } })],
    true,
  ],
])('decides whether to restart after %s', (_what, slot, expected) => {
  const [last] = slot.slice(-1)
  if (last === undefined) throw new Error('a slot has tasks')

  expect(shouldRestart(last, slot, 100_000)).toBe(expected)
})

test('the restart window uses the time of the stop request, not the time the task ended', () => {
  const slot = [made(91_000), made(99_000)]
  const told = { desiredState: 'shutdown', desiredClusterMs: 100_000 } as const
  const ended = made(99_000, { ...told, endedClusterMs: 150_000 })

  expect(shouldRestart(made(99_000, told), slot, 160_000)).toBe(false)
  expect(shouldRestart(ended, slot, 160_000)).toBe(false)
})

test('a delayed task lost with its node and its replacement count as one attempt', () => {
  const held = made(91_000, { startAfterMs: 95_000, status: { state: 'ready' } })
  const replacement = made(92_000, { startAfterMs: 95_000, replaces: held.id })

  expect(shouldRestart(replacement, [held, replacement], 100_000)).toBe(true)
})

test('the restart decision for an ended task never changes', async () => {
  const time = fc.integer({ min: 90_000, max: 100_000 })

  await fc.assert(
    fc.property(fc.array(time, { maxLength: 5 }), fc.nat(1_000_000), (times, laterMs) => {
      const slot = [...new Set([...times, 99_999])].sort().map((at) => made(at))
      const last = made(99_999, { desiredState: 'shutdown', endedClusterMs: 100_000 })
      const dead = { ...last, desiredClusterMs: 100_000 }

      expect(shouldRestart(dead, slot, 100_000 + laterMs)).toBe(shouldRestart(dead, slot, 100_000))
    }),
  )
})
