/** Tests that a database gets no backup that would only seem to protect it. */
import { expect, test } from 'vitest'
import { describeOutlook } from '../../../api/shape/volumes/volume-outlook.ts'
import { HOUR_MS, MINUTE_MS } from '../../../lib/clock.ts'
import { emptyBackupRun, emptyBackupRunResult } from '../../../proto/gen/backup-schedule.ts'
import { emptyBackupStatus, emptyStandby, type SwarmVolume } from '../../../proto/gen/volumes.ts'
import { backupTo, VolumeSwarm, volumeMount, volumeNode } from '../../../test/volume-swarm.ts'
import { getCluster } from '../../ca/ca.ts'
import { getBackupSchedule } from '../backup-schedule.ts'
import { judgeServices } from '../survival/survival.ts'

const DATABASE = [volumeMount('data', { target: '/var/lib/postgresql/data' })]
const DUMP = backupTo({ command: ['dump'], everyMs: HOUR_MS })

function open(btrfs: boolean, backup = DUMP, mounts = DATABASE): VolumeSwarm {
  const swarm = new VolumeSwarm({ nodes: [volumeNode('n1', { btrfs })] })
  swarm.create('db', { mounts, settings: { backup } })
  swarm.pass(2 * MINUTE_MS)
  return swarm
}

function note(swarm: VolumeSwarm, part: Partial<SwarmVolume['backups']>): void {
  const volume = swarm.volume()
  const backups = { ...emptyBackupStatus, ...volume.backups, ...part }
  swarm.write([{ kind: 'update', table: 'volumes', object: { ...volume, backups } }])
}

function readTable(swarm: VolumeSwarm): string | undefined {
  const sight = { wallMs: swarm.wallMs, isScoped: false, seesSwarmBackups: false }
  return judgeServices(swarm.view, [swarm.service('db')], sight).Services[0]?.Backups
}

function countBackups({ answered }: VolumeSwarm): number {
  return answered.filter(({ kind }) => kind === 'backup').length
}

test('a database with a command for its backups gets snapshots, and another volume does not', () => {
  const [database, other] = [open(true), open(true, DUMP, [volumeMount('data')])]

  expect([database.volume().hasSnapshots, countBackups(database)]).toEqual([true, 1])
  expect([other.volume().hasSnapshots, countBackups(other)]).toEqual([false, 1])
})

test('a database that can have no snapshots is not read while it runs', () => {
  const swarm = open(false)

  expect(countBackups(swarm)).toBe(0)
  expect(swarm.volume().backups?.error).toContain('holds the files of PostgreSQL')
  expect(() =>
    swarm.ask({ kind: 'backup', backup: { settings: DUMP, startAgain: false } }),
  ).toThrow('use --stop')
})

test('a schedule that has read live files before goes on, but does not count', () => {
  const swarm = open(false)
  const last = { succeededWallMs: swarm.wallMs, repository: '/backups', method: 'live' } as const
  note(swarm, { ...last, error: '', failedWallMs: 0 })
  expect(readTable(swarm)).toBe('may be corrupt')

  swarm.pass(HOUR_MS)

  expect(countBackups(swarm)).toBe(1)
})

test.each([{ method: 'live' }, { place: 'own-disk' }] as const)(
  'the status does not count the backups of a database with %j',
  (flaw) => {
    const swarm = open(true)
    const look = (part: Partial<SwarmVolume> = {}) =>
      describeOutlook(swarm.view, { ...swarm.volume(), ...part }, swarm.wallMs)
    const standbys = [{ ...emptyStandby, nodeId: 'n1', snapshot: 's' }]
    expect([look().Protection, look({ standbys }).Protection]).toEqual(['backup', 'both'])

    note(swarm, flaw)

    expect(look()).toMatchObject({ Protection: 'none', AtRisk: 'all data' })
    expect(look({ standbys }).Protection).toBe('standby')
  },
)

test.each([
  ['remote', 'remote', true],
  ['remote', 'own-disk', false],
  ['own-disk', 'remote', false],
] as const)(
  "with the swarm's backup at %s and its last one at %s, a database refuses its own disk: %s",
  (swarmPlace, place, refuses) => {
    const swarm = open(true)
    const succeeded = { ...emptyBackupRun, result: { ...emptyBackupRunResult, place: swarmPlace } }
    const backupSchedule = { ...getBackupSchedule(swarm.view), succeeded }
    const object = { ...getCluster(swarm.view), backupSchedule }
    swarm.write([{ kind: 'update', table: 'clusters', object }])
    note(swarm, { place })
    expect(readTable(swarm) === 'on its own disk').toBe(place === 'own-disk')

    swarm.ask({ kind: 'backup', backup: { settings: undefined, startAgain: false } })

    const order = swarm.answered.findLast(({ kind }) => kind === 'backup')
    expect(order?.backupPart?.refusesOwnDisk).toBe(refuses)
  },
)
