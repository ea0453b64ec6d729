/** Tests that the checkpoints of a removed volume stay for as long as its files. */
import { expect, test } from 'vitest'
import { DAY_MS, MINUTE_MS } from '../../../lib/clock.ts'
import { emptyNodeCopy } from '../../../proto/gen/objects.ts'
import { emptyVolumeRemove } from '../../../proto/gen/volumes.ts'
import { CheckpointSwarm, SUPPORT } from '../../../test/checkpoint-swarm.ts'
import { volumeNode } from '../../../test/volume-swarm.ts'

/** The volume has had the data `v1` and then `v2`. */
function removeVolume() {
  const swarm = new CheckpointSwarm().protect().open()
  swarm.deploy('v2')
  swarm.pass(MINUTE_MS)
  swarm.remove('shop_db')
  swarm.pass(MINUTE_MS)
  const { points } = swarm.state()
  swarm.ask({ kind: 'remove', remove: { ...emptyVolumeRemove, nodeId: 'n1' } })
  const count = (nodeId: string): number =>
    points.filter(({ id }) => swarm.kept(nodeId).has(id)).length
  return { swarm, points, count }
}

test('an adoption after six days brings the checkpoints back, and the volume can go back to one', () => {
  const { swarm, points, count } = removeVolume()
  const point = points.findLast(({ id }) => swarm.read(id) === 'v1')

  swarm.pass(6 * DAY_MS)
  expect([count('n1'), count('n2')]).toEqual([points.length, points.length])
  swarm.ask({ kind: 'adopt', adopt: { nodeId: 'n1', empty: false, epoch: 0 } })
  swarm.pass(10 * MINUTE_MS)
  swarm.rewind(point?.asOfWallMs, 'data')
  swarm.pass(MINUTE_MS)

  expect(swarm.data.get('data')).toBe('v1')
})

test('they come back although the node lists the adopted copy before it reports its claim', () => {
  const { swarm, points, count } = removeVolume()
  swarm.held.add('claim')
  swarm.ask({ kind: 'adopt', adopt: { nodeId: 'n1', empty: false, epoch: 0 } })
  const { id: volumeId, name, epoch } = swarm.volume()
  const copies = [{ ...emptyNodeCopy, kind: 'live', volumeId, name, epoch } as const]

  swarm.put(volumeNode('n1', { ...SUPPORT, listsCopies: true, copies }))
  expect(swarm.volume().copies).toEqual([])
  swarm.mend(MINUTE_MS)

  expect(count('n1')).toBe(points.length)
})

test('the checkpoints go when the files expire, and the volume with them', () => {
  const { swarm, count } = removeVolume()

  swarm.pass(7 * DAY_MS + MINUTE_MS)

  expect([count('n1'), count('n2'), swarm.view.volumes.size]).toEqual([0, 0, 0])
})

test('a new volume of that name neither offers nor deletes them, but a discard does', () => {
  const { swarm, points, count } = removeVolume()

  swarm.deploy('v3')
  swarm.pass(10 * MINUTE_MS)
  const offered = swarm.state().points.map(({ id }) => id)
  expect(offered).not.toEqual([])
  expect([points.filter(({ id }) => offered.includes(id)), count('n1')]).toEqual([
    [],
    points.length,
  ])
  swarm.ask({ kind: 'discard', discard: { nodeId: '', epoch: 0 } })
  swarm.pass(10 * MINUTE_MS)

  expect([count('n1'), count('n2')]).toEqual([0, 0])
})
