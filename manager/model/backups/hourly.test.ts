/** Tests the hourly backups of the production settings, their turns, and their shared repository. */
import { describe, expect, test } from 'vitest'
import { assert, defined } from '../../../lib/assert.ts'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../../lib/clock.ts'
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { emptyBackupFacts, emptyBackupOwner } from '../../../proto/gen/backups.ts'
import type { VolumeSupport } from '../../../proto/gen/objects.ts'
import {
  type BackupSettings,
  emptyBackupRetention,
  emptyBackupSettings,
} from '../../../proto/gen/specs.ts'
import { emptyResources } from '../../../proto/gen/types.ts'
import {
  emptyVolumeRestore,
  type VolumeJobKind,
  type VolumeOrder,
  type VolumeReport,
} from '../../../proto/gen/volumes.ts'
import { chooseBackup, type MarkedBackup } from '../../../rules/data/backup-choice.ts'
import { ListingSwarm } from '../../../test/listing-swarm.ts'
import { VolumeSwarm, volumeNode, type Wanted } from '../../../test/volume-swarm.ts'
import { getFingerprint } from '../../backups/changes.ts'
import { BackupRunner } from '../../backups/runner.ts'
import { judgeServices } from '../survival/survival.ts'
import { getKnownWallMs } from '../volumes/backups.ts'
import { listVolumeProblems } from '../volumes/problems.ts'
import { listExpiredIds } from './prune.ts'

const BACK_UP = { kind: 'backup', backup: { settings: undefined, startAgain: false } } as const
const RESTORE = {
  kind: 'restore',
  restore: { ...emptyVolumeRestore, sourceName: 'data', replace: true },
} as const
const LAST_FIVE = { ...emptyBackupRetention, last: 5 }

class Swarm extends VolumeSwarm {
  /** Whether each backup gives up an old one, whose id is the volume's name. */
  expires = false

  constructor(count = 1, support: Partial<VolumeSupport> = {}) {
    const nodes = Array.from({ length: count }, (_, at) =>
      volumeNode(`n${at + 1}`, { listsCopies: true, ...support }),
    )
    super({ nodes })
    this.protect()
  }

  override finish(nodeId: string, order: VolumeOrder, said: Partial<VolumeReport> = {}): void {
    const expiredIds = this.expires && order.care === 'none' ? [order.name] : []
    const facts = order.access && { ...emptyBackupFacts, expiredIds }
    super.finish(nodeId, order, { facts, ...said })
  }

  /** Adds services of one stack, each with a volume of its name. `count` of them run on each node. */
  fill(count: number, stack = 'shop'): void {
    for (const { id } of [...this.view.nodes.list()])
      for (let at = 0; at < count; at++) {
        const name = `${stack}_${id}_${at}`
        const annotations = { name, labels: new Map([[STACK_LABEL, stack]]) }
        this.create(name, { on: id, mounts: [name], spec: { annotations } })
      }
  }

  backup(name = 'data'): BackupSettings {
    return defined(this.volume(name).settings?.backup, 'the volume has backups')
  }

  edit(part: Partial<BackupSettings>, name = 'data'): void {
    this.set({ ...this.volume(name).settings, backup: { ...this.backup(name), ...part } }, name)
  }

  until(holds: () => boolean): void {
    for (let minutes = 0; !holds(); minutes++) {
      assert(minutes < 300, 'it happens within five hours')
      this.pass(MINUTE_MS)
    }
  }

  done(kind: VolumeJobKind): readonly VolumeOrder[] {
    return this.answered.filter((order) => order.kind === kind)
  }

  /** Counts the jobs of this kind on each node. */
  count(kind: VolumeJobKind): readonly number[] {
    return [...this.view.nodes.list()].map(
      ({ id }) => this.orders(id).orders.filter((order) => order.kind === kind).length,
    )
  }

  /** Ends the job of this kind that began first. */
  finishOldest(kind: VolumeJobKind): void {
    const [oldest] = [...this.view.volumes.list()]
      .flatMap(({ jobs }) => jobs.filter((job) => job.kind === kind))
      .toSorted((one, other) => one.startedMs - other.startedMs)
    if (oldest === undefined) return
    const order = this.orders(oldest.nodeId).orders.find(({ jobId }) => jobId === oldest.id)
    this.finish(oldest.nodeId, defined(order, 'a job has an order'))
  }

  problems(): string {
    return [...this.view.volumes.list()]
      .flatMap((volume) => listVolumeProblems(this.view, volume, this.wallMs))
      .map(({ message }) => message)
      .join()
  }

