/** Upgrades a simulated swarm host by host from the previous cluster version, while its tasks run. */
import { expect, test } from 'vitest'
import { MINUTE_MS } from '../../lib/clock.ts'
import { localCaller } from '../../manager/manager.ts'
import { CLUSTER_VERSION, OLDEST_VERSION } from '../../manager/model/cluster-version.ts'
import {
  emptyAnnotations,
  emptyContainerSpec,
  emptyEndpointSpec,
  emptyMount,
  emptyServiceSpec,
  emptyTaskSpec,
  type ServiceSpec,
} from '../../proto/gen/specs.ts'
import { emptyPortConfig, type PortConfig } from '../../proto/gen/types.ts'
import { calmCluster, isFormed, until } from './calm.ts'
import type { World } from './world.ts'

function newSpec(name: string, replicas: number, volume?: string, port?: PortConfig): ServiceSpec {
  const mount = { ...emptyMount, type: 'volume', target: '/data' } as const
  const mounts = volume === undefined ? [] : [{ ...mount, source: volume }]
  return {
    ...emptyServiceSpec,
    annotations: { ...emptyAnnotations, name },
    mode: { kind: 'replicated', replicated: { replicas } },
    task: { ...emptyTaskSpec, container: { ...emptyContainerSpec, image: 'busybox:1', mounts } },
    endpoint: port && { ...emptyEndpointSpec, ports: [port] },
  }
}

const PORT = { ...emptyPortConfig, targetPort: 80, publishedPort: 8_080 }
const SPECS = [
  newSpec('web', 3, undefined, { ...PORT, publishMode: 'host' }),
  newSpec('db', 1, 'rows'),
  newSpec('cache', 2, 'cache-{{.Task.Slot}}'),
  newSpec('uploads', 2, 'files'),
]
const TASKS = 8

function listRunning(world: World): readonly string[] {
  return [...world.nodes.values()].flatMap(({ runtime }) =>
    runtime.listRunning().map(({ id }) => id),
  )
}

test.for([
  { isProduction: false, ids: ['m1', 'm2', 'm3', 'w1'] },
  { isProduction: true, ids: ['w1', 'm3', 'm2', 'm1'] },
])('an upgrade restarts no task (production: $isProduction)', ({ isProduction, ids }) => {
  const world = calmCluster(1, { clusterVersion: OLDEST_VERSION, isProduction })
  for (const spec of SPECS)
    world.retry(() => world.findLeader(), {
      caller: localCaller,
      body: { kind: 'serviceCreate', serviceCreate: { spec } },
    })
  until(world, () => listRunning(world).length === TASKS)
  world.run(world.schedule.nowMs + MINUTE_MS)
  const running = listRunning(world)
  expect(world.clusterVersion).toBe(OLDEST_VERSION)

  for (const node of ids.flatMap((id) => world.nodes.get(id) ?? [])) {
    node.crash('all')
    node.version = CLUSTER_VERSION
    world.restart(node)
    const findVersion = (): number | undefined =>
      world.checkers.reference.view().nodes.get(node.id)?.description?.version
    until(world, () => findVersion() === CLUSTER_VERSION && isFormed(world))
  }
  until(world, () => world.clusterVersion === CLUSTER_VERSION)
  world.run(world.schedule.nowMs + 2 * MINUTE_MS)

  expect(listRunning(world)).toEqual(running)
  expect(world.violations).toEqual([])
})
