/** Restores an old backup of a swarm whose volume has gone on to other nodes since. */
import { expect, test } from 'vitest'
import { HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import { emptyNodeCopy } from '../../proto/gen/objects.ts'
import { ListingSwarm } from '../../test/listing-swarm.ts'
import { backupTo } from '../../test/volume-swarm.ts'

/** In the backup, the volume has epoch 1 on n1, a standby on n2, and no running task. */
function withRestore(...survivors: readonly string[]): ListingSwarm {
  const swarm = new ListingSwarm()
  const wanted = { settings: { standbys: 1, backup: backupTo() } }
  swarm.create('db', wanted)
  swarm.update('db', { ...wanted, replicas: 0 })
  swarm.pass(MINUTE_MS)
  swarm.restore(survivors)
  swarm.update('db', wanted)
  return swarm
}

test('a former standby that has become the home keeps its newer data', () => {
  const swarm = withRestore('n2')

  swarm.comeBack('n2', 'live', 4)

  expect(swarm.answered[0]).toMatchObject({ nodeId: 'n2', kind: 'claim', claim: { fromEpoch: 4 } })
  expect(swarm.where('db')).toEqual(['n2'])
  expect(swarm.volume().copies).toMatchObject([{ nodeId: 'n1', epoch: 1 }])
})

test('the old home starts nothing before the last survivor has listed its copies', () => {
  const swarm = withRestore('n1', 'n3')
  swarm.comeBack('n1', 'live', 1)
  swarm.pass(HOUR_MS)
  expect(swarm.reasons('db')).toEqual([expect.stringContaining('waits for the survivor n3')])
  expect(swarm.answered).toEqual([])

  swarm.comeBack('n3', 'live', 2)

  expect(swarm.where('db')).toEqual(['n3'])
})

test.each(['live', 'standby'] as const)(
  'a user chooses between a failover and a %s copy that another restore has used since',
  (kind) => {
    const swarm = withRestore('n1', 'n3')
    const { id: volumeId, name, lostEpochsUntil } = swarm.volume()
    const restoreEpoch = lostEpochsUntil - 1
    swarm.list('n1', [{ ...emptyNodeCopy, volumeId, name, kind, epoch: 1, restoreEpoch }])
    swarm.turn('n1', 'ready')

    swarm.comeBack('n3', 'live', 2)

    expect(swarm.reasons('db')).toEqual([expect.stringContaining('either n3 or n1 has it')])
  },
)

test.each([1, 4])('an unknown standby of epoch %i is taken before a backup', (epoch) => {
  const swarm = withRestore('n3')

  swarm.comeBack('n3', 'standby', epoch)

  expect([swarm.answered[0]?.kind, swarm.where('db')]).toEqual(['promote', ['n3']])
})

test('a home that has moved the volume to a lost node waits for a choice', () => {
  const swarm = withRestore('n1')
  swarm.comeBack('n1', 'kept', 1)
  expect(swarm.reasons('db')).toEqual([expect.stringContaining('volume adopt data n1 --copy 1')])

  swarm.ask({ kind: 'adopt', adopt: { nodeId: 'n1', empty: false, epoch: 1 } })

  expect(swarm.where('db')).toEqual(['n1'])
})

test.each(['n1', 'n3'])(
  'a newer copy that turns up late holds new tasks until %s is chosen',
  (nodeId) => {
    const swarm = withRestore('n1')
    swarm.comeBack('n1', 'live', 1)
    swarm.comeBack('n3', 'live', 2)
    swarm.exit('db')
    swarm.pass(MINUTE_MS)
    expect(swarm.reasons('db')).toEqual([expect.stringContaining('n3 has a newer copy')])
    expect(() => swarm.ask({ kind: 'discard', discard: { nodeId: '', epoch: 0 } })).toThrow(
      '--copy 2',
    )

    swarm.accepting('data').ask({ kind: 'adopt', adopt: { nodeId, empty: false, epoch: 0 } })

    expect(swarm.where('db')).toEqual([nodeId])
  },
)

test('the data of an earlier restore does not win over the home by its epoch alone', () => {
  const swarm = withRestore('n1', 'n3')
  swarm.comeBack('n1', 'live', 1)
  swarm.comeBack('n3', 'live', swarm.volume().lostEpochsUntil)
  expect(swarm.reasons('db')).toEqual([expect.stringContaining('volume adopt data n1 --copy 1')])

  swarm.ask({ kind: 'adopt', adopt: { nodeId: 'n1', empty: false, epoch: 1 } })

  expect(swarm.where('db')).toEqual(['n1'])
})

test('two standbys of a lost home wait for a choice', () => {
  const swarm = withRestore('n2', 'n3')
  for (const id of ['n2', 'n3']) swarm.comeBack(id, 'standby', 1)
  expect(swarm.reasons('db')).toEqual([expect.stringContaining('volume promote data n3 --force')])

  swarm.ask({ kind: 'promote', promote: { nodeId: 'n3', force: true } })

  expect(swarm.where('db')).toEqual(['n3'])
})

test('a home that has survived and then fails is not replaced without a test of the loss', () => {
  const swarm = withRestore('n1', 'n2')
  swarm.comeBack('n1', 'live', 1)
  swarm.cutPower('n1')

  swarm.comeBack('n2', 'standby', 1)

  expect(swarm.reasons('db')).toEqual([expect.stringContaining('lives on n1, which is down')])
})

test('volumes that were created after the backup keep their data', () => {
  const swarm = withRestore('n3')
  swarm.create('blog', { mounts: ['posts'] })
  expect(swarm.reasons('blog')).toEqual([expect.stringContaining('waits for the survivor n3')])

  swarm.list(
    'n3',
    ['data', 'posts'].map((name) => ({
      ...emptyNodeCopy,
      kind: 'live',
      name,
      volumeId: `later-${name}`,
      epoch: 1,
    })),
  )
  swarm.turn('n3', 'ready')

  expect(swarm.where('blog')).toEqual(['n3'])
  expect(swarm.reasons('db')).toEqual([expect.stringContaining("volume adopt data n3'")])
})
