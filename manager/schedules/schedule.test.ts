/** Tests scheduled jobs with the real handlers and control loops: their times, rules and runs. */
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import { emptyCaller, emptyServiceUpdate, type WriteRequest } from '../../proto/gen/control.ts'
import type { Service, Task } from '../../proto/gen/objects.ts'
import { emptyJobSchedule, type JobSchedule } from '../../proto/gen/schedules.ts'
import { emptyServiceSpec, type ServiceSpec } from '../../proto/gen/specs.ts'
import { cluster, node, type Part, service } from '../../test/build.ts'
import { Orchestration } from '../../test/orchestration.ts'
import { handleWrite } from '../handlers.ts'
import { newUsageMeter } from '../model/access/quota.ts'
import { CLUSTER_VERSION } from '../model/cluster-version.ts'
import { newTimetable } from '../model/schedules/cron.ts'
import {
  getScheduleStatus,
  RUNS_KEPT,
  toRestoredJob,
  withScheduleStatus,
} from '../model/schedules/runs.ts'
import { findScheduleProblems } from '../problems/scheduled-jobs.ts'
import { findServiceProblems } from '../problems/services.ts'
import { beginNow, takeDue } from './periods.ts'

const START_MS = Date.parse('2027-01-10T00:00:10Z')
const GLOBAL = { mode: { kind: 'globalJob', globalJob: {} } } as const

function newSpec(schedule: Partial<JobSchedule>, part: Part<ServiceSpec> = {}): ServiceSpec {
  const spec: Part<ServiceSpec> = {
    mode: { kind: 'replicatedJob', replicatedJob: { maxConcurrent: 1, totalCompletions: 1 } },
    schedule: { ...emptyJobSchedule, cron: '* * * * *', ...schedule },
    ...part,
  }
  return service({ id: 'job', spec }).spec ?? emptyServiceSpec
}

class Swarm extends Orchestration {
  clockMs = START_MS
  readonly id: string

  constructor(schedule: Partial<JobSchedule> = {}, part: Part<ServiceSpec> = {}) {
    const nodes = [node({ id: 'a' }), node({ id: 'b' })]
    super({ clusters: [cluster({ clusterVersion: CLUSTER_VERSION })], nodes })
    this.id = this.create(newSpec(schedule, part))
  }

  override get wallMs(): number {
    return this.clockMs
  }

  get job(): Service {
    return this.getService(this.id)
  }

  get wanted(): readonly Task[] {
    return this.wantedOf(this.id)
  }

  /** Returns a line for each entry, oldest first. */
  get history(): readonly string[] {
    const time = (ms: number): string => new Date(ms).toISOString().slice(11, 16)
    return getScheduleStatus(this.job)
      .runs.toReversed()
      .map((run) => {
        const last =
          run.lastScheduledWallMs > run.scheduledWallMs ? `-${time(run.lastScheduledWallMs)}` : ''
        return `${run.author || time(run.scheduledWallMs)}${last} ${run.result} ${run.reason}`.trim()
      })
  }

  get problems(): readonly string[] {
    const facts = { view: this.view, wallMs: this.wallMs, suspects: [this.job] }
    return [...findServiceProblems(facts), ...findScheduleProblems(facts)].map(({ title }) => title)
  }

  send(body: WriteRequest['body']): string {
    const { now, wallMs, random } = this
    const context = { now, wallMs, random, caller: emptyCaller, managers: [] }
    const { changes, reply } = handleWrite(this.view, { caller: emptyCaller, body }, context)
    this.write(changes)
    return reply.id ?? ''
  }

  create(spec: ServiceSpec): string {
    return this.send({ kind: 'serviceCreate', serviceCreate: { spec } })
  }

  update(spec: ServiceSpec | undefined): void {
    const version = this.job.meta?.version ?? 0
    const serviceUpdate = { ...emptyServiceUpdate, id: this.id, version, spec, rollback: !spec }
    this.send({ kind: 'serviceUpdate', serviceUpdate })
  }

  run(): string {
    return this.send({ kind: 'serviceRun', serviceRun: { id: this.id } })
  }

  pause(isPaused: boolean): void {
    this.send({ kind: 'servicePause', servicePause: { id: this.id, isPaused } })
  }

