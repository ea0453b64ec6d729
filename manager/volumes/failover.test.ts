/** Tests switches to a standby, by request and after the loss of the home. */
import { describe, expect, test } from 'vitest'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import { emptyMember } from '../../proto/gen/types.ts'
import { ListingSwarm, SILENCE_MS } from '../../test/listing-swarm.ts'
import { volumeMount, type Wanted } from '../../test/volume-swarm.ts'
import { adviseOnLostHome } from '../model/volumes/placement.ts'
import { listVolumeProblems } from '../model/volumes/problems.ts'

const MANUAL = { standbys: 1, intervalMs: 5_000 }
const FENCED = { disconnect: { stopAfterMs: 10_000 } }
const AUTOMATIC = { settings: { ...MANUAL, maxLossMs: 30_000 }, task: FENCED }
const PROMOTE = { kind: 'promote', promote: { nodeId: '', force: false } } as const

function withDatabase(wanted: Wanted = AUTOMATIC): ListingSwarm {
  const swarm = new ListingSwarm()
  swarm.create('db', wanted)
  swarm.pass(MINUTE_MS + 4_000)
  return swarm
}

describe('a failover', () => {
  test('starts the task on the standby when the fence is certain, 47 s after a power cut', () => {
    const swarm = withDatabase({ ...AUTOMATIC, task: { ...FENCED, restart: { delayMs: HOUR_MS } } })
    const snapshot = swarm.volume().standbys[0]?.snapshot
    swarm.cutPower()
    swarm.pass(46_500 - SILENCE_MS)
    const early = [swarm.where('db'), swarm.volume().operation]

    swarm.pass(500)

    expect([early, swarm.where('db')]).toEqual([[[], undefined], ['n2']])
    expect(swarm.answered).toContainEqual(
      expect.objectContaining({ kind: 'promote', epoch: 2, snapshot }),
    )
    expect(swarm.volume().outcomes).toMatchObject([{ kind: 'promote', cause: 'lost-home' }])
    // The copy was 4 s old, and a home that is only cut off writes on for 15 s of its own clock.
    expect(swarm.volume().outcomes[0]?.ageMs).toBeCloseTo(4_000 + 16_667, -3)
  })

  test('keeps the diverged copy of the returning home, which becomes the standby', () => {
    const swarm = withDatabase()
    swarm.cutPower()
    swarm.pass(MINUTE_MS)
    const { standbys } = swarm.volume()

    swarm.turn('n1', 'ready')
    swarm.pass(MINUTE_MS)

    const onFormer = swarm.answered.filter(
      ({ nodeId, kind }) => nodeId === 'n1' && kind !== 'measure',
    )
    expect(standbys).toMatchObject([{ nodeId: 'n3' }])
    expect(onFormer.slice(1, 3)).toMatchObject([
      { kind: 'tidy', epoch: 0, discardEpochs: [] },
      { kind: 'copy' },
    ])
    expect(swarm.where('db')).toEqual(['n2'])
    expect(swarm.volume()).toMatchObject({
      standbys: [{ nodeId: 'n1' }],
      copies: [{ nodeId: 'n1', epoch: 1, reason: 'diverged', untilMs: undefined }],
    })
  })

  test.each([
    ['before the fence', 30_000],
    ['during the promotion', 40_000],
  ])('does not happen if the home returns %s', (_name, afterMs) => {
    const swarm = withDatabase()
    swarm.held.add('promote')
    swarm.cutPower()
    swarm.pass(afterMs)

    swarm.turn('n1', 'ready')
    swarm.release()

    expect([swarm.where('db'), swarm.volume().epoch]).toEqual([['n1'], 1])
  })

  test('goes on under new leaders', () => {
    const swarm = withDatabase()
    swarm.held.add('promote')
    swarm.cutPower()
    swarm.changeLeader()
    swarm.pass(40_000)

    swarm.changeLeader()
    swarm.release()

    expect([swarm.where('db'), swarm.volume().epoch]).toEqual([['n2'], 2])
  })

  test('tries another standby after a failure', () => {
    const swarm = withDatabase({ ...AUTOMATIC, settings: { ...AUTOMATIC.settings, standbys: 2 } })
    swarm.failing.set('promote', 'no such snapshot')
    swarm.cutPower()
    swarm.pass(38_000)

    swarm.failing.clear()
    swarm.pass(5_000)

    expect(swarm.volume().outcomes).toMatchObject([
      { toNodeId: 'n2', error: 'n2: no such snapshot' },
      { toNodeId: 'n3', error: '' },
    ])
  })

  test.each<[string, (swarm: ListingSwarm) => void, RegExp]>([
    [
      'an old copy',
      (swarm) => {
        swarm.held.add('copy')
        swarm.pass(MINUTE_MS)
      },
      /on n2 may lack 1m2\ds of writes, and max-loss is 30s/,
    ],
    [
      'a user without a fence',
      (swarm) => swarm.create('app'),
      /service app has no --disconnect-stop-after/,
    ],
    ['a standby that is down', (swarm) => swarm.turn('n2', 'down'), /n2 is not up/],
    [
      'a second volume without a standby',
      (swarm) => swarm.create('app', { mounts: ['data', 'files'], task: FENCED }),
      /no standby has a copy of volume files/,
    ],
  ])('is hindered by %s', (_name, prepare, reason) => {
    const swarm = withDatabase()
    prepare(swarm)

    swarm.cutPower()
    swarm.pass(10 * MINUTE_MS)

    expect(swarm.volume()).toMatchObject({ nodeId: 'n1', hindrance: expect.stringMatching(reason) })
    expect(swarm.reasons('db')).toEqual([expect.stringMatching(reason)])
  })
})

