/** Tests which messages deployments, jobs and backups give, with the real control loops. */
import { beforeEach, describe, expect, test } from 'vitest'
import { defined } from '../../../lib/assert.ts'
import { HOUR_MS, MINUTE_MS } from '../../../lib/clock.ts'
import { getCluster } from '../../../manager/ca/ca.ts'
import { subjectOfService } from '../../../manager/problems/problem.ts'
import {
  emptyBackupRun,
  emptyBackupRunResult,
  emptyBackupSchedule,
} from '../../../proto/gen/backup-schedule.ts'
import {
  emptyServiceUpdate,
  emptyStackDeploy,
  emptyStackRollback,
} from '../../../proto/gen/control.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import { emptyJobSchedule } from '../../../proto/gen/schedules.ts'
import {
  emptyBackupRetention,
  emptyRestartPolicy,
  emptyVolumeSettings,
  type ServiceSpec,
} from '../../../proto/gen/specs.ts'
import {
  emptyBackupStatus,
  emptySwarmVolume,
  emptyVolumeOutcome,
  type SwarmVolume,
} from '../../../proto/gen/volumes.ts'
import { DEFAULT_UPDATE } from '../../../rules/default-update.ts'
import { backupTo } from '../../volume-swarm.ts'
import { deploy, IN_SHOP, problemOf, specOf } from './client.ts'
import { NotifyWorld } from './world.ts'

const DEPLOYED = 'succeeded: stack shop was deployed'
const FAILED = 'failed: the deployment of stack shop has failed'
const UNDONE = `${FAILED}, and is rolled back`

let world: NotifyWorld

beforeEach(() => {
  world = new NotifyWorld()
  deploy(world, specOf('shop_web', 'web:1'), specOf('shop_db', 'db:1'))
  world.run(MINUTE_MS)
  world.add()
})

function get(name: string): Service {
  return defined([...world.swarm.view.services.by('name', name)][0], 'the service exists')
}

function put(spec: ServiceSpec, ms = 0): void {
  const [known] = world.swarm.view.services.by('name', spec.annotations?.name ?? '')
  const { id = '', meta } = known ?? {}
  const serviceUpdate = { ...emptyServiceUpdate, id, version: meta?.version ?? 0, spec }
  world.write(
    known
      ? { kind: 'serviceUpdate', serviceUpdate }
      : { kind: 'serviceCreate', serviceCreate: { spec } },
  )
  world.run(ms)
}

function jobOf(name: string, image: string, more: Partial<ServiceSpec> = {}): ServiceSpec {
  const { task, ...spec } = specOf(name, image)
  return {
    ...spec,
    task: task && { ...task, restart: { ...emptyRestartPolicy, condition: 'none' } },
    mode: { kind: 'replicatedJob', replicatedJob: { maxConcurrent: 1, totalCompletions: 2 } },
    update: undefined,
    ...more,
  }
}