  /** Lets both clocks go on, one minute at a time. */
  pass(minutes = 1): void {
    for (let left = minutes; left > 0; left--) {
      this.clockMs += MINUTE_MS
      this.advance(MINUTE_MS)
    }
  }

  jump(ms: number): void {
    this.clockMs += ms
    this.settle()
  }

  finish(state: 'complete' | 'failed' = 'complete'): void {
    for (const { id } of this.wanted)
      this.report(id, state, { error: state === 'failed' ? 'exit 1' : '' })
  }
}

describe('the schedule', () => {
  test('no creation, update or rollback runs the job, and waiting sets no cluster timer', () => {
    const swarm = new Swarm()
    swarm.update(newSpec({}, { task: { forceUpdate: 1 } }))
    swarm.update(undefined)

    expect([swarm.history, swarm.wanted, swarm.nextMs()]).toEqual([[], [], undefined])
    swarm.pass()
    expect([swarm.history, swarm.wanted.length]).toEqual([['00:01 running'], 1])
  })

  test('an update leaves the run alone, and the next run has the new spec', () => {
    const swarm = new Swarm()
    swarm.pass()
    const before = swarm.wanted
    swarm.update(newSpec({}, { task: { container: { image: 'new' } } }))

    expect(swarm.wanted).toEqual(before)
    swarm.finish()
    swarm.pass()
    expect(swarm.wanted.map(({ spec }) => spec?.container?.image)).toEqual(['new'])
  })

  test('a new expression makes no earlier time due', () => {
    const swarm = new Swarm({ cron: '@yearly' })
    swarm.pass(10)
    swarm.update(newSpec({ cron: '*/3 * * * *' }))
    swarm.pass(2)

    expect(swarm.history).toEqual(['00:12 running'])
  })

  test.each([
    [0, '03:00 running'],
    [HOUR_MS, '03:00 running'],
    [MINUTE_MS, expect.stringMatching(/^03:00 skipped its deadline/)],
  ])('after an outage only the latest time runs, within the deadline %i', (deadlineMs, last) => {
    const swarm = new Swarm({ cron: '@hourly', deadlineMs })
    swarm.changeLeader()
    swarm.jump(3.5 * HOUR_MS)

    expect(swarm.history).toEqual([
      expect.stringMatching(/^01:00-02:00 skipped .* no leader/),
      last,
    ])
  })

  test('a pause writes nothing, makes up for nothing, and allows a run by hand', () => {
    const swarm = new Swarm()
    swarm.pause(true)
    swarm.run()
    swarm.finish()
    const { index } = swarm.view
    swarm.pass(5)
    expect(swarm.view.index).toBe(index)

    swarm.pause(false)
    swarm.pass()
    expect(swarm.history).toEqual([
      'local succeeded',
      '00:01-00:05 skipped the job was paused',
      '00:06 running',
    ])
  })

  test('the job goes on at once when a clock that was a year ahead is set right', () => {
    const swarm = new Swarm()
    swarm.jump(365 * DAY_MS)
    swarm.finish()
    swarm.jump(-365 * DAY_MS)
    swarm.pass()

    expect(getScheduleStatus(swarm.job).runs[0]?.scheduledWallMs).toBe(START_MS + 50_000)
    expect(swarm.problems).toEqual([])
  })

  test('a clock that goes back repeats no run, and the wait is a problem', () => {
    const swarm = new Swarm({ cron: '*/10 * * * *' })
    swarm.pass(10)
    swarm.finish()
    swarm.jump(-8 * MINUTE_MS)
    expect(swarm.problems).toEqual(['job job waits for the clock'])

    swarm.pass(18)
    expect([swarm.history, swarm.problems]).toEqual([['00:10 succeeded', '00:20 running'], []])
  })

  test('no sequence of clocks makes a time due twice, or loses one after the last jump', async () => {
    const timetable = (afterMs: number): number => (Math.floor(afterMs / MINUTE_MS) + 1) * MINUTE_MS
    const jumps = fc.array(
      fc.oneof(fc.integer({ min: 0, max: 2 }), fc.integer({ min: -90, max: 90 })),
      { maxLength: 200, size: 'max' },
    )
    await fc.assert(
      fc.property(jumps, (minutes) => {
        let [wallMs, periods] = [START_MS, beginNow([], START_MS)]
        const taken: number[] = []
        for (const each of [...minutes, 100_000]) {
          wallMs += each * MINUTE_MS
          const result = takeDue(periods, timetable, wallMs)
          periods = result.periods
          if (result.due !== undefined) taken.push(result.due.latestMs)
          expect(periods.length).toBeLessThan(12)
        }
        expect(new Set(taken).size).toBe(taken.length)
        expect(taken.at(-1)).toBe(wallMs - 10_000)
      }),
    )
  })

  test.each([
    ['0,30 2 * * *', '2027-03-27T23:00Z', ['28T01:00', '29T00:00', '29T00:30']],
    ['0,30 2 * * *', '2027-10-30T23:00Z', ['31T00:00', '31T00:30', '01T01:00']],
    ['30 2 * * *', '2027-10-31T01:10Z', ['01T01:30']],
    ['30 * * * *', '2027-10-31T00:00Z', ['31T00:30', '31T01:30', '31T02:30']],
    ['*/30 30 2 * * *', '2027-10-31T00:00Z', ['31T00:30', '31T00:30', '01T01:30']],
    ['*/30 * * * * *', '2027-03-28T00:59Z', ['28T00:59', '28T01:00', '28T01:00', '28T01:01']],
  ])('%s in Berlin after %s', (cron, after, expected) => {
    const timetable = newTimetable({ cron, timezone: 'Europe/Berlin' })
    let ms = Date.parse(after)
    const next = (): string => {
      ms = timetable(ms)
      return new Date(ms).toISOString().slice(8, 16)
    }

    expect(expected.map(next)).toEqual(expected)
  })

  test('a zone that the leader does not know is a problem, which an update can repair', () => {
    const swarm = new Swarm()
    const timezone = 'Mars/Base'
    const object = withScheduleStatus({ ...swarm.job, spec: newSpec({ timezone }) }, { timezone })
    swarm.write([{ kind: 'update', table: 'services', object }])
    swarm.pass()
    expect([swarm.history, swarm.problems]).toEqual([[], ['job job has no next run']])

    swarm.update(newSpec({}))
    swarm.pass()
    expect([swarm.history, swarm.problems]).toEqual([['00:02 running'], []])
  })

  test('a restored job is paused, and repeats no run of the backup', () => {
    const swarm = new Swarm({}, { task: { restart: { condition: 'any' } } })
    swarm.pass()
    swarm.write([
      { kind: 'update', table: 'services', object: toRestoredJob(swarm.job, swarm.wallMs) },
    ])
    swarm.pass(2)

    expect([swarm.wanted, swarm.history]).toEqual([
      [],
      [expect.stringMatching(/^00:01 failed .* restored/)],
    ])
    expect(swarm.problems).toContain('job job is paused')
  })
})

