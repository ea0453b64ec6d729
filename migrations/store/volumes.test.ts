/** Tests that an upgrade leaves volumes and their tasks as they are, and what a user gets afterwards. */
import { describe, expect, test } from 'vitest'
import { MIB } from '../../lib/amount.ts'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import { getCluster } from '../../manager/ca/ca.ts'
import { getMethod } from '../../manager/model/checkpoints/sets.ts'
import { findNightlyBackup, getProduction } from '../../manager/model/production.ts'
import { listVolumeProblems } from '../../manager/model/volumes/problems.ts'
import { getAskedBytes } from '../../manager/model/volumes/size.ts'
import type { Change } from '../../manager/store/change.ts'
import { Draft } from '../../manager/store/draft.ts'
import { emptyProductionUpdate, type ProductionUpdate } from '../../proto/gen/production.ts'
import {
  emptyBackupRetention,
  emptyBackupSettings,
  emptyVolumeSettings,
  type VolumeSettings,
} from '../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { CheckpointSwarm, SUPPORT } from '../../test/checkpoint-swarm.ts'
import { backupTo, holding, volumeMount, volumeNode } from '../../test/volume-swarm.ts'
import { migrateCluster, migrateVolumes } from './volumes.ts'

const FORMLESS = { mirrors: 0, standbys: 0, snapshots: false }

class Swarm extends CheckpointSwarm {
  /**
   * Turns the swarm into one of cluster version 7. `own` has the defaults that the production
   * settings had given in place of what users have changed.
   */
  toReleased(statedVersion = 0, own: Partial<VolumeSettings> = {}, chosen: string[] = []): this {
    const cluster = getCluster(this.view)
    const production = cluster.production && { ...cluster.production, statedVersion }
    const volumes = [...this.view.volumes.list()].map((volume): Change => {
      const given = { ...emptyVolumeSettings, ...volume.settings, ...own }
      const former = volume.production && { ...volume.production, given, chosen }
      const object = { ...volume, stated: undefined, production: former }
      return { kind: 'update', table: 'volumes', object }
    })
    const object = { ...cluster, production, clusterVersion: 7 }
    this.write([...volumes, { kind: 'update', table: 'clusters', object }])
    return this
  }

  /** `before` are changes that no control loop may see until the migration has run. */
  upgrade(before: readonly Change[] = []): this {
    this.pass(MINUTE_MS)
    const draft = new Draft(this.view)
    draft.apply(before)
    const volumes = migrateVolumes(draft.view, this.random)
    const object = { ...migrateCluster(draft.view, getCluster(draft.view)), clusterVersion: 8 }
    const others = before.filter(({ table }) => table !== 'clusters')
    this.write([...others, ...volumes, { kind: 'update', table: 'clusters', object }])
    return this
  }

  setProduction(update: Partial<ProductionUpdate>): this {
    this.send({
      kind: 'productionUpdate',
      productionUpdate: { ...emptyProductionUpdate, ...update },
    })
    return this
  }

  /** Describes the volume's protection after some minutes. */
  protection(name = 'data'): string {
    this.pass(10 * MINUTE_MS)
    const volume = this.volume(name)
    const { everyMs = 0, stop } = volume.settings?.backup ?? {}
    return [
      volume.hasBlockFile ? 'mirror' : volume.hasSnapshots ? 'btrfs' : 'plain',
      getMethod(this.view, volume) === 'checkpoint' && 'checkpoints',
      everyMs > 0 && `backups every ${everyMs / HOUR_MS}h${stop ? ' with a stop' : ''}`,
    ]
      .filter(Boolean)
      .join(', ')
  }

  runningIds(): readonly string[] {
    return [...this.view.services.list()].flatMap(({ spec }) =>
      this.running(spec?.annotations?.name ?? '').map(({ id }) => id),
    )
  }
}

function withDatabase(swarm = new Swarm(), settings?: Partial<VolumeSettings>): Swarm {
  swarm.create('db', settings && { settings })
  swarm.pass(10 * MINUTE_MS)
  return swarm
}

