/** Tests that only one task writes to a database's volume, and that no order of events blocks it. */
import { expect, test } from 'vitest'
import { newSeededRandom } from '../../lib/random.ts'
import { emptyVolumeRestore } from '../../proto/gen/volumes.ts'
import { cluster } from '../../test/build.ts'
import { ListingSwarm } from '../../test/listing-swarm.ts'
import {
  backupTo,
  VolumeSwarm,
  volumeMount,
  volumeNode,
  type Wanted,
} from '../../test/volume-swarm.ts'
import { OLDEST_VERSION } from '../model/cluster-version.ts'
import { findSharedWriters } from '../model/volumes/shared-writers.ts'

const target = '/var/lib/postgresql/data'
const DB: Wanted = { mounts: [volumeMount('data', { target })] }
const WAITS = expect.stringContaining(
  'volume data holds the files of PostgreSQL, and db.1 is its one writer',
)
const START_FIRST = { update: { order: 'start-first', parallelism: 1 } } as const

function reportDatabase(swarm: VolumeSwarm, nodeId = swarm.volume().nodeId): void {
  swarm.put(
    volumeNode(nodeId, {
      volumes: [
        {
          name: 'data',
          hasOptions: false,
          hasPlugin: false,
          hasUnclaimedFiles: false,
          database: 'PostgreSQL',
        },
      ],
    }),
  )
}

function count(swarm: VolumeSwarm, ...names: readonly string[]): readonly number[] {
  return names.map((name) => swarm.running(name).length)
}

test.each<Wanted>([
  {},
  { settings: { snapshots: true } },
  { task: { placement: { maxReplicas: 1 } } },
])('a second replica waits, and the first one outlasts it (%j)', (wanted) => {
  const swarm = new VolumeSwarm()
  swarm.create('db', wanted)
  reportDatabase(swarm)
  const first = swarm.running('db')
  swarm.update('db', { ...wanted, replicas: 2 })

  expect([swarm.running('db'), swarm.reasons('db')]).toEqual([first, [WAITS]])
  swarm.update('db', wanted)
  expect([swarm.running('db'), swarm.reasons('db')]).toEqual([first, []])
})

test.each([
  ['at once', 0],
  ['just after a late start', 60_000],
])(
  'during an upgrade, a new volume that is scaled %s waits until its node could find a database',
  (_name, idleMs) => {
    const [database, other] = [true, false].map((isDatabase) => {
      const spec = { waitsForVolumes: true }
      const swarm = new ListingSwarm({
        clusters: [cluster({ clusterVersion: OLDEST_VERSION, spec })],
      })
      swarm.create('db')
      if (idleMs > 0) {
        swarm.update('db', { replicas: 0 })
        swarm.pass(idleMs)
        swarm.update('db', {})
      }
      swarm.update('db', { replicas: 2 })
      swarm.pass(8_000)
      expect(swarm.reasons('db')).toEqual([expect.stringContaining('volume data is new')])
      if (isDatabase) reportDatabase(swarm)
      swarm.pass(3_000)
      return swarm.where('db')
    })

    expect([database, other]).toEqual([['n1'], ['n1', 'n2']])
  },
)

test.each<Wanted>([
  DB,
  { settings: { singleWriter: true } },
  { image: 'redis:8' },
  {
    mounts: [
      volumeMount('data', {
        target,
        volumeOptions: new Map([
          ['type', 'nfs'],
          ['device', ':/a'],
          ['o', 'addr=nas'],
        ]),
      }),
    ],
  },
])('of the replicas on a new volume, one runs (%#)', (wanted) => {
  const swarm = new VolumeSwarm()
  swarm.create('db', { ...wanted, replicas: 3 })

  expect([...count(swarm, 'db'), swarm.reasons('db').length]).toEqual([1, 2])
})

test('a volume that is declared shared has all replicas at its home, which is a problem for a database', () => {
  const swarm = new VolumeSwarm()
  swarm.create('db', { ...DB, replicas: 2 })
  swarm.set({ singleWriter: false })

  expect(swarm.where('db')).toEqual(['n1', 'n1'])
  expect(findSharedWriters(swarm.view, swarm.volume())?.cause).toContain('destroys its data')
})

test('the second replica still waits at a new home that has not reported its files', () => {
  const swarm = new VolumeSwarm()
  swarm.create('db')
  reportDatabase(swarm)
  swarm.update('db', { replicas: 2 })
  swarm.move('n2')

  expect([swarm.where('db'), swarm.reasons('db')]).toEqual([['n2'], [WAITS]])
})

test.each([
  [true, 1],
  [false, 2],
])(
  'a second writer waits for the look at restored files (a database: %s)',
  (isDatabase, writers) => {
    const swarm = new VolumeSwarm()
    const restore = {
      ...emptyVolumeRestore,
      sourceName: 'data',
      destination: backupTo().destination,
    }
    swarm.held.add('open')
    swarm.ask({ kind: 'restore', restore })
    swarm.createAll({ db: {}, other: {} })
    swarm.pass(1_000)
    expect(count(swarm, 'db', 'other').toSorted()).toEqual([0, 1])

    if (isDatabase) reportDatabase(swarm)
    swarm.release()

    expect([...swarm.running('db'), ...swarm.running('other')]).toHaveLength(writers)
  },
)

