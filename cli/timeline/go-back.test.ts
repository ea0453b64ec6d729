/** Runs `volume restore --at` against managers that accept the request, and never finish it. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { withState } from '../../manager/model/checkpoints/sets.ts'
import { emptyCheckpoint } from '../../proto/gen/checkpoints.ts'
import { emptyWriteReply } from '../../proto/gen/control.ts'
import { emptySwarmVolume } from '../../proto/gen/volumes.ts'
import { CliSwarm, runCli } from '../../test/cli-world.ts'

const POINT = 'z00000000001'

test('Ctrl-C ends the wait, and says how to end the going back', async () => {
  const swarm = await CliSwarm.start()
  onTestFinished(() => swarm.close())
  const points = [{ ...emptyCheckpoint, id: POINT, wallMs: 1, asOfWallMs: 1, nodeIds: ['node1'] }]
  const volume = { ...emptySwarmVolume, id: 'v', name: 'data', nodeId: 'node1' }
  swarm.backend.commit([
    { kind: 'create', table: 'volumes', object: withState(volume, { points }) },
  ])
  vi.spyOn(swarm.backend, 'write').mockResolvedValue({ ...emptyWriteReply, id: 'rewind' })
  const words = ['volume', 'restore', 'data', '--at', POINT, '--replace', '--yes']

  const { out } = await runCli(swarm.host, words, { onSleep: (interrupt) => interrupt() })

  expect(out).toMatch(/in the background.*'tsswarm volume cancel data' ends it/)
})
