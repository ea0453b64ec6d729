/** Tests how a service follows its load, in simulated time and with the default settings. */

import { expect, test } from 'vitest'
import { AUTOSCALE_LABEL } from '../../lib/docker/autoscale-label.ts'
import { emptyScaleVerdict } from '../../proto/gen/autoscaling.ts'
import { emptyMount } from '../../proto/gen/specs.ts'
import { AutoscaleWorld } from '../../test/autoscale-world.ts'
import { findAutoscalingProblems } from '../problems/autoscaling.ts'
import { Autoscaler } from './autoscaler.ts'

const REQUESTS = 'min=2,max=50,requests=10'
const CPU = 'min=2,max=50,cpu=0.1'

/** Returns a service that has grown to 6 tasks, and whose load has just ended. */
function afterPeak(settings = REQUESTS): AutoscaleWorld {
  const world = new AutoscaleWorld(settings).run(90, 58)
  expect(world.replicas).toBe(6)
  return world.run(0, 0)
}

function listProblems({ shop }: AutoscaleWorld) {
  return findAutoscalingProblems({ view: shop.world.view, wallMs: 0, suspects: [] })
}

test.each([
  ['requests=10', 1, 5],
  ['requests=10', 2, 5],
  ['requests=10', 2, 90],
  ['requests=10', 4, 20],
  ['cpu=0.1', 2, 90],
])(
  '%s: the load on %i tasks goes 1, 10, 1 times, with an update after %i s',
  (target, base, updateS) => {
    const world = new AutoscaleWorld(`min=${base},max=100,${target}`, {
      spec: { update: { parallelism: 1, monitorMs: 5_000, order: 'start-first' } },
    })
    const { shop } = world
    world.noise = 0.08
    world.run(400, 9.5 * base)
    const startMs = shop.world.now

    world.rate *= 10
    const enoughS = world.runUntil(() => {
      if (shop.world.now === startMs + updateS * 1_000) shop.deploy('new')
      return shop.listUp().length * 11 >= world.rate
    })
    if (updateS > enoughS) world.run(updateS - enoughS).shop.deploy('new')
    world.run(400)
    const peak = world.replicas
    world.rate /= 10
    const shrunkS = world.runUntil(() => world.replicas < peak)
    world.run(400)

    expect(enoughS).toBeLessThanOrEqual(60)
    expect(peak).toBeLessThanOrEqual(10 * base + 1)
    expect(shrunkS).toBeGreaterThanOrEqual(290)
    expect(world.fewestUp).toBe(base)
    const top = world.counts.indexOf(peak)
    const [rising, falling] = [world.counts.slice(0, top), world.counts.slice(top)]
    expect(rising).toEqual(rising.toSorted((a, b) => a - b))
    expect(falling).toEqual(falling.toSorted((a, b) => b - a))
    expect(shop.count()).toEqual({ new: base })
    expect(shop.web).toMatchObject({ specVersion: 2, updateStatus: { state: 'completed' } })
    expect(shop.web.history).toHaveLength(2)
  },
)

test('a step doubles or adds four, and waits 15 s even for a new leader', () => {
  const world = new AutoscaleWorld(REQUESTS).run(4, 1_000)

  expect(world.changeLeader().run(10).counts).toEqual([2, 6])
  expect(world.run(60).counts).toEqual([2, 6, 12, 24, 48, 50])
  expect(world.shop.web.autoscaling?.decisions[1]?.reason).toBe(
    'a load of 1000 requests/s needs 100 tasks at 10 requests/s each, and one step at most doubles the tasks or adds 4',
  )
})

test('a load within 10% of the target changes nothing and writes nothing', () => {
  const world = new AutoscaleWorld('max=50,requests=10', { replicas: 20 })
  const { index } = world.shop.world.view

  world.run(320, 218).run(320, 182)

  expect(world.shop.world.view.index).toBe(index)
})

test('a service shrinks to the highest need of the last five minutes', () => {
  const world = afterPeak().run(200).run(20, 35).run(150, 0)

  expect(world.replicas).toBe(4)
  expect(world.shop.web.autoscaling?.decisions[0]?.reason).toMatch(
    /needs 4 tasks at 10 requests\/s each, the most in the last 5m0s$/,
  )
  expect(world.run(200).shop.count()).toEqual({ old: 2 })
})