describe('a removed service without a fence, on a home that is cut off', () => {
  function withRemovedWriter(): ListingSwarm {
    const swarm = withDatabase()
    swarm.create('app')
    swarm.cutPower()
    swarm.remove('app')
    swarm.pass(MINUTE_MS)
    swarm.advance(2 * DAY_MS)
    swarm.pass(MINUTE_MS)
    return swarm
  }
  const listNames = (swarm: ListingSwarm): readonly (string | undefined)[] =>
    [...swarm.view.tasks.list()].map((task) => task.serviceAnnotations?.name)

  test('still hinders a failover after two days', () => {
    expect(withRemovedWriter().volume()).toMatchObject({
      nodeId: 'n1',
      hindrance: expect.stringContaining('service app has no --disconnect-stop-after'),
    })
  })

  test.each([false, true])('leaves the loss unknown (the home is removed: %s)', (isRemoved) => {
    const swarm = withRemovedWriter()
    if (isRemoved) swarm.accepting('data').removeNode('n1')
    swarm.pass(MINUTE_MS)

    swarm.accepting('data').ask(PROMOTE)
    swarm.pass(MINUTE_MS)
    swarm.advance(HOUR_MS)

    expect(swarm.volume().outcomes).toMatchObject([{ error: '', isBound: false }])
    expect(listNames(swarm)).not.toContain('app')
  })
})

test('a second volume without max-loss is a problem while the home is still up', () => {
  const swarm = withDatabase()
  const listMessages = (): readonly string[] =>
    listVolumeProblems(swarm.view, swarm.volume(), 0).map(({ message }) => message)
  expect(listMessages()).toEqual([])

  swarm.create('app', { mounts: [volumeMount('data', { readOnly: true }), 'files'], task: FENCED })

  expect(listMessages()).toEqual([expect.stringContaining('volume files, which has no max-loss')])
})

test.each([
  [0, 'takes over by itself'],
  [MINUTE_MS, 'volume promote'],
])(
  'after %i ms without a leader, the advice for a lost home is "%s"',
  (withoutLeaderMs, advice) => {
    const swarm = withDatabase()

    swarm.cutPower('n1', withoutLeaderMs)
    swarm.pass(1_000)

    expect(adviseOnLostHome(swarm.view, swarm.volume())).toContain(advice)
  },
)

test('the time without a leader counts towards max-loss, and towards the stated loss', () => {
  const swarm = withDatabase()
  swarm.cutPower('n1', MINUTE_MS)
  swarm.pass(10 * MINUTE_MS)
  expect(swarm.volume().hindrance).toContain('may lack 1m21s of writes, and max-loss is 30s')

  swarm.accepting('data').ask(PROMOTE)

  expect(swarm.volume().outcomes[0]?.ageMs).toBeGreaterThan(MINUTE_MS + 19_000)
})