describe('an overlap', () => {
  test('is skipped by default, also by a new leader and for a run by hand', () => {
    const swarm = new Swarm()
    swarm.pass(2)
    swarm.changeLeader()
    swarm.pass()

    expect(() => swarm.run()).toThrow('because run 1 was still going')
    expect(swarm.history).toEqual(['00:01 running', '00:02-00:03 skipped run 1 was still going'])
    expect(swarm.problems).toEqual(['job job skips runs'])
  })

  test('with replace, the new run begins when the old task has stopped', () => {
    const swarm = new Swarm({ overlap: 'replace' })
    swarm.pass()
    const [old] = swarm.wanted
    swarm.pass()
    expect([swarm.wanted, swarm.history]).toEqual([
      [],
      ['00:01 replaced run 2 took its place', '00:02 running'],
    ])

    swarm.report(old?.id ?? '', 'shutdown')
    expect(swarm.wanted.map(({ jobIteration }) => jobIteration)).toEqual([2])
  })

  test('with allow, up to ten runs go on, and each keeps its own retries and result', () => {
    const swarm = new Swarm(
      { overlap: 'allow' },
      { task: { restart: { maxAttempts: 1, delayMs: 0 } } },
    )
    const ofRun = (number: number): string =>
      swarm.wanted.find((task) => task.jobIteration === number)?.id ?? ''
    swarm.pass(11)
    swarm.report(ofRun(1), 'failed')
    expect(swarm.getTask(ofRun(1)).desiredState).toBe('running')
    swarm.report(ofRun(1), 'failed', { error: 'exit 1' })
    swarm.report(ofRun(2), 'complete')

    expect(swarm.history.slice(0, 3)).toEqual([
      '00:01 failed exit 1',
      '00:02 succeeded',
      '00:03 running',
    ])
    expect([swarm.wanted.length, swarm.history.at(-1)]).toEqual([
      8,
      '00:11 skipped 10 runs were still going',
    ])
  })

  test('a quota counts all runs that may go on, and the tasks that an update has left', () => {
    const swarm = new Swarm({ overlap: 'allow' })
    const count = (): number => newUsageMeter(swarm.view)({ stacks: [], labels: new Map() }).tasks
    expect(count()).toBe(10)

    swarm.pass(3)
    swarm.update(newSpec({}))
    expect(count()).toBe(3)
  })
})