  readTable(): string | undefined {
    const sight = { wallMs: this.wallMs, isScoped: false, seesSwarmBackups: false }
    return judgeServices(this.view, [this.service('db')], sight).Services[0]?.Backups
  }
}

function withDatabase(swarm = new Swarm(), wanted: Wanted = {}): Swarm {
  swarm.create('db', wanted)
  swarm.pass(5 * MINUTE_MS)
  return swarm
}

function add(one: number, other: number): number {
  return one + other
}

function declare(part: Partial<BackupSettings>): Wanted {
  return { settings: { backup: { ...emptyBackupSettings, ...part } } }
}

describe('the schedule', () => {
  test('is hourly, and its results are no change for the backup of the swarm', () => {
    const swarm = withDatabase()
    swarm.pass(HOUR_MS)
    const read = (): unknown => [getFingerprint(swarm.view), getKnownWallMs(swarm.volume())]
    const [before, count] = [read(), swarm.done('backup').length]

    swarm.pass(5 * HOUR_MS)

    expect(swarm.done('backup')).toHaveLength(count + 5)
    expect(swarm.done('backup').at(-1)?.keep).toEqual({
      last: 3,
      hourly: 48,
      daily: 7,
      weekly: 4,
      monthly: 6,
    })
    expect(read()).toEqual(before)
    expect(swarm.readTable()).toMatch(/, hourly$/)
  })

  test.each<[string, () => Swarm]>([
    ['a plain volume', () => withDatabase(new Swarm(1, { btrfs: false }))],
    ['a declared stop', () => withDatabase(new Swarm(), declare({ stop: true }))],
    ['a retention of the last five', () => withDatabase(new Swarm(), declare({ keep: LAST_FIVE }))],
  ])('stays nightly for %s', (_, make) => {
    const swarm = make()

    expect(swarm.backup()).toMatchObject({
      everyMs: DAY_MS,
      atMs: 3 * HOUR_MS,
      keep: { hourly: 0 },
    })
    expect(swarm.readTable()).toMatch(/, daily$/)
  })

  test('is nightly while the backups stop the tasks', () => {
    const swarm = withDatabase()

    swarm.edit({ stop: true })
    expect(swarm.backup().everyMs).toBe(DAY_MS)
    swarm.edit({ stop: false })

    expect(swarm.backup().everyMs).toBe(HOUR_MS)
  })

  test.each<Partial<BackupSettings>>([
    { everyMs: DAY_MS, atMs: 3 * HOUR_MS },
    { everyMs: 0, atMs: 0 },
    { keep: undefined },
    { keep: LAST_FIVE },
  ])('keeps the choice %j', (part) => {
    const swarm = withDatabase()

    swarm.edit(part)
    swarm.protect().pass(HOUR_MS)

    expect(swarm.backup()).toMatchObject(part)
  })

  test('is daily if a file names only a time of day', () => {
    const swarm = withDatabase()

    swarm.update('db', declare({ atMs: 2 * HOUR_MS }))

    expect(swarm.backup()).toMatchObject({ everyMs: DAY_MS, atMs: 2 * HOUR_MS })
  })

  test('gives each stack a minute of its own', () => {
    const swarm = new Swarm()
    for (const stack of ['a', 'b', 'c']) swarm.fill(2, stack)
    const list = (at: number): readonly number[] =>
      ['a', 'b', 'c'].map((stack) => swarm.backup(`${stack}_n1_${at}`).atMs)

    expect(list(0)).toEqual(list(1))
    expect(new Set(list(0)).size).toBe(3)
  })
})

describe('an hourly backup', () => {
  test('is a problem at its third failure in a row, and a requested one at once', () => {
    const [swarm, asked] = [withDatabase(), withDatabase()]
    for (const each of [swarm, asked]) each.failing.set('backup', 'no answer')
    const seen = [1, 2, 3].map((failures) => {
      while (swarm.volume().backups?.failures !== failures) swarm.pass(MINUTE_MS)
      return swarm.problems().includes('no answer')
    })
    asked.ask(BACK_UP)

    expect(seen).toEqual([false, false, true])
    expect(asked.problems()).toContain('no answer')
  })

  test("gives way to a user's restore, and does not push that out of the history", () => {
    const swarm = withDatabase()
    swarm.held.add('backup')
    while (swarm.volume().operation === undefined) swarm.pass(MINUTE_MS)

    swarm.ask(RESTORE)
    swarm.release()
    swarm.pass(12 * HOUR_MS)

    expect(swarm.volume().outcomes).toContainEqual(
      expect.objectContaining({ kind: 'restore', error: '' }),
    )
  })
})