test('the target that needs the most tasks decides', () => {
  expect(new AutoscaleWorld('max=50,requests=10,cpu=0.05').run(200, 20).replicas).toBe(4)
})

test('the CPU of starting tasks adds no task during a rollout', () => {
  const world = new AutoscaleWorld(CPU, { replicas: 6 }).run(30, 55)

  world.shop.deploy('new')

  expect(world.run(120).counts).toEqual([6])
  expect(world.shop.count()).toEqual({ new: 6 })
})

test('a short peak of CPU causes one step, and no more while its tasks start', () => {
  expect(new AutoscaleWorld(CPU).run(30, 15).run(10, 400).run(90, 15).counts).toEqual([2, 6])
})

test('a task that restarts again and again does not keep a service from shrinking', () => {
  const world = new AutoscaleWorld(CPU, { replicas: 6 })

  for (let minute = 0; minute < 6; minute++) {
    const [task] = world.run(60, 28).shop.listUp()
    world.shop.world.report(task?.id ?? '', 'failed', { error: 'exit 1' })
  }

  expect(world.counts).toEqual([6, 3])
})

test('the memory of a second set of tasks adds no task', () => {
  const world = new AutoscaleWorld('max=50,memory=100m', { replicas: 4 })

  world.shop.update('new', '0%')

  expect(world.run(120).counts).toEqual([4])
})

test.each([
  [REQUESTS, 'node n2 does not report requests'],
  [CPU, 'node n2 does not report the usage of its tasks'],
])('%s: missing figures stop the shrinking, and are reported', (settings, cause) => {
  const world = afterPeak(settings)
  world.silent = ['n2']

  expect(world.run(700).replicas).toBe(6)
  expect(listProblems(world)).toMatchObject([{ severity: 'warning', cause }])

  world.silent = []
  expect(listProblems(world.run(22))).toEqual([])
  expect(world.run(268).replicas).toBe(6)
  expect(world.run(30).replicas).toBe(2)
})

test('a service grows on the figures that it has', () => {
  const world = new AutoscaleWorld(REQUESTS)
  world.silent = ['n1', 'n2']

  expect(world.run(60, 145).replicas).toBe(5)
})

test('a router that is down is missed until it is drained', () => {
  const world = afterPeak()
  world.silent = ['n2']
  world.shop.world.turnNode('n2', 'down')
  expect(world.run(400).replicas).toBe(6)
  expect(listProblems(world)).toMatchObject([{ follows: ['node n2'] }])

  world.shop.world.turnNode('n2', 'down', { spec: { availability: 'drain' } })

  expect(world.run(310).replicas).toBe(2)
})

test('a new leader waits for the whole delay before it shrinks', () => {
  const world = afterPeak().run(280).changeLeader()

  expect(world.run(295).replicas).toBe(6)
  expect(world.run(10).replicas).toBe(2)
})

test('time in which a manager has not looked, or has not led, does not count', () => {
  const { view } = afterPeak().shop.world
  const countVerdicts = (isLeading: (nowMs: number) => boolean, stepMs: number): number => {
    const autoscaler = new Autoscaler()
    let count = 0
    for (let nowMs = 0; nowMs < 400_000; nowMs += stepMs) {
      for (const { id } of view.nodes.list())
        autoscaler.figures.addRequests(id, { counts: [], periodMs: 2_000 }, nowMs)
      count += autoscaler.tick(view, isLeading(nowMs), nowMs).length
    }
    return count
  }

  expect(countVerdicts(() => true, 2_000)).toBeGreaterThan(0)
  expect(countVerdicts(() => true, 20_000)).toBe(0)
  expect(countVerdicts((nowMs) => nowMs !== 200_000, 2_000)).toBe(0)
})

test('tasks without room do not keep a service from shrinking', () => {
  const world = new AutoscaleWorld(REQUESTS, { task: { placement: { maxReplicas: 1 } } })

  expect(world.run(60, 60).run(340, 0).counts.slice(-1)).toEqual([2])
  expect(world.counts).toContain(6)
})

