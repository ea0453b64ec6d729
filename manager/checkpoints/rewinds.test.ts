/** Tests how a stack or a volume goes back to an earlier point, whatever happens meanwhile. */
import { describe, expect, test } from 'vitest'
import { assert, defined } from '../../lib/assert.ts'
import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { newSeededRandom } from '../../lib/random.ts'
import { emptyToken } from '../../proto/gen/access.ts'
import { emptyRewind, type RewindPhase } from '../../proto/gen/checkpoints.ts'
import { emptyCaller } from '../../proto/gen/control.ts'
import { emptyVolumeSettings } from '../../proto/gen/specs.ts'
import { emptyVolumeOrder } from '../../proto/gen/volumes.ts'
import { node } from '../../test/build.ts'
import { CheckpointSwarm, type Services, toRequest } from '../../test/checkpoint-swarm.ts'
import type { Wanted } from '../../test/volume-swarm.ts'
import { withState } from '../model/checkpoints/sets.ts'
import { getOutlook } from '../model/volumes/outlook.ts'
import { listVolumeProblems } from '../model/volumes/problems.ts'
import { advanceRounds, withWish } from './rounds.ts'

const WEB = { mounts: [], replicas: 3 }
const SHOP: Services = { db: {}, web: WEB }
const PHASES: readonly RewindPhase[] = ['stopping', 'saving', 'checking', 'writing']
const STEPS = { saving: 'save', checking: 'verify', writing: 'rewind' } as const

/** The stack runs `v2`, which has migrated the data of `v1`. */
function newSwarm(swarm = new CheckpointSwarm(), bad = SHOP): CheckpointSwarm {
  swarm.protect().open(SHOP)
  swarm.deploy('v2', bad)
  swarm.pass(MINUTE_MS)
  expect(swarm.data.get('data')).toBe('v2')
  swarm.starts.length = 0
  return swarm
}

/** The volume has snapshots and backups, so a rewind makes a new copy. */
function newPlainSwarm(): CheckpointSwarm {
  return newSwarm(new CheckpointSwarm({ checkpoints: true }))
}

function rewindUntil(swarm: CheckpointSwarm, phase: RewindPhase): void {
  if (phase === 'stopping') swarm.held.add('stop')
  else swarm.slow.add(STEPS[phase])
  swarm.rewind()
  expect(swarm.state().rewind?.phase).toBe(phase)
}

/** Expects that the whole stack runs this version, and that no task has seen other data. */
function expectVersion(swarm: CheckpointSwarm, image: string): void {
  const running = ['shop_db', 'shop_web'].flatMap((name) => swarm.running(name))
  expect(running.map(({ spec }) => spec?.container?.image)).toEqual(Array(4).fill(image))
  expect(new Set(swarm.starts)).toEqual(
    new Set([`db ${image} on ${image}`, `web ${image} on ${image}`]),
  )
  expect(swarm.state().rewind).toBeUndefined()
}

function shutDown(swarm: CheckpointSwarm, nodeId: string): void {
  const known = swarm.getNode(nodeId)
  swarm.put(node({ ...known, description: { ...known.description, isShuttingDown: true } }))
}

/** The home asks to write alone. */
function breakLink(swarm: CheckpointSwarm): void {
  const { id: volumeId, nodeId, mirror } = swarm.volume()
  const order = { ...emptyVolumeOrder, volumeId, jobId: mirror?.link?.id ?? '' }
  swarm.finish(nodeId, order, { linkFault: 'broken' })
}

function cancel(swarm: CheckpointSwarm): readonly string[] | undefined {
  return swarm.ask({ kind: 'cancel', cancel: {} }).warnings
}