test('a restored swarm takes the newest hourly backup, although it has never heard of it', () => {
  const swarm = new ListingSwarm().protect()
  swarm.create('db', { settings: { off: ['mirrors'] } })
  swarm.pass(5 * MINUTE_MS)
  const { owner = emptyBackupOwner } = swarm.answered.find(({ kind }) => kind === 'backup') ?? {}
  const backups = [0, 1, 2].map(
    (at): MarkedBackup => ({
      id: `hour${at}`,
      wallMs: swarm.wallMs + at * HOUR_MS,
      owner,
      method: 'snapshot',
      isEmpty: false,
    }),
  )

  swarm.restore([], [], 3 * HOUR_MS)
  swarm.pass(HOUR_MS)

  const order = defined(
    swarm.answered.find(({ kind }) => kind === 'restore'),
    'it is restored',
  )
  expect(chooseBackup(backups, { ...order, repository: '/b' })).toMatchObject({ id: 'hour2' })
})

describe('turns', () => {
  test('a node runs two scheduled backups, beside an owed one, and a requested one waits', () => {
    const swarm = new Swarm()
    swarm.fill(6)
    withDatabase(swarm).held.add('backup')
    while ((swarm.count('backup')[0] ?? 0) < 2) swarm.pass(MINUTE_MS)
    swarm.pass(MINUTE_MS)
    const [one, other] = [...swarm.view.volumes.list()].filter(
      ({ name, operation }) => name !== 'data' && !operation,
    )
    expect(swarm.count('backup')).toEqual([2])

    swarm.remove(one?.name ?? '')
    swarm.pass(MINUTE_MS)
    swarm.ask(BACK_UP, other?.name)

    expect(swarm.count('backup')).toEqual([3])
    expect(swarm.volume(other?.name).hindrance).toBe('it waits for its turn')
  })

  test('a repository takes four of 30 backups at once, and all get their turn', () => {
    const swarm = new Swarm(3)
    swarm.fill(10)
    swarm.pass(5 * MINUTE_MS)
    swarm.held.add('backup')
    while (!swarm.count('backup').some(Boolean)) swarm.pass(MINUTE_MS)
    expect(swarm.count('backup').reduce(add)).toBe(4)
    const before = swarm.done('backup').length

    swarm.release()
    swarm.pass(MINUTE_MS)

    expect(swarm.done('backup')).toHaveLength(before + 30)
  })

  test('a node runs one check at a time', () => {
    const swarm = new Swarm()
    swarm.held.add('check')
    swarm.fill(3)

    swarm.pass(2 * MINUTE_MS)

    expect(swarm.count('check')).toEqual([1])
  })

  test("a check takes one of its node's two turns", () => {
    const swarm = new Swarm()
    swarm.held.add('check')
    swarm.fill(4)
    swarm.pass(2 * MINUTE_MS)
    swarm.held.add('backup')

    swarm.until(() => swarm.count('backup')[0] !== 0)
    swarm.pass(MINUTE_MS)

    expect(swarm.count('backup').concat(swarm.count('check')).reduce(add)).toBe(2)
  })

  test("so does the swarm's own backup", () => {
    const swarm = new Swarm()
    swarm.fill(3)
    swarm.pass(5 * MINUTE_MS)
    swarm.held.add('backup')
    const begin = { nodeId: 'n1', runnerId: 'r', followsChange: false }
    swarm.send({
      kind: 'backupScheduleChange',
      backupScheduleChange: { body: { kind: 'begin', begin } },
    })

    swarm.until(() => swarm.count('backup')[0] !== 0)
    swarm.pass(MINUTE_MS)

    expect(swarm.count('backup')).toEqual([1])
  })

  test("the swarm's backup waits for the next turn of its node, for a minute at most", () => {
    const swarm = new Swarm()
    swarm.fill(3)
    swarm.pass(5 * MINUTE_MS)
    swarm.held.add('backup')
    swarm.until(() => swarm.count('backup')[0] === 2)
    const begin = { nodeId: 'n1', runnerId: 'r', followsChange: false }
    swarm.send({
      kind: 'backupScheduleChange',
      backupScheduleChange: { body: { kind: 'begin', begin } },
    })
    const starts = (afterMs: number): boolean =>
      new BackupRunner('n1', 'r').tick(swarm.view, true, swarm.wallMs + afterMs)?.kind === 'start'
    const whileBusy = [starts(0), starts(MINUTE_MS)]

    swarm.finishOldest('backup')
    swarm.pass(10_000)

    expect([whileBusy, starts(0), swarm.count('backup')]).toEqual([[false, true], true, [1]])
  })

  test('a node with 1 GB runs one backup, and a second one only beside a long one', () => {
    const swarm = new Swarm()
    const node = defined(swarm.view.nodes.get('n1'), 'there is a node')
    const resources = { ...emptyResources, memoryBytes: 2 ** 30 }
    swarm.put({ ...node, description: node.description && { ...node.description, resources } })
    swarm.fill(4)
    swarm.pass(5 * MINUTE_MS)
    swarm.held.add('backup')
    swarm.until(() => swarm.count('backup')[0] !== 0)

    const counts = [5, 6].map((minutes) => {
      swarm.pass(minutes * MINUTE_MS)
      return swarm.count('backup')[0]
    })

    expect(counts).toEqual([1, 2])
  })
})

