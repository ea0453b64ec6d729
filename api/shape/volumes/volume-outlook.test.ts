/** Tests what the status and the events say about the unsynced writes to a mirrored volume. */
import { expect, test } from 'vitest'
import { MINUTE_MS } from '../../../lib/clock.ts'
import { VolumeSwarm, volumeNode } from '../../../test/volume-swarm.ts'
import { describeLoss } from './volume-copies.ts'
import { describeOutlook } from './volume-outlook.ts'

const SYNCING = { mirrors: true, syncsBlockFiles: true }

test.each([
  ['keeps the bound', SYNCING, 'at most 1s', 'at most 1s of unsynced writes', ';'],
  [
    'is late',
    { ...SYNCING, lateSyncs: new Map([['data', 8_000]]) },
    'at most 8s',
    'at most 8s of unsynced writes',
    ' (a disk or the link is too slow',
  ],
  [
    'keeps no bound',
    { mirrors: true },
    'unsynced writes',
    'unsynced writes',
    ' (until you upgrade',
  ],
])('the loss is that of a home that %s, also after its failover', (_, home, AtRisk, loss, why) => {
  const swarm = new VolumeSwarm({
    nodes: [volumeNode('n1', home), volumeNode('n2', SYNCING), volumeNode('n3')],
  })
  swarm.setAvailability('n2', 'pause')
  swarm.create('db', { settings: { mirrors: 1 }, mounts: ['data'] })
  swarm.setAvailability('n2', 'active')
  swarm.pass(MINUTE_MS)

  expect(describeOutlook(swarm.view, swarm.volume(), swarm.wallMs)).toMatchObject({
    AtRisk,
    IfHomeDies: expect.stringContaining(`you lose ${loss}${why}`),
  })
  swarm.turn('n1', 'down')
  expect(swarm.volume().outcomes.map(describeLoss)).toContainEqual(
    expect.stringMatching(`^${loss}`),
  )
})
