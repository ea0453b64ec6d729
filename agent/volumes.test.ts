/** Tests how the agent runs jobs for volumes, and when it lets a task use a volume. */
import { describe, expect, test } from 'vitest'
import { emptyCheckpointOrder } from '../proto/gen/checkpoints.ts'
import type { Assignments } from '../proto/gen/dispatcher.ts'
import type { Task } from '../proto/gen/objects.ts'
import type { TaskState } from '../proto/gen/types.ts'
import {
  emptyVolumeHome,
  emptyVolumeOrder,
  emptyVolumeOrders,
  type VolumeHome,
  type VolumeOrder,
} from '../proto/gen/volumes.ts'
import { change, container, full, Host, stateOf } from '../test/agent-host.ts'
import { task } from '../test/build.ts'
import { volumeMount } from '../test/volume-swarm.ts'
import { Volumes } from './volumes.ts'

const HOME: VolumeHome = {
  ...emptyVolumeHome,
  id: 'v',
  name: 'data',
  epoch: 2,
  isClaimed: true,
  isOpen: true,
}

function order(jobId: string, part: Partial<VolumeOrder> = {}): VolumeOrder {
  return { ...emptyVolumeOrder, jobId, volumeId: 'v', name: 'data', kind: 'copy', ...part }
}

function message(orders: readonly VolumeOrder[], homes: readonly VolumeHome[] = []): Assignments {
  return change(1, 2, { volumes: { ...emptyVolumeOrders, orders, homes } })
}

function user(id: string, desiredState: TaskState = 'running', mount = volumeMount('data')): Task {
  const spec = { container: { mounts: [mount] } }
  return task({
    id,
    serviceId: id,
    nodeId: 'n1',
    desiredState,
    spec,
    status: { state: 'assigned' },
  })
}

function told(volumes: Volumes, said?: Assignments): readonly string[] {
  if (said !== undefined) volumes.accept(said)
  return volumes.pump(0).map((effect) => {
    if (effect.kind === 'volume-homes') return `homes ${effect.homes.length}`
    return effect.kind === 'volume-job' ? `run ${effect.order.jobId}` : `cancel ${effect.jobId}`
  })
}

describe('a job', () => {
  test.each([true, false])('reports at once only if a deployment waits: %s', (isAwaited) => {
    const volumes = new Volumes()
    told(volumes, message([order('a', { kind: 'backup', isAwaited })], [HOME]))

    expect(volumes.report('a', { state: 'running' }, 10) !== undefined).toBe(isAwaited)
  })

  test('runs once, and its result is repeated in a new session', () => {
    const volumes = new Volumes()
    const first = told(volumes, message([order('a')], [HOME]))
    const report = volumes.report('a', { state: 'done' }, 0)

    const repeated = volumes.accept({ ...message([order('a')], [HOME]), full: true })

    expect([first, told(volumes)]).toEqual([['homes 1', 'run a'], []])
    expect(repeated).toEqual([report])
    expect(report).toMatchObject({ volumeId: 'v', jobId: 'a', state: 'done' })
  })

  test('that is withdrawn ends before the next one of its volume begins, and reports nothing', () => {
    const volumes = new Volumes()
    told(volumes, message([order('a')]))
    const replaced = told(volumes, message([order('b'), order('c', { volumeId: 'other' })]))

    const report = volumes.report('a', { state: 'failed' }, 0)

    expect([replaced, report, told(volumes)]).toEqual([['cancel a', 'run c'], undefined, ['run b']])
  })

  test('reports its progress once a second', () => {
    const volumes = new Volumes()
    told(volumes, message([order('a')]))

    const sent = [500, 1_000, 1_500, 2_000].map(
      (nowMs) => volumes.report('a', { bytes: nowMs }, nowMs)?.bytes,
    )

    expect(sent).toEqual([undefined, 1_000, undefined, 2_000])
  })

  test('outlasts a message without orders, unless that is a full one', () => {
    const volumes = new Volumes()
    told(volumes, message([order('a')], [HOME]))

    expect([told(volumes, change(2, 3, {})), told(volumes, full(4, []))]).toEqual([
      [],
      ['homes 0', 'cancel a'],
    ])
  })

  test('sends its result to the managers', () => {
    const host = new Host()
    host.run()
    host.assign({ ...full(1, []), volumes: { ...emptyVolumeOrders, orders: [order('a')] } })

    host.step({ kind: 'volume-report', jobId: 'a', report: { state: 'done', bytes: 7 } })

    expect(host.log).toContain('volume-job')
    expect(host.sent.at(-1)).toMatchObject({
      statuses: { volumeReports: [{ jobId: 'a', bytes: 7 }] },
    })
  })

  test('from an earlier epoch that could set the volume aside keeps tasks waiting', () => {
    const volumes = new Volumes()
    told(volumes, message([order('a', { kind: 'tidy', epoch: 0 })]))
    told(volumes, message([], [HOME]))
    const during = volumes.findHomes(user('t1'))

    volumes.report('a', { state: 'failed' }, 0)

    expect([during, volumes.findHomes(user('t1'))]).toEqual([undefined, [HOME]])
  })

  test('that sets the copy of a former home aside comes before a task with the same name', () => {
    const volumes = new Volumes()
    told(volumes, message([order('a', { kind: 'tidy', epoch: 0 })]))
    const during = volumes.findHomes(user('t1'))

    volumes.report('a', { state: 'done' }, 0)

    expect([during, volumes.findHomes(user('t1'))]).toEqual([undefined, []])
  })
})