describe('a run', () => {
  test('is not retried without a restart policy, and is a problem until one succeeds', () => {
    const swarm = new Swarm()
    swarm.pass()
    swarm.finish('failed')
    expect([swarm.history, swarm.wanted]).toEqual([['00:01 failed exit 1'], []])
    swarm.pass()
    expect(swarm.problems).toEqual(['the last run of job job has failed'])

    swarm.finish()
    expect(swarm.problems).toEqual([])
  })

  test('moves to another node if its node goes down without having answered', () => {
    const swarm = new Swarm()
    swarm.isPreparing = false
    swarm.pass()
    swarm.turnNode('a', 'down')
    swarm.isPreparing = true
    swarm.settle()

    expect(swarm.wanted.map(({ nodeId, desiredState }) => [nodeId, desiredState])).toEqual([
      ['b', 'running'],
    ])
    expect([swarm.tasksOf(swarm.id).length, swarm.history]).toEqual([2, ['00:01 running']])
  })

  test('is not repeated when its node goes down', () => {
    const swarm = new Swarm()
    swarm.pass()
    swarm.turnNode(swarm.wanted[0]?.nodeId ?? '', 'down')

    expect([swarm.history, swarm.wanted]).toEqual([
      ['00:01 failed its node went down, so its result is unknown'],
      [],
    ])
  })

  test('reaches its time limit by the cluster’s clock, whatever the wall clock does', () => {
    const swarm = new Swarm(
      { cron: '@yearly', timeoutMs: 90_000 },
      { task: { placement: { constraints: ['node.id==none'] } } },
    )
    swarm.run()
    swarm.jump(DAY_MS)
    swarm.pass()
    swarm.changeLeader()
    expect(swarm.history).toEqual(['local running'])

    swarm.pass()
    expect([swarm.history, swarm.wanted]).toEqual([
      ['local timed-out it reached its time limit: no suitable node'],
      [],
    ])
  })

  test('reaches its time limit while its node is away, and the next run waits for that node', () => {
    const swarm = new Swarm({ timeoutMs: 30_000 })
    swarm.pass()
    const nodeId = swarm.wanted[0]?.nodeId ?? ''
    swarm.turnNode(nodeId, 'disconnected')
    swarm.advance(30_000)
    swarm.jump(MINUTE_MS)
    expect([swarm.history, swarm.wanted]).toEqual([
      ['00:01 timed-out it reached its time limit', '00:02 running'],
      [],
    ])

    swarm.turnNode(nodeId, 'down')
    expect(swarm.wanted.map(({ jobIteration }) => jobIteration)).toEqual([2])
  })

  test('that finds no node is a problem long before the next time', () => {
    const swarm = new Swarm(
      { cron: '@yearly' },
      { task: { placement: { constraints: ['node.id==none'] } } },
    )
    swarm.run()

    expect(swarm.problems).toEqual(['job job does not advance'])
  })

  test('has its completions, a few at a time', () => {
    const swarm = new Swarm(
      {},
      { mode: { kind: 'replicatedJob', replicatedJob: { maxConcurrent: 2, totalCompletions: 3 } } },
    )
    swarm.pass()
    expect(swarm.wanted.map(({ slot }) => slot)).toEqual([1, 2])
    swarm.report(swarm.wanted[0]?.id ?? '', 'failed', { error: 'exit 1' })
    expect(swarm.problems).toEqual([])
    swarm.finish()

    expect(swarm.history).toEqual(['00:01 failed 1 of 3 tasks failed: exit 1'])
  })

  test('of a global job has a task on each node, and a later node waits for the next run', () => {
    const swarm = new Swarm({}, GLOBAL)
    expect(swarm.wanted).toEqual([])
    swarm.pass()
    expect(swarm.wanted.map(({ nodeId }) => nodeId)).toEqual(['a', 'b'])
    swarm.finish()
    swarm.setNode(node({ id: 'c' }))
    expect([swarm.history, swarm.wanted]).toEqual([['00:01 succeeded'], []])

    swarm.pass()
    expect(swarm.wanted).toHaveLength(3)
  })

  test('of a global job fails if no node can run it', () => {
    const swarm = new Swarm(
      {},
      { ...GLOBAL, task: { placement: { constraints: ['node.id==none'] } } },
    )
    swarm.pass()

    expect(swarm.history).toEqual(['00:01 failed no active node meets its constraints'])
  })

  test('keeps its tasks while it is one of the latest five, or the last that failed', () => {
    const swarm = new Swarm()
    for (let number = 1; number <= 40; number++) {
      swarm.pass()
      swarm.finish(number === 2 ? 'failed' : 'complete')
    }

    expect(swarm.tasksOf(swarm.id).map(({ jobIteration }) => jobIteration)).toEqual([
      2, 36, 37, 38, 39, 40,
    ])
    expect([swarm.history.length, swarm.history[0]]).toEqual([RUNS_KEPT + 1, '00:02 failed exit 1'])
  })

  test('waits for the job’s dependencies, but no service waits for a run', () => {
    const dependOn = (name: string) => [
      { service: name, condition: 'started', restart: false, optional: false } as const,
    ]
    const swarm = new Swarm({}, { dependencies: dependOn('db') })
    const create = (id: string, spec: Part<ServiceSpec> = {}): string =>
      swarm.create(service({ id, spec }).spec ?? emptyServiceSpec)
    swarm.pass()
    expect(swarm.wanted.map(({ desiredState }) => desiredState)).toEqual(['ready'])
    swarm.report(swarm.wantedOf(create('db'))[0]?.id ?? '', 'running')
    expect(swarm.wanted.map(({ desiredState }) => desiredState)).toEqual(['running'])

    swarm.finish('failed')
    expect(swarm.getService(create('web', { dependencies: dependOn('job') })).waitsFor).toEqual([])
  })
})

