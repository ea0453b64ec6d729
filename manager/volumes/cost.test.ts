/** Tests that the work of the control loop does not grow with objects that a change leaves alone. */
import { expect, test } from 'vitest'
import { newSeededRandom } from '../../lib/random.ts'
import { emptyVolumeSettings } from '../../proto/gen/specs.ts'
import { emptySwarmVolume, emptyVolumeUsage, type SwarmVolume } from '../../proto/gen/volumes.ts'
import { service, storeWith, task } from '../../test/build.ts'
import { changedTasks, lookAtAll } from '../../test/orchestration.ts'
import { counting } from '../../test/read-count.ts'
import { specOf, volumeNode } from '../../test/volume-swarm.ts'
import type { Changed } from '../store/round.ts'
import { newVolumeReconciler } from './volumes.ts'

const COUNT = 1_000
const SETTINGS = { ...emptyVolumeSettings, standbys: 1 }
const each = <T>(make: (at: number) => T): T[] => Array.from({ length: COUNT }, (_, at) => make(at))

const VIEW = storeWith({
  nodes: each((at) => volumeNode(`n${at}`)),
  services: [
    ...each((at) => service({ id: `db${at}`, spec: specOf(`db${at}`, { mounts: [`v${at}`] }) })),
    ...each((at) => service({ id: `web${at}` })),
  ],
  tasks: [task({ id: 't', serviceId: 'web0', nodeId: 'n0' })],
  volumes: each(
    (at): SwarmVolume => ({
      ...emptySwarmVolume,
      id: `v${at}`,
      name: `v${at}`,
      settings: SETTINGS,
      users: [{ serviceId: `db${at}`, slot: 0 }],
      nodeId: `n${at}`,
      epoch: 1,
      lastEpoch: 1,
      hasSnapshots: true,
      standbys: [
        {
          nodeId: `n${(at + 1) % COUNT}`,
          snapshot: 's',
          takenMs: 1_000,
          takenWallMs: 1,
          momentId: '',
        },
      ],
      usage: { ...emptyVolumeUsage, nextMs: 100_000 },
    }),
  ),
}).view()

test.each<[keyof Changed['ids'], string, number]>([
  ['tasks', 't', 1],
  ['services', 'web0', 1],
  ['volumes', 'v7', 50],
  ['nodes', 'n7', 100],
])('a change to one of the %s makes the loop read few objects', (table, id, most) => {
  const reconcile = newVolumeReconciler()
  expect(lookAtAll(reconcile, VIEW).changes).toEqual([])
  const counter = { reads: 0 }
  const changed = { all: false, ids: { ...changedTasks([]).ids, [table]: new Set([id]) } }

  reconcile({
    view: counting(VIEW, counter, ['nodes', 'services', 'tasks']),
    changed,
    now: 1_000,
    wallMs: 1,
    random: newSeededRandom(1),
  })

  expect(counter.reads).toBeGreaterThan(0)
  expect(counter.reads).toBeLessThanOrEqual(most)
})
