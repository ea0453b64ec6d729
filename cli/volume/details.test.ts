/** Tests the details that `volume status NAME` prints. */
import { expect, onTestFinished, test } from 'vitest'
import { emptyVolumeSettings } from '../../proto/gen/specs.ts'
import {
  emptyStandby,
  emptySwarmVolume,
  emptyVolumeFailure,
  emptyVolumeOutcome,
  emptyVolumeUsage,
} from '../../proto/gen/volumes.ts'
import { TestBackend } from '../../test/backend.ts'
import { CliSwarm } from '../../test/cli-world.ts'

test.each([
  [1, 'Failures'],
  [9, 'Problems'],
])('an error that came %d times is shown once, under %s', async (count, heading) => {
  const backend = new TestBackend()
  const cli = await CliSwarm.start(backend)
  onTestFinished(() => cli.close())
  const failure = {
    ...emptyVolumeFailure,
    nodeId: 'node2',
    kind: 'copy',
    error: 'no space',
    count,
  } as const
  const object = {
    ...emptySwarmVolume,
    id: 'v1',
    name: 'db',
    nodeId: 'node1',
    settings: { ...emptyVolumeSettings, standbys: 1 },
    standbys: [{ ...emptyStandby, nodeId: 'node2' }],
    failures: [failure],
  }
  backend.commit([{ kind: 'create', table: 'volumes', object }])

  const { out } = await cli.run('volume', 'status', 'db')

  expect(out.match(/no space/g)).toHaveLength(1)
  expect(out).toMatch(new RegExp(`^${heading}:.*(?:\\n\\s.*)*no space`, 'm'))
})

test.each([
  [40, '1KiB of 4KiB\n'],
  [99, '1KiB of 4KiB, 99% of inodes\n'],
])('with %d of 100 inodes, the size reads %j', async (usedInodes, text) => {
  const backend = new TestBackend()
  const cli = await CliSwarm.start(backend)
  onTestFinished(() => cli.close())
  const bytes = { usedBytes: 1_024, capacityBytes: 4_096, measuredWallMs: 1 }
  const usage = { ...emptyVolumeUsage, ...bytes, usedInodes, capacityInodes: 100 }
  const object = { ...emptySwarmVolume, id: 'v1', name: 'db', nodeId: 'node1', usage }
  backend.commit([{ kind: 'create', table: 'volumes', object }])

  expect((await cli.run('volume', 'status', 'db')).out).toContain(text)
})

test('the standby that a restore of the swarm has found is neither older nor newer', async () => {
  const backend = new TestBackend()
  const cli = await CliSwarm.start(backend)
  onTestFinished(() => cli.close())
  const outcomes = [
    { ...emptyVolumeOutcome, kind: 'promote', cause: 'newer-copy', toNodeId: 'node1' },
  ] as const
  const object = { ...emptySwarmVolume, id: 'v1', name: 'db', nodeId: 'node1', outcomes }
  backend.commit([{ kind: 'create', table: 'volumes', object }])

  const { out } = await cli.run('volume', 'status', 'db')

  expect(out).toMatch(/switched to its standby on \w+, which may lack the last writes\n/)
})
