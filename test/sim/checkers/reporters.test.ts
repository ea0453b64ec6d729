/**
 * Tests the checker that decides which sessions are allowed to report task statuses. Each test
 * starts a healthy simulated cluster, and then feeds the checker made-up session events.
 */
import { expect, test } from 'vitest'
import { newEntry } from '../../../manager/store/entry.ts'
import type { TaskStatus } from '../../../proto/gen/objects.ts'
import type { TaskState } from '../../../proto/gen/types.ts'
import { storeWith, task } from '../../build.ts'
import { calmCluster, leaderOf } from '../calm.ts'
import type { World } from '../world.ts'
import { type Held, ReporterChecker } from './reporters.ts'
import { newStep, type Step } from './step.ts'

const CLONE = 'w1-1-clone'

/** Feeds a new checker with fabricated session events between the worker w1 and the leader. */
class Watch {
  readonly world: World
  readonly checker: ReporterChecker
  readonly term: number
  #sequence = 0

  constructor() {
    this.world = calmCluster(1)
    this.checker = new ReporterChecker(this.world)
    const leader = leaderOf(this.world)
    this.term = leader.manager?.status().term ?? 0
    this.checker.elected(leader, this.term)
  }

  hello(instance: string): Held {
    const node = this.world.nodes.get('w1')
    if (node === undefined) throw new Error('no node')
    const held = { manager: leaderOf(this.world), node, instance, session: 1 }
    const hello = {
      bootId: '',
      bootMs: 0,
      instance,
      description: undefined,
      taskIds: [],
      digests: new Map(),
      seen: undefined,
    }
    this.checker.happened(held, { kind: 'received', body: { kind: 'hello', hello } })
    return held
  }

  start(held: Held): string | undefined {
    const start = { heartbeatPeriodMs: 2_000 }
    return this.checker.happened(held, { kind: 'sent', body: { kind: 'start', start } })
  }

  end(held: Held): void {
    this.checker.happened(held, { kind: 'ended' })
  }

  refuse(instance: string): void {
    this.checker.refused({ nodeId: 'w1', instance }, leaderOf(this.world))
  }

  /** Advances time while answering every heartbeat in the session. */
  beat(held: Held, forMs: number): void {
    for (let waitedMs = 0; waitedMs < forMs; waitedMs += 2_000) {
      const sequence = ++this.#sequence
      const heartbeat = { sequence }
      this.checker.happened(held, { kind: 'received', body: { kind: 'heartbeat', heartbeat } })
      const heartbeatAck = { sequence, mark: undefined, ready: true }
      this.checker.happened(held, { kind: 'sent', body: { kind: 'heartbeatAck', heartbeatAck } })
      this.world.run(this.world.schedule.nowMs + 2_000)
    }
  }

  report(held: Held, state: TaskState): void {
    const statuses = {
      sequence: 1,
      updates: [{ taskId: 't1', status: statusOf(state) }],
      volumeReports: [],
    }
    this.checker.happened(held, { kind: 'received', body: { kind: 'statuses', statuses } })
  }

  stored(state: TaskState, term = this.term): string {
    return [...this.checker.check(stepTo(state), term)].join()
  }
}

function statusOf(state: TaskState): TaskStatus | undefined {
  return task({ status: { state } }).status
}

/** Returns a committed change that moves a starting task on node `w1` to the given state. */
function stepTo(state: TaskState): Step {
  const before = task({ id: 't1', nodeId: 'w1', status: { state: 'starting' } })
  const store = storeWith({ tasks: [before] })
  const view = store.view()
  const object = { ...before, status: statusOf(state) }
  const entry = newEntry([{ kind: 'update', table: 'tasks', object }], {
    timeMs: view.timeMs,
    wallMs: 0,
  })
  store.apply(view.index + 1, entry)
  return newStep(view, store.view(), entry)
}

test("reports of the node's current session are accepted at any manager", () => {
  const watch = new Watch()
  const held = watch.hello('w1-1')

  expect(watch.start(held)).toBeUndefined()
  watch.report(held, 'running')
  watch.end(held)

  expect(watch.stored('running')).toBe('')
  expect(watch.stored('failed')).toContain(
    'T9: task t1 became failed, which w1 never reported in this form',
  )
})

test.each<[string, (watch: Watch, held: Held) => void]>([
  ['before it began', () => undefined],
  [
    'after it ended',
    (watch, held) => {
      watch.start(held)
      watch.end(held)
    },
  ],
  [
    'after the start of another one',
    (watch, held) => {
      watch.start(held)
      watch.start(watch.hello('w1-2'))
    },
  ],
])('a session’s report sent %s must not be stored', (_, prepare) => {
  const watch = new Watch()
  const held = watch.hello('w1-1')
  prepare(watch, held)

  watch.report(held, 'running')

  expect(watch.stored('running')).toContain('after a report of w1-1 in a session that was not')
})

test('a refused clone gets no session, and its reports are not stored', () => {
  const watch = new Watch()
  const held = watch.hello('w1-1')
  const clone = watch.hello(CLONE)
  watch.start(clone)
  watch.refuse(CLONE)

  watch.beat(held, 20_000)
  watch.report(clone, 'failed')

  expect(watch.stored('failed')).toContain(`after a report of ${CLONE}, which is refused`)
  expect(watch.start(watch.hello(CLONE))).toContain(`T9: ${watch.world.findLeader()?.id} begins`)
})

test('a clone may be accepted if the original was silent, or by a new leader', () => {
  const watch = new Watch()
  const held = watch.hello('w1-1')
  const clone = watch.hello(CLONE)
  watch.start(clone)
  watch.refuse(CLONE)
  watch.report(clone, 'failed')

  const byAnother = watch.stored('failed', watch.term + 1)
  watch.world.run(watch.world.schedule.nowMs + 9_000)
  const whileSilent = watch.stored('failed')
  watch.beat(held, 4_000)
  watch.report(clone, 'complete')

  expect([byAnother, whileSilent, watch.stored('complete')]).toEqual(['', '', ''])
  expect(watch.start(watch.hello(CLONE))).toBeUndefined()
})
