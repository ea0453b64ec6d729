/** Tests the backups that follow the removal of a volume's last service, and a restore. */
import { expect, test } from 'vitest'
import { HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import { emptyVolumeRestore, type VolumeOrder } from '../../proto/gen/volumes.ts'
import { ListingSwarm } from '../../test/listing-swarm.ts'
import { backupTo } from '../../test/volume-swarm.ts'
import { getCluster } from '../ca/ca.ts'
import { getBackupSchedule, toRestoredSchedule } from '../model/backup-schedule.ts'

const restore = { ...emptyVolumeRestore, sourceName: 'data', replace: true }
const DEEDS = {
  'the removal of the service': (swarm: ListingSwarm) => swarm.remove('db'),
  'a restore': (swarm: ListingSwarm) => swarm.ask({ kind: 'restore', restore }),
}

/** Its database has had its first backup. */
function newSwarm(isProtected = true): ListingSwarm {
  const swarm = new ListingSwarm()
  const backup = backupTo({ everyMs: 240 * HOUR_MS, atMs: swarm.wallMs % (24 * HOUR_MS) })
  if (isProtected) swarm.protect()
  swarm.create('db', isProtected ? {} : { settings: { snapshots: true, backup } })
  swarm.pass(2 * MINUTE_MS)
  swarm.answered.length = 0
  return swarm
}

function listBackups(swarm: ListingSwarm, ms: number): readonly VolumeOrder[] {
  swarm.pass(ms)
  return swarm.answered.filter(({ kind }) => kind === 'backup')
}

test.each(Object.entries(DEEDS))('one backup follows %s, and displaces none', (_deed, act) => {
  const swarm = newSwarm()

  act(swarm)

  expect(listBackups(swarm, MINUTE_MS)).toMatchObject([{ keep: undefined }])
  expect(listBackups(swarm, 20 * MINUTE_MS)).toHaveLength(1)
})

test.each(Object.entries(DEEDS))(
  'without production settings, a backup follows %s too',
  (_deed, act) => {
    const swarm = newSwarm(false)

    act(swarm)

    expect(listBackups(swarm, MINUTE_MS)).toHaveLength(1)
  },
)

test('the last backup waits until the tasks have ended, and is repeated if it fails', () => {
  const swarm = newSwarm()
  swarm.held.add('stop')
  swarm.remove('db')
  expect(listBackups(swarm, MINUTE_MS)).toEqual([])

  swarm.failing.set('backup', 'no answer')
  swarm.release()
  expect(listBackups(swarm, MINUTE_MS)).toHaveLength(1)
  swarm.failing.clear()

  expect(listBackups(swarm, 15 * MINUTE_MS)).toHaveLength(2)
})

test("the backup after a restore gives way to the user's next restore", () => {
  const swarm = newSwarm()
  swarm.held.add('backup')
  DEEDS['a restore'](swarm)
  swarm.pass(MINUTE_MS)
  expect(swarm.volume().operation?.kind).toBe('backup')

  expect(() => DEEDS['a restore'](swarm)).not.toThrow()
})

test('a restored swarm makes no such backup while it may be a drill', () => {
  const swarm = newSwarm()
  const backupSchedule = toRestoredSchedule(getBackupSchedule(swarm.view), true)
  const object = { ...getCluster(swarm.view), backupSchedule }
  swarm.write([{ kind: 'update', table: 'clusters', object }])

  swarm.remove('db')

  expect(listBackups(swarm, MINUTE_MS)).toEqual([])
})
