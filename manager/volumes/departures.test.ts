/** Tests that the removal of a node names the old copies whose writes would go with it. */
import { expect, test } from 'vitest'
import { MINUTE_MS } from '../../lib/clock.ts'
import { ListingSwarm } from '../../test/listing-swarm.ts'

/** n1 keeps the data that an adoption has replaced. */
function withOldCopy(): ListingSwarm {
  const swarm = new ListingSwarm()
  swarm.create('db')
  swarm.pass(MINUTE_MS)
  swarm.adopt('n2', 'empty')
  swarm.turn('n1', 'down')
  return swarm
}

test('a node with writes that no other copy has is removed only with consent', () => {
  const swarm = withOldCopy()

  expect(() => swarm.removeNode('n1')).toThrow(
    /node n1 keeps copy 1 of volume data.*volume adopt data n1 --copy 1.*--accept-loss data$/,
  )
  swarm.accepting('data').removeNode('n1')
})

test.each([{ isDiscarded: true }, { undoUntilMs: 2 ** 50 }, { removedUntilMs: 2 ** 50 }])(
  'a copy that a user has given up needs no consent (%j)',
  (part) => {
    const swarm = withOldCopy()
    const copies = swarm.volume().copies.map((copy) => ({ ...copy, ...part }))
    swarm.write([{ kind: 'update', table: 'volumes', object: { ...swarm.volume(), copies } }])

    expect(() => swarm.removeNode('n1')).not.toThrow()
  },
)
