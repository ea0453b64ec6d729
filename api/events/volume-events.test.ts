/** Tests which changes of a volume cause events. */
import { expect, test } from 'vitest'
import {
  emptyBackupStatus,
  emptyStandby,
  emptySwarmVolume,
  emptyVolumeOperation,
  emptyVolumeOutcome,
  type SwarmVolume,
  type VolumeOutcome,
} from '../../proto/gen/volumes.ts'
import { listVolumeEvents } from './volume-events.ts'

const HOMED: SwarmVolume = { ...emptySwarmVolume, id: 'v1', name: 'db', nodeId: 'n1' }
const MOVING = { ...HOMED, operation: { ...emptyVolumeOperation, id: 'o', nodeId: 'n2' } }
const BACKUP_FAILED = { backups: { ...emptyBackupStatus, failedWallMs: 1, error: 'full' } }

function ended(part: Partial<VolumeOutcome>, more: Partial<SwarmVolume> = {}): SwarmVolume {
  const outcome = { ...emptyVolumeOutcome, id: 'o', fromNodeId: 'n1', toNodeId: 'n2', ...part }
  return { ...HOMED, outcomes: [outcome], ...more }
}

test.each<[string, SwarmVolume | undefined, SwarmVolume | undefined, readonly string[]]>([
  ['a volume without a home', undefined, { ...HOMED, nodeId: '' }, []],
  ['the first home', { ...HOMED, nodeId: '' }, HOMED, ['home name=db node.new=h1']],
  [
    'the start of a move',
    HOMED,
    MOVING,
    ['move: started name=db operation=o cause=request from=h1 to=h2'],
  ],
  [
    'the next phase',
    MOVING,
    { ...MOVING, operation: { ...MOVING.operation, phase: 'stopping' } },
    [],
  ],
  [
    'the end of a move',
    MOVING,
    ended({ bytes: 7 }, { nodeId: 'n2' }),
    [
      'move: succeeded name=db operation=o cause=request from=h1 to=h2 bytes=7',
      'home name=db node.new=h2 node.old=h1',
    ],
  ],
  [
    'a promotion',
    HOMED,
    ended({ kind: 'promote', ageMs: 2_001, isBound: true }),
    [
      'promote: succeeded name=db operation=o cause=request from=h1 to=h2 ageMs=2001 loss=at most 3s of writes',
    ],
  ],
  [
    'a promotion by an older version',
    HOMED,
    ended({ kind: 'promote' }),
    [
      'promote: succeeded name=db operation=o cause=request from=h1 to=h2 loss=an unknown amount of writes',
    ],
  ],
  [
    'a failed restore',
    HOMED,
    ended({ kind: 'restore', error: 'full' }),
    ['restore: failed name=db operation=o cause=request from=h1 to=h2 error=full'],
  ],
  [
    'a backup',
    HOMED,
    ended({ kind: 'backup', snapshot: 'b1' }),
    ['backup: succeeded name=db operation=o cause=request from=h1 backup=b1'],
  ],
  [
    'a failed backup',
    HOMED,
    ended({ kind: 'backup', error: 'full' }, BACKUP_FAILED),
    ['backup: failed name=db operation=o cause=request from=h1 error=full'],
  ],
  [
    'a backup that cannot begin',
    HOMED,
    { ...HOMED, ...BACKUP_FAILED },
    ['backup: failed name=db cause=schedule from=h1 error=full'],
  ],
  [
    'a copy to a standby',
    ended({}, BACKUP_FAILED),
    ended({}, { ...BACKUP_FAILED, standbys: [{ ...emptyStandby, snapshot: 's' }] }),
    [],
  ],
  ['a forgotten volume', HOMED, { ...HOMED, isForgotten: true }, ['home name=db node.old=h1']],
  ['the removal of a forgotten volume', { ...HOMED, isForgotten: true }, undefined, []],
])('the events of %s', (_name, was, is, expected) => {
  const told = listVolumeEvents(was, is, (id) => id.replace('n', 'h')).map(
    ({ action, attributes }) =>
      [action, ...Object.entries(attributes).map((pair) => pair.join('='))].join(' '),
  )

  expect(told).toEqual(expected)
})
