/** Tests that the backups of a volume count only if they can be restored. */
import { describe, expect, test } from 'vitest'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import { emptyBackupRun, emptyBackupSchedule } from '../../proto/gen/backup-schedule.ts'
import { type BackupFacts, emptyBackupFacts } from '../../proto/gen/backups.ts'
import type { BackupSettings } from '../../proto/gen/specs.ts'
import {
  emptyVolumeRestore,
  type VolumeJobKind,
  type VolumeOrder,
  type VolumeReport,
  type VolumeRestore,
} from '../../proto/gen/volumes.ts'
import { ListingSwarm } from '../../test/listing-swarm.ts'
import { backupTo, type VolumeSwarm, volumeMount, type Wanted } from '../../test/volume-swarm.ts'
import { getCluster } from '../ca/ca.ts'
import { getBackupSchedule, toRestoredSchedule } from '../model/backup-schedule.ts'
import { judgeServices } from '../model/survival/survival.ts'
import { listVolumeProblems } from '../model/volumes/problems.ts'
import { Draft } from '../store/draft.ts'

const KEEP = { last: 1, hourly: 0, daily: 0, weekly: 0, monthly: 0 }
const ELSEWHERE = { repository: '/other', passwordSecret: 'pw', credentialsSecret: '' }
const ADOPT_EMPTY = { kind: 'adopt', adopt: { nodeId: 'n2', empty: true, epoch: 0 } } as const
const BACK_UP = { kind: 'backup', backup: { settings: undefined, startAgain: false } } as const

/** Its database is backed up daily, next in 23 hours. */
class Swarm extends ListingSwarm {
  facts: Partial<BackupFacts> = {}
  isInconclusive = false

  constructor(part: Partial<BackupSettings> = {}, wanted: Wanted = {}) {
    super()
    const atMs = (this.wallMs + 23 * HOUR_MS) % DAY_MS
    const backup = backupTo({ everyMs: DAY_MS, atMs, keep: KEEP, ...part })
    const snapshots = !part.stop && !part.command
    this.create('db', { ...wanted, settings: { snapshots, backup, ...wanted.settings } })
  }

  override finish(nodeId: string, order: VolumeOrder, said: Partial<VolumeReport> = {}): void {
    const facts = order.access && { ...emptyBackupFacts, ...this.facts }
    super.finish(nodeId, order, { facts, isInconclusive: this.isInconclusive, ...said })
  }

  done(kind: VolumeJobKind): readonly VolumeOrder[] {
    return this.answered.filter((order) => order.kind === kind)
  }

  readTable(): readonly string[] {
    const sight = { wallMs: this.wallMs, isScoped: false, seesSwarmBackups: false }
    const { Services, Weaknesses } = judgeServices(this.view, [this.service('db')], sight)
    const ofBackups = Weaknesses.filter(({ Kind }) => Kind === 'backup')
    return [Services[0]?.Backups ?? '', ...ofBackups.map(({ Message }) => Message)]
  }

  problems(): string {
    return listVolumeProblems(this.view, this.volume(), this.wallMs)
      .map(({ severity, message, advice }) => `${severity} ${message} | ${advice}`)
      .join('\n')
  }
}

function pauseBackups(swarm: VolumeSwarm): void {
  const backupSchedule = toRestoredSchedule(getBackupSchedule(swarm.view), true)
  const object = { ...getCluster(swarm.view), backupSchedule }
  swarm.write([{ kind: 'update', table: 'clusters', object }])
}

function restore(swarm: VolumeSwarm, part: Partial<VolumeRestore> = {}): unknown {
  const asked = { ...emptyVolumeRestore, sourceName: 'data', replace: true, ...part }
  return swarm.ask({ kind: 'restore', restore: asked }).warnings
}

test('the order says whether a user has asked for the backup', () => {
  const swarm = new Swarm()
  swarm.pass(10_000)

  swarm.ask(BACK_UP)

  expect(swarm.done('backup').map(({ isRequested }) => isRequested)).toEqual([false, true])
})