describe('a shared repository', () => {
  /** Returns a swarm whose volumes have had their first backups and checks, and nothing to prune. */
  function newShared(nodes: number, count: number): Swarm {
    const swarm = new Swarm(nodes)
    swarm.fill(count)
    swarm.pass(10 * MINUTE_MS)
    swarm.expires = true
    return swarm
  }

  test('is pruned once a day for all volumes, and its structure is checked once a week', () => {
    const swarm = newShared(1, 3)

    swarm.pass(30 * HOUR_MS)

    expect(swarm.done('prune')).toHaveLength(2)
    expect(swarm.done('prune')[1]?.expiredIds.toSorted()).toEqual(
      [0, 1, 2].map((at) => `shop_n1_${at}`),
    )
    expect(swarm.done('backup').at(-1)?.care).toBe('none')
    expect(swarm.done('check').map(({ care }) => care)).toEqual(['for-all', 'none', 'none'])
  })

  test.each([
    { minutes: 2, withinMs: 10 * MINUTE_MS },
    { minutes: 15, withinMs: DAY_MS },
  ])(
    'is pruned alone, although a backup always runs, and one ends every $minutes minutes',
    (each) => {
      const swarm = newShared(2, 1)
      swarm.held.add('backup').add('prune')
      for (const name of ['shop_n1_0', 'shop_n2_0']) swarm.edit({ everyMs: MINUTE_MS }, name)
      const count = (kind: VolumeJobKind): number => swarm.count(kind).reduce(add)
      const endMs = swarm.wallMs + each.withinMs

      while (count('prune') === 0 && swarm.wallMs < endMs) {
        swarm.pass(each.minutes * MINUTE_MS)
        swarm.finishOldest('backup')
        swarm.pass(2_000)
      }
      swarm.pass(10 * MINUTE_MS)
      const during = [count('prune'), count('backup')]
      swarm.finishOldest('prune')
      swarm.pass(MINUTE_MS)

      expect([during, [count('prune'), count('backup')]]).toEqual([
        [1, 0],
        [0, 2],
      ])
    },
  )

  test.each<[string, (swarm: Swarm, nodeId: string) => void]>([
    [
      'its node is lost',
      (swarm, nodeId) => {
        swarm.turn(nodeId, 'down')
        swarm.held.clear()
        swarm.pass(HOUR_MS)
      },
    ],
    ['it hangs', (swarm) => swarm.pass(3 * HOUR_MS + 20 * MINUTE_MS)],
  ])('takes backups again after a prune if %s', (_, happen) => {
    const swarm = newShared(2, 1)
    swarm.held.add('prune')
    swarm.until(() => swarm.count('prune').includes(1))
    const before = swarm.done('backup').length

    happen(swarm, `n${swarm.count('prune').indexOf(1) + 1}`)
    swarm.pass(MINUTE_MS)

    expect(swarm.done('backup').length).toBeGreaterThan(before)
  })

  test('keeps the expired backups of a volume whose check has failed since', () => {
    const swarm = newShared(1, 2)
    swarm.pass(2 * HOUR_MS)
    const [one, other] = [swarm.volume('shop_n1_0'), swarm.volume('shop_n1_1')]
    const backups = other.backups && { ...other.backups, checkError: 'lost data' }
    const before = listExpiredIds(swarm.view, one)

    swarm.write([{ kind: 'update', table: 'volumes', object: { ...other, backups } }])

    expect([before.length, listExpiredIds(swarm.view, one)]).toEqual([2, ['shop_n1_0']])
  })

  test('has one problem from the third failed prune on, until one succeeds', () => {
    const swarm = newShared(1, 3)
    swarm.failing.set('prune', 'no right to delete')
    const seen = [2, 3, 5].map((failures) => {
      swarm.until(() => swarm.done('prune').length >= failures)
      return swarm.problems().split('no right to delete').length - 1
    })

    swarm.failing.clear()
    swarm.pass(DAY_MS)

    expect(seen).toEqual([0, 1, 1])
    expect(swarm.problems()).not.toContain('no right to delete')
  })
})