describe('a swarm that never had production settings', () => {
  test.each<[string, Partial<VolumeSettings> | undefined]>([
    ['plain', undefined],
    ['mirror', { mirrors: 1 }],
    ['btrfs', { standbys: 1 }],
    ['btrfs, backups every 24h', { snapshots: true, backup: backupTo({ everyMs: DAY_MS }) }],
  ])('keeps a volume as it is: %s', (protection, settings) => {
    const swarm = withDatabase(new Swarm(), settings).toReleased()
    const read = (): unknown => [
      swarm.runningIds(),
      { ...emptyVolumeSettings, ...swarm.volume().settings, checkpoints: undefined },
      getAskedBytes(swarm.volume()),
    ]
    const before = read()

    swarm.upgrade()

    expect([swarm.protection(), read()]).toEqual([protection, before])
  })

  test('protects its new volumes, and the others when a user asks for it', () => {
    const swarm = withDatabase()
    swarm.create('cache', { mounts: ['cache'], settings: { off: ['mirrors'] } })
    swarm
      .toReleased()
      .upgrade()
      .create('new', { mounts: ['new'] })
    const read = (): readonly string[] =>
      ['data', 'cache', 'new'].map((each) => swarm.protection(each))
    expect(read()).toEqual(['plain', 'plain', 'mirror, checkpoints'])

    swarm.setProduction({ isOn: true })

    expect(read()).toEqual(['mirror, checkpoints', 'plain', 'mirror, checkpoints'])
  })

  test('protects one volume, which then grows', () => {
    const swarm = withDatabase().toReleased().upgrade()

    swarm.set({ ...swarm.volume().settings, mirrors: 1, checkpoints: true })

    expect([swarm.protection(), getAskedBytes(swarm.volume())]).toEqual([
      'mirror, checkpoints',
      1_024 * MIB,
    ])
  })

  test('backs its volumes up without converting them', () => {
    const swarm = withDatabase().toReleased().upgrade()

    swarm.setProduction({ onlyBackups: true, backupTo: '/b' })

    expect(swarm.protection()).toBe('plain, backups every 24h with a stop')
  })

  test.each([1, 3])('converts no volume of replicas that run on %i nodes', (count) => {
    const swarm = new Swarm().toReleased()
    swarm.create('web', { replicas: 3, ...(count === 1 && { on: 'n1' }) })
    const before = swarm.runningIds()
    expect([swarm.view.volumes.size, new Set(swarm.where('web')).size]).toEqual([0, count])

    swarm.upgrade()

    expect([swarm.protection(), swarm.runningIds()]).toEqual(['plain', before])
    expect(swarm.volume().nodeId).toBe(count === 1 ? 'n1' : '')
    expect(listVolumeProblems(swarm.view, swarm.volume(), swarm.wallMs)).toEqual([])
  })
})

describe('a swarm with production settings', () => {
  test('keeps its defaults, which follow a new address', () => {
    const swarm = withDatabase(new Swarm().protect()).toReleased(7)
    const before = [swarm.runningIds(), swarm.volume().settings]

    expect(swarm.upgrade().protection()).toBe('mirror, checkpoints, backups every 1h')
    expect([swarm.runningIds(), swarm.volume().settings]).toEqual(before)
    expect(swarm.volume().stated).toBeUndefined()
    expect(swarm.protect('/c').volume().settings?.backup?.destination?.repository).toMatch(/^\/c/)
  })

  test.each<[string, Partial<VolumeSettings>, string[]]>([
    ['no mirror', { mirrors: 0, snapshots: true }, ['mirrors']],
    ['no backups', { backup: undefined }, ['backup']],
    ['a repository', { backup: backupTo({ everyMs: 6 * HOUR_MS, stop: true }) }, []],
  ])('keeps the choice of %s', (_choice, part, chosen) => {
    const swarm = withDatabase(new Swarm().protect())
    const { backup } = swarm.volume().settings ?? emptyVolumeSettings
    swarm.set({ ...swarm.volume().settings, ...part })
    const before = [swarm.protection(), swarm.volume().settings?.backup?.keep]

    swarm.toReleased(7, { backup }, chosen).upgrade().protect()

    expect([swarm.protection(), swarm.volume().settings?.backup?.keep]).toEqual(before)
    expect(swarm.volume().settings).toMatchObject(part)
  })

  test('keeps a retention that a user has set in its own repository', () => {
    const swarm = withDatabase(new Swarm().protect())
    const { settings } = swarm.volume()
    const keep = { ...emptyBackupRetention, hourly: 500 }
    swarm.set({ ...settings, backup: { ...emptyBackupSettings, ...settings?.backup, keep } })

    swarm.toReleased(7, { backup: settings?.backup }).upgrade().pass(MINUTE_MS)

    expect(swarm.volume().settings?.backup?.keep).toEqual(keep)
  })

  test('of version 5 gets checkpoints and hourly backups only when they are stated again', () => {
    const swarm = withDatabase(new Swarm().protect()).toReleased(0)
    const backup = findNightlyBackup(getProduction(swarm.view), 'volumes')
    const settings = { ...emptyVolumeSettings, mirrors: 1, backup }
    const object: SwarmVolume = { ...swarm.volume(), settings }
    swarm.write([{ kind: 'update', table: 'volumes', object }])

    expect(swarm.toReleased(0).upgrade().protection()).toBe('mirror, backups every 24h')
    expect(swarm.protect().protection()).toBe('mirror, checkpoints, backups every 1h')
  })

  test('that are off leaves them off, and adds no backups to a volume', () => {
    const swarm = withDatabase(new Swarm().protect().setProduction({}).toReleased())

    swarm.upgrade().create('new', { mounts: ['new'] })

    const stop = 'plain, backups every 24h with a stop'
    expect([swarm.protection(), swarm.protection('new')]).toEqual(['plain', stop])
    expect(swarm.setProduction({ onlyBackups: true, backupTo: '/b' }).protection()).toBe(stop)
  })

  test('forgets an address whose passwords were removed', () => {
    const swarm = new Swarm().protect().setProduction({}).toReleased()
    const [lost] = [...swarm.view.secrets.list()].filter(({ id }) => id !== 'pw')
    swarm.write([{ kind: 'remove', table: 'secrets', id: lost?.id ?? '' }])

    expect(getProduction(swarm.upgrade().view)).toMatchObject({ isOn: false, id: '', backupTo: '' })
  })
})