test.each([1, 2])('a start-first update of %i replicas stops the writer first', (replicas) => {
  const swarm = new VolumeSwarm()
  const wanted = { ...DB, replicas, spec: START_FIRST }
  swarm.create('db', wanted)
  swarm.held.add('stop')
  swarm.update('db', { ...wanted, image: 'db:2' })

  expect(count(swarm, 'db')).toEqual([1])
  swarm.release()
  swarm.pass(300_000)
  expect(swarm.running('db')).toMatchObject([{ spec: { container: { image: 'db:2' } } }])
})

test.each<Wanted>([{}, { mode: 'job' }, { mode: 'global', on: 'n1' }])(
  'another service waits, also while the database restarts (%j)',
  (wanted) => {
    const swarm = new VolumeSwarm()
    swarm.create('db', DB)
    swarm.createAll({
      other: wanted,
      reader: { mounts: [volumeMount('data', { readOnly: true })] },
    })
    swarm.exit('db')
    swarm.pass(60_000)

    expect([count(swarm, 'db', 'reader'), swarm.reasons('other')]).toEqual([[1, 1], [WAITS]])
    swarm.update('db', { ...DB, replicas: 0 })
    expect(count(swarm, 'other')).toEqual([1])
  },
)

test('of the services of one deployment, a job goes first, and then the database', () => {
  const swarm = new VolumeSwarm()
  swarm.createAll({ helper: {}, db: DB, job: { mode: 'job' } })

  expect(count(swarm, 'job', 'db', 'helper')).toEqual([1, 0, 0])
  swarm.exit('job', 'complete')
  expect(count(swarm, 'job', 'db', 'helper')).toEqual([0, 1, 0])
})

test('the tasks that wait hinder neither a drain nor a failover', () => {
  const swarm = new VolumeSwarm()
  const task = { disconnect: { stopAfterMs: 10_000 }, placement: { maxReplicas: 1 } }
  const wanted = { ...DB, task, settings: { standbys: 1, intervalMs: 5_000, maxLossMs: 120_000 } }
  swarm.create('db', wanted)
  swarm.update('db', { ...wanted, replicas: 2 })
  swarm.create('job', { mode: 'job', task })
  swarm.setAvailability('n1', 'drain')
  swarm.pass(20_000)

  expect([swarm.where('db'), swarm.volume().hindrance]).toEqual([['n2'], ''])
  swarm.turn('n2', 'down')
  swarm.pass(120_000)
  expect([swarm.where('db'), swarm.reasons('job')]).toEqual([['n3'], [WAITS]])
})

test('a writer that has ended for good gives up its turn', () => {
  const swarm = new VolumeSwarm()
  swarm.create('db', { ...DB, task: { restart: { condition: 'none' } } })
  swarm.create('other')
  swarm.exit('db')

  expect(count(swarm, 'other')).toEqual([1])
})

const AFTER_HOOK = {
  dependencies: [{ service: 'hook', condition: 'completed', restart: false, optional: false }],
} as const

function startHook(db: Wanted = DB, hook: Wanted = db): VolumeSwarm {
  const swarm = new VolumeSwarm()
  swarm.create('db', db)
  swarm.held.add('stop')
  const task = { restart: { condition: 'none' } } as const
  swarm.create('hook', { ...hook, replicas: 1, mode: 'job', task })
  swarm.update('db', { ...db, image: 'db:2', spec: AFTER_HOOK })
  return swarm
}

function listImages(swarm: VolumeSwarm): readonly (string | undefined)[] {
  return swarm.running('db').map(({ spec }) => spec?.container?.image)
}

test.each<[string, Wanted]>([
  ['a database', DB],
  ['a database with a replica that waits', { ...DB, replicas: 2 }],
  [
    'a database on a server',
    {
      mounts: [
        volumeMount('data', {
          target,
          volumeOptions: new Map(Object.entries({ type: 'nfs', device: ':/d' })),
        }),
      ],
    },
  ],
])('%s stops before its hook starts, and starts when that has completed', (_, db) => {
  const swarm = startHook(db)
  const whileStopping = count(swarm, 'db', 'hook')
  swarm.release()
  swarm.pass(300_000)
  const duringHook = count(swarm, 'db', 'hook')
  swarm.exit('hook', 'complete')
  swarm.pass(300_000)

  expect([whileStopping, duringHook]).toEqual([
    [1, 0],
    [0, 1],
  ])
  expect(listImages(swarm)).toEqual(['db:2'])
})

test('the former database returns if its hook fails', () => {
  const swarm = startHook()
  swarm.release()
  swarm.exit('hook')
  swarm.pass(300_000)

  expect(listImages(swarm)).toEqual(['db:1'])
})

