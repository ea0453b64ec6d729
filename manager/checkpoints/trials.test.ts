/** Tests that a lost or damaged checkpoint is found before a task stops, and that its loss is reported. */
import { expect, test } from 'vitest'
import { HOUR_MS, MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { node } from '../../test/build.ts'
import { CheckpointSwarm } from '../../test/checkpoint-swarm.ts'
import { listPoints } from '../model/checkpoints/points.ts'
import { OLDEST_VERSION } from '../model/cluster-version.ts'
import { listVolumeProblems } from '../model/volumes/problems.ts'

function newSwarm(): CheckpointSwarm {
  const swarm = new CheckpointSwarm().protect().open()
  swarm.deploy('v2')
  swarm.pass(MINUTE_MS)
  swarm.starts.length = 0
  return swarm
}

function lose(swarm: CheckpointSwarm, id: string): void {
  for (const nodeId of ['n1', 'n2']) swarm.kept(nodeId).delete(id)
}

function listProblems(swarm: CheckpointSwarm): readonly string[] {
  return listVolumeProblems(swarm.view, swarm.volume(), swarm.wallMs).map(
    ({ severity, message }) => `${severity}: ${message}`,
  )
}

test.each<[string, (swarm: CheckpointSwarm) => unknown]>([
  ['n1: it is gone', (swarm) => lose(swarm, swarm.state().deployedPointId)],
  ['n2: no room', (swarm) => swarm.broken.add('trial on n2')],
])('a rewind fails at once, and stops no task, with: %s', (error, spoil) => {
  const swarm = newSwarm()
  const before = swarm.running('shop_db')
  spoil(swarm)

  swarm.rewind()

  expect(swarm.state().outcomes).toMatchObject([
    { error: `volume data: ${error}`, hasBegun: false },
  ])
  expect([swarm.starts, swarm.running('shop_db')]).toEqual([[], before])
})

test('tasks run during a long check, which outlasts a leader and keeps deployments away', () => {
  const swarm = newSwarm()
  swarm.slow.add('trial')
  const { id } = swarm.send(swarm.planRewind())
  swarm.changeLeader()
  swarm.pass(10 * MINUTE_MS)

  expect(swarm.running('shop_db')).toHaveLength(1)
  expect(swarm.orders('n2').orders.flatMap((each) => each.checkpoint?.pinnedIds ?? [])).toEqual([
    swarm.state().deployedPointId,
  ])
  expect(() => swarm.deploy('v3')).toThrow('is going back')
  expect(() => swarm.rewind()).toThrow('is going back')
  swarm.mend(MINUTE_MS)

  expect([swarm.starts, swarm.state().outcomes]).toMatchObject([
    ['db v1 on v1'],
    [{ id, error: '' }],
  ])
})

test('a node of the previous release, which refuses such a check, gets none', () => {
  const swarm = newSwarm()
  const known = swarm.getNode('n1')
  swarm.put(node({ ...known, description: { ...known.description, version: OLDEST_VERSION } }))
  swarm.broken.add('trial on n1')

  swarm.rewind()
  swarm.pass(MINUTE_MS)

  expect(swarm.starts).toEqual(['db v1 on v1'])
})

test('a check can be cancelled', () => {
  const swarm = newSwarm()
  swarm.slow.add('trial')
  swarm.rewind()

  swarm.ask({ kind: 'cancel', cancel: {} })
  swarm.mend(MINUTE_MS)

  expect([swarm.starts, swarm.state().outcomes[0]?.error]).toEqual([
    [],
    expect.stringMatching(/cancel/),
  ])
})

test('a rewind whose checkpoint is lost after the check lets the tasks start again at once', () => {
  const swarm = newSwarm()
  swarm.held.add('stop')
  swarm.rewind()

  lose(swarm, swarm.state().deployedPointId)
  swarm.mend(10 * SECOND_MS)

  expect([swarm.starts, swarm.state().rewind]).toEqual([['db v2 on v2'], undefined])
})

test('the nodes learn which points matter, with the undo points last', () => {
  const swarm = newSwarm()
  const first = swarm.state().deployedPointId
  swarm.rewind()
  swarm.pass(MINUTE_MS)
  swarm.deploy('v3')
  swarm.pass(MINUTE_MS)

  const { deployedPointId, outcomes } = swarm.state()
  const last = swarm.answered.findLast(({ checkpoint }) => checkpoint !== undefined)
  expect(last?.checkpoint?.keptIds).toEqual([first, deployedPointId, outcomes[0]?.undoId])
})

test('only the loss of a point that matters is a problem, for an hour', () => {
  const swarm = newSwarm()
  const { points, deployedPointId } = swarm.state()
  lose(swarm, points[0]?.id ?? '')
  swarm.pass(5 * MINUTE_MS)
  expect(listProblems(swarm)).toEqual([])

  lose(swarm, deployedPointId)
  swarm.pass(5 * MINUTE_MS)
  expect(listProblems(swarm)).toEqual([
    expect.stringContaining(
      `problem: volume data has lost the checkpoint ${deployedPointId} from before a deployment`,
    ),
  ])
  expect(listPoints(swarm.view, swarm.volume()).map(({ id }) => id)).not.toContain(deployedPointId)
  swarm.pass(HOUR_MS + 5 * MINUTE_MS)

  expect(listProblems(swarm)).toEqual([])
})
