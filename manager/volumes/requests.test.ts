/** Tests the requests that are refused, and those that adopt, discard and forget copies. */
import { expect, test } from 'vitest'
import { HOUR_MS } from '../../lib/clock.ts'
import {
  emptyServiceDependency,
  emptyVolumeSettings,
  type VolumeSettings,
} from '../../proto/gen/specs.ts'
import type { VolumeChange, VolumeRestore } from '../../proto/gen/volumes.ts'
import { backupTo, holding, VolumeSwarm, volumeNode } from '../../test/volume-swarm.ts'

type Action = VolumeChange['action']

const move = (nodeId: string): Action => ({ kind: 'move', move: { nodeId } })
const adopt = (nodeId: string, empty = false): Action => ({
  kind: 'adopt',
  adopt: { nodeId, empty, epoch: 0 },
})
const forget = (force = false): Action => ({ kind: 'forget', forget: { force } })
const set = (part: Partial<VolumeSettings>): Action => ({
  kind: 'set',
  set: { ...emptyVolumeSettings, ...part },
})
const restore = (part: Partial<VolumeRestore>): Action => ({
  kind: 'restore',
  restore: {
    sourceName: 'data',
    destination: backupTo().destination,
    snapshot: '',
    allowInconsistent: false,
    dataFrom: [],
    untilWallMs: 0,
    checkpointId: '',
    nodeId: '',
    replace: true,
    ...part,
  },
})
const UNKNOWN_SECRET = { repository: '/backups', passwordSecret: 'other', credentialsSecret: '' }

function withDatabase(): VolumeSwarm {
  const swarm = new VolumeSwarm()
  swarm.create('db', { task: { placement: { constraints: ['node.hostname!=n3'] } } })
  swarm.put(volumeNode('bare', { rsync: false, restic: false }))
  return swarm
}

test.each<[string, Action]>([
  ['node n9 not found', move('n9')],
  ['it is there already', move('n1')],
  ['the constraints of service db exclude n3', move('n3')],
  ['bare lacks rsync: install it there', move('bare')],
  [
    'no standby has a copy of volume data',
    { kind: 'promote', promote: { nodeId: '', force: true } },
  ],
  ['n2 has no such copy of volume data', adopt('n2')],
  [
    'has no repository for backups: name one with --to',
    { kind: 'backup', backup: { settings: undefined, startAgain: false } },
  ],
  [
    'its files would not be from one moment',
    { kind: 'backup', backup: { settings: backupTo(), startAgain: false } },
  ],
  [
    'is running in service web',
    {
      kind: 'backup',
      backup: { settings: backupTo({ command: ['x'], service: 'web' }), startAgain: false },
    },
  ],
  ['volume data exists: restore into a new name', restore({ replace: false })],
  ['name one with --from', restore({ destination: undefined })],
  ['"--help" is not the id of a backup', restore({ snapshot: '--help' })],
  ['secret other does not exist', restore({ destination: UNKNOWN_SECRET })],
  ['bare lacks restic', restore({ nodeId: 'bare' })],
  ['no operation on volume data is under way', { kind: 'cancel', cancel: {} }],
  ['volume data has no old copy on n2', { kind: 'discard', discard: { nodeId: 'n2', epoch: 0 } }],
  ['a service mounts volume data', forget(true)],
  ['--disconnect-stop-after 10s db', set({ standbys: 1, maxLossMs: HOUR_MS })],
  ['secret other does not exist', set({ backup: backupTo({ destination: UNKNOWN_SECRET }) })],
  ['this version does not know the request', undefined],
])('a request is refused: %s', (message, action) => {
  expect(() => withDatabase().ask(action)).toThrow(message)
})

test.each([move('n2'), adopt('n2', true), restore({}), set({ perNode: true })])(
  'a request to $kind is refused during an operation',
  (action) => {
    const swarm = withDatabase()
    swarm.held.add('copy')
    swarm.move('n2')

    expect(() => swarm.ask(action)).toThrow('volume data is being moved')
  },
)