describe('the first backup', () => {
  test('is made at once, and again after a change of the destination', () => {
    const swarm = new Swarm()
    swarm.facts = { count: 3, oldestWallMs: 7 }
    swarm.pass(10_000)
    expect(swarm.volume().backups).toMatchObject({ repository: '/backups', ...swarm.facts })

    swarm.set({ snapshots: true, backup: backupTo({ everyMs: DAY_MS, destination: ELSEWHERE }) })
    swarm.pass(2_000)

    expect(swarm.volume().backups?.repository).toBe('/other')
  })

  test('stops no task that has only just started', () => {
    const swarm = new Swarm({ stop: true })
    swarm.pass(25_000)
    expect(swarm.done('backup')).toEqual([])
    swarm.pass(10_000)
    expect(swarm.done('backup')).toHaveLength(1)
  })

  test.each([false, true])('with stop=%s gives way to a move, and is made afterwards', (stop) => {
    const swarm = new Swarm({ stop }, { mounts: ['data', 'logs'] })
    swarm.held.add('backup')
    swarm.pass(MINUTE_MS)

    swarm.move('n2')
    swarm.release()
    swarm.pass(2 * MINUTE_MS)

    expect(swarm.done('backup')).toMatchObject([{ nodeId: 'n2' }, { nodeId: 'n2' }])
    expect([swarm.where('db'), swarm.problems()]).toEqual([['n2'], ''])
  })

  test("gives way to a user's backup, which gives way to nothing", () => {
    const swarm = new Swarm()
    swarm.held.add('backup')
    swarm.pass(MINUTE_MS)

    swarm.ask(BACK_UP)

    expect(() => swarm.ask(BACK_UP)).toThrow('is being backed up')
    swarm.release()
    expect(swarm.volume().outcomes).toMatchObject([{ cause: 'request', error: '' }])
  })
})

test('a silent destination stops no task, and the pauses grow until it is changed', () => {
  const swarm = new Swarm({ stop: true })
  const [tasks, startMs] = [swarm.running('db'), swarm.wallMs]
  swarm.failing.set('probe', 'cannot be reached')

  swarm.pass(3 * HOUR_MS)

  const starts = swarm.volume().outcomes.map((each) => (each.startedWallMs - startMs) / MINUTE_MS)
  expect([starts.map(Math.floor), swarm.running('db')]).toEqual([[0, 10, 30, 70, 150], tasks])
  swarm.failing.clear()
  swarm.set({ backup: backupTo({ everyMs: DAY_MS, stop: true, destination: ELSEWHERE }) })
  swarm.pass(2_000)
  expect([swarm.done('backup').length, swarm.problems()]).toEqual([1, ''])
})

test.each([
  [{ command: ['dump'], everyMs: MINUTE_MS }, 10, 'command'],
  [{ stop: true, timeoutMs: 90 * MINUTE_MS }, 90, 'destination'],
  [{ command: ['dump'], everyMs: 0, atMs: 0 }, 360, 'command'],
])(
  'a backup with %j that hangs is a problem, and fails after %i minutes',
  (part, minutes, cause) => {
    const swarm = new Swarm(part)
    swarm.held.add('backup')
    swarm.ask(BACK_UP)

    swarm.pass(minutes * MINUTE_MS - 5_000)
    expect(swarm.problems()).toMatch(/^problem .*'tsswarm volume cancel data'/)
    swarm.pass(10_000)

    expect(swarm.problems()).toMatch(new RegExp(`failed: it did not end within .*its ${cause}`))
    expect(swarm.where('db')).toEqual(['n1'])
  },
)

test.each([
  [{ isEmpty: true, count: 1 }, /^problem the last backup of volume data holds no data/],
  [{ place: 'own-disk' }, /^problem .* is on the disk of the node that made it, in \/backups/],
  [{ place: 'other-disk' }, /^warning .* is on another disk/],
] as const)('a backup with %j is reported until a better one is made', (facts, expected) => {
  const swarm = new Swarm()
  swarm.facts = facts
  swarm.pass(HOUR_MS)
  expect(swarm.problems()).toMatch(expected)
  expect(swarm.done('backup')).toHaveLength('isEmpty' in facts ? 4 : 1)

  swarm.facts = {}
  swarm.ask(BACK_UP)

  expect(swarm.problems()).toBe('')
})

