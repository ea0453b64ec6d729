/** Tests the tasks of a canary, from its start to its promotion or rollback. */

import { expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { ROUTE_LABEL } from '../../lib/docker/route-labels.ts'
import { emptyServiceUpdate } from '../../proto/gen/control.ts'
import { emptyServiceDependency } from '../../proto/gen/specs.ts'
import { emptyPortConfig } from '../../proto/gen/types.ts'
import { node } from '../../test/build.ts'
import { CanaryWorld } from '../../test/canary-world.ts'
import { lookAtAll } from '../../test/orchestration.ts'
import { expectedNetworks } from '../expected-networks.ts'
import { ADMIN } from '../model/access/access.ts'
import { listServiceHistory } from '../model/history/service-history.ts'
import { getCanaryPercent } from '../model/routes/canary.ts'
import { Draft } from '../store/draft.ts'
import { newCanaryReconciler } from './canary.ts'

const listIds = (shop: CanaryWorld) => shop.listUp().map(({ id }) => id)
const findUp = (shop: CanaryWorld, isCanary: boolean) =>
  defined(
    shop.listUp().find(({ canary }) => canary === isCanary),
    'a task',
  )
const listHistory = ({ world, web }: CanaryWorld) =>
  listServiceHistory(world, web).map(({ result, changes }) => `${result}: ${changes[0]}`)

test.each([
  ['1%', 1],
  ['50%', 2],
  ['51%', 3],
  ['100%', 4],
  ['0%', 4],
])(
  'a canary with %s runs %i tasks beside all old ones, also under a new leader',
  (share, tasks) => {
    const shop = new CanaryWorld()
    const old = listIds(shop)

    shop.update('new', share)
    expect([getCanaryPercent(shop.web), shop.message]).toEqual([0, 'canary is starting'])
    shop.run(2).world.changeLeader()
    shop.world.advance(3_600_000)

    expect(shop.count()).toEqual({ old: 4, 'new?': tasks })
    expect(listIds(shop)).toEqual(expect.arrayContaining(old))
    expect(`${getCanaryPercent(shop.web)}%`).toBe(share)
    expect(shop.web.updateStatus?.state).toBe('updating')
  },
)

test('a larger share waits for its tasks, and a smaller one applies at once', () => {
  const shop = new CanaryWorld().update('new', '10%').run(2)

  expect(getCanaryPercent(shop.update('new', '75%').web)).toBe(10)
  expect(getCanaryPercent(shop.run(2).web)).toBe(75)
  expect(shop.count()).toEqual({ old: 4, 'new?': 3 })
  expect(getCanaryPercent(shop.update('new', '5%').web)).toBe(5)
  expect(shop.count()).toEqual({ old: 4, 'new?': 1 })
})

test('a canary that shrinks and grows again starts no task beside the one that stops in its slot', () => {
  const shop = new CanaryWorld().update('new', '50%').run(2)

  const { world, web } = shop.update('new', '25%').update('new', '50%')

  const added = world.wantedOf(web.id).filter(({ runningClusterMs }) => runningClusterMs === 0)
  expect(added).toMatchObject([{ canary: true, desiredState: 'ready' }])
  expect(shop.run(3).count()).toEqual({ old: 4, 'new?': 2 })
})

test('a promotion keeps the tasks of the canary, and replaces the others', () => {
  const shop = new CanaryWorld().update('new', '10%').run(2)
  const { id } = findUp(shop, true)

  expect(shop.promote().count()).toMatchObject({ new: 1 })

  expect(shop.run(60).count()).toEqual({ new: 4 })
  expect(listIds(shop)).toContain(id)
  expect(shop.web.updateStatus?.state).toBe('completed')
  expect(listHistory(shop)[0]).toBe(`succeeded: promoted by ${ADMIN.name}`)
  expect(shop.rollBack().run(30).count()).toEqual({ old: 4 })
})

test.each([4, 2])(
  'blue/green switches all endpoints in one change, with %i replicas',
  (replicas) => {
    const endpoint = { ports: [{ ...emptyPortConfig, targetPort: 80 }] }
    const shop = new CanaryWorld({ spec: { endpoint } }).update('new', '0%').run(2)
    shop.update('new', undefined, { replicas }).run(2)
    const seen = new Set<string>()
    const look = (): void => {
      const { view } = shop.world
      const endpoints = expectedNetworks(view)('').flatMap((change) => change.endpoints)
      const list = (key: 'serving' | 'canary') =>
        endpoints
          .filter((each) => each[key])
          .map(({ id }) => view.tasks.get(id)?.spec?.container?.image)
      seen.add(`${list('serving')} | ${list('canary')}`)
    }
    shop.world.watch = look
    look()

    shop.promote().run(10)

    const all = (image: string) => Array(replicas).fill(image)
    expect([...seen]).toEqual([`${all('old')} | ${all('new')}`, `${all('new')} | `])
  },
)

test('a rollback removes only the canary, and a second one does not bring it back', () => {
  const shop = new CanaryWorld()
  const old = listIds(shop)

  shop.update('new', '50%').run(2).rollBack().run(10)
  expect(shop.web.updateStatus?.state).toBe('rollback-completed')
  shop.rollBack().run(30)

  expect(listIds(shop)).toEqual(old)
})

test.each([
  ['crash', {}, 15, /because canary task \w+ failed: exit 1$/],
  ['hang', {}, 610, /did not start: it is starting$/],
  [
    'new',
    { placement: { constraints: ['node.id==none'] } },
    40,
    /did not start: no suitable node$/,
  ],
])('a canary with the image %s and %j is rolled back', (image, task, seconds, reason) => {
  const shop = new CanaryWorld()
  const old = listIds(shop)

  shop.update(image, '10%', { task }).run(seconds)

  expect(shop.web.updateStatus?.state).toBe('rollback-completed')
  expect(shop.message).toMatch(reason)
  expect(listIds(shop)).toEqual(old)
  expect(listHistory(shop)[1]).toBe('failed: canary')
})

test('a canary whose task exits without an error is rolled back', () => {
  const shop = new CanaryWorld().update('new', '10%').run(2)

  shop.world.report(findUp(shop, true).id, 'complete')

  expect(shop.run(10).count()).toEqual({ old: 4 })
  expect(shop.message).toMatch(/exited$/)
})

test('stable tasks that fail or are added get the old version', () => {
  const shop = new CanaryWorld().update('new', '25%').run(2)

  shop.world.report(findUp(shop, false).id, 'failed')
  shop.update('new', undefined, { replicas: 8 }).run(10)

  expect(shop.count()).toEqual({ old: 8, 'new?': 2 })
  expect(shop.rollBack().run(10).count()).toEqual({ old: 8 })
})

test.each([true, false])('a drain moves a task without a gap (canary: %s)', (isCanary) => {
  const shop = new CanaryWorld({ replicas: 1 }).update('new', '10%').run(2)
  const { nodeId: id } = findUp(shop, isCanary)
  shop.world.watch = () => expect(Object.keys(shop.count()).sort()).toEqual(['new?', 'old'])

  shop.world.setNode(node({ id, spec: { availability: 'drain' }, drainUntilMs: 1e9 }))

  expect(shop.run(5).count()).toEqual({ old: 1, 'new?': 1 })
  expect(findUp(shop, isCanary).nodeId).not.toBe(id)
})

test('a canary goes on serving on a drained node while no other node suits it', () => {
  const task = { placement: { constraints: ['node.id==n1'] } }
  const spec = { disruptionBudget: { maxUnavailable: 1 } }
  const shop = new CanaryWorld().update('new', '10%', { task, spec }).run(2)

  shop.world.setNode(node({ id: 'n1', spec: { availability: 'drain' }, drainUntilMs: 1e9 }))

  expect(shop.run(40).count()).toEqual({ old: 4, 'new?': 1 })
})

test('a promotion stops no old task for a task of the canary whose node is down', () => {
  const shop = new CanaryWorld({ replicas: 1 }).update('new', '10%').run(2)
  const [old, { nodeId }] = [findUp(shop, false), findUp(shop, true)]
  const { world } = shop
  const down = node({ id: nodeId, status: { state: 'down' } })
  const promoted = { ...shop.web, canary: undefined, updateStatus: undefined }
  const draft = new Draft(world.view)
  draft.apply([
    { kind: 'update', table: 'nodes', object: down },
    { kind: 'update', table: 'services', object: promoted },
  ])

  draft.apply(lookAtAll(newCanaryReconciler(), draft.view, world.now).changes)

  expect(draft.view.tasks.get(old.id)?.desiredState).toBe('running')
})

test('a canary whose node is lost gets another task', () => {
  const shop = new CanaryWorld().update('new', '10%').run(2)
  const { nodeId } = findUp(shop, true)

  shop.world.turnNode(nodeId, 'down')

  expect(shop.run(120).count()).toEqual({ old: 4, 'new?': 1 })
  expect(findUp(shop, true).nodeId).not.toBe(nodeId)
})

test('a canary starts only after the dependencies of its service', () => {
  const shop = new CanaryWorld()
  const db = (image: string) => ({
    ...shop.specOf(image),
    annotations: { name: 'db', labels: new Map() },
  })
  shop.send({ kind: 'serviceCreate', serviceCreate: { spec: db('hang') } })
  const [{ id = '' } = {}] = shop.world.view.services.by('name', 'db')

  shop.update('new', '10%', {
    spec: { dependencies: [{ ...emptyServiceDependency, service: 'db', condition: 'healthy' }] },
  })
  expect(shop.run(10).count()).toEqual({ old: 4 })
  shop.world.setSpec(id, db('good'))

  expect(shop.run(60).count()).toEqual({ old: 4, 'new?': 1 })
})

test.each(['promote', 'rollBack'] as const)('an update waits for a long canary until %s', (end) => {
  const shop = new CanaryWorld()
  const dependencies = [
    { ...emptyServiceDependency, service: 'shop_web', condition: 'healthy' as const },
  ]
  const annotations = { name: 'worker', labels: new Map() }
  const specOf = (image: string) => ({ ...shop.specOf(image), annotations, dependencies })
  const getWorker = () => defined([...shop.world.view.services.by('name', 'worker')][0], 'worker')
  shop.send({ kind: 'serviceCreate', serviceCreate: { spec: specOf('first') } }).run(10)
  shop.update('new', '10%').run(2)
  const { id, meta } = getWorker()
  const serviceUpdate = {
    ...emptyServiceUpdate,
    id,
    version: meta?.version ?? 0,
    spec: specOf('second'),
  }

  shop.send({ kind: 'serviceUpdate', serviceUpdate }).world.advance(3_600_000)
  shop.world.watch = () => expect(getWorker().updateStatus?.state).not.toBe('paused')
  expect(getWorker().updateStatus?.message).toMatch(/^update waits for shop_web/)
  shop[end]().run(60)

  expect(getWorker().updateStatus?.state).toBe('completed')
})

test('a failed canary is rolled back without a route that another service has taken', () => {
  const shop = new CanaryWorld()
  const labels = new Map([[ROUTE_LABEL, 'shop.test:80']])
  const spec = { ...shop.specOf('other'), annotations: { name: 'other', labels } }

  shop.update('crash', '10%', { labels: { [ROUTE_LABEL]: 'new.test:80' } })
  shop.send({ kind: 'serviceCreate', serviceCreate: { spec } })

  expect(shop.run(15).count()).toEqual({ old: 4 })
  expect(shop.web.spec?.annotations?.labels.get(ROUTE_LABEL)).toBe('new.test:80')
})