test.each<[string, (swarm: ListingSwarm) => void, string]>([
  [
    'the home is the only manager',
    (swarm) => swarm.put({ ...swarm.getNode('n1'), member: { ...emptyMember, raftId: 1 } }),
    'no quorum of managers without n1',
  ],
  ['the standby is paused', (swarm) => swarm.setAvailability('n2', 'pause'), 'availability pause'],
  [
    'the fence is longer than max-loss',
    (swarm) => swarm.update('db', { ...AUTOMATIC, task: { disconnect: { stopAfterMs: 90_000 } } }),
    'leave no room within 30s',
  ],
])('it is a problem that no failover could happen if %s', (_name, prepare, reason) => {
  const swarm = withDatabase()

  prepare(swarm)

  expect(listVolumeProblems(swarm.view, swarm.volume(), swarm.wallMs)).toMatchObject([
    { severity: 'problem', message: expect.stringContaining(reason) },
  ])
})

describe('a promotion', () => {
  test('is needed without max-loss, and warns of a task without a fence', () => {
    const swarm = withDatabase({ settings: MANUAL })
    swarm.cutPower()
    swarm.pass(HOUR_MS)
    const reasons = swarm.reasons('db')

    const { warnings } = swarm.accepting('data').ask(PROMOTE)

    expect(reasons).toEqual([expect.stringContaining("'tsswarm volume promote data'")])
    expect(warnings).toEqual([expect.stringContaining('make sure that n1 is off')])
    expect(swarm.volume().outcomes).toMatchObject([{ isBound: false }])
    expect(swarm.where('db')).toEqual(['n2'])
  })

  test('ends a task that could have come back', () => {
    const swarm = withDatabase({ settings: MANUAL })
    swarm.cutPower()

    swarm.accepting('data').ask(PROMOTE)
    swarm.turn('n1', 'ready')
    swarm.pass(10_000)

    expect(swarm.where('db')).toEqual(['n2'])
  })

  test.each<[string, (swarm: ListingSwarm) => void]>([
    ['down', (swarm) => swarm.turn('n1', 'down')],
    ['removed', (swarm) => swarm.accepting('data').removeNode('n1')],
  ])('waits for the fence of a home that is %s', (_name, lose) => {
    const swarm = withDatabase({ settings: MANUAL, task: FENCED })
    lose(swarm)
    swarm.accepting('data').ask(PROMOTE)
    swarm.pass(36_000)
    const early = [swarm.where('db'), swarm.reasons('db')]

    swarm.pass(1_000)

    expect([early, swarm.where('db')]).toEqual([
      [[], ['volume data is switching to a standby']],
      ['n2'],
    ])
  })

  test.each([
    [false, 'move', 'moved'],
    [true, 'promote', 'diverged'],
  ])('with the home up and force %s is a %s', (force, kind, reason) => {
    const swarm = withDatabase({ settings: MANUAL })

    swarm.ask({ kind: 'promote', promote: { nodeId: 'n2', force } })

    expect(swarm.volume()).toMatchObject({
      nodeId: 'n2',
      outcomes: [{ kind }],
      copies: [{ reason }],
    })
  })

  test('of an older copy does not let a newer one count', () => {
    const swarm = withDatabase({ settings: { ...MANUAL, standbys: 2 } })
    swarm.turn('n2', 'down')
    swarm.pass(MINUTE_MS)
    swarm.turn('n1', 'down')
    swarm.turn('n2', 'ready')
    swarm.held.add('copy')

    swarm.accepting('data').ask({ kind: 'promote', promote: { nodeId: 'n2', force: false } })

    expect(swarm.volume()).toMatchObject({
      nodeId: 'n2',
      standbys: [{ nodeId: 'n3', snapshot: '' }],
    })
  })

  test('can be undone by adopting the diverged copy', () => {
    const swarm = withDatabase()
    swarm.cutPower()
    swarm.pass(MINUTE_MS)
    swarm.turn('n1', 'ready')

    swarm.accepting('data').ask({ kind: 'adopt', adopt: { nodeId: 'n1', empty: false, epoch: 0 } })

    expect(swarm.answered.findLast(({ kind }) => kind === 'claim')).toMatchObject({
      epoch: swarm.volume().epoch,
      claim: { fromEpoch: 1 },
    })
    expect(swarm.where('db')).toEqual(['n1'])
    expect(swarm.volume().copies).toContainEqual(
      expect.objectContaining({ nodeId: 'n2', epoch: 2, reason: 'diverged' }),
    )
  })
})
