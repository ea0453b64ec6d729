/** Plays scripted stories in which the check of `doctor` must find no fault. */
import { expect, test } from 'vitest'
import { defined } from '../../../lib/assert.ts'
import { MINUTE_MS } from '../../../lib/clock.ts'
import type { RewindPhase } from '../../../proto/gen/checkpoints.ts'
import { emptyStackDeploy } from '../../../proto/gen/control.ts'
import { emptyVolumeSettings } from '../../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { takeCheckpoint } from './checkpoint-commands.ts'
import { Operator } from './operator.ts'
import { checkOutlooks } from './reports.ts'
import { newDatabase, STACK } from './shop.ts'
import { CHECKPOINT_SEEDS_FROM, Swarm } from './swarm.ts'
import { setProduction } from './swarm-commands.ts'

const NAME = 'shop_data'

test('a rewind that outlasts its link counts as a write from its end', () => {
  const swarm = new Swarm(CHECKPOINT_SEEDS_FROM, undefined)
  const operator = new Operator(swarm)
  const volume = (): SwarmVolume => defined(operator.findVolume(NAME), 'volume')
  swarm.jobFailure = 0
  for (const host of swarm.hosts) host.start()
  swarm.run(2_000)
  setProduction(operator)
  swarm.run(1_000)
  const shop = { names: [NAME], settings: undefined, stopAfterMs: 0, constraints: [] }
  const services = [newDatabase(shop, 'db:1')]
  operator.send({
    kind: 'stackDeploy',
    stackDeploy: { ...emptyStackDeploy, name: STACK, services },
  })
  swarm.run(MINUTE_MS)
  takeCheckpoint(operator)
  swarm.run(20_000)
  const { id, wallMs, asOfWallMs } = defined(volume().checkpoints?.points.at(-1), 'checkpoint')
  const sources = [{ volume: NAME, checkpointId: id, backupId: '', wallMs }]
  const rewind = { sources, asOfWallMs, expectedRevision: undefined, revision: 0 }
  operator.send(
    {
      kind: 'checkpointChange',
      checkpointChange: { stack: '', volume: NAME, action: { kind: 'rewind', rewind } },
    },
    (reply) => swarm.points.asks(reply.id, sources),
  )
  const runUntil = (phase: RewindPhase): void => {
    for (let left = 240; left > 0 && volume().checkpoints?.rewind?.phase !== phase; left--)
      swarm.run(250)
  }
  runUntil('writing')
  // The rewind's next write now waits until the link ends.
  const { disk } = defined(swarm.findHost(volume().mirror?.nodeId), 'the mirror').volumes
  disk.hangsUntilMs = Infinity
  swarm.run(3_000)
  expect(volume().checkpoints?.rewind?.phase).toBe('writing')

  const set = { ...emptyVolumeSettings, mirrors: 0, standbys: 1 }
  const volumeChange = { name: NAME, action: { kind: 'set', set }, version: undefined } as const
  operator.send({ kind: 'volumeChange', volumeChange }, () =>
    swarm.told.setMs.set(NAME, swarm.schedule.nowMs),
  )
  for (let left = 40; left > 0; left--) {
    swarm.run(250)
    checkOutlooks(swarm)
  }

  expect(volume().checkpoints?.outcomes).toMatchObject([{ error: '' }])
  expect([...swarm.violations]).toEqual([])
})
