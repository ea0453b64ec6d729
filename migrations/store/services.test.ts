/** Tests that the services of an upgraded swarm keep their tasks, their order and their reach. */
import { afterEach, expect, test } from 'vitest'
import { CLUSTER_VERSION, OLDEST_VERSION } from '../../manager/model/cluster-version.ts'
import { listChangedSince } from '../../manager/model/stacks.ts'
import { getUpdateConfig } from '../../manager/model/update-status.ts'
import { emptyProduction } from '../../proto/gen/production.ts'
import { REACHABLE } from '../../rules/swarm-ports.ts'
import type { TestBackend } from '../../test/backend.ts'
import { cluster, node, service, storeWith } from '../../test/build.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'
import { specOf, TokenWorld } from '../../test/token-world.ts'
import { migrateServices } from './services.ts'

let swarm: StackSwarm | undefined
afterEach(async () => {
  await swarm?.close()
  swarm = undefined
})

function fileOf(image: string, more = ''): string {
  return `services:\n  web: { image: ${image}, ${more} }\n`
}

/** Treats what the backend holds as the data of the previous release. */
function upgrade(backend: TestBackend): void {
  const setVersion = (clusterVersion: number): void => {
    for (const known of backend.store.view().clusters.list())
      backend.commit([{ kind: 'update', table: 'clusters', object: { ...known, clusterVersion } }])
  }
  setVersion(OLDEST_VERSION)
  backend.commit(migrateServices(backend.store.view()))
  expect(migrateServices(backend.store.view())).toEqual([])
  setVersion(CLUSTER_VERSION)
  backend.play()
}

/** The last change only scales, so one task is from an earlier version of the spec. */
async function startUpgraded(): Promise<{ stack: StackSwarm; taskIds: readonly string[] }> {
  swarm = await StackSwarm.start()
  for (const file of [fileOf('one'), fileOf('two'), fileOf('two', 'deploy: { replicas: 2 }')])
    await swarm.deploy(file)
  const taskIds = swarm.listTaskIds()
  upgrade(swarm.cli.backend)
  return { stack: swarm, taskIds }
}

function reachOf(stack: StackSwarm): readonly string[] | undefined {
  return stack.getService('web').spec?.task?.container?.reach
}

test.each([
  [2, undefined, REACHABLE, true],
  [7, { isOn: false, statedVersion: 7 }, REACHABLE, true],
  [7, { isOn: true, statedVersion: 0 }, REACHABLE, false],
  [7, { isOn: true, statedVersion: 6 }, [], false],
])('version %i with %j gives the reach %j', (clusterVersion, part, reach, stopsFirst) => {
  const production = part && { ...emptyProduction, ...part }
  const web = service({ id: 'web' })
  const clusters = [{ ...cluster({ clusterVersion }), production }]

  const [change] = migrateServices(storeWith({ clusters, services: [web] }).view())

  const object = change?.kind === 'update' ? change.object : web
  expect(object).toMatchObject({ stopsFirst, spec: { task: { container: { reach } } } })
})

test('the tasks get the reach, and none is replaced', async () => {
  const { stack, taskIds } = await startUpgraded()

  const reaches = taskIds.map((id) => stack.view().tasks.get(id)?.spec?.container?.reach)
  expect([stack.listTaskIds(), reaches]).toEqual([taskIds, [REACHABLE, REACHABLE]])
  expect(listChangedSince(stack.view(), 'shop')).toEqual([])
})

test('an unchanged file replaces no task, and a new image keeps the reach and the order', async () => {
  const { stack, taskIds } = await startUpgraded()

  expect((await stack.deploy()).code).toBe(0)
  expect(stack.listTaskIds()).toEqual(taskIds)

  await stack.deploy(fileOf('three', 'deploy: { update_config: { parallelism: 2 } }'))
  const { order } = getUpdateConfig(stack.view(), stack.getService('web'))
  expect([reachOf(stack), order]).toEqual([REACHABLE, 'stop-first'])
})

test.each([
  'service rollback --detach shop_web',
  'service rollback --detach --revision 1 shop_web',
  'stack rollback --detach --revision 1 shop',
])('%s keeps the reach', async (command) => {
  const { stack } = await startUpgraded()

  expect((await stack.cli.run(...command.split(' '))).code).toBe(0)
  expect(reachOf(stack)).toEqual(REACHABLE)
})

test('a reach that was taken back stays closed at the next deployment', async () => {
  const { stack } = await startUpgraded()

  const flags = REACHABLE.flatMap((name) => ['--reach-rm', name])
  await stack.cli.run('service', 'update', '--detach', ...flags, 'shop_web')
  await stack.deploy()

  expect(reachOf(stack)).toEqual([])
})

test('the plan of a file that names less says what it closes', async () => {
  const { stack } = await startUpgraded()

  const plan = await stack.deploy(fileOf('two', 'x-tsswarm: { reach: [swarm-ports] }'), '--plan')

  expect(plan.err).toContain('shop_web can no longer reach cloud-metadata')
})

test('a token without grants still deploys the service, but gives no other one a reach', async () => {
  const world = await new TokenWorld().deploy()
  const ask = await world.asNew({ Role: 'deploy', Stacks: ['shop'] })
  upgrade(world.backend)
  const reaching = (name: string) => specOf('shop', name, { Image: 'web:2', Reach: REACHABLE })
  const [web] = world.backend.store.view().services.by('name', 'shop_web')
  const path = `/services/shop_web/update?version=${web?.meta?.version}`

  expect((await ask(`POST ${path}`, reaching('web'))).status).toBe(200)
  expect((await ask('POST /services/create', reaching('other'))).status).toBe(403)
})

test('the nodes of the previous release keep their open ports, and no others', () => {
  const nodes = [OLDEST_VERSION, CLUSTER_VERSION].map((version) =>
    node({ id: `n${version}`, description: { version } }),
  )
  const store = storeWith({ clusters: [cluster({ clusterVersion: OLDEST_VERSION })], nodes })

  expect(migrateServices(store.view())).toMatchObject([
    { table: 'nodes', object: { id: `n${OLDEST_VERSION}`, hadOpenPorts: true } },
  ])
})
