/** Tells the rare stories in which a copy with the last of some writes could be lost or passed over. */
import { describe, expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import { emptyCleanUpCandidates } from '../../proto/gen/images.ts'
import { emptyNodeCopy } from '../../proto/gen/objects.ts'
import { NEWEST_SNAPSHOT } from '../../rules/volume-settings.ts'
import { ListingSwarm } from '../../test/listing-swarm.ts'
import { backupTo, holding, volumeNode, type Wanted } from '../../test/volume-swarm.ts'
import { findNeeded } from '../model/clean-up.ts'
import { getOutlook } from '../model/volumes/outlook.ts'
import { findVolumeRule } from '../model/volumes/placement.ts'

/** A copy of a volume that the managers have lost in a restore. */
const EARLIER = { ...emptyNodeCopy, kind: 'kept', name: 'data', volumeId: 'a', key: 'a.7' } as const

function withDatabase(settings: Wanted['settings'] = {}): ListingSwarm {
  const swarm = new ListingSwarm()
  swarm.create('db', { settings })
  swarm.pass(MINUTE_MS)
  return swarm
}

function listKept(swarm: ListingSwarm): readonly string[] {
  return swarm
    .volume()
    .copies.map(({ nodeId, epoch, isOfStandby }) => `${nodeId} ${isOfStandby ? 'standby' : epoch}`)
}

describe('an adoption', () => {
  test('lists the files that an overtaken claim has marked', () => {
    const swarm = withDatabase()
    swarm.held.add('claim')
    swarm.adopt('n2', 'empty')
    swarm.list('n2', [swarm.copyOf('live', 2)])

    swarm.adopt('n3', 'empty')

    expect(listKept(swarm)).toEqual(['n1 1', 'n2 2'])
  })

  test("of the home's own files lists the copy that was not in place", () => {
    const swarm = withDatabase()
    const copies = [swarm.copyOf('kept', 1)]
    swarm.put(volumeNode('n1', { ...holding('data'), listsCopies: true, copies }))

    swarm.adopt('n1', 0)

    expect(listKept(swarm)).toEqual(['n1 1'])
  })

  test('keeps a first snapshot that its standby has listed, but not reported', () => {
    const swarm = new ListingSwarm()
    swarm.held.add('copy')
    swarm.create('db', { settings: { standbys: 1 } })
    swarm.list('n2', [swarm.copyOf('standby', 1)])
    swarm.turn('n1', 'down')

    swarm.adopt('n3', 'empty')

    expect(listKept(swarm)).toContain('n2 standby')
  })

  test.each(['n2', 'n3'])('on %s keeps a snapshot from before the last move', (nodeId) => {
    const swarm = new ListingSwarm()
    swarm.create('db', { settings: { snapshots: true } })
    swarm.move('n3')
    swarm.move('n1')
    swarm.held.add('copy')
    swarm.setAvailability('n3', 'pause')
    swarm.set({ standbys: 1 })
    swarm.setAvailability('n3', 'active')
    swarm.list('n2', [swarm.copyOf('standby', 1)])
    swarm.turn('n1', 'down')
    expect(swarm.volume().standbys).toMatchObject([{ nodeId: 'n2', snapshot: '' }])

    swarm.adopt(nodeId, 'empty')

    expect(listKept(swarm).filter((each) => each === 'n2 standby')).toHaveLength(1)
  })

  test('that follows another one keeps a snapshot only once', () => {
    const swarm = withDatabase({ standbys: 1 })
    swarm.held.add('promote').add('copy')
    swarm.adopt('n3', 'empty')

    swarm.adopt('n1', 'empty')

    expect(listKept(swarm).filter((each) => each === 'n2 standby')).toHaveLength(1)
  })

  test('keeps the snapshot of a failed move', () => {
    const swarm = withDatabase({ snapshots: true })
    swarm.held.add('stop').add('tidy')
    swarm.move('n2')
    swarm.ask({ kind: 'cancel', cancel: {} })
    swarm.release('stop')

    swarm.adopt('n3', 'empty')

    expect(listKept(swarm)).toContain('n2 standby')
  })

  test('keeps the snapshot of a standby that was dropped while it was away', () => {
    const swarm = withDatabase({ standbys: 1 })
    swarm.turn('n2', 'down')
    swarm.set({ snapshots: true })
    swarm.turn('n1', 'down')
    swarm.turn('n2', 'ready')

    swarm.adopt('n3', 'empty')

    expect(listKept(swarm)).toContain('n2 standby')
  })

  test('keeps the old copy of a move from expiring, although the home is well', () => {
    const swarm = withDatabase({ keepOldMs: 90_000 })
    swarm.move('n2')

    swarm.adopt('n2', 'empty')
    swarm.pass(HOUR_MS)

    expect(swarm.copies('n1')).toMatchObject([{ epoch: 1 }])
  })

  test('allows no move onto a snapshot that is still to be set aside', () => {
    const swarm = withDatabase({ standbys: 1 })
    swarm.held.add('promote')

    swarm.adopt('n1', 'empty')

    expect(() => swarm.move('n2')).toThrow('n2 is still setting a copy of volume data aside')
  })

  test('does not count the backups of the former data', () => {
    const swarm = withDatabase({ snapshots: true, backup: backupTo() })
    swarm.ask({ kind: 'backup', backup: { settings: undefined, startAgain: false } })

    swarm.adopt('n2', 'empty')

    expect(getOutlook(swarm.view, swarm.volume(), swarm).loss).toContain('has no backup yet')
  })
})

describe.each([{ standbys: 1 }, { mirrors: 1 }])('a late first copy with %o', (settings) => {
  /** The node n2 goes down before it has reported or listed its first copy. */
  function withSilentStandby(): ListingSwarm {
    const support = { listsCopies: true, mirrors: true }
    const swarm = new ListingSwarm({ nodes: ['n1', 'n2'].map((id) => volumeNode(id, support)) })
    swarm.held.add('copy')
    swarm.create('db', { settings })
    swarm.pass(MINUTE_MS)
    expect(swarm.volume().standbys).toMatchObject([{ nodeId: 'n2', snapshot: '' }])
    swarm.turn('n2', 'down')
    swarm.put(volumeNode('n3', support))
    swarm.release('copy')
    return swarm
  }

  test.each(['down', 'removed'])('is kept if the data was replaced, and its home is %s', (fate) => {
    const swarm = withSilentStandby()
    swarm.turn('n1', 'down')
    swarm.adopt('n3', 'empty')
    if (fate === 'removed') swarm.accepting('data').removeNode('n1')

    swarm.comeBack('n2', 'standby', 1)

    expect(listKept(swarm).filter((each) => each.startsWith('n2'))).toEqual(['n2 standby'])
    expect(swarm.volume().standbys).toMatchObject([
      { nodeId: 'n2', snapshot: expect.stringMatching(/./) },
    ])
  })

  test('is not kept if the volume has only moved', () => {
    const swarm = withSilentStandby()
    swarm.move('n3')
    expect(swarm.volume().nodeId).toBe('n3')

    swarm.comeBack('n2', 'standby', 1)

    expect(listKept(swarm)).not.toContain('n2 standby')
  })
})

describe('the copy of an earlier volume', () => {
  function withEarlier(): ListingSwarm {
    const swarm = new ListingSwarm()
    swarm.list('n2', [EARLIER])
    return swarm
  }

  test('is not passed over for a folder without a mark', () => {
    const swarm = withEarlier()
    swarm.put(volumeNode('n1', { ...holding('data'), listsCopies: true }))

    swarm.create('db')

    expect(swarm.reasons('db')).toEqual([expect.stringContaining('begin with the files on n1')])
  })

  test('is not passed over for the files of yet another volume', () => {
    const swarm = withEarlier()
    swarm.list('n1', [{ ...EARLIER, kind: 'live', volumeId: 'b', key: 'b.1' }])

    swarm.create('db')

    expect(swarm.reasons('db')).toEqual([expect.stringContaining('a copy on n2 may be newer')])
  })

  test('holds back the task of a service that was just removed', () => {
    const swarm = withEarlier()
    swarm.create('db')
    const task = defined(swarm.tasks('db')[0], 'a task waits')

    swarm.remove('db')

    expect(swarm.volume().nodeId).toBe('')
    expect(findVolumeRule(swarm.view, task)).toMatchObject({
      reason: expect.stringContaining('n2 has a copy of an earlier volume'),
    })
  })

  test('holds back the replicas of a service that is scaled', () => {
    const swarm = withEarlier()
    swarm.create('db')

    swarm.update('db', { replicas: 2 })

    expect(swarm.where('db')).toEqual([])
  })
})

test('a service that is scaled during a move stays with its data', () => {
  const swarm = withDatabase()
  swarm.held.add('copy')
  swarm.move('n2')

  swarm.update('db', { replicas: 2 })

  expect(swarm.where('db')).toEqual(['n1', 'n1'])
})

test('a standby that tidies up keeps a snapshot that the managers have not heard of', () => {
  const swarm = withDatabase({ standbys: 1 })
  swarm.list('n2', [...swarm.copies('n2'), EARLIER])

  swarm.ask({ kind: 'discard', discard: { nodeId: 'n2', epoch: 0 } })

  const tidy = swarm.answered.findLast(({ kind }) => kind === 'tidy')
  expect(tidy?.keepSnapshots).toContain(NEWEST_SNAPSHOT)
})

test('a prune spares data that is separate on each node, and that of a lost volume', () => {
  const swarm = new ListingSwarm()
  swarm.set({ perNode: true }, 'own')
  swarm.list('n1', [{ ...EARLIER, kind: 'live' }])
  const candidates = { ...emptyCleanUpCandidates, volumes: ['own', 'data', 'other'] }

  expect(findNeeded(swarm.view, 'n1', candidates).volumes).toEqual(['own', 'data'])
})

test('a second service waits for a home that was removed, and starts on no empty volume', () => {
  const swarm = new ListingSwarm()
  swarm.create('tool', { on: 'n1' })
  swarm.turn('n1', 'down')
  swarm.accepting('data').removeNode('n1')

  swarm.create('db', { on: 'n2' })

  expect(swarm.where('db')).toEqual([])
})
