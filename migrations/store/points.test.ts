/** Tests that the points of release 1.0.0 get the origin that this build would have stored. */
import { expect, test } from 'vitest'
import { MINUTE_MS } from '../../lib/clock.ts'
import { withState } from '../../manager/model/checkpoints/sets.ts'
import { CheckpointSwarm } from '../../test/checkpoint-swarm.ts'
import { migratePoints } from './points.ts'

test('each point gets its revision and its volumes, once', () => {
  const swarm = new CheckpointSwarm().protect().open()
  swarm.deploy('v2')
  swarm.pass(6 * MINUTE_MS)
  swarm.updateImage('v3')
  swarm.pass(6 * MINUTE_MS)
  const { points, deployedPointId } = swarm.state()
  const former = points.map((point) => ({ ...point, origin: undefined }))
  const object = withState(swarm.volume(), { points: former, deployedPointId: '' })
  swarm.write([{ kind: 'update', table: 'volumes', object }])

  swarm.write(migratePoints(swarm.view))

  expect(new Set(points.map(({ origin }) => `${origin?.revision} ${!origin?.changesSum}`))).toEqual(
    new Set(['1 true', '2 true', '2 false']),
  )
  expect(swarm.state()).toMatchObject({ points, deployedPointId })
  expect(migratePoints(swarm.view)).toEqual([])
})
