/**
 * Tests the way from the routers' counts to the messages about a site that fails. Two managers have
 * the real judge, list of problems and reporter.
 */
import { beforeEach, expect, test } from 'vitest'
import { defined } from '../../../lib/assert.ts'
import { ROUTE_LABEL } from '../../../lib/docker/route-labels.ts'
import { Reporter } from '../../../manager/notify/reporter.ts'
import { ProblemWatch } from '../../../manager/problems/problem-watch.ts'
import { FailureJudge } from '../../../manager/problems/routing/failure-judge.ts'
import { emptyServiceUpdate, emptyStackDeploy } from '../../../proto/gen/control.ts'
import { emptyDestinationSpec, type Notice } from '../../../proto/gen/notify.ts'
import { CanaryWorld, ROUTE } from '../../canary-world.ts'
import { countOf, routerNode } from '../../routed-objects.ts'

const FAILS = `failed: route ${ROUTE} of "shop_web" fails`
const ENDED = FAILS.replace('failed', 'resolved')

const NOWHERE = { placement: { constraints: ['node.labels.none==1'] } }
const DATABASE = '"shop_db" has 0 of 2 tasks running'

const newManager = () => ({
  judge: new FailureJudge(),
  watch: new ProblemWatch(),
  reporter: new Reporter(),
})

let shop: CanaryWorld
/** The first one leads. */
let managers: ReturnType<typeof newManager>[]

beforeEach(() => {
  shop = new CanaryWorld({ replicas: 2 }, { nodes: [routerNode('n1'), routerNode('n2')] })
  shop.world.isWallMoving = true
  const add = { ...emptyDestinationSpec, name: 'all', url: 'https://a.example', kinds: ['problem'] }
  shop.send({ kind: 'notifyChange', notifyChange: { body: { kind: 'add', add } } })
  managers = [newManager(), newManager()]
  run(120, 0)
})

/** Each second, or every `gap` seconds, the route gets 20 requests. Without `percent`, it gets none. */
function run(seconds: number, percent?: number, gap = 1): void {
  for (let second = 0; second < seconds; second++) {
    shop.run(1)
    const time = { monotonicMs: shop.world.now, wallMs: shop.world.wallMs }
    for (const [at, { judge, watch, reporter }] of managers.entries()) {
      if (percent !== undefined && second % gap === 0)
        judge.add([{ ...countOf(shop.web.id, ROUTE), errors: percent / 5 }])
      watch.applied(undefined)
      watch.search(shop.world.view, time)
      const verdicts = judge.judge(shop.world.view, watch, time)
      if (at > 0) continue
      for (const routeVerdict of verdicts) shop.send({ kind: 'routeVerdict', routeVerdict })
      const { view, now } = shop.world
      const sight = { view, now, problems: watch.listed, isComplete: watch.isComplete }
      const report = { updates: reporter.tick(sight, now) }
      if (report.updates.length > 0)
        shop.send({ kind: 'notifyChange', notifyChange: { body: { kind: 'report', report } } })
    }
  }
}

function listNotices(): readonly Notice[] {
  return [...shop.world.view.destinations.list()].flatMap(({ queue }) => queue)
}

function read(): readonly string[] {
  return listNotices().map(({ status, title }) => `${status}: ${title}`)
}

function setAlert(value: string): void {
  shop.update('old', undefined, { labels: { [ROUTE_LABEL]: `${ROUTE}:80,alert=${value}` } })
}

function deployWithDatabase(canRun: boolean): void {
  const spec = shop.specOf('old', { task: canRun ? {} : NOWHERE })
  const { labels } = defined(spec.annotations, 'a name')
  const own = new Map([...labels].filter(([key]) => key !== ROUTE_LABEL))
  const database = { ...spec, annotations: { name: 'shop_db', labels: own } }
  const services = [shop.specOf('old', { task: {} }), database]
  shop.send({ kind: 'stackDeploy', stackDeploy: { ...emptyStackDeploy, name: 'shop', services } })
}

test('a bad deployment gives one message within a minute, and one at its end', () => {
  shop.deploy('new')
  run(60, 100)
  expect(listNotices()).toMatchObject([
    {
      text: expect.stringMatching(/Last deployment: \d+s earlier.*old -> new/),
      logServiceId: shop.web.id,
    },
  ])
  run(300, 100)
  run(120, 0)
  expect(read()).toEqual([FAILS, ENDED])
})

test('a few errors, a short outage and silence give none', () => {
  run(300, 20)
  run(29, 100)
  run(60, 0)
  run(29, 100)
  run(300)
  expect(read()).toEqual([])
})

test('a site with one visit a minute is judged too', () => {
  run(360, 100, 60)
  expect(read()).toEqual([FAILS])
})

test('silence, single good answers, new leaders and restarts neither end nor repeat it', () => {
  run(60, 100)
  run(300)
  managers.reverse()
  run(200, 0, 100)
  managers = [newManager(), newManager()]
  run(300)
  run(60, 100)
  expect(read()).toEqual([FAILS])
})