describe.each([
  ['in place', newSwarm],
  ['from a backup', newPlainSwarm],
])('a rewind %s', (_, open) => {
  test('brings back code and data, and its undo brings back what it has replaced', () => {
    const swarm = open()

    swarm.rewind()
    swarm.pass(MINUTE_MS)
    expectVersion(swarm, 'v1')
    swarm.starts.length = 0
    const { points, outcomes } = swarm.state()
    swarm.rewind(
      defined(
        points.find(({ id }) => id === outcomes[0]?.undoId),
        'undo',
      ).asOfWallMs,
    )
    swarm.pass(MINUTE_MS)

    expectVersion(swarm, 'v2')
  })
})

describe.each(PHASES)('a rewind that is %s', (phase) => {
  test('goes on under a new leader', () => {
    const swarm = newSwarm()
    rewindUntil(swarm, phase)

    swarm.changeLeader()
    swarm.pass(5 * SECOND_MS)
    swarm.mend(MINUTE_MS)

    expectVersion(swarm, 'v1')
  })

  test('goes on at the mirror if the home dies, and can be undone there', () => {
    const swarm = newSwarm()
    rewindUntil(swarm, phase)

    swarm.turn('n1', 'down')
    swarm.mend(MINUTE_MS)

    expectVersion(swarm, 'v1')
    const { undoId = '' } = swarm.state().outcomes[0] ?? {}
    expect([swarm.kept('n2').has(undoId), swarm.read(undoId)]).toEqual([true, 'v2'])
  })

  test('goes on alone if the mirror dies', () => {
    const swarm = newSwarm()
    rewindUntil(swarm, phase)

    swarm.turn('n2', 'down')
    breakLink(swarm)
    swarm.mend(MINUTE_MS)

    expectVersion(swarm, 'v1')
  })

  test('ends before its home may shut down', () => {
    const swarm = newSwarm()
    rewindUntil(swarm, phase)

    shutDown(swarm, 'n1')
    expect(swarm.orders('n1').mayShutDown).toBe(false)
    swarm.mend(MINUTE_MS)

    expect([swarm.data.get('data'), swarm.orders('n1').mayShutDown]).toEqual(['v1', true])
  })

  test('refuses a deployment, a move and a second rewind', () => {
    const swarm = newSwarm()
    rewindUntil(swarm, phase)

    for (const act of [
      () => swarm.deploy('v3', SHOP),
      () => swarm.move('n2'),
      () => swarm.rewind(),
    ])
      expect(act).toThrow('is going back to an earlier point')
  })

  test('ends if the managers have lost their latest state, and writes nothing more', () => {
    const swarm = newSwarm()
    rewindUntil(swarm, phase)
    const cluster = defined([...swarm.view.clusters.list()][0], 'the cluster')
    const { watch } = swarm
    const ordered: unknown[] = []
    swarm.watch = (before, after) => {
      watch?.(before, after)
      ordered.push(...swarm.orders('n1').orders.map(({ checkpoint }) => checkpoint?.step))
    }

    swarm.write([{ kind: 'update', table: 'clusters', object: { ...cluster, epoch: 7 } }])
    swarm.mend(MINUTE_MS)

    expect(ordered).not.toContain('rewind')
    expect(swarm.state().outcomes[0]?.error).toBe('the managers have lost their latest state')
  })
})

