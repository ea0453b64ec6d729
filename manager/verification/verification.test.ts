/**
 * Tests the way from a deployment to its verdict, its rollback and its messages, with the real
 * handlers and control loops. An image's name says what its tasks do: `crash` fails after 3 s,
 * `dying` after 20 s, and `error` answers each probe with 500. `blank` answers 404.
 */

import { beforeEach, describe, expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { CANARY_LABEL } from '../../lib/docker/canary-label.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { ROUTE_LABEL } from '../../lib/docker/route-labels.ts'
import {
  emptyRouteVerdict,
  emptyServiceUpdate,
  emptyStackDeploy,
  type StackDeploy,
} from '../../proto/gen/control.ts'
import { emptyDestinationSpec } from '../../proto/gen/notify.ts'
import {
  type Activity,
  emptyActivity,
  type Revision,
  type Service,
  type Task,
} from '../../proto/gen/objects.ts'
import { emptyMount, emptyServiceDependency, type ServiceSpec } from '../../proto/gen/specs.ts'
import { emptyPortConfig } from '../../proto/gen/types.ts'
import { DEFAULT_UPDATE } from '../../rules/default-update.ts'
import { type Part, service } from '../../test/build.ts'
import { CanaryWorld, ROUTE } from '../../test/canary-world.ts'
import { countOf, routerNode } from '../../test/routed-objects.ts'
import { listStackHistory } from '../model/history/stack-history.ts'
import { judgeVerification, listOwnVerifications } from '../model/history/verification.ts'
import { listRevisions, listStackServices } from '../model/stacks.ts'
import { getState } from '../model/task.ts'
import { Reporter } from '../notify/reporter.ts'
import { newFacts } from '../problems/facts.ts'
import { ProblemWatch } from '../problems/problem-watch.ts'
import { findDeploymentProblems } from '../problems/routing/deployments.ts'
import { FailureJudge } from '../problems/routing/failure-judge.ts'
import { sortOldNodes } from '../restore/old-nodes.ts'
import { listRestoreChanges } from '../restore/restored-state.ts'
import { PROBES_MAX, RouteWatch } from './route-watch.ts'

const ROLLED_BACK = 'the deployment of stack shop has failed, and is rolled back'

const newLeader = () => ({
  routes: new RouteWatch(),
  judge: new FailureJudge(),
  problems: new ProblemWatch(),
  reporter: new Reporter(),
})

let shop: CanaryWorld
let leader: ReturnType<typeof newLeader>
/** Whether the probes fail for a reason outside of the stack. */
let isBroken: boolean
/** The share of errors among the visitors' requests. Without it, there are no visitors. */
let visitors: number | undefined
let probes: number

beforeEach(() => {
  shop = new CanaryWorld({ replicas: 1 }, { nodes: ['n1', 'n2', 'n3'].map((id) => routerNode(id)) })
  shop.world.isWallMoving = true
  leader = newLeader()
  isBroken = false
  visitors = undefined
  deploy({ web: 'old', app: 'old' })
  run(40)
  const add = { ...emptyDestinationSpec, name: 'all', url: 'https://a.example' }
  const kinds = ['deployment', 'problem']
  shop.send({
    kind: 'notifyChange',
    notifyChange: { body: { kind: 'add', add: { ...add, kinds } } },
  })
  run(2)
  probes = 0
})

/** `web` has the route, `migrate` is a job, and `db` has the files of a database. */
function deploy(
  images: Readonly<Record<string, string>>,
  {
    route = '',
    spec,
    request,
  }: { route?: string; spec?: Part<ServiceSpec>; request?: Partial<StackDeploy> } = {},
): void {
  const services = Object.entries(images).map(([key, image]) => {
    const labels = new Map([[STACK_LABEL, 'shop']])
    if (key === 'web') labels.set(ROUTE_LABEL, `${ROUTE}:80${route}`)
    const data = { ...emptyMount, type: 'bind', source: '/db', target: '/var/lib/mysql' } as const
    const job = {
      kind: 'replicatedJob',
      replicatedJob: { maxConcurrent: 1, totalCompletions: 1 },
    } as const
    const made = service({
      spec: {
        annotations: { name: `shop_${key}`, labels },
        mode: key === 'migrate' ? job : { kind: 'replicated', replicated: { replicas: 1 } },
        task: { container: { image, mounts: key === 'db' ? [data] : [] } },
        ...spec,
      },
    })
    return defined(made.spec, 'the spec')
  })
  const stackDeploy = { ...emptyStackDeploy, name: 'shop', services, ...request }
  shop.send({ kind: 'stackDeploy', stackDeploy })
}

function run(seconds: number): void {
  const { world } = shop
  for (let second = 0; second < seconds; second++) {
    shop.run(1)
    for (const task of listRunning()) {
      const isOver = imageOf(task) === 'dying' && world.now >= task.runningClusterMs + 20_000
      if (isOver) world.report(task.id, 'failed', { error: 'exit 1' })
      if (task.serviceAnnotations?.name === 'shop_migrate') world.report(task.id, 'complete')
    }
    const { routes, judge, problems, reporter } = leader
    const time = { monotonicMs: world.now, wallMs: world.wallMs }
    const counts =
      visitors === undefined ? [] : [{ ...countOf(shop.web.id, ROUTE), errors: visitors / 5 }]
    routes.add(counts, time)
    judge.add(counts)
    const fails = isBroken || listRunning().some((task) => imageOf(task) === 'error')
    const sent = routes.planProbes(world.view, world.now)
    probes += sent.length
    const results = sent.map((each) => ({
      ...each,
      error: fails ? 'GET / got the status 500' : '',
      isMissing: listRunning().some((task) => imageOf(task).startsWith('blank')),
    }))
    judge.addProbes(routes.probed(world.view, { sent, results }, time))
    for (const deployment of routes.judge(world.view, true, time))
      shop.send({ kind: 'routeVerdict', routeVerdict: { ...emptyRouteVerdict, deployment } })
    problems.applied(undefined)
    problems.search(world.view, time)
    for (const routeVerdict of judge.judge(world.view, problems, time))
      shop.send({ kind: 'routeVerdict', routeVerdict })
    const { listed, isComplete } = problems
    const sight = { view: world.view, now: world.now, problems: listed, isComplete }
    const report = { updates: reporter.tick(sight, world.now) }
    if (report.updates.length > 0)
      shop.send({ kind: 'notifyChange', notifyChange: { body: { kind: 'report', report } } })
  }
}

function listRunning(): readonly Task[] {
  return [...shop.world.view.tasks.by('desired', 'running')].filter(
    (each) => getState(each) === 'running',
  )
}

function imageOf({ spec }: Task): string {
  return spec?.container?.image ?? ''
}

function readImages(): Readonly<Record<string, unknown>> {
  return Object.fromEntries(
    listStackServices(shop.world.view, 'shop').map(({ spec }) => [
      spec?.annotations?.name.replace('shop_', ''),
      spec?.task?.container?.image,
    ]),
  )
}

/** Returns the verification of the newest deployment. */
function read() {
  const all = listRevisions(shop.world.view, 'shop').map(({ verification }) => verification)
  return all.find((each) => each?.change === 'deployment')
}

function listNotices() {
  return [...shop.world.view.destinations.list()].flatMap(({ queue }) => queue)
}

function listTitles(): readonly string[] {
  return listNotices()
    .map(({ title }) => title)
    .filter((title) => /stack shop|route /.test(title))
}

function listProblems(): readonly string[] {
  return findDeploymentProblems(newFacts(shop.world.view, shop.world.wallMs)).map(
    ({ title }) => title,
  )
}

test.each([
  [[], 'passed'],
  [[{ ...emptyPortConfig, targetPort: 80, publishedPort: 8_080 }], 'failed'],
])('a new service with the ports %j that ends with 0 has %s', (ports, state) => {
  const task = { container: { image: 'once' }, restart: { condition: 'on-failure' } } as const
  deploy({ once: 'once' }, { spec: { task, endpoint: { ports } } })
  run(2)

  for (const each of listRunning().filter((one) => imageOf(one) === 'once'))
    shop.world.report(each.id, 'complete')
  run(60)

  expect(read()?.state).toBe(state)
})

describe('a service that does not answer on its published port', () => {
  const ports = [{ ...emptyPortConfig, targetPort: 80, publishedPort: 8_080 }]
  const silence = { listeners: ['127.0.0.1:80'] }

  function report(activity: Partial<Activity>): void {
    for (const task of listRunning().filter((each) => imageOf(each).startsWith('next')))
      shop.world.report(task.id, 'running', { activity: { ...emptyActivity, ...activity } })
  }

  function start(image: string): void {
    deploy({ next: image }, { spec: { endpoint: { ports } } })
    run(10)
    report({ silence })
    run(120)
    expect(read()?.state).toBe('open')
  }

  test('is verified as soon as it does', () => {
    start('next')

    report({ listeningPorts: [80] })
    run(2)

    expect(read()?.state).toBe('passed')
  })

  test.each([
    [{ listeningPorts: [80] }, ''],
    [{ silence }, 'it did not answer before the deployment either'],
  ])('fails after five minutes, and names its address (before: %j)', (before, obstacle) => {
    start('next-1')
    report(before)
    run(40)
    start('next-2')

    run(200)

    const reason =
      'service shop_next does not answer on its published TCP port 80: it listens on 127.0.0.1:80, so let it listen on 0.0.0.0'
    expect(read()).toMatchObject({ state: 'failed', reason, obstacle })
  })
})

describe('a new service that crashes beside a new database', () => {
  function start(): void {
    deploy({ web: 'old', app: 'old', db: 'mysql', blog: 'crash' })
    run(90)
    expect(read()?.state).toBe('open')
  }

  test('gets three more tries when the database listens', () => {
    start()

    for (const task of listRunning().filter((each) => imageOf(each) === 'mysql'))
      shop.world.report(task.id, 'running', {
        activity: { ...emptyActivity, listeningPorts: [3306] },
      })

    run(10)
    expect(read()?.state).toBe('open')
    run(30)
    expect(read()).toMatchObject({ state: 'failed', reason: expect.stringContaining('shop_blog') })
  })

  test('fails after five minutes if the database never listens', () => {
    start()

    run(220)

    expect(read()?.state).toBe('failed')
  })
})

test('a good version is reported only after 30 s, and the probes then slow down', () => {
  deploy({ web: 'old', app: 'new' })
  run(29)
  expect([read()?.state, listTitles()]).toEqual(['open', []])
  run(10)
  expect([read()?.state, listTitles()]).toEqual(['passed', ['stack shop was deployed']])
  probes = 0
  run(300)
  expect(probes).toBe(5)
})

test('a service whose task has just started is not said to be down', () => {
  deploy({ web: 'old', app: 'old', cache: 'old' })
  run(3)

  const stack = defined(listRevisions(shop.world.view, 'shop')[0], 'the revision')
  const at = { view: shop.world.view, now: shop.world.now }
  expect(judgeVerification(at, stack, defined(read(), 'the verification'))).toMatchObject({
    reason: 'service shop_cache has only just started',
  })
})

test.each([
  ['crash', 15, /service shop_\w+ could not be updated: exit 1/],
  ['dying', 30, /service shop_\w+ has crashed after 20 s: exit 1/],
  ['error', 40, /route shop.test fails: GET \/ got the status 500/],
])(
  'the version "%s" is rolled back within %i s, once and with one message',
  (image, seconds, reason) => {
    for (const [at, key] of ['web', 'app'].entries()) {
      deploy({ web: 'old', app: 'old', [key]: image })
      run(seconds)
      expect(readImages()).toEqual({ web: 'old', app: 'old' })
      expect(read()).toMatchObject({ state: 'failed', reason: expect.stringMatching(reason) })
      const [rollback, failed] = listStackHistory(shop.world, 'shop')
      expect([rollback?.author, failed?.result]).toEqual(['', 'failed'])
      expect(rollback?.changes[0]).toMatch(/^rollback to \d, because revision \d failed/)
      run(200)
      expect(listStackHistory(shop.world, 'shop')[0]?.number).toBe(rollback?.number)
      expect(listTitles()).toEqual(Array(at + 1).fill(ROLLED_BACK))
    }
  },
)

test.each([1, 10, 25, 33])('a leader that begins after %i s rolls back too', (seconds) => {
  deploy({ web: 'old', app: 'error' })
  run(seconds)
  shop.world.changeLeader()
  leader = newLeader()
  run(45 - seconds)
  expect(readImages()).toEqual({ web: 'old', app: 'old' })
})

test('doctor lists a rollback until the next deployment, even of the old file', () => {
  deploy({ web: 'crash', app: 'old' })
  run(60)
  expect(listProblems()).toEqual([expect.stringContaining('was rolled back to revision 2')])
  deploy({ web: 'old', app: 'old' })
  expect(listProblems()).toEqual([])
})

test('errors that only visitors get fail it too, but a few do not', () => {
  visitors = 20
  deploy({ web: 'new', app: 'old' })
  run(45)
  expect(read()?.state).toBe('passed')
  deploy({ web: 'newer', app: 'old' })
  visitors = 100
  run(45)
  expect(readImages()).toMatchObject({ web: 'new' })
})

test('a site that needs a moment to warm up passes', () => {
  deploy({ web: 'new', app: 'old' })
  isBroken = true
  run(22)
  isBroken = false
  run(20)
  expect(read()?.state).toBe('passed')
})

test('a bad version right after a rollback is rolled back again', () => {
  deploy({ web: 'error', app: 'old' })
  while (read()?.state === 'open') run(1)
  deploy({ web: 'old', app: 'error' })
  run(60)
  expect(readImages()).toEqual({ web: 'old', app: 'old' })
})

test('two deployments in a row go back to the last one that was verified', () => {
  deploy({ web: 'error', app: 'old' })
  run(10)
  deploy({ web: 'error', app: 'new', extra: 'new' })
  run(60)
  expect(readImages()).toEqual({ web: 'old', app: 'old' })
})

test.each([
  ['on request', () => {}, { keepsFailed: ['shop_web'] }, /--no-rollback/],
  [
    'if the site failed before',
    () => {
      isBroken = true
      run(100)
    },
    {},
    /was failing before/,
  ],
])('a failed deployment stays %s', (_, prepare, request, obstacle) => {
  prepare()
  deploy({ web: 'error', app: 'old' }, { request })
  run(60)
  expect(read()).toMatchObject({ state: 'failed', obstacle: expect.stringMatching(obstacle) })
  expect(readImages()).toMatchObject({ web: 'error' })
  expect(listTitles()).toContain('the deployment of stack shop has failed')
  expect(listTitles()).not.toContain('stack shop was deployed')
})

test('a failed version that stays broken is never called a success, though nobody visits', () => {
  leader = newLeader()
  deploy({ web: 'new', app: 'old' })
  visitors = 0
  run(20)
  deploy({ web: 'error', app: 'old' }, { request: { keepsFailed: ['shop_web'] } })
  visitors = undefined
  run(720)
  expect(listStackHistory(shop.world, 'shop')[0]?.result).toBe('failed')
})

test('the same file fails again while its failure is fresh', () => {
  const request = { keepsFailed: ['shop_web'] }
  deploy({ web: 'error', app: 'old' }, { request })
  run(60)
  deploy({ web: 'error', app: 'old' }, { request })
  expect(read()?.state).toBe('open')
  run(60)
  expect(read()?.state).toBe('failed')
})

test('the failure action of an unchanged service keeps nothing', () => {
  deploy({ web: 'error', app: 'old' }, { request: { keepsFailed: ['shop_app'] } })
  run(60)
  expect(readImages()).toMatchObject({ web: 'old' })
})

test('a service that rolls itself back takes the rest of the stack along', () => {
  const spec = { update: { parallelism: 1, monitorMs: 5_000, failureAction: 'rollback' } } as const
  deploy({ web: 'crash', app: 'new' }, { spec })
  run(30)
  expect(readImages()).toEqual({ web: 'old', app: 'old' })
})

test('a first deployment gets three minutes to answer, and then stays for its logs', () => {
  shop.send({ kind: 'stackRemove', stackRemove: { name: 'shop', expectedRevision: undefined } })
  deploy({ web: 'error' })
  run(170)
  expect([read()?.state, listTitles()]).toEqual(['open', []])
  run(20)
  expect(read()).toMatchObject({ state: 'failed', obstacle: expect.stringMatching(/no earlier/) })
  expect(readImages()).toEqual({ web: 'error' })
})

test.each([',alert=off', ',probe=off'])('a route with %s is not probed', (route) => {
  deploy({ web: 'error', app: 'old' }, { route })
  run(45)
  expect([read()?.state, probes]).toEqual(['passed', 0])
})

test('a path that always fails does not count while the visitors are served', () => {
  leader = newLeader()
  isBroken = true
  visitors = 0
  run(100)
  deploy({ web: 'new', app: 'old' })
  run(100)
  expect(listTitles()).toEqual(['stack shop was deployed'])
})

test.each([
  [100, 'passed'],
  [250, 'failed'],
])('a host that another service needs is down for %i s: it has %s, and stays', (seconds, state) => {
  const spec = {
    task: { container: { image: 'old' }, placement: { constraints: ['node.id==n3'] } },
  }
  deploy({ app: 'old' }, { spec })
  run(200)
  deploy({ web: 'new' })
  run(10)
  shop.world.turnNode('n3', 'down')
  isBroken = true
  run(seconds)
  shop.world.turnNode('n3', 'ready')
  run(15)
  isBroken = false
  run(40)
  expect([read()?.state, readImages()['web']]).toEqual([state, 'new'])
})

test.each([
  ['web', 'error', 'failed', 'old'],
  ['app', 'error', 'failed', 'old'],
  ['web', 'fix', 'passed', 'fix'],
])('after a bad %s, the update of web to "%s" leaves it %s', (bad, image, state, web) => {
  deploy({ web: 'old', app: 'old', [bad]: 'error' })
  run(20)
  const force = (spec: ServiceSpec) => ({
    ...spec,
    task: spec.task && { ...spec.task, forceUpdate: 1 },
  })
  if (image === 'error') change('web', force)
  else update('web', image)
  run(120)

  expect([read()?.state, readImages()]).toEqual([state, { web, app: 'old' }])
  expect(
    readOwn('web').filter((each) => each.change === 'rollback' && each.state === 'failed'),
  ).toEqual([])
})

test('an update that asks to stay ends the verification, so that no rollback undoes it', () => {
  deploy({ web: 'old', app: 'error' })
  run(10)
  update('web', 'fix', { update: { ...DEFAULT_UPDATE, failureAction: 'pause' } })
  run(120)
  expect([read()?.state, readImages()]).toEqual(['replaced', { web: 'fix', app: 'error' }])
})

test.each(['stack', 'service'])(
  'a failure action that is set during the watch of a %s wins',
  (kind) => {
    if (kind === 'stack') deploy({ web: 'old', app: 'error' })
    else update('app', 'error')
    run(15)
    change('app', (spec) => ({ ...spec, update: { ...DEFAULT_UPDATE, failureAction: 'pause' } }))
    run(90)
    expect(readImages()['app']).toBe('error')
  },
)

test('a scaling does not make a bad version the target of a rollback', () => {
  deploy({ web: 'error', app: 'old' })
  run(18)
  scale('web', 2)
  run(120)

  const results = (history: readonly Revision[]) => history.slice(1, 3).map(({ result }) => result)
  expect(results(listStackHistory(shop.world, 'shop'))).toEqual(['failed', 'failed'])
  expect(results(getService('web').history)).toEqual(['failed', 'unfinished'])
  expect(getService('web').previousSpec?.task?.container?.image).toBe('old')
})

test('a rollback leaves a migration and an upgraded database, and says so', () => {
  deploy({ migrate: 'v1', db: 'v1' })
  run(60)
  deploy({ web: 'error', migrate: 'v2', db: 'v2' })
  run(60)
  expect(readImages()).toEqual({ web: 'old', app: 'old', migrate: 'v1', db: 'v2' })
  expect(listNotices().at(-1)?.text).toMatch(/job shop_migrate has run.*shop_db keeps its new/s)
  const [job] = shop.world.view.services.by('name', 'shop_migrate')
  expect(job?.jobStatus?.iteration).toBe(2)
})

test('a rollback leaves a database that is still converting its files', () => {
  deploy({ db: 'v1' })
  run(60)
  deploy({ app: 'crash', db: 'hang' })
  run(30)
  expect(readImages()).toMatchObject({ app: 'old', db: 'hang' })
})

test('crashes of the old version during a canary do not count against the new one', () => {
  shop.deploy('new', { labels: { [CANARY_LABEL]: '50%' } })
  for (const _ of [1, 2]) {
    run(15)
    const stable = listRunning().find((task) => task.serviceId === shop.web.id && !task.canary)
    shop.world.report(defined(stable, 'the stable task').id, 'failed', { error: 'exit 1' })
  }
  run(15)
  shop.promote()
  run(60)
  expect([read()?.state, readImages()['web']]).toEqual(['passed', 'new'])
})

test("a short watch outlasts the visitors' errors from before the new task ran", () => {
  deploy({ web: 'new' }, { spec: { update: { monitorMs: 10_000 } } })
  visitors = 100
  while (!listRunning().some((task) => imageOf(task) === 'new')) run(1)
  // The routers' counts arrive a little late.
  run(2)
  visitors = undefined
  run(40)
  expect([read()?.state, readImages()['web']]).toEqual(['passed', 'new'])
})

test('a database that does not start is rolled back itself', () => {
  deploy({ db: 'v1' })
  run(60)
  deploy({ db: 'crash' })
  run(30)
  expect(readImages()).toMatchObject({ db: 'v1' })
})

test('a site without visitors raises the alarm, which names the last deployment of its stack', () => {
  deploy({ app: 'new' })
  run(60)
  isBroken = true
  run(130)
  expect(listNotices().at(-1)).toMatchObject({
    title: `route ${ROUTE} of "shop_web" fails`,
    text: expect.stringMatching(/Last deployment: \dm.* shop_app: image old -> new/),
  })
  isBroken = false
  run(150)
  expect(listNotices().at(-1)?.status).toBe('resolved')
})

test('good probes neither hide nor end the errors of rare visitors', () => {
  for (let minute = 0; minute < 7; minute++) {
    visitors = 100
    run(1)
    visitors = undefined
    run(59)
  }
  run(600)
  expect(listNotices().map(({ status }) => status)).toEqual(['failed'])
})

test('with 900 routes, each gets a probe about every five minutes', () => {
  const labelsOf = (at: number) =>
    new Map(
      Array.from({ length: 100 }, (_, index) => [
        `${ROUTE_LABEL}.r${index}`,
        `s${at}-${index}.test:80`,
      ]),
    )
  for (let at = 0; at < 9; at++)
    deploy(
      { [`s${at}`]: 'old' },
      {
        spec: {
          annotations: {
            name: `shop_s${at}`,
            labels: new Map([[STACK_LABEL, 'shop'], ...labelsOf(at)]),
          },
        },
      },
    )
  run(10)
  expect(probes).toBeLessThanOrEqual(10 * PROBES_MAX)
  run(40)
  const routes = new RouteWatch()
  let count = 0
  for (let second = 0; second < 400; second += 5) {
    const sent = routes.planProbes(shop.world.view, 1_000 * second)
    routes.probed(shop.world.view, { sent, results: sent }, { monotonicMs: 0, wallMs: 0 })
    count += sent.length
  }
  expect(count).toBe(2 * 901)
})

test('a home page that a deployment loses fails it, but a site without one can be deployed', () => {
  deploy({ web: 'blank', app: 'old' })
  run(120)
  expect([readImages()['web'], read()?.reason]).toEqual(['old', expect.stringContaining('404')])

  deploy({ web: 'blank', app: 'old' }, { request: { keepsFailed: ['shop_web', 'shop_app'] } })
  run(180)
  deploy({ web: 'blank2', app: 'old' })
  run(120)
  expect([readImages()['web'], read()?.state]).toEqual(['blank2', 'passed'])
})

test.each([1, 10, 25])('a leader that begins after %i s knows of the lost page too', (seconds) => {
  deploy({ web: 'blank', app: 'old' })
  run(seconds)
  leader = newLeader()
  run(120)
  expect([readImages()['web'], read()?.reason]).toEqual(['old', expect.stringContaining('404')])
})

/** Changes one service alone, as `service update` and Docker's clients do. */
function change(key: string, edit: (spec: ServiceSpec) => ServiceSpec): void {
  const { id, meta, spec } = getService(key)
  const request = { id, version: meta?.version ?? 0, spec: edit(defined(spec, 'the spec')) }
  shop.send({ kind: 'serviceUpdate', serviceUpdate: { ...emptyServiceUpdate, ...request } })
}

function update(key: string, image: string, more: Partial<ServiceSpec> = {}): void {
  change(key, ({ task, ...spec }) => ({
    ...spec,
    task: task?.container && { ...task, container: { ...task.container, image } },
    ...more,
  }))
}

function scale(key: string, replicas: number): void {
  change(key, (spec) => ({ ...spec, mode: { kind: 'replicated', replicated: { replicas } } }))
}

function getService(key: string): Service {
  return defined([...shop.world.view.services.by('name', `shop_${key}`)][0], 'the service')
}

function readOwn(key: string) {
  return [...listOwnVerifications(getService(key)).values()]
}

describe('the change of one service', () => {
  test.each(
    ['crash', 'dying', 'error'].flatMap((image) => ['web', 'app'].map((key) => [image, key])),
  )('to "%s" in %s gets the verdict and the reason of a deployment', (image, key) => {
    deploy({ web: 'old', app: 'old', [key]: image })
    run(120)
    const { reason } = defined(read(), 'the verification')

    update(key, image)
    run(120)

    expect(readImages()).toEqual({ web: 'old', app: 'old' })
    expect(readOwn(key)).toMatchObject([
      { change: 'rollback', state: 'passed' },
      { change: 'deployment', state: 'failed', reason },
    ])
    expect(getService(key).updateStatus?.state).toBe('rollback-completed')
    expect(getService(key).history[1]?.result).toBe('failed')
    expect(listTitles()).toEqual([ROLLED_BACK, ROLLED_BACK])
    expect(listProblems()).toContainEqual(
      expect.stringContaining(`service shop_${key} has failed, and was`),
    )
  })

  test.each([1, 10, 25, 33])('is rolled back by a leader that begins after %i s', (seconds) => {
    update('app', 'error')
    run(seconds)
    shop.world.changeLeader()
    leader = newLeader()
    run(45 - seconds)
    expect(readImages()).toEqual({ web: 'old', app: 'old' })
  })

  test.each([
    ['new', 'passed', 'new'],
    ['dying', 'failed', 'old'],
  ])('to "%s" is still watched after the promotion of its canary', (image, state, kept) => {
    change('web', (spec) => {
      const labels = new Map(spec.annotations?.labels).set(CANARY_LABEL, '50%')
      const task = spec.task?.container && {
        ...spec.task,
        container: { ...spec.task.container, image },
      }
      return { ...spec, task, annotations: { name: 'shop_web', labels } }
    })
    run(8)
    shop.promote()
    run(120)

    expect([readOwn('web').at(-1)?.state, readImages()['web']]).toEqual([state, kept])
  })

  test('goes back behind an unproven one, and keeps a scaling', () => {
    update('app', 'error')
    run(12)
    change('app', (spec) => ({ ...spec, task: spec.task && { ...spec.task, forceUpdate: 1 } }))
    run(12)
    scale('app', 2)
    run(90)

    expect(listRunning().map(imageOf)).toEqual(['old', 'old', 'old'])
    expect(readOwn('app').map(({ state }) => state)).toEqual(['passed', 'failed', 'replaced'])
  })

  test.each([
    ['pause', 'crash'],
    ['continue', 'crash'],
    ['rollback', 'old'],
  ] as const)('follows the explicit failure action %s', (failureAction, image) => {
    update('app', 'crash', { update: { ...DEFAULT_UPDATE, failureAction } })
    run(90)

    expect([readImages()['app'], readOwn('app').at(-1)?.state]).toEqual([image, 'failed'])
    expect(readOwn('app')).toHaveLength(image === 'old' ? 2 : 1)
  })

  test('keeps a database that has started, if only a route fails', () => {
    deploy({ db: 'v1' })
    run(60)
    update('db', 'v2')
    update('app', 'error')
    run(120)

    expect(readImages()).toEqual({ web: 'old', app: 'old', db: 'v2' })
    expect(readOwn('db')[0]?.obstacle).toContain('converted')
  })

  test('is not rolled back again if its rollback fails, and that is reported', () => {
    update('app', 'new')
    run(2)
    isBroken = true
    run(150)

    expect(readOwn('app').map(({ state }) => state)).toEqual(['failed', 'failed'])
    expect(readImages()['app']).toBe('old')
    expect(listTitles()).toContain('the rollback of stack shop has failed')
    expect(listProblems()).toEqual(['the rollback of service shop_app has failed'])
  })

  test('ends without a rollback if the stack is deployed meanwhile', () => {
    update('app', 'error')
    run(10)
    deploy({ web: 'old', app: 'new' })
    run(90)

    expect([readImages()['app'], readOwn('app')[0]?.state]).toEqual(['new', 'replaced'])
  })

  test('passes as soon as the tasks of a scaling run, and sends no message', () => {
    scale('app', 3)
    run(10)

    expect([readOwn('app')[0]?.state, listTitles()]).toEqual(['passed', []])
  })
})

test('the managers remove a new stack whose atomic deployment fails', () => {
  shop.send({ kind: 'stackRemove', stackRemove: { name: 'shop', expectedRevision: undefined } })
  deploy({ app: 'crash', db: 'v1' }, { request: { isAtomic: true } })
  for (let second = 0; second < 330 && read()?.state !== 'failed'; second++) run(1)
  run(2)
  expect(listTitles()).toEqual(['the deployment of stack shop has failed'])

  shop.world.advance(5_000)

  expect(readImages()).toEqual({})
})

test('a restored swarm rolls back no change that its backup caught during the watch', () => {
  deploy({ web: 'new', app: 'old' }, { request: { isAtomic: true } })
  const { view, wallMs } = shop.world
  const host = defined(view.nodes.get('n1'), 'the node')
  const changes = listRestoreChanges(view, host, sortOldNodes(view, host, []), wallMs)
  shop.world.write(changes.filter(({ table }) => table === 'stacks'))
  isBroken = true

  run(90)

  expect([read()?.state, readImages()['web']]).toEqual(['failed', 'new'])
})

test.each([
  ['fails', 'failed', /service shop_job has failed: exit 1/],
  ['takes a quarter of an hour', 'passed', /^$/],
] as const)('a job that %s decides for the service that waits for it', (_, state, reason) => {
  const job = { maxConcurrent: 1, totalCompletions: 1 }
  const labels = new Map([[STACK_LABEL, 'shop']])
  const dependencies = [
    { ...emptyServiceDependency, service: 'shop_job', condition: 'completed' } as const,
  ]
  const services = [
    {
      annotations: { name: 'shop_app', labels },
      task: { container: { image: 'new' } },
      dependencies,
    },
    {
      annotations: { name: 'shop_job', labels },
      task: { container: { image: 'job' }, restart: { condition: 'none' } },
      mode: { kind: 'replicatedJob', replicatedJob: job },
    } as const,
  ].map((spec) => defined(service({ spec }).spec, 'the spec'))
  deploy({}, { request: { services } })
  run(state === 'failed' ? 2 : 900)

  const task = defined(
    listRunning().find((each) => imageOf(each) === 'job'),
    'the task',
  )
  shop.world.report(task.id, state === 'failed' ? state : 'complete', { error: 'exit 1' })
  run(60)

  expect(read()).toMatchObject({ state, reason: expect.stringMatching(reason) })
})
