/** Tests that the work of the control loop does not grow with the volumes that a change leaves alone. */
import { expect, test } from 'vitest'
import { newSeededRandom } from '../../lib/random.ts'
import { emptyVolumeCheckpoints } from '../../proto/gen/checkpoints.ts'
import { emptySwarmVolume, type SwarmVolume } from '../../proto/gen/volumes.ts'
import { cluster, service, storeWith, task } from '../../test/build.ts'
import { SUPPORT } from '../../test/checkpoint-swarm.ts'
import { changedTasks, lookAtAll } from '../../test/orchestration.ts'
import { counting } from '../../test/read-count.ts'
import { specOf, volumeNode } from '../../test/volume-swarm.ts'
import { handleWrite } from '../handlers.ts'
import type { Changed } from '../store/round.ts'
import { newCheckpointReconciler } from './loop.ts'

const COUNT = 1_000
const DUE_MS = 100_000
const each = <T>(make: (at: number) => T): T[] => Array.from({ length: COUNT }, (_, at) => make(at))

/** Each service has a volume, and a task that waits for its turn in an update. */
const VIEW = storeWith({
  clusters: [cluster({ production: { isOn: true } })],
  nodes: each((at) => volumeNode(`n${at}`, SUPPORT)),
  services: each((at) =>
    service({ id: `db${at}`, spec: specOf(`db${at}`, { mounts: [`v${at}`] }) }),
  ),
  tasks: each((at) => task({ id: `t${at}`, serviceId: `db${at}`, desiredState: 'ready' })),
  volumes: each(
    (at): SwarmVolume => ({
      ...emptySwarmVolume,
      id: `v${at}`,
      name: `v${at}`,
      users: [{ serviceId: `db${at}`, slot: 0 }],
      nodeId: `n${at}`,
      epoch: 1,
      lastEpoch: 1,
      hasBlockFile: true,
      checkpoints: { ...emptyVolumeCheckpoints, nextMs: DUE_MS + at },
    }),
  ),
}).view()

test.each<[keyof Changed['ids'], string, number, number]>([
  ['tasks', 't7', 1_000, 0],
  ['volumes', 'v7', 1_000, 0],
  ['volumes', 'v0', DUE_MS, 1],
])('a change to one of the %s (%s) makes the loop read few objects', (table, id, now, count) => {
  const reconcile = newCheckpointReconciler(handleWrite)
  expect(lookAtAll(reconcile, VIEW)).toEqual({ changes: [], nextMs: DUE_MS })
  const counter = { reads: 0 }
  const view = counting(VIEW, counter, ['nodes', 'services', 'tasks', 'volumes'])
  const changed = { all: false, ids: { ...changedTasks([]).ids, [table]: new Set([id]) } }

  const { changes } = reconcile({ view, changed, now, wallMs: 1, random: newSeededRandom(1) })

  expect(changes).toHaveLength(count)
  expect(counter.reads).toBeGreaterThan(0)
  expect(counter.reads).toBeLessThanOrEqual(50)
})
