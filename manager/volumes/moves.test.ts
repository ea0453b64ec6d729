/** Tests moves: by request, for a drain or a constraint, and with a fault in each phase. */
import { describe, expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import type { OperationPhase } from '../../proto/gen/volumes.ts'
import { backupTo, VolumeSwarm, volumeNode, type Wanted } from '../../test/volume-swarm.ts'

const PHASES: readonly OperationPhase[] = ['preparing', 'stopping', 'finishing']

function withDatabase(wanted: Wanted = {}, swarm = new VolumeSwarm()): VolumeSwarm {
  swarm.create('db', wanted)
  return swarm
}

/** Begins a move, and keeps it in the phase. */
function holdIn(swarm: VolumeSwarm, phase: OperationPhase, begin = () => swarm.move('n2')): void {
  swarm.held.add(phase === 'preparing' ? 'copy' : 'stop')
  begin()
  if (phase === 'finishing') {
    swarm.held.add('copy')
    swarm.release('stop')
  }
  expect(swarm.volume().operation?.phase).toBe(phase)
}

describe('a move', () => {
  test('copies while the task runs, and again after it has stopped', () => {
    const swarm = withDatabase()
    holdIn(swarm, 'preparing')
    const first = [swarm.where('db'), swarm.orders('n2').orders, swarm.orders('n1').homes]
    swarm.held.add('stop')
    swarm.release('copy')
    const stopping = swarm.orders('n2').orders
    swarm.held.add('copy')
    swarm.release('stop')
    const last = [swarm.reasons('db'), swarm.orders('n2').orders, swarm.orders('n1').homes]

    swarm.release()

    expect(first).toMatchObject([
      ['n1'],
      [{ kind: 'copy', epoch: 0, source: { nodeId: 'n1', epoch: 1 }, images: [{ image: 'db:1' }] }],
      [{ isOpen: true, readers: [{ nodeId: 'n2', isFinal: false }] }],
    ])
    expect(stopping).toEqual([])
    expect(last).toMatchObject([
      ['volume data is being moved'],
      [{ kind: 'copy', epoch: 2 }],
      [{ isOpen: false, readers: [{ nodeId: 'n2', isFinal: true }] }],
    ])
    expect(swarm.where('db')).toEqual(['n2'])
    expect(swarm.volume()).toMatchObject({ nodeId: 'n2', epoch: 2, outcomes: [{ error: '' }] })
  })

  test.each<[string, NonNullable<Wanted['task']>]>([
    ['a restart delay', { restart: { delayMs: HOUR_MS } }],
    ['no restarts', { restart: { condition: 'none' } }],
    ['a fence', { disconnect: { stopAfterMs: 10_000 } }],
  ])('starts a server with %s at once', (_name, task) => {
    const swarm = withDatabase({ task })
    swarm.listen('db')
    swarm.pass(MINUTE_MS)
    const { now } = swarm

    swarm.move('n2')

    expect(swarm.where('db')).toEqual(['n2'])
    expect(swarm.now - now).toBeLessThan(200)
  })

  test('uses no restart attempt', () => {
    const swarm = withDatabase({ task: { restart: { maxAttempts: 1 } } })

    for (const id of ['n2', 'n3', 'n1']) swarm.move(id)
    swarm.exit('db')
    swarm.pass(MINUTE_MS)
    swarm.move('n2')

    expect(swarm.where('db')).toEqual(['n2'])
  })

  test('repeats a long copy, but at most four times', () => {
    const swarm = withDatabase()
    holdIn(swarm, 'preparing')

    const phases = [1, 2, 3, 4].map(() => {
      swarm.pass(10_000)
      swarm.finish('n2', defined(swarm.orders('n2').orders[0], 'a copy is ordered'))
      return swarm.volume().operation?.phase
    })

    expect(phases).toEqual(['preparing', 'preparing', 'preparing', 'stopping'])
  })

  test('keeps the old copy for a day', () => {
    const swarm = withDatabase()
    swarm.move('n2')
    swarm.pass(DAY_MS - MINUTE_MS)
    const { copies } = swarm.volume()

    swarm.pass(2 * MINUTE_MS)

    expect(copies).toMatchObject([{ nodeId: 'n1', epoch: 1, reason: 'moved' }])
    expect(swarm.answered.filter(({ kind }) => kind === 'tidy')).toMatchObject([
      { nodeId: 'n1', epoch: 0, discardEpochs: [] },
      { nodeId: 'n1', epoch: 0, discardEpochs: [1] },
    ])
    expect(swarm.volume().copies).toEqual([])
  })

  test('takes along the volumes and services that share tasks, in one entry', () => {
    const swarm = withDatabase({ mounts: ['data', 'socket'] })
    swarm.create('app', { mounts: ['socket', 'files'] })
    swarm.watch = (_before, view) =>
      expect(new Set([...view.volumes.list()].map(({ nodeId }) => nodeId)).size).toBe(1)

    swarm.move('n3')

    expect([swarm.where('db'), swarm.where('app'), swarm.volume('files').nodeId]).toEqual([
      ['n3'],
      ['n3'],
      'n3',
    ])
  })

  test('waits for a running job', () => {
    const swarm = withDatabase()
    swarm.create('dump', { mode: 'job' })
    swarm.move('n2')
    swarm.pass(HOUR_MS)
    const waiting = [swarm.where('db'), swarm.volume().hindrance]

    swarm.exit('dump', 'complete')

    expect(waiting).toEqual([['n1'], 'the job dump must end first'])
    expect([swarm.where('db'), swarm.tasks('dump').length]).toEqual([['n2'], 1])
  })

  test('that waits for a job makes way for the replacement of a lost standby', () => {
    const swarm = withDatabase({ settings: { standbys: 1 } })
    swarm.pass(MINUTE_MS)
    swarm.create('dump', { mode: 'job' })
    const lost = defined(swarm.volume().standbys[0], 'the standby').nodeId
    const other = lost === 'n2' ? 'n3' : 'n2'
    swarm.move(other)

    swarm.turn(lost, 'down')
    swarm.removeNode(lost)
    swarm.pass(2 * MINUTE_MS)

    expect(swarm.volume().standbys.map(({ nodeId }) => nodeId)).toEqual([other])
    expect(swarm.volume().outcomes.at(-1)?.error).toContain('the job dump must end first')
  })

  test('that a disruption budget holds up lets the backups go on, and ends once it may', () => {
    const swarm = withDatabase({
      mounts: ['data-{{.Task.Slot}}'],
      replicas: 2,
      settings: { snapshots: true, backup: backupTo({ everyMs: 15 * MINUTE_MS }) },
      spec: { disruptionBudget: { maxUnavailable: 1 } },
    })
    swarm.pass(MINUTE_MS)
    const [home = '', away = ''] = ['data-1', 'data-2'].map((name) => swarm.volume(name).nodeId)
    const countBackups = () => swarm.answered.filter(({ kind }) => kind === 'backup').length
    swarm.turn(away, 'down')
    swarm.setAvailability(home, 'drain')
    const before = countBackups()

    swarm.pass(40 * MINUTE_MS)

    expect([countBackups() - before > 1, swarm.volume('data-1').nodeId]).toEqual([true, home])
    swarm.turn(away, 'ready')
    swarm.pass(5 * MINUTE_MS)
    expect(swarm.volume('data-1').nodeId).not.toBe(home)
  })

  test('waits for the task of a removed service', () => {
    const swarm = withDatabase()
    swarm.held.add('stop')
    swarm.remove('db')
    swarm.move('n2')
    const phase = swarm.volume().operation?.phase

    swarm.release()

    expect([phase, swarm.volume().nodeId]).toEqual(['stopping', 'n2'])
  })

  test('fails if the task does not stop', () => {
    const swarm = withDatabase()
    holdIn(swarm, 'stopping')

    swarm.pass(2 * MINUTE_MS)

    expect(swarm.volume()).toMatchObject({ nodeId: 'n1', operation: undefined })
    expect(swarm.volume().outcomes[0]?.error).toMatch(/^task \w+ on n1 did not stop$/)
  })

  test('to the home itself gives a plain volume snapshots', () => {
    const swarm = withDatabase()

    swarm.set({ snapshots: true })

    expect(swarm.volume()).toMatchObject({ nodeId: 'n1', epoch: 2, hasSnapshots: true })
    expect([swarm.where('db'), swarm.volume().outcomes]).toMatchObject([
      ['n1'],
      [{ cause: 'snapshots' }],
    ])
  })
})

describe.each(PHASES)('a move in the phase %s', (phase) => {
  test.each<[string, (swarm: VolumeSwarm) => void]>([
    ['it was cancelled', (swarm) => swarm.ask({ kind: 'cancel', cancel: {} })],
    ['n2 is not available any more', (swarm) => swarm.turn('n2', 'down')],
    ['n2 is not available any more', (swarm) => swarm.removeNode('n2')],
    ['n1 is not available any more', (swarm) => swarm.turn('n1', 'down')],
    ['n2 has got the availability drain', (swarm) => swarm.setAvailability('n2', 'drain')],
    ['n2: no space left', (swarm) => swarm.failing.set('copy', 'no space left')],
  ])('leaves the task at its old home after: %s', (error, disturb) => {
    const swarm = withDatabase()
    holdIn(swarm, phase)

    disturb(swarm)
    swarm.release()
    for (const { id } of [...swarm.view.nodes.list()]) swarm.turn(id, 'ready')
    swarm.pass(MINUTE_MS)

    expect(swarm.where('db')).toEqual(['n1'])
    expect(swarm.volume()).toMatchObject({
      nodeId: 'n1',
      epoch: 1,
      lastEpoch: 2,
      outcomes: [{ error }],
      copies: [],
      untidyNodeIds: [],
    })
  })

  test('goes on under a new leader', () => {
    const swarm = withDatabase()
    holdIn(swarm, phase)

    swarm.changeLeader()
    swarm.release()

    expect(swarm.where('db')).toEqual(['n2'])
    expect(swarm.answered.filter(({ kind }) => kind === 'copy')).toHaveLength(2)
  })

  test('lets an update complete', () => {
    const spec = { update: { failureAction: 'rollback' } } as const
    const swarm = withDatabase({ spec })
    holdIn(swarm, phase)

    swarm.update('db', { spec, image: 'db:2' })
    swarm.pass(MINUTE_MS)
    swarm.release()
    swarm.pass(MINUTE_MS)

    expect(swarm.running('db')).toMatchObject([
      { nodeId: 'n2', spec: { container: { image: 'db:2' } } },
    ])
    expect(swarm.service('db').updateStatus?.state).toBe('completed')
  })

  test('of a drain restarts the task on the drained home, and is repeated', () => {
    const swarm = withDatabase(
      {},
      new VolumeSwarm({ nodes: ['n1', 'n2'].map((id) => volumeNode(id)) }),
    )
    holdIn(swarm, phase, () => swarm.setAvailability('n1', 'drain'))
    swarm.turn('n2', 'down')
    swarm.release()
    swarm.pass(10 * MINUTE_MS)
    const meanwhile = [swarm.where('db'), swarm.reasons('db')]

    swarm.turn('n2', 'ready')

    expect(meanwhile).toEqual([
      ['n1'],
      [
        'volume data lives on n1, which has the availability drain; it cannot move, because n2 is not up',
      ],
    ])
    expect([swarm.where('db'), swarm.reasons('db')]).toEqual([['n2'], []])
  })
})

describe('a drain', () => {
  test('moves the volume, however long the copy takes, and nothing moves it back', () => {
    const swarm = withDatabase()
    holdIn(swarm, 'preparing', () => swarm.setAvailability('n1', 'drain'))
    swarm.pass(30 * MINUTE_MS)
    const copying = [swarm.where('db'), swarm.reasons('db')]

    swarm.release()
    swarm.setAvailability('n1', 'active')
    swarm.update('db', { image: 'db:2' })

    expect(copying).toEqual([['n1'], ['volume data is being moved']])
    expect([swarm.where('db'), swarm.volume().outcomes]).toMatchObject([
      ['n2'],
      [{ cause: 'drain' }],
    ])
  })

  test('without a target keeps the task until its deadline, and says why', () => {
    const nodes = [volumeNode('n1'), volumeNode('n2', { rsync: false })]
    const swarm = withDatabase({}, new VolumeSwarm({ nodes }))

    swarm.accepting('data').setAvailability('n1', 'drain')
    swarm.pass(59 * MINUTE_MS)
    const before = swarm.where('db')
    swarm.pass(2 * MINUTE_MS)

    expect([before, swarm.where('db')]).toEqual([['n1'], []])
    expect(swarm.reasons('db')).toEqual([
      expect.stringContaining('it cannot move, because n2 lacks rsync'),
    ])
  })

  test('names the setting that keeps the home from sending its volumes', () => {
    const home = volumeNode('n1')
    const description = home.description && { ...home.description, imagePort: 0 }
    const nodes = [{ ...home, description }, volumeNode('n2')]
    const swarm = withDatabase({}, new VolumeSwarm({ nodes }))

    swarm.accepting('data').setAvailability('n1', 'drain')
    swarm.pass(61 * MINUTE_MS)

    expect(swarm.reasons('db')).toEqual([expect.stringContaining('setting image-exchange')])
  })

  test('stops a task that is pinned to the node', () => {
    const swarm = withDatabase({ on: 'n1' })

    swarm.setAvailability('n1', 'drain')
    swarm.pass(MINUTE_MS)
    const drained = swarm.where('db')
    swarm.setAvailability('n1', 'active')

    expect([drained, swarm.where('db')]).toEqual([[], ['n1']])
  })

  test('doubles the pause after each failure, and tries another node', () => {
    const swarm = withDatabase()
    swarm.failing.set('copy', 'no space left')

    swarm.setAvailability('n1', 'drain')
    swarm.pass(MINUTE_MS)

    const { outcomes } = swarm.volume()
    const startMs = outcomes[0]?.endedMs ?? 0
    expect(
      outcomes.map(({ endedMs, toNodeId }) => [Math.round((endedMs - startMs) / 1_000), toNodeId]),
    ).toEqual([
      [0, 'n2'],
      [5, 'n3'],
      [15, 'n2'],
      [35, 'n3'],
    ])
    expect(swarm.where('db')).toEqual(['n1'])
    expect(swarm.reasons('db')).toEqual([
      expect.stringContaining('will be repeated: n3: no space left'),
    ])
  })

  test('moves one volume at a time', () => {
    const swarm = new VolumeSwarm({ nodes: [volumeNode('n1')] })
    swarm.create('db', { mounts: ['data-{{.Task.Slot}}'], replicas: 3 })
    for (const id of ['n2', 'n3']) swarm.put(volumeNode(id))
    swarm.watch = (_before, view) =>
      expect([...view.volumes.list()].filter(({ operation }) => operation).length).toBeLessThan(2)

    swarm.setAvailability('n1', 'drain')
    swarm.pass(10_000)

    expect(swarm.where('db').toSorted()).toEqual(['n2', 'n2', 'n3'])
  })

  test('leaves an unused volume until a service needs it', () => {
    const swarm = withDatabase()
    swarm.remove('db')
    swarm.setAvailability('n1', 'drain')
    const unused = swarm.volume().nodeId

    swarm.create('db')

    expect([unused, swarm.where('db'), swarm.volume().epoch]).toEqual(['n1', ['n2'], 2])
  })
})

describe('a new constraint', () => {
  const spec = { update: { failureAction: 'rollback' } } as const

  test('moves the volume, and its update waits for a long copy', () => {
    const swarm = withDatabase({ on: 'n1', spec })
    holdIn(swarm, 'preparing', () => swarm.update('db', { on: 'n3', spec }))
    swarm.pass(HOUR_MS)
    const copying = [swarm.where('db'), swarm.service('db').updateStatus?.state]

    swarm.release()
    swarm.pass(MINUTE_MS)

    expect(copying).toEqual([['n1'], 'updating'])
    expect([swarm.where('db'), swarm.service('db').updateStatus?.state]).toEqual([
      ['n3'],
      'completed',
    ])
  })

  test('whose move fails is rolled back with the reason, and the task never stops', () => {
    const swarm = withDatabase({ on: 'n1', spec })
    const tasks = swarm.running('db')
    swarm.failing.set('copy', 'no space left')

    swarm.update('db', { on: 'n3', spec })
    swarm.pass(HOUR_MS)

    expect(swarm.running('db')).toEqual(tasks)
    expect(swarm.service('db').updateStatus?.message).toMatch(
      /^rollback completed.*n3: no space left/,
    )
  })

  test('of a second user brings its volume to the first', () => {
    const swarm = withDatabase({ on: 'n1' })
    swarm.create('app', { mounts: ['files'] })
    const apart = swarm.where('app')

    swarm.update('app', { mounts: ['files', 'data'] })
    swarm.pass(MINUTE_MS)

    expect([apart, swarm.where('app'), swarm.volume('files').nodeId]).toEqual([
      ['n2'],
      ['n1'],
      'n1',
    ])
  })
})