test('a request about an unknown or invalid name is refused', () => {
  expect(() => withDatabase().ask(move('n2'), 'other')).toThrow('volume other has no home')
  expect(() => withDatabase().ask(set({}), '../x')).toThrow('../x')
})

test('a move is refused if the tasks do not fit, or a global service writes there', () => {
  const swarm = new VolumeSwarm()
  const task = { resources: { reservations: { memoryBytes: 5 * 2 ** 30 } } }
  swarm.create('db', { task })
  swarm.create('big', { mounts: [], task })
  swarm.create('agent', { mode: 'global', on: 'n3' })

  expect(() => swarm.move('n2')).toThrow('the tasks do not fit on n2')
  expect(() => swarm.move('n3')).toThrow(
    'a service that keeps a copy on each node uses volume data on n3',
  )
})

test.each<[string, Action]>([
  ['forgotten', forget(true)],
  ['removed', { kind: 'remove', remove: { nodeId: 'n1', canWait: false, awaitedId: '' } }],
])('a volume is not %s while a task with an older spec waits for it', (_, action) => {
  const swarm = new VolumeSwarm().accepting('data')
  swarm.create('db')
  swarm.turn('n1', 'down')
  swarm.pass(HOUR_MS)
  const dependencies = [{ ...emptyServiceDependency, service: 'absent' }]
  swarm.update('db', { mounts: [], spec: { dependencies } })
  expect([swarm.volume().users, swarm.reasons('db').length]).toEqual([[], 1])

  expect(() => swarm.ask(action)).toThrow('a task of service db still mounts volume data')

  swarm.remove('db')
  expect(() => swarm.ask(action)).not.toThrow()
})

test('a volume that is adopted before its first use gets its tasks', () => {
  const swarm = new VolumeSwarm({
    nodes: ['n1', 'n2'].map((id) => volumeNode(id, holding('data'))),
  })
  swarm.ask(adopt('n2'))
  swarm.pass(HOUR_MS)

  swarm.create('db')

  expect([swarm.where('db'), swarm.volume().copies]).toEqual([['n2'], []])
})

test('an empty volume replaces a lost one, whose copy is kept until it is discarded', () => {
  const swarm = withDatabase()
  swarm.turn('n1', 'down')
  swarm.ask(adopt('n2', true))
  swarm.turn('n1', 'ready')
  swarm.pass(25 * HOUR_MS)
  const { copies } = swarm.volume()

  swarm.ask({ kind: 'discard', discard: { nodeId: '', epoch: 0 } })

  expect(swarm.answered[1]).toMatchObject({ nodeId: 'n2', claim: { mode: 'empty' } })
  expect(copies).toMatchObject([{ nodeId: 'n1', reason: 'diverged' }])
  expect([swarm.where('db'), swarm.volume().copies]).toEqual([['n2'], []])
})

test('a forgotten volume frees its name at once, and goes when its other copies are deleted', () => {
  const swarm = withDatabase()
  swarm.move('n2')
  swarm.remove('db')
  swarm.turn('n1', 'down')
  const { id } = swarm.volume()
  swarm.ask(forget())
  swarm.create('db')
  const meanwhile = [swarm.volume().id === id, swarm.view.volumes.get(id)?.isForgotten]

  swarm.turn('n1', 'ready')

  expect([meanwhile, swarm.view.volumes.get(id)]).toEqual([[false, true], undefined])
  expect(swarm.answered.at(-1)).toMatchObject({ nodeId: 'n1', volumeId: id, discardEpochs: [1] })
})

test('the last copies of a volume are forgotten only by force', () => {
  const swarm = withDatabase()
  swarm.move('n2')
  swarm.remove('db')
  swarm.turn('n2', 'down')
  expect(() => swarm.ask(forget())).toThrow('its other copies may be the last ones')

  swarm.ask(forget(true))

  expect([...swarm.view.volumes.list()]).toEqual([])
})
