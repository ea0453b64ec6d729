/** Lists the timeline of a stack whose revision is younger than its first checkpoint. */
import { expect, onTestFinished, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { withState } from '../../manager/model/checkpoints/sets.ts'
import { emptyCheckpoint, emptyRewindOutcome } from '../../proto/gen/checkpoints.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'

const [OLD, UNDO] = ['z00000000001', 'z00000000002']

async function start(): Promise<StackSwarm> {
  const swarm = await StackSwarm.start()
  onTestFinished(() => swarm.close())
  await swarm.deploy('services:\n  db: { image: x, volumes: [data:/d] }\nvolumes:\n  data:\n')
  const lateMs = Date.now() + 1e9
  const points = [OLD, UNDO].map((id) => {
    const wallMs = id === OLD ? 1 : lateMs
    return { ...emptyCheckpoint, id, wallMs, asOfWallMs: wallMs, nodeIds: ['node1'] }
  })
  const outcomes = [{ ...emptyRewindOutcome, id: 'r', undoId: UNDO, endedWallMs: lateMs + 1 }]
  const volume = defined([...swarm.view().volumes.list()][0], 'volume')
  const object = withState({ ...volume, nodeId: 'node1' }, { points, outcomes })
  swarm.cli.backend.commit([{ kind: 'update', table: 'volumes', object }])
  return swarm
}

test('--quiet prints each point once', async () => {
  const { out } = await (await start()).cli.run('stack', 'timeline', '-q', 'shop')

  expect(out).toBe(`${UNDO}\n`)
})

test('the list says where the points without a revision are', async () => {
  const { err } = await (await start()).cli.run('stack', 'timeline', 'shop')

  expect(err).toContain("'tsswarm volume timeline VOLUME'")
})
