/** Tests the states of a volume, and the assertions about changes between them. */
import { expect, test } from 'vitest'
import { emptyVolumeOperation, type SwarmVolume } from '../../proto/gen/volumes.ts'
import { ListingSwarm } from '../../test/listing-swarm.ts'
import { getVolumeState } from '../model/volumes/life-cycle.ts'
import { Draft } from '../store/draft.ts'
import { storeVolume } from './transitions.ts'

type Part = Partial<SwarmVolume>

const MOVE = { ...emptyVolumeOperation, id: 'a', nodeId: 'n2', epoch: 2 }
const MOVING: Part = { operation: MOVE, lastEpoch: 2 }
const FINISHING: Part = { ...MOVING, operation: { ...MOVE, phase: 'finishing' } }
const MOVED: Part = { operation: undefined, nodeId: 'n2', epoch: 2 }

/** Changes a volume that has epoch 1 on n1, apart from `before`. */
function change(before: Part, after: Part): void {
  const swarm = new ListingSwarm()
  swarm.create('db')
  const stored = { ...swarm.volume(), ...before }
  const draft = new Draft(swarm.view)
  draft.apply([{ kind: 'update', table: 'volumes', object: stored }])
  storeVolume(draft.view, { ...stored, ...after })
}

test('a volume goes through its states as it is created, moved, lost and restored', () => {
  const swarm = new ListingSwarm()
  const deeds = [
    () => swarm.set({ snapshots: true }),
    () => swarm.create('db'),
    () => swarm.release('claim'),
    () => swarm.move('n2'),
    () => swarm.release('copy'),
    () => swarm.release('open'),
    () => swarm.turn('n2', 'down'),
    () => swarm.restore(['n2']),
  ]
  swarm.held.add('claim').add('copy').add('open')

  const states = deeds.map((act) => {
    act()
    return getVolumeState(swarm.view, swarm.volume()).kind
  })

  expect(states.join(' ')).toBe('new claiming ready operating opening ready home-lost searching')
})

test.each<[string, Part, Part, string]>([
  ['a forgotten volume that returns', { isForgotten: true }, { isForgotten: false }, 'life cycle'],
  ['a search without a restore', {}, { search: { untilMs: 0, branchEpoch: 0 } }, 'life cycle'],
  ['a second operation', MOVING, { operation: { ...MOVE, id: 'b' } }, 'goes forward'],
  ['a phase that goes back', FINISHING, MOVING, 'goes forward'],
  ['an operation with a used epoch', { lastEpoch: 2 }, MOVING, 'given out twice'],
  ['an operation whose epoch is not recorded', {}, { operation: MOVE }, 'given out twice'],
  ['a last epoch that falls', { lastEpoch: 2 }, { lastEpoch: 1 }, 'given out twice'],
  ['a new home with the old epoch', {}, { nodeId: 'n2' }, 'new copy'],
  ['a new home before the tasks have stopped', MOVING, MOVED, 'new copy'],
  ['a used home that is given up', FINISHING, { ...MOVED, nodeId: '' }, 'new copy'],
])('%s fails an assertion', (_name, before, after, message) => {
  expect(() => change(before, after)).toThrow(message)
})

test('a stored volume that makes no sense fails no assertion', () => {
  const odd = { ...FINISHING, epoch: 9, lastEpoch: 0, needsRestore: true, isOpening: true }

  expect(() => change(odd, MOVED)).not.toThrow()
})