describe('a rewind that has not begun to write', () => {
  test.each(PHASES.slice(0, 3))('changes nothing if it is cancelled while %s', (phase) => {
    const swarm = newSwarm()
    rewindUntil(swarm, phase)

    expect(cancel(swarm)).toEqual([])
    swarm.mend(MINUTE_MS)

    expectVersion(swarm, 'v2')
    expect(swarm.state().outcomes).toMatchObject([{ hasBegun: false }])
  })

  test.each<[string, (swarm: CheckpointSwarm) => unknown]>([
    ['its present data got no checkpoint: n1: no room', (swarm) => swarm.broken.add('save')],
    ['n2: no room', (swarm) => swarm.broken.add('verify on n2')],
  ])('changes nothing if it fails with: %s', (error, spoil) => {
    const swarm = newSwarm()

    spoil(swarm)
    swarm.rewind()
    swarm.pass(3 * MINUTE_MS)

    expectVersion(swarm, 'v2')
    expect(swarm.state().outcomes[0]?.error).toBe(`volume data: ${error}`)
  })

  test('changes nothing if its backup cannot be restored', () => {
    const swarm = newPlainSwarm()

    swarm.failing.set('restore', 'wrong password')
    swarm.rewind()
    swarm.pass(MINUTE_MS)

    expectVersion(swarm, 'v2')
    expect(swarm.state().outcomes[0]?.error).toContain('wrong password')
  })

  test('pins the checkpoint of the present data from its first step on', () => {
    const swarm = newSwarm()
    swarm.answered.length = 0

    swarm.rewind()

    const { undoId } = swarm.state().outcomes[0] ?? {}
    const first = swarm.answered.find((each) => each.checkpoint?.step === 'prepare')?.checkpoint
    expect(first?.pinnedIds).toContain(undoId)
  })

  test('does not run a migration again that it has stopped, if it is cancelled', () => {
    const migrate: Wanted = { mounts: [], task: { restart: { condition: 'none' } } }
    const swarm = newSwarm()
    swarm.deploy('v3', { ...SHOP, migrate })
    swarm.pass(SECOND_MS)
    expect(swarm.running('shop_migrate')).toHaveLength(1)
    rewindUntil(swarm, 'saving')

    cancel(swarm)
    swarm.mend(MINUTE_MS)

    expect([swarm.running('shop_migrate').length, swarm.running('shop_db').length]).toEqual([0, 1])
  })

  test('leaves a waiting deployment its point if it is cancelled before it has made its own', () => {
    const swarm = newSwarm()
    const { snapshot: backupId = '', succeededWallMs: wallMs = 0 } = swarm.volume().backups ?? {}
    const sources = [{ volume: 'data', checkpointId: '', backupId, wallMs }]
    swarm.slow.add('save')
    swarm.take()
    swarm.deploy('v3', SHOP)
    const rewind = { sources, asOfWallMs: wallMs, expectedRevision: undefined, revision: 0 }
    swarm.send(toRequest({ kind: 'rewind', rewind }, 'data'))
    swarm.pass(SECOND_MS)
    expect(swarm.state().wish?.cause).toBe('rewind')

    cancel(swarm)
    swarm.mend(MINUTE_MS)

    const { deployedPointId } = swarm.state()
    expect([swarm.data.get('data'), swarm.read(deployedPointId)]).toEqual(['v3', 'v2'])
  })

  test('keeps no later deployment waiting once it is cancelled', () => {
    const swarm = newSwarm()
    rewindUntil(swarm, 'saving')

    cancel(swarm)
    swarm.accepting('data')
    swarm.deploy('v3', SHOP)
    swarm.pass(MINUTE_MS)

    expect(swarm.data.get('data')).toBe('v3')
  })
})

