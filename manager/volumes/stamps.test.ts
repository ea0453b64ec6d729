/** Tests the stamps with which a home notices that its disk is older than the swarm's data. */
import { expect, test } from 'vitest'
import { MINUTE_MS } from '../../lib/clock.ts'
import type { VolumeJobKind } from '../../proto/gen/volumes.ts'
import { ListingSwarm } from '../../test/listing-swarm.ts'
import { backupTo, type Wanted } from '../../test/volume-swarm.ts'
import { listVolumeProblems } from '../model/volumes/problems.ts'

function withStamps(kind: VolumeJobKind, stamps: readonly number[]): ListingSwarm {
  const swarm = new ListingSwarm()
  swarm.held.add(kind)
  swarm.create('db', { settings: { standbys: 1, backup: backupTo({ everyMs: 5 * MINUTE_MS }) } })
  for (const stampWallMs of stamps) {
    swarm.pass(6 * MINUTE_MS)
    for (const nodeId of ['n1', 'n2'])
      for (const order of swarm.orders(nodeId).orders) swarm.finish(nodeId, order, { stampWallMs })
  }
  swarm.release()
  return swarm
}

test.each(['measure', 'copy', 'backup'] as const)(
  'the home must have the latest stamp that a %s job has reported',
  (kind) => {
    expect(withStamps(kind, [5, 7, 6]).orders('n1').homes).toMatchObject([{ stampWallMs: 7 }])
  },
)

test("an adoption of the home's older files ends the demand, and keeps the standby's copy", () => {
  const swarm = withStamps('copy', [7])

  swarm.ask({ kind: 'adopt', adopt: { nodeId: 'n1', empty: false, epoch: 0 } })

  expect(swarm.orders('n1').homes).toMatchObject([{ stampWallMs: 0, isOpen: true }])
  expect(swarm.volume().copies[0]).toMatchObject({ nodeId: 'n2', reason: 'diverged' })
})

function withSetBackHome(wanted: Wanted = { settings: { standbys: 1 } }): ListingSwarm {
  const swarm = new ListingSwarm()
  swarm.create('db', wanted)
  swarm.pass(MINUTE_MS)
  swarm.held.add('measure').add('copy')
  swarm.list(
    'n1',
    swarm.copies('n1').map((copy) => ({ ...copy, isSetBack: true })),
  )
  return swarm
}

test('the standby of a home that was set back outlasts its setting, and a forget', () => {
  const swarm = withSetBackHome()

  swarm.set({ standbys: 0 })
  swarm.remove('db')
  swarm.pass(MINUTE_MS)

  expect(() => swarm.ask({ kind: 'forget', forget: { force: false } })).toThrow('may be the last')
  expect(swarm.copies('n2')).toMatchObject([{ kind: 'standby' }])
  expect(() => swarm.move('n3')).toThrow('was set back')
})

test.each<[string, Wanted, RegExp]>([
  [
    'a standby',
    { settings: { standbys: 1 } },
    /otherwise switch to its standby .* adopt data n1'$/,
  ],
  ['no other copy', {}, /otherwise go on with the older data with 'tsswarm volume adopt data n1'$/],
])('the advice on a home that was set back fits a volume with %s', (_, wanted, advice) => {
  const swarm = withSetBackHome(wanted)

  expect(listVolumeProblems(swarm.view, swarm.volume(), swarm.wallMs)[0]).toMatchObject({
    stopsTasks: true,
    advice: expect.stringMatching(advice),
  })
})
