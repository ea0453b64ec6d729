/** Tests when an update starts a new task while the old one can still write to its volume. */
import { expect, test } from 'vitest'
import { emptyActivity } from '../../../proto/gen/objects.ts'
import { DEFAULT_UPDATE } from '../../../rules/default-update.ts'
import { VolumeSwarm, volumeNode, type Wanted } from '../../../test/volume-swarm.ts'

const START_FIRST = { update: { ...DEFAULT_UPDATE, order: 'start-first' } } as const
const TWO = { mode: { kind: 'replicated', replicated: { replicas: 2 } } } as const

test.each<[string, Wanted, number]>([
  ['one replica', {}, 1],
  ['the order start-first', { spec: START_FIRST }, 2],
  ['two replicas', { spec: TWO }, 2],
  ['two replicas that ask for stop-first', { spec: { ...TWO, update: DEFAULT_UPDATE } }, 1],
  ['two replicas with a volume each', { spec: TWO, mounts: ['data-{{.Task.Slot}}'] }, 1],
  [
    'two replicas that share only one volume',
    { spec: TWO, mounts: ['data', 'own-{{.Task.Slot}}'] },
    1,
  ],
])(
  'an update of %s, which hold no file, runs the right number of tasks in a slot',
  (_, part, count) => {
    const wanted = { mounts: ['data'], ...part }
    const swarm = new VolumeSwarm({ nodes: [volumeNode('n1')] })
    swarm.create('web', wanted)
    swarm.pass(60_000)
    const activity = { ...emptyActivity, listeningPorts: [80] }
    swarm.write(
      swarm.running('web').map((task) => {
        const object = { ...task, status: task.status && { ...task.status, activity } }
        return { kind: 'update', table: 'tasks', object }
      }),
    )
    swarm.held.add('stop')

    swarm.update('web', { ...wanted, image: 'db:2' })
    swarm.pass(1_000)

    const slots = Map.groupBy(swarm.running('web'), ({ slot }) => slot)
    expect(Math.max(...[...slots.values()].map(({ length }) => length))).toBe(count)
  },
)