test.each([
  ['/uploads', /^$/],
  ['/var/lib/redis', /^$/],
  ['/var/lib/mysql', /^problem .* holds no data, although it is the folder of MySQL/],
])('a volume at %s that has never had data', (target, later) => {
  const swarm = new Swarm({}, { mounts: [volumeMount('data', { target })] })
  swarm.facts = { isEmpty: true }

  swarm.pass(30 * MINUTE_MS)
  expect([swarm.problems(), swarm.readTable()]).toEqual(['', ['no data yet']])
  swarm.pass(2 * HOUR_MS)

  expect(swarm.problems()).toMatch(later)
})

test.each([
  [1, 'being set up'],
  [2, 'not of the swarm'],
])("the table says of the swarm's backup that runs after %i failures: %s", (failures, text) => {
  const swarm = new Swarm()
  swarm.pass(MINUTE_MS)
  const runs = { run: emptyBackupRun, failed: emptyBackupRun }
  const backupSchedule = {
    ...emptyBackupSchedule,
    ...runs,
    failures,
    settings: backupTo({ everyMs: DAY_MS }),
  }
  const draft = new Draft(swarm.view)
  draft.apply([
    { kind: 'update', table: 'clusters', object: { ...getCluster(swarm.view), backupSchedule } },
  ])
  const sight = { wallMs: swarm.wallMs, isScoped: false, seesSwarmBackups: true }

  expect(judgeServices(draft.view, [swarm.service('db')], sight).Services[0]?.Backups).toBe(text)
})

describe('a check', () => {
  test('that gets no answer finds no damage, and is a problem only if that repeats', () => {
    const swarm = new Swarm()
    swarm.isInconclusive = true
    swarm.failing.set('check', 'timed out')

    swarm.pass(MINUTE_MS)
    expect([swarm.problems(), swarm.readTable()]).toEqual(['', ['not checked']])
    swarm.pass(11 * MINUTE_MS)
    expect(swarm.problems()).toMatch(/^problem .* cannot be checked: timed out/)
    expect(swarm.readTable()).toEqual(['not checked', expect.stringContaining('cannot be checked')])

    swarm.failing.clear()
    swarm.pass(HOUR_MS)
    expect([swarm.problems(), swarm.readTable()]).toEqual([
      '',
      [expect.stringMatching(/ back, daily$/)],
    ])
  })

  test('that gets no answer does not hide the damage that an earlier one has found', () => {
    const swarm = new Swarm()
    swarm.failing.set('check', 'lost data')
    swarm.pass(MINUTE_MS)

    swarm.isInconclusive = true
    swarm.failing.set('check', 'timed out')
    swarm.pass(HOUR_MS)

    expect(swarm.readTable()).toEqual(['damaged', expect.stringContaining('lost data')])
  })

  test.each([
    [undefined, 1],
    [HOUR_MS, 3],
    [0, 0],
  ])('every %s ms runs %i times in three hours', (checkEveryMs, count) => {
    const swarm = new Swarm({ checkEveryMs })

    swarm.pass(3 * HOUR_MS)

    expect(swarm.done('check')).toHaveLength(count)
    expect(Boolean(swarm.volume().backups?.checkedWallMs)).toBe(count > 0)
  })

  test('that fails is a problem and holds the retention, until one succeeds', () => {
    const swarm = new Swarm()
    swarm.failing.set('check', 'lost data')
    swarm.pass(MINUTE_MS)
    swarm.failing.clear()

    swarm.ask(BACK_UP)
    expect(swarm.problems()).toMatch(/^problem .* failed their check: lost data/)
    swarm.pass(MINUTE_MS)
    swarm.ask(BACK_UP)

    expect(swarm.problems()).toBe('')
    expect(swarm.done('backup').map(({ keep }) => keep)).toEqual([KEEP, undefined, KEEP])
  })

  test('delays no move', () => {
    const swarm = new Swarm()
    swarm.held.add('check')
    swarm.pass(MINUTE_MS)

    swarm.move('n2')

    expect([swarm.where('db'), swarm.orders('n1').orders]).toEqual([['n2'], []])
    expect(swarm.orders('n2').orders).toMatchObject([{ kind: 'check' }])
  })
})