describe('deployments', () => {
  test('what was deployed before the destination was added, and scaling, give no message', () => {
    const mode = { kind: 'replicated', replicated: { replicas: 5 } } as const
    put(specOf('shop_web', 'web:1', { mode }), MINUTE_MS)
    expect(world.read()).toEqual([])
  })

  test('a stack gives one message, after its migration and its last service', () => {
    deploy(world, specOf('shop_web', 'web:2'), specOf('shop_new', 'a'), jobOf('shop_sql', 'job'))
    world.runUntil(() => world.arrivals.length > 0)
    expect(get('shop_web').updateStatus?.state).toBe('completed')
    world.run(MINUTE_MS)
    expect(world.read()).toEqual([DEPLOYED])
    expect(world.arrivals[0]?.text).toContain('Change of shop_web: image web:1 -> web:2')
  })

  test('a Docker client that updates the services one by one gives one message', () => {
    put(specOf('shop_web', 'web:2'), 3_000)
    put(specOf('shop_db', 'db:2'), MINUTE_MS)
    expect(world.read()).toEqual([DEPLOYED])
  })

  test('each of two broken deployments gives one message, and so does the good one after them', () => {
    for (const image of ['broken:1', 'broken:2', 'web:2']) {
      deploy(world, specOf('shop_web', image), specOf('shop_db', image.replace('broken', 'crash')))
      world.run(MINUTE_MS)
    }
    expect(world.read()).toEqual([UNDONE, UNDONE, DEPLOYED])
    expect(world.arrivals[0]?.text).toMatch(/^Cause: service shop_web .*non-zero exit \(3\)/)
    expect(world.arrivals[0]?.text).toContain('image web:1 -> broken:1')
  })

  test.each([
    ['at once', 0],
    ['later', 5 * MINUTE_MS],
  ])('a failed stack that a client rolls back %s gives one message', (_, ms) => {
    const services = [
      specOf('shop_web', 'broken', { update: DEFAULT_UPDATE }),
      specOf('shop_db', 'b'),
    ]
    const stackDeploy = { ...emptyStackDeploy, name: 'shop', services, keepsFailed: ['shop_web'] }
    world.write({ kind: 'stackDeploy', stackDeploy })
    world.swarm.advance(250)
    const task = world.swarm.wantedOf(get('shop_web').id).find(({ specVersion }) => specVersion > 1)
    world.swarm.report(task?.id ?? '', 'rejected', { error: 'no such image' })
    world.run(ms)
    world.write({ kind: 'stackRollback', stackRollback: { ...emptyStackRollback, name: 'shop' } })
    world.run(MINUTE_MS)
    expect(world.read()).toEqual([FAILED])
    expect(get('shop_web').spec?.task?.container?.image).toBe('web:1')
  })

  test('a deployment that is rolled back before its verdict gives only the message of the rollback', () => {
    deploy(world, specOf('shop_web', 'slow'), specOf('shop_db', 'db:2'))
    world.run(30_000)
    world.write({ kind: 'stackRollback', stackRollback: { ...emptyStackRollback, name: 'shop' } })
    world.run(MINUTE_MS)
    expect(world.read()).toEqual(['succeeded: stack shop was rolled back'])
  })

  test('the rollback of a version that worked is reported', () => {
    put(specOf('shop_web', 'web:2'), MINUTE_MS)
    const { id, meta, spec } = get('shop_web')
    const serviceUpdate = { ...emptyServiceUpdate, id, version: meta?.version ?? 0, spec }
    world.write({ kind: 'serviceUpdate', serviceUpdate: { ...serviceUpdate, rollback: true } })
    world.run(MINUTE_MS)
    expect(world.read()).toEqual([DEPLOYED, 'succeeded: stack shop was rolled back'])
  })

  test('a service that never starts does not hold up later deployments of its stack', () => {
    put(specOf('shop_new', 'slow'), 2 * MINUTE_MS)
    expect(world.read()).toEqual([])
    put(specOf('shop_web', 'web:2'), MINUTE_MS)
    expect(world.read()).toEqual([DEPLOYED])
  })

  test('a new service that crashes is a problem, or a result for those who get no problems', () => {
    world.add('results', { kinds: ['deployment'] })
    put(specOf('solo', 'crash'), 15_000)
    world.problems = [problemOf('solo crashes', { subject: subjectOfService(get('solo')) })]
    world.run(5 * MINUTE_MS)
    expect(world.read()).toEqual(['failed: solo crashes'])
    expect(world.read('results')).toEqual(['failed: the deployment of service solo has failed'])
  })

  test('a failed deployment hides the problems of its service only until the rollback is over', () => {
    world.add('problems', { kinds: ['problem'] })
    put(specOf('shop_web', 'broken'), 2_000)
    const subject = subjectOfService(get('shop_web'))
    world.problems = [problemOf('it is paused', { subject, check: 'services', isResult: true })]
    world.problems = [...world.problems, problemOf('it lacks tasks', { subject })]
    world.run(30_000)
    expect(world.read()).toEqual([UNDONE])
    expect(world.read('problems')).toEqual(['failed: it is paused', 'failed: it lacks tasks'])
    world.run(MINUTE_MS)
    expect(world.read()).toEqual([UNDONE, 'failed: it lacks tasks'])
  })

  test('a paused update is no problem, even while the list keeps it after the correction', () => {
    put(specOf('shop_web', 'broken', { update: DEFAULT_UPDATE }), 1_000)
    const subject = subjectOfService(get('shop_web'))
    world.problems = [problemOf('it is paused', { subject, sinceMs: world.swarm.wallMs })]
    world.run(5 * MINUTE_MS)
    put(specOf('shop_web', 'web:2'), 30_000)
    world.problems = []
    world.run(MINUTE_MS)
    expect(world.read()).toEqual([FAILED, DEPLOYED])
  })

  test('the removal of a failed service does not report the problem that the list still keeps', () => {
    put(specOf('shop_web', 'broken', { update: DEFAULT_UPDATE }), 1_000)
    world.problems = [problemOf('it is paused', { subject: subjectOfService(get('shop_web')) })]
    world.run(5_000)
    world.write({ kind: 'serviceRemove', serviceRemove: { id: get('shop_web').id } })
    world.run(10_000)
    expect(world.read()).toEqual([FAILED])
  })

  test('filters choose by kind, stack and outcome', () => {
    world.add('jobs', { kinds: ['job'] }).add('shop', { stacks: ['shop'] })
    world.add('failures', { failuresOnly: true })
    put(specOf('solo', 'a'), 30_000)
    for (const image of ['web:2', 'broken', 'web:3', 'web:4'])
      put(specOf('shop_web', image), MINUTE_MS)
    expect(world.read('jobs')).toEqual([])
    expect(world.read('shop')).toEqual([DEPLOYED, UNDONE, DEPLOYED, DEPLOYED])
    expect(world.read('failures')).toEqual([UNDONE, DEPLOYED])
  })

  test('nothing stays in the store for a service or a destination that was removed', () => {
    put(specOf('solo', 'a'))
    put(specOf('shop_web', 'web:2'), 30_000)
    world.write({ kind: 'serviceRemove', serviceRemove: { id: get('solo').id } })
    world.run(5_000)
    expect([...world.swarm.view.reports.list()].map(({ id }) => id)).toEqual(['stack/shop'])
    const body = { kind: 'removeId', removeId: world.destination().id } as const
    world.write({ kind: 'notifyChange', notifyChange: { body } })
    world.run(5_000)
    expect(world.swarm.view.reports.size).toBe(0)
  })
})

