/** Tests the messages about volumes that were switched to a standby. */
import { expect, test } from 'vitest'
import { MINUTE_MS } from '../../../lib/clock.ts'
import { emptyVolumeSettings } from '../../../proto/gen/specs.ts'
import {
  emptySwarmVolume,
  emptyVolumeOutcome,
  type VolumeOutcome,
} from '../../../proto/gen/volumes.ts'
import { IN_SHOP } from './client.ts'
import { NotifyWorld } from './world.ts'

const FAILOVER = 'failed: volume data failed over to m1, and lost at most 22s of writes'

function record(world: NotifyWorld, ...parts: readonly Partial<VolumeOutcome>[]): void {
  const outcomes = parts.map(
    (part, at): VolumeOutcome => ({
      ...emptyVolumeOutcome,
      id: `o${at}`,
      kind: 'promote',
      cause: 'lost-home',
      fromNodeId: 'm2',
      toNodeId: 'm1',
      endedMs: world.swarm.now,
      ageMs: 21_001,
      isBound: true,
      ...part,
    }),
  )
  const object = {
    ...emptySwarmVolume,
    id: 'v',
    name: 'data',
    labels: IN_SHOP,
    nodeId: 'm1',
    epoch: 2,
    lastEpoch: 2,
    settings: emptyVolumeSettings,
    outcomes,
  }
  world.swarm.write([{ kind: 'create', table: 'volumes', object }])
}

test.each([1, 2, 3])('each switch is reported once, whoever leads (seed %s)', (seed) => {
  const world = new NotifyWorld(seed).add().add('other', { stacks: ['blog'] })
  world.add('pager', { kinds: ['problem'], stacks: ['shop'], failuresOnly: true })
  record(
    world,
    {},
    { error: 'no disk' },
    { kind: 'move' },
    { cause: emptyVolumeOutcome.cause, ageMs: 0 },
  )
  world.run(250)
  world.add('late')
  world.faultPercent = 20
  for (let count = 0; count < 3; count++) {
    world.elect()
    world.run(MINUTE_MS)
  }

  const both = [FAILOVER, 'failed: volume data was switched to m1, and lost at most 1s of writes']
  expect(['all', 'pager', 'other', 'late'].map((name) => world.read(name))).toEqual([
    both,
    both,
    [],
    [],
  ])
})

test('a failover that states no bound is reported only if it is recent', () => {
  const world = new NotifyWorld().add()
  const endedMs = world.swarm.now
  world.run(11 * MINUTE_MS)
  record(world, { isBound: false, endedMs }, { isBound: false })
  world.run(10_000)

  expect(world.read()).toEqual([
    'failed: volume data failed over to m1, and lost its latest writes',
  ])
})
