/** Tests that a backup creates no repository where there has been one, unless a user says so. */
import { expect, test } from 'vitest'
import { MINUTE_MS } from '../../lib/clock.ts'
import { emptyBackupRunResult } from '../../proto/gen/backup-schedule.ts'
import { emptyBackupFacts, type RepositoryPlace } from '../../proto/gen/backups.ts'
import type { VolumeOrder, VolumeReport } from '../../proto/gen/volumes.ts'
import { ListingSwarm } from '../../test/listing-swarm.ts'
import { backupTo } from '../../test/volume-swarm.ts'
import { getBackupSchedule } from '../model/backup-schedule.ts'
import { BackupRunner } from './runner.ts'

const settings = { snapshots: true, backup: backupTo() }

class Swarm extends ListingSwarm {
  place: RepositoryPlace = 'remote'
  isFirst = false

  override finish(nodeId: string, order: VolumeOrder, said: Partial<VolumeReport> = {}): void {
    const facts = {
      ...emptyBackupFacts,
      method: 'snapshot',
      place: this.place,
      isFirst: this.isFirst,
    } as const
    super.finish(nodeId, order, { facts: order.access && facts, ...said })
  }

  /** Returns whether the node was told that the repository must exist. */
  backUp(startAgain = false, name = 'data'): boolean | undefined {
    this.ask({ kind: 'backup', backup: { settings: undefined, startAgain } }, name)
    return this.answered.findLast(({ kind }) => kind === 'backup')?.expectsRepository
  }
}

test('only the first backup, or one that starts again, may create the repository', () => {
  const swarm = new Swarm()
  swarm.create('db', { settings })

  const expected = [false, false, true, false].map((startAgain) => swarm.backUp(startAgain))

  expect(expected).toEqual([false, true, false, true])
})

test("a new volume's first backup does not hide that a shared repository is gone", () => {
  const swarm = new Swarm()
  swarm.create('db', { settings })
  swarm.backUp()

  swarm.create('other', { mounts: ['more'], settings })

  expect(swarm.backUp(false, 'more')).toBe(true)
})

test.each<[RepositoryPlace, boolean]>([
  ['remote', true],
  ['own-disk', false],
])('after a move, a folder that was %s must have the repository: %s', (place, expected) => {
  const swarm = new Swarm()
  swarm.place = place
  swarm.create('db', { settings })
  swarm.backUp()
  expect(swarm.backUp()).toBe(true)

  swarm.move('n2')

  expect(swarm.backUp()).toBe(expected)
})

test("the same holds for the swarm's own backups", () => {
  const swarm = new Swarm().protect()
  const backUp = (startAgain: boolean): boolean | undefined => {
    const runner = new BackupRunner('n1', 'runner')
    const request = { kind: 'request', request: { startAgain } } as const
    swarm.send({ kind: 'backupScheduleChange', backupScheduleChange: { body: request } })
    let expected: boolean | undefined
    while (getBackupSchedule(swarm.view).run !== undefined) {
      const effect = runner.tick(swarm.view, true, swarm.wallMs)
      if (effect?.kind === 'write')
        swarm.send({ kind: 'backupScheduleChange', backupScheduleChange: effect.change })
      if (effect?.kind !== 'start') continue
      expected = effect.order.expectsRepository
      runner.ended(effect.order.runId, emptyBackupRunResult)
    }
    return expected
  }

  expect([false, false, true, false].map(backUp)).toEqual([false, true, false, true])
})

test('a new repository gets a backup of each volume that the former one had', () => {
  const swarm = new Swarm().protect()
  swarm.create('db')
  swarm.create('other', { mounts: ['more'] })
  swarm.pass(2 * MINUTE_MS)
  const { wallMs } = swarm

  swarm.isFirst = true
  swarm.backUp(true)
  swarm.pass(2 * MINUTE_MS)

  expect(swarm.volume('more').backups?.succeededWallMs).toBeGreaterThanOrEqual(wallMs)
})