test('after another deployment, one good answer ends it', () => {
  run(60, 100)
  shop.deploy('fixed')
  run(120)
  expect(read()).toEqual([FAILS])
  run(60, 0, 60)
  expect(read()).toEqual([FAILS, ENDED])
})

test('a day without an error ends it', () => {
  run(60, 100)
  run(15)
  shop.world.advance(23 * 3_600_000)
  run(60)
  expect(read()).toEqual([FAILS])
  shop.world.advance(3_600_000)
  run(60)
  expect(read()).toEqual([FAILS, ENDED])
})

test('a share around the limit does not flap, and a higher limit ends it', () => {
  for (let round = 0; round < 3; round++) {
    run(70, 30)
    run(150, 20)
  }
  expect(read()).toEqual([FAILS])
  setAlert('40%')
  run(360, 30)
  expect(read()).toEqual([FAILS, ENDED])
})

test('alert=off and a scale to 0 silence it, and a bad value is refused', () => {
  expect(() => setAlert('0%')).toThrow(/from 1% to 100%, or off/)
  setAlert('off')
  run(120, 100)
  setAlert('5%')
  shop.update('old', undefined, { replicas: 0 })
  run(120, 100)
  expect(read()).toEqual([])
  shop.update('old', undefined, { replicas: 2 })
  run(70, 10)
  expect(read()).toEqual([FAILS])
})

test('tasks that do not start give one message if visitors come, and it ends with them', () => {
  shop.update('hang', undefined, { replicas: 1 })
  run(120)
  expect(read()).toEqual([])
  run(200, 100)
  expect(listNotices()).toMatchObject([{ logServiceId: shop.web.id }])
  shop.update('fixed')
  run(120)
  managers.reverse()
  run(120)
  const title = `"shop_web" has 0 of 1 tasks running, so route ${ROUTE} has no healthy task`
  expect(read()).toEqual([`failed: ${title}`, `resolved: ${title}`])
})

test('a database that fails explains it, also for a manager that starts later', () => {
  deployWithDatabase(false)
  run(120, 100)
  managers = [newManager(), newManager()]
  run(120, 100)
  expect(read()).toEqual([`failed: ${DATABASE}`])
  expect(managers[0]?.watch.listed.flatMap(({ consequences }) => consequences)).toMatchObject([
    { title: expect.stringContaining('fails') },
  ])

  deployWithDatabase(true)
  run(240, 100)
  expect(read().slice(1).sort()).toEqual([FAILS, `resolved: ${DATABASE}`])
})

test('the message names a database that was scaled to 0', () => {
  deployWithDatabase(true)
  run(100, 0)
  const [database] = shop.world.view.services.by('name', 'shop_db')
  const { id, meta, spec } = defined(database, 'the database')
  const mode = { kind: 'replicated', replicated: { replicas: 0 } } as const
  const update = {
    ...emptyServiceUpdate,
    id,
    version: meta?.version ?? 0,
    spec: spec && { ...spec, mode },
  }
  shop.send({ kind: 'serviceUpdate', serviceUpdate: update })

  run(60, 100)

  expect(listNotices().at(-1)?.text).toContain('Scaled to 0 in its stack: shop_db')
})

test('an old problem, beside which the site has worked, hides nothing', () => {
  deployWithDatabase(false)
  run(200, 0)
  run(60, 100)
  expect(read()).toEqual([`failed: ${DATABASE}`, FAILS])
})

test('a node that takes tasks down with it explains it', () => {
  const object = defined(shop.world.view.nodes.get(shop.listUp()[0]?.nodeId ?? ''), 'a node')
  const status = { ...defined(object.status, 'a status'), state: 'down' } as const
  shop.world.write([{ kind: 'update', table: 'nodes', object: { ...object, status } }])
  run(200, 100)
  run(200, 0)
  expect(read()).toEqual([expect.stringMatching(/^failed: node \S+ is down/)])
})

test('a node that stays down does not explain a later deployment that fails', () => {
  const object = defined(shop.world.view.nodes.get(shop.listUp()[0]?.nodeId ?? ''), 'a node')
  const status = { ...defined(object.status, 'a status'), state: 'down' } as const
  shop.world.write([{ kind: 'update', table: 'nodes', object: { ...object, status } }])
  run(200, 100)
  shop.update('new')
  run(200, 100)
  expect(read().slice(1)).toContainEqual(FAILS)
})

test('tasks that go missing later add no message', () => {
  run(60, 100)
  const spec = { update: { failureAction: 'continue' } } as const
  shop.update('new', undefined, { task: NOWHERE, replicas: 3, spec })
  run(200, 100)
  expect(managers[0]?.watch.listed[0]?.consequences).toMatchObject([
    { key: `tasks ${shop.web.id}` },
  ])
  expect(read()).toEqual([FAILS])
})