describe('a rewind that writes', () => {
  test('keeps the stack stopped and tries again if a write fails', () => {
    const swarm = newSwarm()

    swarm.broken.add('rewind')
    swarm.rewind()
    swarm.pass(MINUTE_MS)
    const problems = listVolumeProblems(swarm.view, swarm.volume(), swarm.wallMs)
    expect(problems[0]?.message).toContain('but cannot finish: n1: no room')
    swarm.mend(MINUTE_MS)

    expectVersion(swarm, 'v1')
  })

  test('lets its home shut down if it is stuck', () => {
    const swarm = newSwarm()
    swarm.broken.add('rewind')
    swarm.rewind()

    shutDown(swarm, 'n1')

    expect(swarm.orders('n1').mayShutDown).toBe(true)
  })

  test.each([
    ['has caught up', 'ready'],
    ['is promoted and open', 'down'],
  ] as const)('keeps its checkpoint until a half-written mirror %s', (_, home) => {
    const swarm = newSwarm()
    rewindUntil(swarm, 'writing')
    const id = swarm.state().rewind?.source?.checkpointId ?? ''
    swarm.turn('n2', 'down')
    breakLink(swarm)
    swarm.mend(SECOND_MS)
    expect(swarm.state().rewind).toBeUndefined()
    const { settings = emptyVolumeSettings } = swarm.volume()
    swarm.ask({ kind: 'set', set: { ...settings, checkpoints: false } })

    swarm.held.add('copy').add('open')
    swarm.turn('n1', home)
    swarm.turn('n2', 'ready')
    if (home === 'down') swarm.ask({ kind: 'promote', promote: { nodeId: 'n2', force: true } })
    swarm.pass(MINUTE_MS)
    expect(swarm.volume().nodeId).toBe(home === 'down' ? 'n2' : 'n1')
    expect([...swarm.kept('n2')]).toEqual([id])
    swarm.mend(MINUTE_MS)

    expect([...swarm.kept('n2')]).toEqual([])
  })

  test('warns at a cancel that data may have changed', () => {
    const swarm = newSwarm()
    rewindUntil(swarm, 'writing')

    expect(cancel(swarm)?.[0]).toContain('some data may have gone back already')
    expect(swarm.state().outcomes).toMatchObject([{ hasBegun: true }])
  })

  test.each([true, false])('leaves no older backup or point as the newest (in place: %s)', (is) => {
    const swarm = newSwarm()
    if (!is) swarm.kept('n2').clear()
    swarm.broken.add('fetch')
    swarm.take()
    swarm.held.add('backup')

    swarm.rewind()
    swarm.pass(15 * SECOND_MS)

    expect(swarm.answered.some(({ kind }) => kind === 'restore')).toBe(!is)
    expect(swarm.read(swarm.state().points.at(-1)?.id)).toBe('v1')
    const alone = { ...swarm.volume(), mirror: undefined, standbys: [] }
    expect(getOutlook(swarm.view, alone, swarm).loss).toContain('the present data has no backup')
  })
})

test('a rewind ends a migration that runs, and does not repeat it', () => {
  const swarm = newSwarm(undefined, { ...SHOP, migrate: { mode: 'job' } })
  expect(swarm.running('shop_migrate')).toHaveLength(1)

  swarm.rewind()
  swarm.pass(MINUTE_MS)

  expectVersion(swarm, 'v1')
})

test('a rewind in the middle of a rolling update starts no more of its tasks', () => {
  const update = { parallelism: 1, delayMs: 10 * MINUTE_MS }
  const swarm = newSwarm(undefined, { ...SHOP, web: { ...WEB, spec: { update } } })
  expect(swarm.service('shop_web').updateStatus?.state).toBe('updating')

  swarm.rewind()
  swarm.pass(MINUTE_MS)

  expectVersion(swarm, 'v1')
})

test('the rewind of one volume stops only its tasks, and a deployment does not disturb it', () => {
  const swarm = newSwarm()
  swarm.held.add('stop')
  swarm.slow.add('prepare')
  swarm.take()
  swarm.rewind(undefined, 'data')
  expect(swarm.running('shop_web')).toHaveLength(3)
  swarm.release('stop')

  swarm.deploy('v2', { ...SHOP, web: { ...WEB, image: 'v3' } })
  swarm.mend(MINUTE_MS)

  expect(swarm.state().outcomes).toMatchObject([{ error: '' }])
  expect(swarm.starts.filter((each) => each.startsWith('db'))).toEqual(['db v2 on v1'])
})

