/** Tests what the production settings give to volumes and updates, and what users can override. */
import { expect, test } from 'vitest'
import { MIB } from '../../lib/amount.ts'
import { defined } from '../../lib/assert.ts'
import { HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import type { VolumeSupport } from '../../proto/gen/objects.ts'
import { emptyProductionUpdate } from '../../proto/gen/production.ts'
import { emptyBackupSettings, emptyVolumeSettings } from '../../proto/gen/specs.ts'
import { emptyPortConfig } from '../../proto/gen/types.ts'
import type { VolumeOrder, VolumeReport } from '../../proto/gen/volumes.ts'
import { DEFAULT_UPDATE } from '../../rules/default-update.ts'
import {
  backupTo,
  VolumeSwarm,
  volumeMount,
  volumeNode,
  type Wanted,
} from '../../test/volume-swarm.ts'
import { getCluster } from '../ca/ca.ts'
import { getBackupSchedule, toRestoredSchedule } from '../model/backup-schedule.ts'
import { listVolumeProblems } from '../model/volumes/problems.ts'
import { getAskedBytes } from '../model/volumes/size.ts'

const GIB = 1_024 * MIB
const FIT = { mirrors: true }

/** Its nodes make a file system of each size that they are asked for. */
class Swarm extends VolumeSwarm {
  usedBytes = MIB
  usedInodes = 0
  isSizeFixed = false
  #sizeBytes = 0

  constructor(...supports: readonly Partial<VolumeSupport>[]) {
    super({ nodes: supports.map((support, at) => volumeNode(`n${at + 1}`, support)) })
  }

  override finish(nodeId: string, order: VolumeOrder, said: Partial<VolumeReport> = {}): void {
    const { hasBlockFile, hasSnapshots } = this.volume(order.name)
    const { isSizeFixed } = this
    const isNewFile = order.kind === 'claim' || (order.kind === 'copy' && order.linkId === '')
    if (isNewFile || !isSizeFixed) this.#sizeBytes = order.sizeBytes || this.#sizeBytes
    const capacityBytes = hasBlockFile || hasSnapshots ? this.#sizeBytes : 0
    const inodes = { usedInodes: this.usedInodes, capacityInodes: capacityBytes / 8_192 }
    const usage = { usedBytes: this.usedBytes, capacityBytes, isSizeFixed, ...inodes }
    super.finish(nodeId, order, { ...usage, ...said })
  }

  /** Lets the home say that the volume is filling up. */
  fill(usedBytes: number): void {
    const { nodeId } = this.volume()
    const filling = new Map([['data', this.orders(nodeId).homes[0]?.growingBytes ?? 0]])
    this.usedBytes = usedBytes
    this.put(volumeNode(nodeId, { ...FIT, filling }))
    this.pass(3_000)
  }

  /** Grows the volume by a copy, and stops before the mirror has caught up. */
  growByCopy(): void {
    const { nodeId, epoch } = this.volume()
    this.held.add('copy')
    this.fill(900 * MIB)
    while (this.volume().epoch === epoch) {
      this.finish(nodeId, defined(this.orders(nodeId).orders[0], 'the home copies'))
      this.pass(100)
    }
    this.pass(MINUTE_MS)
  }

  turnOn(backupTo = '/b'): this {
    const productionUpdate = { ...emptyProductionUpdate, isOn: true, backupTo }
    this.send({ kind: 'productionUpdate', productionUpdate })
    return this
  }

  /** Describes the protection that the volume has after a minute. */
  protection(name = 'data'): string {
    this.pass(MINUTE_MS)
    const { settings, mirror, standbys, hasSnapshots, backups } = this.volume(name)
    const copy = mirror?.link?.isComplete ? 'mirror' : standbys[0]?.snapshot && 'standby'
    const place = settings?.backup && backups?.repository.split('/')[1]
    const backup = place && `backup to ${place}${settings?.backup?.stop ? ' with a stop' : ''}`
    return [copy || (hasSnapshots ? 'snapshots' : 'plain'), backup].filter(Boolean).join(', ')
  }
}

test.each<[string, readonly Partial<VolumeSupport>[], string]>([
  ['two fit hosts', [FIT, FIT], 'mirror, backup to b'],
  ['hosts without QEMU', [{}, {}], 'standby, backup to b'],
  ['one host', [FIT], 'snapshots, backup to b'],
  ['one host without btrfs', [{ btrfs: false }], 'plain, backup to b with a stop'],
  [
    'full disks',
    [0, 0].map(() => ({ ...FIT, roomBytes: GIB / 2 })),
    'plain, backup to b with a stop',
  ],
])('a new volume gets the best protection with %s', (_hosts, supports, expected) => {
  const swarm = new Swarm(...supports).turnOn()

  swarm.create('db')

  expect(swarm.protection()).toBe(expected)
  expect(swarm.running('db')).toHaveLength(1)
})

test('a volume gets a mirror when a second host joins, and its backups stop no task any more', () => {
  const swarm = new Swarm({ ...FIT, btrfs: false }).turnOn()
  swarm.create('db')
  expect(swarm.protection()).toBe('plain, backup to b with a stop')

  swarm.write([{ kind: 'create', table: 'nodes', object: volumeNode('n2', FIT) }])

  expect(swarm.protection()).toBe('mirror, backup to b')
})

test('the first task does not wait for a file system that its home cannot make', () => {
  const swarm = new Swarm(FIT, FIT).turnOn()
  swarm.held.add('claim')
  swarm.create('db')
  const { nodeId } = swarm.volume()

  swarm.finish(nodeId, defined(swarm.orders(nodeId).orders[0], 'it claims'), {
    state: 'failed',
    error: 'no room',
  })
  swarm.pass(5_000)

  expect(swarm.orders(nodeId).orders).toMatchObject([{ kind: 'claim', wantsBlockFile: false }])
})

test('existing volumes are protected, follow the destination, and stay so when production ends', () => {
  const swarm = new Swarm(FIT, FIT)
  swarm.usedBytes = 5 * GIB
  swarm.create('db')
  swarm.create('own', {
    mounts: ['own'],
    settings: { backup: backupTo({ everyMs: HOUR_MS }), snapshots: true },
  })
  const stages = [swarm.protection(), swarm.turnOn().protection(), swarm.turnOn('/c').protection()]

  swarm.send({ kind: 'productionUpdate', productionUpdate: emptyProductionUpdate })
  swarm.create('late', { mounts: ['late'] })

  expect(stages).toEqual(['plain', 'mirror, backup to b', 'mirror, backup to c'])
  expect(['data', 'own', 'late'].map((name) => swarm.protection(name))).toEqual([
    'mirror, backup to c',
    'mirror, backup to backups',
    'plain, backup to c with a stop',
  ])
  expect(getAskedBytes(swarm.volume())).toBe(15 * GIB)
})

test.each<[string, Wanted['settings'] & object, string]>([
  ['mirrors: 0', { off: ['mirrors'] }, 'snapshots, backup to b'],
  ['standbys: 1', { standbys: 1 }, 'standby, backup to b'],
  ['no copy and no backup', { off: ['mirrors', 'backup'] }, 'plain'],
  ['backup: false', { off: ['backup'] }, 'mirror'],
  ['no copy and no snapshots', { off: ['mirrors', 'snapshots'] }, 'plain, backup to b with a stop'],
  ['its own destination', { backup: backupTo({ everyMs: HOUR_MS }) }, 'mirror, backup to backups'],
  ['a stop', { backup: { ...emptyBackupSettings, stop: true } }, 'mirror, backup to b with a stop'],
])('a declaration with %s overrides production, also after it is left out', (_, settings, is) => {
  const swarm = new Swarm(FIT, FIT).turnOn()

  swarm.create('db', { settings })
  expect(swarm.protection()).toBe(is)
  swarm.update('db', {})

  expect(swarm.protection()).toBe(is)
})

test('a declaration can name only a size or an interval, unless production is off', () => {
  const settings = { sizeBytes: 7 * GIB, backup: { ...emptyBackupSettings, everyMs: HOUR_MS } }
  const swarm = new Swarm(FIT, FIT)
  expect(() => swarm.create('db', { settings })).toThrow('its backups have no repository')
  expect(() => swarm.create('db', { settings: { sizeBytes: GIB } })).toThrow('size needs snapshots')

  swarm.turnOn().create('db', { settings })
  swarm.usedBytes = 6 * GIB
  swarm.pass(10 * MINUTE_MS)

  expect([swarm.protection(), getAskedBytes(swarm.volume())]).toEqual([
    'mirror, backup to b',
    7 * GIB,
  ])
  expect(swarm.volume().settings?.backup).toMatchObject({ everyMs: HOUR_MS, keep: { daily: 7 } })
})

test('protection that a user ends does not come back', () => {
  const swarm = new Swarm(FIT, FIT).turnOn()
  swarm.create('db')
  swarm.pass(MINUTE_MS)

  swarm.set({})

  expect(swarm.turnOn('/c').protection()).not.toMatch(/mirror|backup/)
})

test.each(['mirrors', 'backup'])('a user can end %s that a volume does not have yet', (key) => {
  const swarm = new Swarm(FIT).turnOn('')
  swarm.create('db')

  swarm.set({ off: [key] })
  swarm.write([{ kind: 'create', table: 'nodes', object: volumeNode('n2', FIT) }])

  expect(swarm.turnOn().protection()).toBe(key === 'backup' ? 'mirror' : 'snapshots, backup to b')
})

test('a volume stores only what users have said, and the rest follows the swarm', () => {
  const swarm = new Swarm(FIT, FIT).turnOn()
  swarm.create('db', { settings: { sizeBytes: 2 * GIB } })
  const { settings } = swarm.volume()
  const everyMs = 6 * HOUR_MS

  swarm.set({ ...settings, backup: { ...emptyBackupSettings, ...settings?.backup, everyMs } })

  expect(swarm.turnOn('/c').protection()).toBe('mirror, backup to c')
  expect(swarm.volume().settings?.backup?.everyMs).toBe(everyMs)
  expect(swarm.volume().stated).toEqual({
    ...emptyVolumeSettings,
    sizeBytes: 2 * GIB,
    backup: { ...emptyBackupSettings, everyMs },
  })
})

test('standbys that a user ends do not become a mirror', () => {
  const swarm = new Swarm(FIT, FIT).turnOn('')
  swarm.create('db', { settings: { standbys: 1 } })

  swarm.update('db', { settings: { off: ['standbys'] } })

  expect(swarm.protection()).toBe('snapshots')
})

test('backups need only an address, which a declaration may rely on', () => {
  const swarm = new Swarm(FIT, FIT)
  swarm.create('db')
  const productionUpdate = { ...emptyProductionUpdate, onlyBackups: true, backupTo: '/b' }

  swarm.send({ kind: 'productionUpdate', productionUpdate })
  const backup = { ...emptyBackupSettings, everyMs: 6 * HOUR_MS }
  swarm.create('own', { mounts: ['own'], settings: { snapshots: true, backup } })

  expect([swarm.protection(), swarm.protection('own')]).toEqual([
    'plain, backup to b with a stop',
    'snapshots, backup to b',
  ])
  expect(getBackupSchedule(swarm.view).settings).toBeDefined()
})

test.each<[string, string, readonly Partial<VolumeSupport>[]]>([
  ['one host', 'plain', [FIT]],
  ['hosts without QEMU', 'standby', [{}, {}]],
  ['hosts without QEMU and btrfs', 'plain', [{ btrfs: false }, { btrfs: false }]],
  ['hosts without restic', 'mirror', [0, 0].map(() => ({ ...FIT, restic: false }))],
])('a new swarm with %s starts a task at once, and raises no alarm', (_hosts, is, supports) => {
  const swarm = new Swarm(...supports).turnOn('')

  swarm.create('db')
  const tasks = swarm.running('db')

  expect([tasks.length, swarm.protection()]).toEqual([1, is])
  swarm.pass(HOUR_MS)
  expect(swarm.running('db').map(({ id }) => id)).toEqual(tasks.map(({ id }) => id))
  expect(listVolumeProblems(swarm.view, swarm.volume(), swarm.wallMs)).toEqual([])
})

test('hosts without rsync start a task at once, and say what they lack', () => {
  const swarm = new Swarm({ ...FIT, rsync: false }, { ...FIT, rsync: false }).turnOn('')

  swarm.create('db')

  expect([swarm.running('db').length, swarm.protection()]).toEqual([1, 'plain'])
  expect(listVolumeProblems(swarm.view, swarm.volume(), swarm.wallMs)).toMatchObject([
    { severity: 'warning', advice: 'install rsync there' },
  ])
})

test('replicas share one protected volume, unless it is a cache', () => {
  const swarm = new Swarm(FIT, FIT).turnOn()

  swarm.create('web', { replicas: 2 })
  swarm.create('proxy', { replicas: 2, mounts: ['cache'], settings: { perNode: true } })

  expect([swarm.protection(), swarm.protection('cache')]).toEqual(['mirror, backup to b', 'plain'])
  expect(['web', 'proxy'].map((name) => new Set(swarm.where(name)).size)).toEqual([1, 2])
})

test('a volume grows as soon as its home reports it, and as far as both disks have room', () => {
  const swarm = new Swarm(FIT, FIT).turnOn()
  swarm.create('db')
  swarm.pass(MINUTE_MS)
  const { nodeId, mirror } = swarm.volume()
  const fill = (usedGib: number, mirrorRoomGib: number): number => {
    swarm.usedBytes = Math.round(usedGib * GIB)
    swarm.put(
      volumeNode(mirror?.nodeId ?? '', { ...FIT, roomBytes: Math.round(mirrorRoomGib * GIB) }),
    )
    const filling = new Map([['data', swarm.orders(nodeId).homes[0]?.growingBytes ?? 0]])
    swarm.put(volumeNode(nodeId, { ...FIT, filling }))
    swarm.pass(3_000)
    return (swarm.volume().usage?.capacityBytes ?? 0) / GIB
  }

  expect([fill(1.1, 100), fill(2.1, 2), fill(2.6, 0.1)]).toEqual([4, 5, 5])
  expect(listVolumeProblems(swarm.view, swarm.volume(), swarm.wallMs)).toMatchObject([
    { advice: expect.stringContaining('it cannot grow') },
  ])
})

test('a volume grows when its inodes run short, and one that cannot is reported', () => {
  const swarm = new Swarm(FIT, FIT).turnOn()
  swarm.create('db')
  swarm.pass(MINUTE_MS)
  const { nodeId } = swarm.volume()
  const fill = (usedInodes: number, roomGib: number): number => {
    swarm.usedInodes = usedInodes
    const filling = new Map([['data', swarm.orders(nodeId).homes[0]?.growingBytes ?? 0]])
    swarm.put(volumeNode(nodeId, { ...FIT, filling, roomBytes: roomGib * GIB }))
    swarm.pass(3_000)
    return (swarm.volume().usage?.capacityBytes ?? 0) / GIB
  }

  expect(swarm.orders(nodeId).homes).toMatchObject([{ watchesInodes: true }])
  expect([fill(32_000, 100), fill(33_000, 100), fill(262_144, 0)]).toEqual([1, 2, 2])
  expect(listVolumeProblems(swarm.view, swarm.volume(), swarm.wallMs)).toMatchObject([
    {
      message: 'volume data is 100% full: its files take 262144 of 262144 inodes',
      advice: expect.stringContaining('it cannot grow'),
    },
  ])
})

test('a backup that is under way gives way to a growth, and is repeated', () => {
  const swarm = new Swarm(FIT, FIT).turnOn()
  swarm.held.add('backup')
  swarm.create('db')
  swarm.pass(MINUTE_MS)
  const first = swarm.volume().operation

  swarm.fill(900 * MIB)

  const { usage, operation, backups } = swarm.volume()
  expect([first?.kind, operation?.kind]).toEqual(['backup', 'backup'])
  expect([usage?.capacityBytes, backups?.error]).toEqual([2 * GIB, ''])
  expect(operation?.id).not.toBe(first?.id)
})

test('a growth that fails does not keep backups from running', () => {
  const swarm = new Swarm(FIT, FIT).turnOn()
  swarm.held.add('backup')
  swarm.create('db')
  swarm.pass(MINUTE_MS)
  swarm.failing.set('measure', 'no space left')
  swarm.fill(900 * MIB)
  const { operation } = swarm.volume()

  swarm.pass(MINUTE_MS)

  expect(swarm.volume().operation).toMatchObject({ kind: 'backup', id: operation?.id })
})

test.each<[string, (swarm: Swarm, mirrorId: string) => void]>([
  ['has caught up', (swarm) => swarm.release()],
  ['is down', (swarm, mirrorId) => swarm.turn(mirrorId, 'down')],
  [
    'cannot catch up',
    (swarm) => {
      swarm.failing.set('copy', 'no space left')
      swarm.release()
    },
  ],
])('after a growth by a copy, no task writes until the mirror %s', (_case, happen) => {
  const swarm = new Swarm(FIT, FIT).turnOn()
  swarm.isSizeFixed = true
  swarm.create('db')
  swarm.pass(MINUTE_MS)

  swarm.growByCopy()
  const reasons = swarm.reasons('db')
  happen(swarm, swarm.volume().mirror?.nodeId ?? '')
  swarm.pass(MINUTE_MS)

  expect(reasons).toEqual(['volume data has grown, and its mirror catches up'])
  expect([swarm.running('db').length, swarm.volume().usage?.capacityBytes]).toEqual([1, 2 * GIB])
})

test('a growth by a copy does not begin if its room has gone since it was decided', () => {
  const swarm = new Swarm(FIT, FIT).turnOn()
  swarm.create('db')
  swarm.pass(MINUTE_MS)
  const { nodeId, epoch } = swarm.volume()
  swarm.held.add('measure')
  swarm.fill(900 * MIB)
  swarm.finish(nodeId, defined(swarm.orders(nodeId).orders[0], 'the home measures'))
  swarm.pass(1_000)
  expect(getAskedBytes(swarm.volume())).toBe(2 * GIB)

  swarm.isSizeFixed = true
  swarm.put(volumeNode(nodeId, { ...FIT, roomBytes: GIB }))
  swarm.release()
  swarm.pass(10 * MINUTE_MS)

  expect([swarm.volume().epoch, getAskedBytes(swarm.volume())]).toEqual([epoch, GIB])
})

test('the secrets of the backups cannot be removed, and a wrong destination changes nothing', () => {
  const swarm = new Swarm(FIT)
  expect(() => swarm.turnOn('s3:host/bucket')).toThrow('needs its keys')
  expect(() => swarm.turnOn('bucket')).toThrow('must be s3:HOST/BUCKET')
  expect(swarm.view.secrets.size).toBe(1)

  const made = [...swarm.turnOn().view.secrets.list()].filter(({ id }) => id !== 'pw')

  expect(new Set(made.map(({ spec }) => String(spec?.data))).size).toBe(2)
  for (const { id } of made)
    expect(() => swarm.send({ kind: 'secretRemove', secretRemove: { id } })).toThrow('is in use')
})

test("a restored swarm makes no backup by hand at the original's destination", () => {
  const swarm = new Swarm(FIT).turnOn()
  swarm.create('db')
  swarm.pass(MINUTE_MS)
  const cluster = getCluster(swarm.view)
  const backupSchedule = toRestoredSchedule(getBackupSchedule(swarm.view))
  swarm.write([{ kind: 'update', table: 'clusters', object: { ...cluster, backupSchedule } }])

  expect(() =>
    swarm.ask({ kind: 'backup', backup: { settings: undefined, startAgain: false } }),
  ).toThrow('--to')
  swarm.ask({ kind: 'backup', backup: { settings: backupTo(), startAgain: false } })
})

const HOST_PORT = { ...emptyPortConfig, targetPort: 80, publishMode: 'host' } as const

test.each<[string, Wanted, number]>([
  ['nothing of its own', {}, 2],
  ['an unset order', { spec: { update: { ...DEFAULT_UPDATE, order: 'unset' } } }, 2],
  ['a volume that it only reads', { mounts: [volumeMount('data', { readOnly: true })] }, 2],
  ['the order stop-first', { spec: { update: DEFAULT_UPDATE } }, 1],
  ['a volume', { mounts: ['data'] }, 1],
  ['a host port', { spec: { endpoint: { ports: [HOST_PORT] } } }, 1],
])('an update of a service with %s runs the right number of tasks at once', (_, wanted, count) => {
  const swarm = new Swarm(FIT, FIT).turnOn()
  swarm.create('web', { mounts: [], ...wanted })
  swarm.pass(MINUTE_MS)
  swarm.held.add('stop')

  swarm.update('web', { mounts: [], ...wanted, image: 'db:2' })
  swarm.pass(1_000)

  expect(swarm.running('web')).toHaveLength(count)
})

test('a size that is too small says that the volume keeps its own, and stops growing', () => {
  const swarm = new Swarm(FIT, FIT).turnOn()
  swarm.create('db')
  swarm.pass(MINUTE_MS)
  const set = { ...emptyVolumeSettings, ...swarm.volume().settings, sizeBytes: GIB / 2 }

  expect(swarm.ask({ kind: 'set', set }).warnings).toEqual([
    expect.stringMatching(/keeps its 1GiB.*no longer grows/),
  ])
  expect(() => swarm.set({ sizeBytes: GIB }, 'dta')).toThrow('know no volume dta')
})