describe('jobs', () => {
  const schedule = { ...emptyJobSchedule, cron: '* * * * *' }

  test('each run of a job without a schedule gives one message, after its last task', () => {
    put(jobOf('once', 'job'), 3_500)
    expect(world.read()).toEqual([])
    world.run(10_000)
    put(jobOf('once', 'broken'), MINUTE_MS)
    expect(world.read()).toEqual([
      'succeeded: job once has succeeded',
      'failed: job once has failed',
    ])
  })

  test('failures in a row of a scheduled job give one message', () => {
    put(jobOf('tick', 'job', { schedule }), 2 * MINUTE_MS + 15_000)
    put(jobOf('tick', 'broken', { schedule }), 30 * MINUTE_MS)
    put(jobOf('tick', 'job', { schedule }), MINUTE_MS)
    const good = 'succeeded: job tick has succeeded'
    expect(world.read()).toEqual([good, good, 'failed: job tick has failed', good])
    expect(world.arrivals[2]?.text).toMatch(/^Run 3: .*non-zero exit/)
  })

  test('the label keeps successes quiet, and they then cost no write', () => {
    const annotations = { name: 'tick', labels: new Map([['tsswarm.notify', 'failures']]) }
    put(jobOf('tick', 'job', { schedule, annotations }), 3 * MINUTE_MS + 15_000)
    expect(world.swarm.view.reports.size).toBe(0)
    put(jobOf('tick', 'broken', { schedule, annotations }), MINUTE_MS)
    put(jobOf('tick', 'job', { schedule, annotations }), 3 * MINUTE_MS)
    expect(world.read()).toEqual([
      'failed: job tick has failed',
      'succeeded: job tick has succeeded',
    ])
  })
})