test('a database stops for a hook that runs again by itself', () => {
  const swarm = startHook()
  swarm.release()
  swarm.exit('hook', 'complete')
  swarm.pass(300_000)
  swarm.update('hook', { ...DB, mode: 'job', image: 'db:3' })
  const duringHook = count(swarm, 'db', 'hook')
  swarm.exit('hook', 'complete')

  expect([duringHook, listImages(swarm)]).toEqual([[0, 1], ['db:2']])
})

test.each<[string, Wanted, Wanted]>([
  ['only reads its files', DB, { mounts: [volumeMount('data', { target, readOnly: true })] }],
  ['writes to a volume without a database', {}, {}],
])('a service goes on beside a hook that %s', (_, db, hook) => {
  const swarm = startHook(db, hook)
  swarm.release()

  expect(count(swarm, 'db', 'hook')).toEqual([1, 1])
})

test('two tasks never share the folder of JetStream, even with start-first', () => {
  const swarm = new VolumeSwarm()
  swarm.create('nats', { spec: START_FIRST })
  const data = {
    name: 'data',
    hasOptions: false,
    hasPlugin: false,
    hasUnclaimedFiles: false,
    database: 'NATS JetStream',
  }
  swarm.put(volumeNode(swarm.volume().nodeId, { volumes: [data] }))
  swarm.held.add('stop')

  swarm.update('nats', { image: 'db:2', replicas: 2, spec: START_FIRST })
  swarm.pass(5_000)

  expect(count(swarm, 'nats')).toEqual([1])
})

test('replicas share one volume in a swarm without production settings', () => {
  const swarm = new VolumeSwarm({ clusters: [cluster({ rootCa: {} })] })
  swarm.create('web', { replicas: 3 })

  expect(swarm.where('web')).toEqual(Array(3).fill(swarm.volume().nodeId))
})

test('databases with their own names, folders or nodes all run', () => {
  const swarm = new VolumeSwarm()
  swarm.createAll({
    slots: { replicas: 4, mounts: [volumeMount('own-{{.Task.Slot}}', { target })] },
    a: { mounts: [volumeMount('both', { target, volumeSubpath: 'a' })] },
    b: { mounts: [volumeMount('both', { target, volumeSubpath: 'b' })] },
    global: { mode: 'global', mounts: [volumeMount('each', { target })] },
    db: { ...DB, replicas: 4, settings: { perNode: true } },
  })

  expect(count(swarm, 'slots', 'a', 'b', 'global')).toEqual([4, 1, 1, 3])
  expect(swarm.where('db').toSorted()).toEqual(['n1', 'n2', 'n3'])
})

test('replicas that already have their data on several nodes keep it', () => {
  const swarm = new VolumeSwarm()
  swarm.create('db', { replicas: 3 })
  const tasks = swarm.running('db')
  for (const { nodeId } of tasks) reportDatabase(swarm, nodeId)
  swarm.update('db', { replicas: 4 })

  expect([swarm.running('db'), swarm.reasons('db').length]).toEqual([tasks, 1])
})

test('writers that began before the rule applied go on, can restart, and are reported', () => {
  const swarm = new VolumeSwarm()
  swarm.createAll({ db: {}, helper: {} })
  expect(findSharedWriters(swarm.view, swarm.volume())).toBeUndefined()
  const helper = swarm.running('helper')
  reportDatabase(swarm)
  swarm.pass(1_000)
  swarm.exit('db')
  swarm.pass(60_000)

  expect([count(swarm, 'db'), swarm.running('helper')]).toEqual([[1], helper])
  expect(findSharedWriters(swarm.view, swarm.volume())?.kind).toBe('writing')
})

test('a node that shuts down gets no new task', () => {
  const swarm = new VolumeSwarm()
  const node = swarm.getNode('n1')
  swarm.put({
    ...node,
    description: node.description && { ...node.description, isShuttingDown: true },
  })
  swarm.createAll({ web: { replicas: 2, mounts: [] }, each: { mode: 'global', mounts: [] } })

  for (const name of ['web', 'each']) expect(swarm.where(name).toSorted()).toEqual(['n2', 'n3'])
})

test.each([1, 2, 3, 4, 5, 6])('random changes leave exactly one writer (seed %i)', (seed) => {
  const [swarm, random] = [new VolumeSwarm(), newSeededRandom(seed)]
  swarm.createAll({ db: DB, other: {} })
  const countAll = (): number => swarm.running('db').length + swarm.running('other').length
  for (let step = 0; step < 25; step++) {
    const name = random.integer(2) === 0 ? 'db' : 'other'
    const replicas = random.integer(3) + Number(name === 'other')
    const spec = random.integer(2) === 0 ? START_FIRST : {}
    const action = random.integer(4)
    swarm.held.add('stop')
    if (action === 0 && swarm.running(name)[0]) swarm.exit(name)
    else if (action === 1) swarm.move(swarm.volume().nodeId === 'n1' ? 'n2' : 'n1')
    else swarm.update(name, { ...(name === 'db' && DB), replicas, spec, image: `db:${action}` })
    expect(countAll()).toBeLessThan(2)
    swarm.release()
    swarm.pass(600_000)
    expect([step, countAll(), swarm.volume().hindrance]).toEqual([step, 1, ''])
  }
})
