/** Tests that every copy of a volume is listed, and that only a user deletes one that may be the last. */
import { describe, expect, test } from 'vitest'
import { MIB } from '../../lib/amount.ts'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import { emptyNodeCopy } from '../../proto/gen/objects.ts'
import { emptyVolumeRestore, type VolumeChange } from '../../proto/gen/volumes.ts'
import { ListingSwarm } from '../../test/listing-swarm.ts'
import { backupTo, type Wanted } from '../../test/volume-swarm.ts'
import { findVolume } from '../model/volumes/homes.ts'

const STRAY = { ...emptyNodeCopy, name: 'data', key: 'data.unknown.7' }
const DISCARD = { kind: 'discard', discard: { nodeId: '', epoch: 0 } } as const
const FORGET = { kind: 'forget', forget: { force: false } } as const

function withDatabase(settings: Wanted['settings'] = {}): ListingSwarm {
  const swarm = new ListingSwarm()
  swarm.create('db', { settings })
  swarm.pass(MINUTE_MS)
  return swarm
}

function adopt(nodeId: string, epoch: number | 'empty'): VolumeChange['action'] {
  return { kind: 'adopt', adopt: { nodeId, empty: epoch === 'empty', epoch: Number(epoch) || 0 } }
}

function restoreOn(nodeId: string): VolumeChange['action'] {
  return {
    kind: 'restore',
    restore: { ...emptyVolumeRestore, sourceName: 'data', replace: true, nodeId },
  }
}

test.each([
  ['a restore on its node', restoreOn('n2')],
  ['a restore on another node', restoreOn('n3')],
  ['an empty start on its node', adopt('n2', 'empty')],
  ['an empty start on another node', adopt('n3', 'empty')],
])('the standby of a dead home outlasts %s, and can be adopted', (_name, action) => {
  const swarm = withDatabase({ standbys: 1, backup: backupTo() })
  const snapshot = swarm.volume().standbys[0]?.snapshot
  swarm.cutPower()
  swarm.answered.length = 0

  const { warnings } = swarm.ask(action)
  swarm.pass(HOUR_MS)

  expect(warnings).toContainEqual(expect.stringContaining('the standby on n2'))
  const risky = swarm.answered.filter(
    ({ nodeId, kind }) => nodeId === 'n2' && ['promote', 'tidy', 'copy'].includes(kind),
  )
  expect(risky[0]).toMatchObject({ kind: 'promote', epoch: 2, snapshot })
  swarm.ask(adopt('n2', 2))
  expect(swarm.answered.findLast(({ kind }) => kind === 'claim')?.claim?.fromEpoch).toBe(2)
  expect(swarm.where('db')).toEqual(['n2'])
})

describe('the old copy of a move', () => {
  function withMove(): ListingSwarm {
    const swarm = withDatabase({ keepOldMs: 90_000 })
    swarm.move('n2')
    return swarm
  }

  test.each([0, 85_000])('stays and is offered if the new home dies after %i ms', (afterMs) => {
    const swarm = withMove()
    swarm.pass(afterMs)

    swarm.cutPower('n2')
    swarm.pass(HOUR_MS)

    expect(swarm.copies('n1')).toMatchObject([{ kind: 'kept', epoch: 1 }])
    expect(swarm.reasons('db')).toEqual([expect.stringContaining('volume adopt data n1 --copy 1')])
    swarm.turn('n2', 'ready')
    expect([swarm.copies('n1'), swarm.volume().copies]).toEqual([[], []])
  })

  test('stays if the new home is up without its disk', () => {
    const swarm = withMove()

    swarm.list('n2', [])
    swarm.pass(HOUR_MS)

    expect(swarm.copies('n1')).toHaveLength(1)
  })

  test('never expires after an empty start in place of the dead home', () => {
    const swarm = withMove()
    swarm.cutPower('n2')

    swarm.ask(adopt('n3', 'empty'))
    swarm.pass(2 * DAY_MS)

    expect(swarm.copies('n1')).toHaveLength(1)
  })
})

describe('a copy that the managers did not make', () => {
  test.each([
    ['adopted', adopt('n2', 2), { claim: expect.objectContaining({ fromKey: STRAY.key }) }],
    ['discarded', DISCARD, { discardKeys: [STRAY.key] }],
  ])('is listed, and can be %s', (_name, action, order) => {
    const swarm = withDatabase()
    swarm.list('n2', [STRAY])
    expect(swarm.volume().copies).toMatchObject([{ nodeId: 'n2', epoch: 2, isFound: true }])

    swarm.ask(action)

    expect(swarm.answered).toContainEqual(expect.objectContaining(order))
    expect(swarm.volume().copies.filter(({ isFound }) => isFound)).toEqual([])
  })

  test('is listed without a stored volume, until it is discarded', () => {
    const swarm = new ListingSwarm()
    swarm.list('n2', [STRAY])

    swarm.ask(DISCARD)

    expect([swarm.copies('n2'), findVolume(swarm.view, 'data')]).toEqual([[], undefined])
  })

  test('keeps a new service from starting empty under its name', () => {
    const swarm = new ListingSwarm()
    swarm.list('n2', [{ ...STRAY, kind: 'standby', volumeId: 'lost', epoch: 3 }])

    swarm.create('db')
    expect(swarm.reasons('db')).toEqual([expect.stringContaining('adopt data n2 --copy 1')])

    swarm.ask(adopt('n2', 1))
    expect(swarm.where('db')).toEqual(['n2'])
  })
})

test('a discard with a number deletes only that copy', () => {
  const swarm = withDatabase()
  for (const _ of [1, 2]) swarm.ask(adopt('n1', 'empty'))

  swarm.ask({ kind: 'discard', discard: { nodeId: '', epoch: 2 } })

  expect(swarm.copies('n1').map(({ epoch }) => epoch)).toEqual([1, 3])
})

test('a volume is not removed together with its diverged copy', () => {
  const swarm = withDatabase()
  swarm.ask(adopt('n2', 'empty'))
  swarm.remove('db')

  expect(() => swarm.ask(FORGET)).toThrow("'tsswarm volume discard data --copy 1'")

  swarm.ask(DISCARD)
  swarm.ask(FORGET)
  expect([...swarm.view.volumes.list()]).toEqual([])
})

test('the default size grows no file', () => {
  const swarm = withDatabase({ snapshots: true, sizeBytes: 512 * MIB })
  swarm.held.add('measure')

  swarm.set({ standbys: 1 })

  expect(swarm.orders('n1').orders).toMatchObject([{ kind: 'measure', sizeBytes: 0 }])
  expect(swarm.answered.at(-1)).toMatchObject({ kind: 'copy', sizeBytes: 512 * MIB })
})
