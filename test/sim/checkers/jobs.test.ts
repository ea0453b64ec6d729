/**
 * Tests the job checker. It must report sequences of changes that break a rule, and accept correct
 * ones.
 */
import { describe, expect, test } from 'vitest'
import type { Service, Task } from '../../../proto/gen/objects.ts'
import { type Part, service, storeWith, task } from '../../build.ts'
import { JobChecker } from './jobs.ts'
import { type Entry, play } from './play.ts'

const job = (iteration: number, maxConcurrent = 1, totalCompletions = 2): Service => ({
  ...service({
    id: 'job',
    spec: { mode: { kind: 'replicatedJob', replicatedJob: { maxConcurrent, totalCompletions } } },
  }),
  jobStatus: { iteration, lastExecutionMs: 0 },
})
const of = (id: string, slot: number, part: Part<Task> = {}): Task =>
  task({ id, serviceId: 'job', slot, jobIteration: 1, ...part })
const done: Part<Task> = { desiredState: 'shutdown', nodeId: 'n1', status: { state: 'complete' } }
const failed: Part<Task> = { desiredState: 'shutdown', nodeId: 'n1', status: { state: 'failed' } }
const once: Part<Task> = { spec: { restart: { maxAttempts: 1 } } }
const retry = (id: string, replaces: string, part: Part<Task> = {}): Task =>
  of(id, 1, { replaces, desiredState: 'ready', ...part })

describe('the checker of jobs', () => {
  test.each<[string, readonly Entry[]]>([
    [
      'a complete job',
      [
        { services: [job(1)] },
        { tasks: [of('t1', 1)] },
        { tasks: [of('t1', 1, failed), retry('t2', 't1')] },
        { tasks: [retry('t2', 't1', { desiredState: 'running' })] },
        { tasks: [of('t2', 1, { replaces: 't1', ...done }), of('t3', 2)] },
        { tasks: [of('t3', 2, done)] },
      ],
    ],
    [
      'a job with a new iteration',
      [
        { services: [job(1)] },
        { tasks: [of('t1', 1, done)] },
        { services: [job(2)], tasks: [of('t2', 1, { jobIteration: 2 })] },
        { tasks: [of('t1', 1, { ...done, desiredState: 'remove' })], atMs: 90_000 },
      ],
    ],
    [
      'a retry of a run whose job has lost its restart policy since',
      [
        { services: [job(1)], tasks: [of('t1', 1, { ...once, scheduled: true })] },
        {
          tasks: [
            of('t1', 1, { ...once, ...failed, scheduled: true }),
            retry('t2', 't1', { scheduled: true }),
          ],
        },
      ],
    ],
    [
      'all allowed attempts',
      [
        { services: [job(1)], tasks: [of('t1', 1, once)] },
        { tasks: [of('t1', 1, { ...once, ...failed }), retry('t2', 't1', once)] },
      ],
    ],
  ])('accepts %s', (_what, entries) => {
    expect(play(new JobChecker(), entries)).toEqual([])
  })

  test.each<[string, string, readonly Entry[]]>([
    [
      'J1: job job runs in 2 slots, 1 are allowed',
      'more tasks than maxConcurrent',
      [{ services: [job(1)], tasks: [of('t1', 1)] }, { tasks: [of('t2', 2)] }],
    ],
    [
      'J2: task t1 was made in slot 3',
      'a slot too many',
      [{ services: [job(1)] }, { tasks: [of('t1', 3)] }],
    ],
    [
      'J2: job job has 2 completed or active slots, 1 are requested',
      'a completion too many',
      [{ services: [job(1, 2, 1)], tasks: [of('t1', 1, done)] }, { tasks: [of('t2', 2)] }],
    ],
    [
      'J2: task t2 was told to run in slot job/1, which t1 has completed',
      'work that is done twice',
      [{ services: [job(1)], tasks: [of('t1', 1, done)] }, { tasks: [of('t2', 1)] }],
    ],
    [
      'J3: task t3 is retry 2 of slot job/1, 1 are allowed',
      'an attempt too many',
      [
        { services: [job(1)], tasks: [of('t1', 1, { ...once, ...failed })] },
        { tasks: [retry('t2', 't1', once)] },
        { removed: ['t1'] },
        { tasks: [retry('t2', 't1', { ...once, ...failed }), retry('t3', 't2', once)] },
      ],
    ],
    [
      'J3: task t2 is retry 1 of slot job/1, 0 are allowed',
      'a retry although none is allowed',
      [
        { services: [job(1)], tasks: [of('t1', 1, failed)] },
        { tasks: [retry('t2', 't1', { spec: { restart: { condition: 'none' } } })] },
      ],
    ],
    [
      'J4: task t1 was made for iteration 1',
      'a task of an earlier iteration',
      [{ services: [job(2)] }, { tasks: [of('t1', 1)] }],
    ],
    [
      'J4: task t1 of iteration 1 of job job was told to run',
      'a task of an earlier iteration that is told to run',
      [
        { services: [job(1)], tasks: [of('t1', 1, { desiredState: 'ready' })] },
        { services: [job(2)] },
        { tasks: [of('t1', 1)] },
      ],
    ],
    [
      'J4: task t1 of iteration 1 of job job is still wanted',
      'a task of an earlier iteration that is not ended',
      [
        { services: [job(1)], tasks: [of('t1', 1)] },
        { services: [job(2)] },
        ...Array.from({ length: 20 }, (_, at) => ({ atMs: 2_000 + at * 500 })),
        { tasks: [of('t1', 1, done)], atMs: 20_000 },
      ],
    ],
  ])('finds "%s" for %s', (says, _what, entries) => {
    expect(play(new JobChecker(), entries).join('\n')).toContain(says)
  })

  test("continues from the survivor's attempts after a lost quorum", () => {
    const checker = new JobChecker()
    const tasks = [of('t1', 1, { ...once, ...failed }), retry('t2', 't1', { ...once, ...failed })]
    checker.restored(storeWith({ tasks }).view())

    const problems = play(checker, [
      { services: [job(1)], tasks: [retry('t3', 't2', { ...once, startAfterMs: 1 })] },
    ])

    expect(problems.join()).toContain('J3: task t3 is retry 2 of slot job/1')
  })
})