test.each<[string, (swarm: Swarm) => unknown, boolean, boolean]>([
  ['a move', (swarm) => swarm.move('n2'), false, false],
  ['a restore', (swarm) => restore(swarm), true, true],
  ['a restore in a drill', (swarm) => [pauseBackups(swarm), restore(swarm)], true, false],
  ['an empty volume', (swarm) => swarm.ask(ADOPT_EMPTY), true, false],
  [
    'a standby that is older than the backup',
    (swarm) => swarm.ask({ kind: 'promote', promote: { nodeId: '', force: true } }),
    true,
    true,
  ],
])('the backups after %s name their series', (_name, change, isNew, isContinued) => {
  const swarm = new Swarm({}, { settings: { standbys: 1, intervalMs: HOUR_MS } })
  swarm.pass(MINUTE_MS)

  change(swarm)
  swarm.ask(BACK_UP)

  const { id: volumeId, epoch } = swarm.volume()
  expect(swarm.done('backup').map(({ owner }) => owner)).toMatchObject([
    { volumeId, series: 0 },
    { volumeId, series: isNew ? epoch : 0, isContinued },
  ])
})

test('a repository that had to be created again is a problem, and needs a new check', () => {
  const swarm = new Swarm()
  swarm.facts = { isFirst: true }
  swarm.pass(HOUR_MS)
  expect(swarm.problems()).toBe('')

  swarm.ask(BACK_UP)

  expect(swarm.problems()).toContain('the earlier backups of volume data were missing')
  expect(swarm.volume().backups?.checkedWallMs).toBe(0)
})

describe('a restore', () => {
  test('that fails brings the check of the backups forward', () => {
    const swarm = new Swarm()
    swarm.pass(HOUR_MS)
    swarm.failing.set('restore', 'no repository').set('check', 'no repository')

    restore(swarm)
    swarm.pass(MINUTE_MS)

    expect(swarm.problems()).toContain('failed their check')
  })

  test("passes the user's consent on, says what it took, and warns of the other volumes", () => {
    const swarm = new Swarm({ command: ['dump'] }, { mounts: ['data', 'logs'] })
    swarm.facts = { method: 'live', wallMs: 7 }

    expect(restore(swarm)).toEqual([expect.stringContaining('its tasks also use logs')])
    restore(swarm, { allowInconsistent: true, destination: ELSEWHERE })

    expect(swarm.done('restore').map(({ terms }) => terms)).toMatchObject([
      { allowsLive: false, allowsForeign: false, assumesLive: true },
      { allowsLive: true, allowsForeign: true, owner: { volumeId: swarm.volume().id } },
    ])
    expect(swarm.volume().outcomes.at(-1)?.facts).toMatchObject(swarm.facts)
  })

  test('up to a time excludes an id', () => {
    const swarm = new Swarm()

    expect(() => restore(swarm, { untilWallMs: 7, snapshot: 'abcd' })).toThrow('not both')
    restore(swarm, { untilWallMs: 7 })

    expect(swarm.done('restore')).toMatchObject([{ terms: { untilWallMs: 7 } }])
  })

  test('that the managers repeat has no consent, and gives way to an empty volume', () => {
    const swarm = new Swarm()
    swarm.turn('n1', 'down')
    swarm.failing.set('restore', 'no backup')
    const object = { ...swarm.volume(), isRestoreDue: true }
    swarm.write([{ kind: 'update', table: 'volumes', object }])
    swarm.pass(0)
    expect(swarm.volume().hindrance).toContain("'tsswarm volume adopt data NODE --empty'")
    swarm.held.add('restore')
    swarm.pass(MINUTE_MS)
    expect(swarm.volume().operation?.terms).toMatchObject({ isAutomatic: true, allowsLive: false })

    swarm.ask(ADOPT_EMPTY)

    expect([swarm.where('db'), swarm.volume().isRestoreDue]).toEqual([['n2'], false])
  })
})