describe('a token', () => {
  function rewindAs(swarm: CheckpointSwarm, role: string, stack: string): void {
    const grants = stack === 'shop' ? ['volume=data'] : []
    const object = { ...emptyToken, id: 't', name: 'ci', role, stacks: [stack], grants }
    swarm.write([{ kind: 'create', table: 'tokens', object }])
    const request = { caller: emptyCaller, body: swarm.planRewind() }
    const identity = { tokenId: 't', narrowedTo: '' }
    swarm.send({ kind: 'restricted', restricted: { identity, request } })
  }

  test.each([
    ['viewer', 'shop', 'data:update'],
    ['deployer', 'shop', 'data:update'],
    ['operator', 'blog', 'volume data'],
  ])('with the role %s for %s may not rewind', (role, stack, reason) => {
    expect(() => rewindAs(newSwarm(), role, stack)).toThrow(reason)
  })

  test.each([
    [false, 'v1'],
    [true, 'v2'],
  ])('needs its rights until the services go back (removed: %s)', (isRemoved, image) => {
    const swarm = newSwarm()
    swarm.slow.add('verify')
    rewindAs(swarm, 'operator', 'shop')

    if (isRemoved) swarm.write([{ kind: 'remove', table: 'tokens', id: 't' }])
    swarm.mend(MINUTE_MS)

    expectVersion(swarm, image)
  })
})

test('the checkpoint for a service that was created during a rewind claims no earlier time', () => {
  const swarm = newSwarm()
  rewindUntil(swarm, 'writing')
  swarm.create('report')
  swarm.pass(SECOND_MS)

  swarm.mend(MINUTE_MS)

  const { points, outcomes } = swarm.state()
  const point = points.findLast(({ cause }) => cause === 'deployment')
  expect(point?.asOfWallMs).toBe(outcomes[0]?.endedWallMs)
})

test('the backups after a rewind do not count for a mirror that has missed it', () => {
  const swarm = newSwarm()
  swarm.turn('n2', 'down')
  breakLink(swarm)
  swarm.rewind()
  swarm.pass(MINUTE_MS)
  expect(swarm.volume().backups?.isOfOtherData).toBe(false)
  swarm.held.add('backup').add('copy')
  swarm.turn('n1', 'down')
  swarm.turn('n2', 'ready')

  swarm.ask({ kind: 'promote', promote: { nodeId: 'n2', force: true } })

  expect(swarm.volume()).toMatchObject({ nodeId: 'n2', backups: { isOfOtherData: true } })
})

test('a backup follows a rewind at once, although the one before it has just failed', () => {
  const swarm = newSwarm()
  swarm.failing.set('backup', 'the command has failed')
  swarm.ask({ kind: 'backup', backup: { settings: undefined, startAgain: false } })
  swarm.mend(SECOND_MS)

  swarm.rewind()
  swarm.pass(MINUTE_MS)

  expect(swarm.volume().backups).toMatchObject({ error: '', isOfOtherData: false })
})

test('only the checkpoint that undoes a rewind waits for tasks that the managers do not know', () => {
  const swarm = newSwarm()
  swarm.answered.length = 0

  swarm.take()
  swarm.pass(SECOND_MS)
  swarm.rewind()
  swarm.pass(SECOND_MS)

  const prepared = swarm.answered.filter(({ checkpoint }) => checkpoint?.step === 'prepare')
  expect(prepared.map(({ checkpoint }) => checkpoint?.awaitsStops)).toEqual([false, true])
})

test('the checkpoint of a rewind does not wait for a deployment that waits for the rewind', () => {
  const swarm = new CheckpointSwarm().protect().open({ db: { mounts: ['data', 'wal'] } })
  const { view, now, wallMs } = swarm
  const moment = { view, now, wallMs, random: newSeededRandom(1) }
  const rewind = { ...emptyRewind, phase: 'saving' } as const
  const [data, wal] = ['data', 'wal'].map((name) =>
    withWish(withState(swarm.volume(name), { rewind }), 'deployment', moment, { isRequired: true }),
  )
  assert(data !== undefined && wal !== undefined, 'there are two volumes')

  const [saving, waiting] = advanceRounds(moment, [withWish(data, 'rewind', moment), wal])

  expect(saving?.checkpoints?.round?.point?.cause).toBe('rewind')
  expect(waiting).toEqual(wal)
})