describe('a spec', () => {
  test.each<[Partial<JobSchedule>, string]>([
    [{ cron: '' }, 'it is empty'],
    [{ cron: '0 3 * *' }, 'it needs 5 fields'],
    [{ cron: '61 * * * *' }, 'Invalid value for minute: 61'],
    [{ cron: '0 0 30 2 *' }, 'no day matches it'],
    [{ cron: '*/5 2 * 3 0L', timezone: 'Europe/Berlin' }, 'daylight saving time skips'],
    [{ cron: '* * 2 * 3 0L', timezone: 'Europe/Berlin' }, 'daylight saving time skips'],
    [{ cron: '2027-01-01T00:00:00' }, 'a character that cron does not use'],
    [{ cron: '@every 1h' }, 'the short forms are'],
    [{ timezone: 'Mars/Base' }, 'unknown time zone "Mars/Base"'],
    [{ timeoutMs: 5 }, 'Schedule.Timeout: use a duration from 1s'],
  ])('with %j is refused', (schedule, message) => {
    expect(() => new Swarm(schedule)).toThrow(message)
  })

  test('cannot have 0 replicas, with which each run would succeed', () => {
    const replicatedJob = { maxConcurrent: 1, totalCompletions: 0 }

    expect(() => new Swarm({}, { mode: { kind: 'replicatedJob', replicatedJob } })).toThrow(
      'service pause',
    )
  })

  test('has a schedule only as a job, and keeps it', () => {
    expect(() => new Swarm({}, { mode: { kind: 'global', global: {} } })).toThrow('only a job')
    expect(() => new Swarm().update({ ...newSpec({}), schedule: undefined })).toThrow(
      'cannot lose its schedule',
    )
  })
})