test('a service at its maximum is reported once, whatever its load does', () => {
  const world = new AutoscaleWorld('max=3,requests=10').run(40, 50)
  const { index } = world.shop.world.view

  expect(world.run(60, 90).run(14, 0).run(60, 70).shop.world.view.index).toBe(index)
  expect(listProblems(world)).toMatchObject([
    {
      title: 'service shop_web needs more tasks than its maximum of 3',
      cause: 'a load of 50 requests/s needs 5 tasks at 10 requests/s each',
    },
  ])
  expect(listProblems(world.run(50, 30))).toEqual([])
})

test('the number stays through a failed update and both kinds of rollback', () => {
  const world = new AutoscaleWorld(REQUESTS, {
    spec: { update: { parallelism: 1, monitorMs: 5_000, failureAction: 'rollback' } },
  })
  const { shop } = world
  const first = shop.web.spec
  shop.deploy('new').run(30)

  world.run(60, 58)
  expect(shop.web.previousSpec).toEqual(first)
  expect(shop.rollBack().run(60).count()).toEqual({ old: 6 })
  expect(shop.deploy('crash').run(60).count()).toEqual({ old: 6 })
  expect(shop.web.updateStatus?.state).toBe('rollback-completed')
})

test('a service grows but does not shrink while its update is paused', () => {
  const world = afterPeak()
  const { shop } = world
  shop
    .deploy('new')
    .send({ kind: 'servicePause', servicePause: { id: shop.web.id, isPaused: true } })

  expect(world.run(400).replicas).toBe(6)
  expect(world.run(40, 80).replicas).toBe(8)
  expect(shop.web.updateStatus?.state).toBe('paused')
})

test('an update that tasks without room have paused can go on once the load is over', () => {
  const world = new AutoscaleWorld(REQUESTS, {
    task: { placement: { maxReplicas: 2 } },
    spec: {
      disruptionBudget: { maxUnavailable: 1 },
      update: { parallelism: 1, monitorMs: 5_000, failureAction: 'pause' },
    },
  })
  const { shop } = world.run(60, 100)
  shop.update('new')
  expect(world.run(400).shop.message).toContain('paused due to the disruption budget')
  expect(world.replicas).toBe(10)

  expect(world.run(700, 0).replicas).toBe(6)

  expect(shop.deploy('new').run(120).count()).toEqual({ new: 6 })
})

test('both versions grow during a canary, and a lack of room does not fail it', () => {
  const world = new AutoscaleWorld(REQUESTS, { task: { placement: { maxReplicas: 3 } } })
  const { shop } = world
  shop.update('new', '50%').run(5)

  expect(world.run(40, 40).shop.count()).toEqual({ old: 4, 'new?': 2 })
  world.run(900, 120).run(400, 0)

  expect(shop.web).toMatchObject({ canary: { isReady: true }, autoscaling: { replicas: 12 } })
  expect(shop.promote().web.autoscaling?.replicas).toBe(12)
})

test('new bounds apply at once, and a verdict from before them has no effect', () => {
  const { shop } = afterPeak()
  const { id, specVersion } = shop.web

  shop.deploy('old', { labels: { [AUTOSCALE_LABEL]: 'min=6,max=6,requests=10' } })
  const scaleVerdict = { ...emptyScaleVerdict, id, specVersion, from: 6, to: 2 }
  expect(shop.send({ kind: 'scaleVerdict', scaleVerdict }).run(5).count()).toEqual({ old: 6 })

  shop.deploy('old', { labels: { [AUTOSCALE_LABEL]: 'max=3,requests=10' } })
  expect(shop.run(5).count()).toEqual({ old: 3 })
})

test.each([
  ['shared', 1],
  ['own-{{.Task.Slot}}', 4],
])(
  'of the volumes named %s, %i have a home after the service has grown from 1',
  (source, homes) => {
    const mounts = [{ ...emptyMount, type: 'volume', source, target: '/data' }] as const
    const { shop } = new AutoscaleWorld('max=9,requests=10', {
      task: { container: { mounts } },
    }).run(40, 40)

    expect(shop.world.view.volumes.size).toBe(homes)
  },
)