describe('until the migration has run', () => {
  test('a volume gets nothing, a new one is protected, and requests are kept', () => {
    const swarm = new Swarm({ ...SUPPORT, mirrors: false, btrfs: false }).protect()
    withDatabase(swarm).toReleased(7)
    const before = swarm.volume().settings
    for (const id of ['n1', 'n2', 'n3']) swarm.put(volumeNode(id, SUPPORT))
    swarm.create('new', { mounts: ['new'] })
    swarm.set({ mirrors: 1, keepOldMs: 5 }, 'later')

    expect(swarm.protection('new')).toBe('mirror, checkpoints, backups every 1h')
    expect(swarm.volume().settings).toEqual(before)
    expect(() => swarm.protect()).toThrow('during an upgrade')
    const tasks = swarm.running('new')
    expect(swarm.upgrade().protection('new')).toBe('mirror, checkpoints, backups every 1h')
    expect(swarm.running('new')).toEqual(tasks)
    expect(swarm.volume('later').stated).toMatchObject({ mirrors: 1, keepOldMs: 5 })
  })

  test.each([
    ['without production settings', () => withDatabase().toReleased()],
    ['with them', () => withDatabase(new Swarm().protect()).toReleased(0)],
  ])('a second leader finds no volume left to convert %s', (_case, make) => {
    const swarm = make()
    const listChanges = (): readonly Change[] => migrateVolumes(swarm.view, swarm.random)
    expect(listChanges()).toHaveLength(1)

    swarm.write(listChanges())
    swarm.pass(MINUTE_MS)

    expect(listChanges()).toEqual([])
  })
})

describe('a swarm that did not wait for volumes', () => {
  /** Each task runs on a node of its own, and has data there. The volumes are not bound yet. */
  function newScattered(): Swarm {
    const swarm = new Swarm()
    const settings = { perNode: true }
    swarm.create('db', { settings, mounts: ['data', 'logs'] })
    swarm.create('reader', { settings, mounts: [volumeMount('data', { readOnly: true })] })
    swarm.create('pinned', { settings, on: 'n3' })
    for (const id of ['n1', 'n2', 'n3'])
      swarm.put(volumeNode(id, { ...SUPPORT, ...holding('data') }))
    expect(['db', 'reader', 'pinned'].flatMap((each) => swarm.where(each))).toEqual([
      'n1',
      'n2',
      'n3',
    ])
    return swarm
  }

  /** The swarm had neither the declarations nor any stored volume. */
  function upgrade(swarm: Swarm): Swarm {
    const cluster = getCluster(swarm.view)
    const spec = cluster.spec && { ...cluster.spec, waitsForVolumes: undefined }
    return swarm.upgrade([
      ...[...swarm.view.services.list()].map((service): Change => {
        const object = { ...service, spec: service.spec && { ...service.spec, volumes: [] } }
        return { kind: 'update', table: 'services', object }
      }),
      ...[...swarm.view.volumes.list()].map(
        ({ id }): Change => ({ kind: 'remove', table: 'volumes', id }),
      ),
      { kind: 'update', table: 'clusters', object: { ...cluster, spec, clusterVersion: 3 } },
    ])
  }

  test('restarts no task and converts no volume, also if it knew no volumes', () => {
    const swarm = newScattered()
    const before = swarm.runningIds()

    upgrade(swarm).pass(HOUR_MS)

    expect(swarm.runningIds()).toEqual(before)
    expect([swarm.protection(), swarm.volume().settings]).toMatchObject(['plain', FORMLESS])
    expect(swarm.answered.filter(({ kind }) => kind === 'copy')).toEqual([])
  })

  test('starts the successor of a stray task at the home, and waits if that is down', () => {
    const swarm = upgrade(newScattered())
    swarm.pass(MINUTE_MS)
    const { nodeId } = swarm.volume()

    for (const each of ['db', 'reader']) swarm.exit(each)
    swarm.pass(MINUTE_MS)
    expect([swarm.where('db'), swarm.where('reader')]).toEqual([[nodeId], [nodeId]])
    swarm.turn(nodeId, 'down')
    swarm.pass(HOUR_MS)

    expect(swarm.where('db')).toEqual([])
    expect(getCluster(swarm.view).spec?.waitsForVolumes).toBe(true)
  })
})