describe('backups', () => {
  test('of the swarm give a message for each success, and one for failures in a row', () => {
    let backupSchedule = emptyBackupSchedule
    for (const [at, error] of ['', 'no space', 'no space', ''].entries()) {
      const result = { ...emptyBackupRunResult, error }
      const run = { ...emptyBackupRun, id: `run${at}`, endedWallMs: world.swarm.wallMs, result }
      backupSchedule = error
        ? { ...backupSchedule, failed: run }
        : { ...emptyBackupSchedule, succeeded: run }
      const object = { ...getCluster(world.swarm.view), backupSchedule }
      world.swarm.write([{ kind: 'update', table: 'clusters', object }])
      world.problems = error ? [problemOf('no backup', { check: 'backups', isResult: true })] : []
      world.run(5_000)
    }
    const good = 'succeeded: the backup of the swarm has succeeded'
    expect(world.read()).toEqual([good, 'failed: the backup of the swarm has failed', good])
  })

  test('of a volume belong to its stack, and count even if they could not begin', () => {
    world.add('shop', { stacks: ['shop'] })
    const { wallMs } = world.swarm
    const outcome = { ...emptyVolumeOutcome, kind: 'backup', snapshot: 'abc' } as const
    const object = {
      ...emptySwarmVolume,
      id: 'data',
      name: 'shop_data',
      labels: IN_SHOP,
      nodeId: 'm1',
      epoch: 1,
      lastEpoch: 1,
      settings: emptyVolumeSettings,
      outcomes: [
        { ...outcome, id: 'old', endedWallMs: wallMs - MINUTE_MS },
        { ...outcome, id: 'new', endedWallMs: wallMs },
      ],
      backups: { ...emptyBackupStatus, failedWallMs: wallMs + 1, error: 'no secret' },
    }
    world.swarm.write([{ kind: 'create', table: 'volumes', object }])
    world.run(10_000)
    expect(world.read('shop')).toEqual([
      'succeeded: the backup of volume shop_data has succeeded',
      'failed: the backup of volume shop_data has failed',
    ])
  })

  test('that are hourly give a message only for a lasting failure, and for its end', () => {
    const keep = { ...emptyBackupRetention, hourly: 48 }
    const settings = { ...emptyVolumeSettings, backup: backupTo({ everyMs: HOUR_MS, keep }) }
    const volume = {
      ...emptySwarmVolume,
      id: 'data',
      name: 'data',
      nodeId: 'm1',
      epoch: 1,
      lastEpoch: 1,
      settings,
    }
    const get = (): SwarmVolume => defined(world.swarm.view.volumes.get('data'), 'it is stored')
    world.swarm.write([{ kind: 'create', table: 'volumes', object: volume }])
    const succeededWallMs = world.swarm.wallMs
    for (const [at, failures] of [0, 1, 0, 1, 2, 3, 4, 0, 0].entries()) {
      const [endedWallMs, error] = [world.swarm.wallMs, failures > 0 ? 'no answer' : '']
      const ended = {
        id: `run${at}`,
        kind: 'backup',
        cause: 'schedule',
        endedWallMs,
        error,
      } as const
      const failedWallMs = failures && endedWallMs
      const backups = { ...emptyBackupStatus, succeededWallMs, failedWallMs, error, failures }
      const outcomes = [...get().outcomes, { ...emptyVolumeOutcome, ...ended }]
      world.swarm.write([
        { kind: 'update', table: 'volumes', object: { ...get(), outcomes, backups } },
      ])
      world.run(5_000)
    }
    expect(world.read()).toEqual([
      'failed: the backup of volume data has failed',
      'succeeded: the backup of volume data has succeeded',
    ])
  })
})