describe('a task', () => {
  test('is neither prepared nor started while its volume is closed', () => {
    const host = new Host()
    host.run()
    const turn = (
      index: number,
      isOpen: boolean,
      updates: readonly Task[] = [],
    ): readonly string[] => {
      host.assign(
        change(index - 1, index, {
          updates,
          volumes: { ...emptyVolumeOrders, homes: [{ ...HOME, isOpen }] },
        }),
      )
      return host.underway()
    }
    host.assign(full(1, []))

    const preparing = [turn(2, false, [user('t1', 'ready')]), turn(3, true)]
    host.done('prepare t1')
    const starting = [turn(4, false, [user('t1')]), turn(5, true)]

    expect([preparing, starting]).toEqual([
      [[], ['prepare t1']],
      [[], ['start t1']],
    ])
  })

  function withSuccessor(old: Task, next: Partial<Assignments>): Host {
    const host = new Host()
    host.run()
    host.assign(full(1, [old]))
    host.done('prepare old')
    host.done('start old')
    host.wait(500)
    host.assign(change(1, 2, { ...next, updates: [...(next.updates ?? []), user('new')] }))
    host.done('prepare new')
    return host
  }

  test.each<[string, Partial<Assignments>]>([
    ['of a removed service', { updates: [user('old', 'remove')] }],
    ['that the managers have deleted', { removedIds: ['old'] }],
  ])('waits until a writer %s has stopped, however long that takes', (_name, next) => {
    const host = withSuccessor(user('old'), next)
    host.wait(5_000)
    const stopping = host.underway()

    host.done('stop old')
    host.wait(50)

    expect(stopping).toEqual(['stop old'])
    expect(host.underway()).toContain('start new')
  })

  test('that the managers have lost stops before the checkpoint that undoes a rewind', () => {
    const checkpoint = { ...emptyCheckpointOrder, awaitsStops: true }
    const { volumes } = message([order('a', { kind: 'checkpoint', checkpoint })])
    const host = withSuccessor(user('old'), { removedIds: ['old'], volumes })
    host.wait(5_000)
    expect(host.log).not.toContain('volume-job')

    host.done('stop old')
    host.wait(50)

    expect(host.log).toContain('volume-job')
  })

  test('waits until a container of which nothing is known has stopped', () => {
    const host = new Host({ containers: [container('old', 'running')] })
    host.run()
    host.assign(full(1, [user('new')]))
    host.done('prepare new')
    host.wait(5_000)
    const stopping = host.underway()

    host.done('stop old')
    host.wait(50)

    expect(stopping).toEqual(['stop old'])
    expect(host.underway()).toContain('start new')
  })

  test('waits for a writer whose start the last daemon has begun', () => {
    const state = stateOf(1, { old: 'starting' }, {}, user)
    const host = new Host({ state, containers: [container('old', 'created')] })
    host.run()
    host.assign(full(2, [user('old', 'remove'), user('new')]))
    host.done('prepare new')
    host.wait(5_000)

    expect(host.underway()).toEqual(['stop old'])
  })

  test.each<[string, TaskState, ReturnType<typeof volumeMount>]>([
    ['a writer that is meant to run', 'running', volumeMount('data')],
    ['a reader that stops', 'shutdown', volumeMount('data', { readOnly: true })],
    ['the writer of another volume', 'shutdown', volumeMount('other')],
  ])('starts beside %s', (_name, desired, mount) => {
    const host = withSuccessor(user('old', 'running', mount), {
      updates: [user('old', desired, mount)],
    })

    expect(host.underway()).toContain('start new')
  })
})

describe('a standby without a leader', () => {
  const follows = ['v', 'w'].map((volumeId) => ({
    order: order(volumeId, { volumeId }),
    intervalMs: 5_000,
  }))
  const following = (...orders: VolumeOrder[]) =>
    change(1, 2, { volumes: { ...emptyVolumeOrders, orders, follows } })
  const rounds = (volumes: Volumes, nowMs: number) =>
    volumes.pump(nowMs, true).map((effect) => effect.kind === 'volume-job' && effect.round)

  test('repeats the copies of a group together, once in an interval, and reports nothing', () => {
    const volumes = new Volumes()
    expect(told(volumes, following(order('a')))).toEqual(['homes 0', 'run a'])
    volumes.report('a', { state: 'done' }, 0)
    expect([rounds(volumes, 4_999), volumes.pump(5_000, false)]).toEqual([[], []])

    expect(rounds(volumes, 5_000)).toEqual([5_001, 5_001])
    expect(volumes.report('v', { state: 'done' }, 6_000)).toBeUndefined()
    expect(rounds(volumes, 11_000)).toEqual([])
    expect(volumes.report('w', { state: 'failed' }, 12_000)).toBeUndefined()
    expect(rounds(volumes, 12_000)).toEqual([12_001, 12_001])
  })

  test('ends all repeats before it promotes a volume', () => {
    const volumes = new Volumes()
    volumes.accept(following())
    rounds(volumes, 0)
    volumes.report('v', { state: 'done' }, 0)

    expect(told(volumes, following(order('p', { kind: 'promote', epoch: 2 })))).toEqual([
      'cancel w',
    ])
    volumes.report('w', { state: 'failed' }, 0)
    expect([told(volumes), rounds(volumes, 9_000)]).toEqual([['run p'], []])
  })
})
