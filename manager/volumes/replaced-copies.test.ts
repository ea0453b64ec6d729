/** Tests how long the data stays that a rollback or a restore has replaced. */
import { expect, test } from 'vitest'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import { emptyVolumeRestore } from '../../proto/gen/volumes.ts'
import { CheckpointSwarm } from '../../test/checkpoint-swarm.ts'
import { listVolumeProblems } from '../model/volumes/problems.ts'

const RESTORE = {
  kind: 'restore',
  restore: { ...emptyVolumeRestore, sourceName: 'data', replace: true },
} as const

/** The volume has snapshots and a standby, so going back makes a new copy. */
function newSwarm(): CheckpointSwarm {
  const swarm = new CheckpointSwarm({ checkpoints: true }).protect().open()
  // Days of copies to the standby would take the test too long.
  swarm.set({ ...swarm.volume().settings, intervalMs: 6 * HOUR_MS })
  swarm.deploy('v2')
  swarm.pass(MINUTE_MS)
  return swarm
}

function goBack(swarm: CheckpointSwarm): CheckpointSwarm {
  swarm.rewind()
  swarm.pass(MINUTE_MS)
  expect(listNodes(swarm)).toEqual(['n1', 'n2'])
  return swarm
}

function listNodes(swarm: CheckpointSwarm): readonly string[] {
  return swarm
    .volume()
    .copies.map(({ nodeId }) => nodeId)
    .toSorted()
}

function countWarnings(swarm: CheckpointSwarm): number {
  const problems = listVolumeProblems(swarm.view, swarm.volume(), swarm.wallMs)
  return problems.filter((each) => JSON.stringify(each).includes('keeps an old copy')).length
}

test('the copies that a rollback sets aside stay for two days, without a warning', () => {
  const swarm = goBack(newSwarm())

  swarm.pass(2 * DAY_MS - 2 * MINUTE_MS)
  expect([listNodes(swarm), countWarnings(swarm)]).toEqual([['n1', 'n2'], 0])
  swarm.pass(2 * MINUTE_MS)

  expect(listNodes(swarm)).toEqual([])
})

test('they stay while the home is lost, and for good once other data has replaced it', () => {
  const swarm = goBack(newSwarm())
  swarm.turn('n1', 'down')

  swarm.pass(3 * DAY_MS)
  expect(listNodes(swarm)).toEqual(['n1', 'n2'])
  const epochs = swarm.volume().copies.map(({ epoch }) => epoch)
  swarm.ask({ kind: 'adopt', adopt: { nodeId: 'n3', empty: true, epoch: 0 } })
  swarm.turn('n1', 'ready')
  swarm.pass(HOUR_MS)

  expect(swarm.volume().copies.map(({ epoch }) => epoch)).toEqual(expect.arrayContaining(epochs))
})

test('the data that a restore replaces stays until a user discards it', () => {
  const swarm = newSwarm()

  swarm.ask(RESTORE)
  swarm.pass(3 * DAY_MS)

  expect([listNodes(swarm), countWarnings(swarm)]).toEqual([['n1', 'n2'], 2])
})

test('a restore names a kept copy only if that is newer than the last backup', () => {
  const swarm = newSwarm()
  swarm.failing.set('backup', 'the repository is full')
  expect(swarm.ask(RESTORE).warnings).toEqual([])
  swarm.pass(MINUTE_MS)

  expect(swarm.ask(RESTORE).warnings).toEqual([
    expect.stringContaining(
      "newer than the backup: switch to it with 'tsswarm volume adopt data n1",
    ),
  ])
})
