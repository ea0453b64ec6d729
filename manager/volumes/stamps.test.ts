/** Tests the stamps with which a home notices that its disk is older than the swarm's data. */
import { expect, test } from 'vitest'
import { MINUTE_MS } from '../../lib/clock.ts'
import type { VolumeJobKind } from '../../proto/gen/volumes.ts'
import { ListingSwarm } from '../../test/listing-swarm.ts'
import { backupTo } from '../../test/volume-swarm.ts'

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
