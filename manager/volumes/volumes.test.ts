/** Tests which volumes get a home, and that their tasks stay there. */

import { describe, expect, test } from 'vitest'
import { HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import { emptyPortConfig } from '../../proto/gen/types.ts'
import { withDriver } from '../../rules/volume-options.ts'
import {
  holding,
  VolumeSwarm,
  volumeMount,
  volumeNode,
  type Wanted,
} from '../../test/volume-swarm.ts'
import { findVolume } from '../model/volumes/homes.ts'

const PER_SLOT = { mounts: ['data-{{.Task.Slot}}'], replicas: 3 }
const HOST_PORT = {
  ...emptyPortConfig,
  publishMode: 'host',
  publishedPort: 80,
  targetPort: 80,
} as const

/** Returns a swarm with `db` on n1, where the scheduler would not put another task. */
function withDatabase(wanted: Wanted = {}): VolumeSwarm {
  const swarm = new VolumeSwarm()
  swarm.create('db', wanted)
  swarm.create('load', { mounts: [], on: 'n1', replicas: 3 })
  return swarm
}

describe('a service with one replica', () => {
  test('gets its home in the entry that places its task, and starts after the claim', () => {
    const swarm = new VolumeSwarm()
    swarm.held.add('claim')
    swarm.watch = (_before, view) => {
      for (const { nodeId } of view.tasks.list())
        expect(findVolume(view, 'data')?.nodeId).toBe(nodeId)
    }

    swarm.create('db')
    const before = swarm.where('db')
    swarm.release()

    expect([before, swarm.where('db')]).toEqual([[], ['n1']])
    expect(swarm.volume()).toMatchObject({ nodeId: 'n1', epoch: 1, claim: undefined })
    expect(swarm.answered).toMatchObject([{ kind: 'claim', epoch: 1, claim: { mode: 'any' } }])
  })

  test.each<[string, Wanted]>([
    ['stop-first', {}],
    ['start-first', { spec: { update: { order: 'start-first' } } }],
    ['a port of the host', { spec: { endpoint: { ports: [HOST_PORT] } } }],
    ['one replica per node', { task: { placement: { maxReplicas: 1 } } }],
    ['most of the memory', { task: { resources: { reservations: { memoryBytes: 6 * 2 ** 30 } } } }],
  ])('stays at home through updates and a rollback, with %s', (_name, wanted) => {
    const swarm = withDatabase(wanted)

    for (const step of [
      { ...wanted, image: 'db:2' },
      { ...wanted, image: 'db:3' },
      'rollback',
    ] as const) {
      swarm.update('db', step)
      swarm.pass(MINUTE_MS)
    }

    expect(swarm.tasks('db').map(({ nodeId }) => nodeId)).toEqual(['n1', 'n1', 'n1', 'n1'])
    expect(swarm.running('db')).toMatchObject([{ spec: { container: { image: 'db:2' } } }])
    expect(swarm.service('db').updateStatus?.state).toBe('rollback-completed')
  })

  test.each<[string, (swarm: VolumeSwarm) => void]>([
    ['a crash', (swarm) => swarm.exit('db')],
    [
      'scaling to 0 and back',
      (swarm) => [0, 1].forEach((replicas) => void swarm.update('db', { replicas })),
    ],
    [
      'scaling to 3 and back',
      (swarm) => [3, 1].forEach((replicas) => void swarm.update('db', { replicas })),
    ],
    [
      'a removal and a new deployment',
      (swarm) => {
        swarm.remove('db')
        swarm.changeLeader()
        swarm.create('db')
      },
    ],
  ])('runs at home after %s', (_name, happen) => {
    const swarm = withDatabase()

    happen(swarm)
    swarm.pass(MINUTE_MS)

    expect(swarm.where('db')).toEqual(['n1'])
    expect(swarm.volume()).toMatchObject({ nodeId: 'n1', epoch: 1 })
  })

  test('keeps all replicas at the home if they write', () => {
    const swarm = withDatabase()

    swarm.update('db', { replicas: 3 })

    expect(swarm.where('db')).toEqual(['n1', 'n1', 'n1'])
  })

  test('spreads while it has several replicas that only read, and then keeps the task at home', () => {
    const swarm = new VolumeSwarm()
    const mounts = [volumeMount('data', { readOnly: true })]
    swarm.create('db', { mounts })
    swarm.update('db', { mounts, replicas: 3 })
    const spread = swarm.where('db')
    swarm.turn('n1', 'down')
    swarm.pass(MINUTE_MS)
    swarm.turn('n1', 'ready')
    swarm.update('db', { mounts, replicas: 4 })
    const atHome = swarm.running('db').filter(({ nodeId }) => nodeId === 'n1')

    swarm.update('db', { mounts, replicas: 1 })

    expect(spread).toEqual(['n1', 'n2', 'n3'])
    expect(atHome).toMatchObject([{ slot: 4 }])
    expect(swarm.running('db')).toEqual(atHome)
  })

  test('is not rebalanced', () => {
    const swarm = new VolumeSwarm({ nodes: [volumeNode('n1')] })
    swarm.create('db', { ...PER_SLOT, task: { placement: { rebalance: true } } })
    swarm.create('web', { mounts: [], replicas: 3, task: { placement: { rebalance: true } } })

    swarm.put(volumeNode('n2'))
    swarm.pass(HOUR_MS)

    expect(swarm.where('web')).toContain('n2')
    expect(swarm.tasks('db').map(({ nodeId }) => nodeId)).toEqual(['n1', 'n1', 'n1'])
  })

  test('gives a second volume the home of the first', () => {
    const swarm = withDatabase()

    swarm.update('db', { mounts: ['data', 'wal'] })

    expect([swarm.where('db'), swarm.volume('wal').nodeId]).toEqual([['n1'], 'n1'])
  })

  test('goes to the node that has a volume of this name', () => {
    const swarm = new VolumeSwarm({ nodes: [volumeNode('n1'), volumeNode('n2', holding('data'))] })

    swarm.create('db')

    expect(swarm.where('db')).toEqual(['n2'])
  })

  test('takes another home if the first is lost before its claim', () => {
    const swarm = new VolumeSwarm()
    swarm.held.add('claim')
    swarm.create('db')

    swarm.turn('n1', 'down')
    swarm.release()

    expect(swarm.where('db')).toEqual(['n2'])
    expect(swarm.volume()).toMatchObject({ nodeId: 'n2', epoch: 2 })
  })

  test('says why its claim fails, and starts when a later one succeeds', () => {
    const swarm = new VolumeSwarm()
    swarm.failing.set('claim', 'no space left')
    swarm.create('db', { task: { restart: { condition: 'none' } } })
    swarm.pass(5 * MINUTE_MS)
    const [reasons, attempts] = [swarm.reasons('db'), swarm.answered.length]

    swarm.failing.clear()
    swarm.pass(MINUTE_MS)

    expect(reasons).toEqual(['volume data lives on n1, which cannot set it up: no space left'])
    expect(attempts).toBeLessThan(25)
    expect([swarm.where('db'), swarm.tasks('db').length]).toEqual([['n1'], 2])
  })
})

describe('a lost home', () => {
  test('makes the task wait, without using a restart attempt', () => {
    const swarm = withDatabase({ task: { restart: { maxAttempts: 1 } } })
    swarm.turn('n1', 'down')
    swarm.pass(25 * HOUR_MS)
    const waiting = [swarm.where('db'), swarm.reasons('db')]

    swarm.turn('n1', 'ready')
    swarm.exit('db')
    swarm.pass(MINUTE_MS)

    expect(waiting).toEqual([
      [],
      [
        "volume data lives on n1, which is down: start that node, or give up its data with 'tsswarm volume adopt data NODE --empty'",
      ],
    ])
    expect(swarm.where('db')).toEqual(['n1'])
  })

  test('keeps its task after a short outage', () => {
    const swarm = withDatabase()
    const [task] = swarm.running('db')

    swarm.turn('n1', 'down')
    swarm.pass(20_000)
    swarm.turn('n1', 'ready')
    swarm.pass(MINUTE_MS)

    expect(swarm.running('db')).toMatchObject([{ id: task?.id }])
    expect(swarm.reasons('db')).toEqual([])
  })

  test('does not roll an update back', () => {
    const spec = { update: { failureAction: 'rollback' } } as const
    const swarm = withDatabase({ spec })
    swarm.turn('n1', 'down')

    swarm.update('db', { spec, image: 'db:2' })
    swarm.pass(HOUR_MS)
    const reasons = swarm.reasons('db')
    swarm.turn('n1', 'ready')

    expect(reasons).toEqual([expect.stringContaining('n1, which is down')])
    expect(swarm.running('db')).toMatchObject([
      { nodeId: 'n1', spec: { container: { image: 'db:2' } } },
    ])
  })

  test('that was removed and has joined again is not taken for the home until a user says so', () => {
    const swarm = withDatabase()
    swarm.accepting('data').removeNode('n1')
    swarm.put(volumeNode('n4', holding('data')))
    swarm.pass(HOUR_MS)
    const reasons = swarm.reasons('db')

    swarm.ask({ kind: 'adopt', adopt: { nodeId: 'n4', empty: false, epoch: 0 } })

    expect(reasons).toEqual([
      expect.stringContaining(
        "was removed: if the host has joined again, run 'tsswarm volume adopt data NODE'",
      ),
    ])
    expect(swarm.where('db')).toEqual(['n4'])
    expect(swarm.answered.at(-1)).toMatchObject({
      kind: 'claim',
      epoch: 2,
      claim: { mode: 'existing' },
    })
  })

  test('that returns with an empty disk is told that the copy must exist', () => {
    const swarm = withDatabase()
    swarm.turn('n1', 'down')
    swarm.pass(HOUR_MS)

    swarm.put(volumeNode('n1', holding()))

    expect(swarm.orders('n1').homes).toMatchObject([{ name: 'data', epoch: 1, isClaimed: true }])
    expect(swarm.answered.filter(({ kind }) => kind === 'claim')).toHaveLength(1)
  })
})

describe('a name per slot', () => {
  test('keeps each slot at its own home', () => {
    const swarm = new VolumeSwarm()
    swarm.create('db', PER_SLOT)
    swarm.create('load', { mounts: [], on: 'n1', replicas: 3 })

    swarm.update('db', { ...PER_SLOT, replicas: 0 })
    swarm.update('db', PER_SLOT)
    swarm.update('db', { ...PER_SLOT, image: 'db:2' })
    swarm.pass(MINUTE_MS)

    expect(swarm.where('db')).toEqual(['n1', 'n2', 'n3'])
    expect([1, 2, 3].map((slot) => swarm.volume(`data-${slot}`).nodeId)).toEqual(['n1', 'n2', 'n3'])
  })

  test('makes only the slot of a lost node wait', () => {
    const swarm = new VolumeSwarm()
    swarm.create('db', PER_SLOT)

    swarm.turn('n1', 'down')
    swarm.update('db', { ...PER_SLOT, replicas: 4 })

    expect(swarm.running('db').map(({ slot }) => slot)).toEqual([2, 3, 4])
    expect(swarm.reasons('db')).toEqual([expect.stringContaining('volume data-1 lives on n1')])
  })

  test('gives each slot of a job a home', () => {
    const swarm = new VolumeSwarm()

    swarm.create('shard', { ...PER_SLOT, mode: 'job' })

    expect([1, 2, 3].map((slot) => swarm.volume(`data-${slot}`).nodeId)).toEqual(
      swarm.where('shard'),
    )
  })
})

describe('other users of a volume', () => {
  test.each<[string, Wanted, readonly string[]]>([
    ['a service', {}, ['n1']],
    ['a reader', { mounts: [volumeMount('data', { readOnly: true })] }, ['n1']],
    ['a job', { mode: 'job' }, ['n1']],
    ['several replicas', { replicas: 3 }, ['n1', 'n1', 'n1']],
    ['a global service', { mode: 'global' }, ['n1', 'n2', 'n3']],
    [
      'one replica per node',
      { replicas: 3, task: { placement: { maxReplicas: 1 } } },
      ['n1', 'n2', 'n3'],
    ],
    [
      'replicas with a port of the host',
      { replicas: 3, spec: { endpoint: { ports: [HOST_PORT] } } },
      ['n1', 'n2', 'n3'],
    ],
  ])('%s, created later or at the same moment', (_name, other, nodes) => {
    const [later, together] = [withDatabase(), new VolumeSwarm()]

    later.create('other', other)
    together.createAll({ other, db: {} })

    expect(later.where('other').toSorted()).toEqual(nodes)
    const home = together.volume().nodeId
    expect(together.where('db')).toEqual([home])
    expect(together.where('other').toSorted()).toEqual(
      nodes.includes('n2') ? nodes : nodes.map(() => home),
    )
  })

  test('a hook that runs first gives the service its home', () => {
    const swarm = new VolumeSwarm()
    const dependencies = [
      { service: 'hook', condition: 'completed', restart: false, optional: false },
    ] as const
    swarm.createAll({ hook: { mode: 'job' }, db: { on: 'n3', spec: { dependencies } } })
    const first = [swarm.where('hook'), swarm.where('db')]

    swarm.exit('hook', 'complete')

    expect([first, swarm.where('db')]).toEqual([[['n3'], []], ['n3']])
  })

  test('services that are pinned to different nodes keep a copy each', () => {
    const swarm = new VolumeSwarm()
    swarm.create('a', { on: 'n1' })

    swarm.create('b', { on: 'n2' })

    expect([swarm.where('a'), swarm.where('b')]).toEqual([['n1'], ['n2']])
    expect(swarm.volume().otherServiceIds).toEqual([swarm.service('b').id])
  })

  test.each<[string, (swarm: VolumeSwarm) => void]>([
    ['is removed', (swarm) => swarm.remove('a')],
    ['loses its constraint', (swarm) => swarm.update('a', {})],
  ])('a pinned service keeps its own copy when the user of the home %s', (_name, happen) => {
    const swarm = new VolumeSwarm()
    swarm.create('a', { on: 'n1' })
    swarm.create('b', { on: 'n2' })
    const tasks = swarm.running('b')

    happen(swarm)
    swarm.pass(MINUTE_MS)

    expect([swarm.running('b'), swarm.volume().nodeId]).toEqual([tasks, 'n1'])
  })

  test('services that are pinned to another node one after the other take their volume along', () => {
    const swarm = new VolumeSwarm()
    swarm.createAll({ a: { on: 'n1' }, b: { on: 'n1' } })
    const [first, second] =
      swarm.volume().users[0]?.serviceId === swarm.service('a').id ? ['a', 'b'] : ['b', 'a']

    for (const name of [second, first]) swarm.update(name ?? '', { on: 'n2' })
    swarm.pass(MINUTE_MS)

    expect([swarm.where('a'), swarm.where('b'), swarm.volume().nodeId]).toEqual([
      ['n2'],
      ['n2'],
      'n2',
    ])
    expect(swarm.volume().users).toHaveLength(2)
  })

  test('replicas that lose their mount are replaced by their update alone', () => {
    const swarm = new VolumeSwarm()
    swarm.create('web')
    swarm.update('web', { replicas: 3 })
    swarm.held.add('stop')

    swarm
      .accepting('data')
      .update('web', { replicas: 3, mounts: [], spec: { update: { parallelism: 1 } } })

    expect(
      swarm.running('web').filter(({ desiredState }) => desiredState === 'running'),
    ).toHaveLength(2)
  })
})

describe("Docker's behaviour", () => {
  const options = new Map([
    ['type', 'tmpfs'],
    ['device', 'tmpfs'],
  ])

  test.each<[string, Wanted]>([
    ['several readers', { replicas: 2, mounts: [volumeMount('data', { readOnly: true })] }],
    ['driver options', { mounts: [volumeMount('data', { volumeOptions: options })] }],
    ['per-node', { settings: { perNode: true } }],
    ['a name per node', { mounts: ['data-{{.Node.Hostname}}'] }],
    [
      'anonymous volumes of replicas',
      { replicas: 2, mounts: [volumeMount('', { target: '/data' })] },
    ],
  ])('stays for %s', (_name, wanted) => {
    const swarm = withDatabase(wanted)

    swarm.turn('n1', 'down')

    expect(swarm.where('db')).toHaveLength(wanted.replicas ?? 1)
    expect([swarm.answered, swarm.orders('n1').homes]).toEqual([[], []])
  })

  test('stays for a global service, and for a volume that a node has with driver options', () => {
    const shared = volumeNode('n2', {
      volumes: [
        {
          name: 'data',
          hasOptions: true,
          hasPlugin: false,
          hasUnclaimedFiles: false,
          database: '',
        },
      ],
    })
    const swarm = new VolumeSwarm({ nodes: [volumeNode('n1'), shared] })

    swarm.createAll({ db: {}, agent: { mode: 'global', mounts: ['state'] } })

    expect([swarm.where('db').length, swarm.where('agent').length]).toEqual([1, 2])
    expect([...swarm.view.volumes.list()]).toEqual([])
  })

  test('gives no empty volume to a service that forgets the plugin which another one names', () => {
    const volumeOptions = withDriver(new Map(), 'rclone')
    const swarm = new VolumeSwarm()

    swarm.createAll({ web: { mounts: [volumeMount('data', { volumeOptions })] }, tool: {} })
    expect(swarm.reasons('tool')).toEqual(['no usable node has the external volume data'])
    const volumes = [
      { name: 'data', hasOptions: true, hasPlugin: true, hasUnclaimedFiles: false, database: '' },
    ]
    swarm.put(volumeNode('n2', { volumes }))

    expect(swarm.where('tool')).toEqual(['n2'])
  })

  test('returns with per-node, which frees a waiting task and the former home', () => {
    const swarm = withDatabase()
    swarm.turn('n1', 'down')

    swarm.set({ perNode: true })

    expect([swarm.where('db'), swarm.orders('n1').homes]).toEqual([['n2'], []])
  })
})

describe('an external volume', () => {
  test('that is missing keeps the task waiting until a node has it', () => {
    const swarm = new VolumeSwarm()
    swarm.create('db', { external: true })
    const reasons = swarm.reasons('db')

    swarm.put(volumeNode('n3', holding('data')))

    expect(reasons).toEqual(['no usable node has the external volume data'])
    expect(swarm.where('db')).toEqual(['n3'])
  })

  test('keeps replicas and global tasks off the nodes that lack it', () => {
    const swarm = new VolumeSwarm({ nodes: [volumeNode('n1'), volumeNode('n2', holding('data'))] })

    swarm.createAll({
      web: { external: true, replicas: 2 },
      agent: { external: true, mode: 'global' },
    })

    expect([swarm.where('web'), swarm.where('agent')]).toEqual([['n2', 'n2'], ['n2']])
    expect(swarm.reasons('agent')).toEqual(['the external volume data does not exist on its node'])
  })
})

describe('settings', () => {
  test('that are set before the first use stay, and choose a node with btrfs', () => {
    const swarm = new VolumeSwarm({ nodes: [volumeNode('n1', { btrfs: false }), volumeNode('n2')] })
    swarm.set({ snapshots: true })
    swarm.changeLeader()
    swarm.pass(HOUR_MS)

    swarm.create('db')

    expect(swarm.volume()).toMatchObject({ nodeId: 'n2', hasSnapshots: true })
  })

  test('that are set by hand last until the declaration changes', () => {
    const swarm = withDatabase({ settings: { keepOldMs: 1_000 } })
    swarm.set({ keepOldMs: 2_000 })
    swarm.update('db', { image: 'db:2', settings: { keepOldMs: 1_000 } })
    const byHand = swarm.volume().settings?.keepOldMs
    const tasks = swarm.running('db')

    swarm.update('db', { image: 'db:2', settings: { keepOldMs: 3_000 } })

    expect([byHand, swarm.volume().settings?.keepOldMs]).toEqual([2_000, 3_000])
    expect(swarm.running('db')).toEqual(tasks)
  })

  test('that no node can meet say so, and go with the service', () => {
    const swarm = new VolumeSwarm({ nodes: [volumeNode('n1', { btrfs: false })] })
    swarm.create('db', { settings: { snapshots: true } })
    const reasons = swarm.reasons('db')

    swarm.remove('db')

    expect(reasons).toEqual(['volume data needs snapshots, and no usable node has btrfs'])
    expect([...swarm.view.volumes.list()]).toEqual([])
  })
})

test('a replacement does not start beside the task that has outlived the loss of its home', () => {
  const swarm = new VolumeSwarm()
  swarm.create('app')
  const before = swarm.running('app').map(({ id }) => id)
  const { nodeId } = swarm.volume()
  swarm.turn(nodeId, 'down')
  swarm.pass(20_000)

  swarm.turn(nodeId, 'ready')

  for (const ms of [1_000, 10_000]) {
    swarm.pass(ms)
    expect(swarm.running('app').map(({ id }) => id)).toEqual(before)
  }
})
