/** Tells the rare stories in which a restored swarm could lose data, or promise too much. */
import { describe, expect, test } from 'vitest'
import { HOUR_MS, MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { emptyStandby } from '../../proto/gen/volumes.ts'
import { ListingSwarm } from '../../test/listing-swarm.ts'
import { backupTo, volumeNode, type Wanted } from '../../test/volume-swarm.ts'
import { newDivergedCopy } from '../model/volumes/copies.ts'
import { getCopyAgeMs, getLossMs } from '../model/volumes/loss.ts'
import { getOutlook } from '../model/volumes/outlook.ts'
import { listVolumeProblems } from '../model/volumes/problems.ts'

const STANDBY = { standbys: 1, backup: backupTo() }
const RIVAL = 'may be newer than the backups'

/** The volume has epoch 1 on n1, one backup, and any standby or mirror on n2. */
function withDatabase(settings: Wanted['settings'], task: Wanted['task'] = {}): ListingSwarm {
  const support = { listsCopies: true, mirrors: true }
  const swarm = new ListingSwarm({ nodes: ['n1', 'n2', 'n3'].map((id) => volumeNode(id, support)) })
  swarm.create('db', { settings: { snapshots: !settings?.mirrors, ...settings }, task })
  swarm.pass(MINUTE_MS)
  swarm.ask({ kind: 'backup', backup: { settings: backupTo(), startAgain: false } })
  swarm.pass(MINUTE_MS)
  return swarm
}

function listSetAside(swarm: ListingSwarm): readonly string[] {
  return swarm.volume().copies.flatMap(({ nodeId, isOfStandby }) => (isOfStandby ? nodeId : []))
}

describe('a search', () => {
  test('asks before a repeated restore gives up its own data for that of an earlier restore', () => {
    const swarm = withDatabase(STANDBY)
    const epoch = Math.ceil(swarm.wallMs / SECOND_MS)
    swarm.restore(['n3'], [swarm.copyOf('live', epoch + 20)], HOUR_MS)

    swarm.comeBack('n3', 'live', epoch + 10)

    expect(swarm.volume().hindrance).toContain('either n3 or new has it')
  })

  test('lets no home write alone, because it may have got a mirror after the backup', () => {
    const swarm = withDatabase(STANDBY)
    swarm.restore(['n1', 'n3'])

    swarm.comeBack('n1', 'live', 1)

    expect(swarm.volume().hasBlockFile).toBe(false)
    expect(swarm.orders('n1').homes).toMatchObject([{ isInDoubt: true }])
  })

  test('keeps a standby that it has found, if a user ends it with other data', () => {
    const swarm = withDatabase(STANDBY)
    swarm.restore(['n1', 'n3'])
    swarm.comeBack('n3', 'standby', 1)

    swarm.adopt('n3', 'empty')

    expect(listSetAside(swarm)).toContain('n3')
  })

  test('takes no backup after a cancelled promotion has used up the snapshot', () => {
    const swarm = withDatabase(STANDBY)
    swarm.restore(['n3'])
    swarm.held.add('promote')
    swarm.comeBack('n3', 'standby', 4)
    swarm.list('n3', [swarm.copyOf('kept', swarm.volume().operation?.epoch ?? 0)])

    swarm.ask({ kind: 'cancel', cancel: {} })
    swarm.pass(MINUTE_MS)

    expect(swarm.volume().hindrance).toContain('the switch to the standby on n3 did not finish')
  })

  test('promotes no snapshot of data that a user had replaced, and takes no older backup', () => {
    const swarm = withDatabase(STANDBY)
    swarm.held.add('promote')
    swarm.adopt('n3', 'empty')
    swarm.restore(['n2'])

    swarm.comeBack('n2', 'standby', 1)

    expect(swarm.volume().operation).toBeUndefined()
    expect(swarm.volume().hindrance).toContain(RIVAL)
  })

  test('promises no bound for the loss', () => {
    const swarm = withDatabase(STANDBY)

    swarm.restore(['n1', 'n2'])

    expect(getOutlook(swarm.view, swarm.volume(), swarm).loss).toBe('an unknown amount')
  })
})

describe('an automatic restore', () => {
  test.each<[string, (swarm: ListingSwarm) => void]>([
    ['the old copy of a move', (swarm) => swarm.move('n2')],
    ['a diverged copy', (swarm) => swarm.adopt('n2', 'empty')],
  ])('waits for a choice if %s is newer than the backup', (_name, leave) => {
    const swarm = withDatabase({ backup: backupTo() })
    leave(swarm)
    swarm.restore(['n1'])

    swarm.comeBack('n1', 'kept', 1)

    expect(swarm.volume().hindrance).toContain(`n1 has a copy that ${RIVAL}`)
  })

  test('waits for a choice if a former home comes back that the backup of the swarm has missed', () => {
    const swarm = withDatabase({ backup: backupTo() })
    const object = { ...swarm.volume(), epoch: 3, lastEpoch: 3 }
    swarm.write([{ kind: 'update', table: 'volumes', object }])
    swarm.restore(['n2'])

    swarm.comeBack('n2', 'live', 2)

    expect(swarm.volume().hindrance).toContain(`n2 has a copy that ${RIVAL}`)
  })

  test('waits for a choice if the copy of a standby has no known age', () => {
    const swarm = withDatabase({ backup: backupTo() })
    const volume = swarm.volume()
    const undated = newDivergedCopy('n2', 2, volume.meta?.createdMs ?? 0)
    const object = {
      ...volume,
      epoch: 3,
      lastEpoch: 3,
      copies: [{ ...undated, isOfStandby: true }],
    }
    swarm.write([{ kind: 'update', table: 'volumes', object }])
    swarm.restore(['n2'])

    swarm.comeBack('n2', 'kept', 2)

    expect(swarm.volume().hindrance).toContain(`n2 has a copy that ${RIVAL}`)
  })

  test('waits for a choice if the old copy of a move is in use again, although a backup is later', () => {
    const swarm = withDatabase({ backup: backupTo() })
    swarm.move('n2')
    swarm.pass(MINUTE_MS)
    swarm.ask({ kind: 'backup', backup: { settings: backupTo(), startAgain: false } })
    swarm.restore(['n1'])

    swarm.comeBack('n1', 'live', 1)

    expect(swarm.volume().hindrance).toContain(`n1 has a copy that ${RIVAL}`)
  })

  test('takes no backup while a promotion that has failed hides the mirror', () => {
    const swarm = withDatabase({ mirrors: 1, backup: backupTo() })
    swarm.restore(['n2'])
    swarm.held.add('promote').add('tidy')
    swarm.comeBack('n2', 'standby', 1)
    const { epoch = 0 } = swarm.volume().operation ?? {}
    swarm.setAvailability('n2', 'drain')

    swarm.list('n2', [swarm.copyOf('kept', epoch)])
    swarm.pass(MINUTE_MS)

    expect(swarm.volume().outcomes).toMatchObject([{ kind: 'promote' }])
    expect(swarm.volume().hindrance).toContain('n2 has the availability drain')
  })

  test('does not take an old copy for a new one because it was found late', () => {
    const swarm = withDatabase({ backup: backupTo() })
    swarm.move('n2')
    swarm.ask({ kind: 'discard', discard: { nodeId: 'n1', epoch: 1 } })
    swarm.restore(['n1'])

    const sinceWallMs = (swarm.volume().backups?.succeededWallMs ?? 0) - 1
    swarm.list('n1', [{ ...swarm.copyOf('kept', 1), sinceWallMs }])
    swarm.turn('n1', 'ready')
    swarm.pass(MINUTE_MS)

    expect(swarm.volume().outcomes).toMatchObject([{ kind: 'restore', error: '' }])
  })
})

describe('a node that returns late', () => {
  test('keeps its snapshot of a lost epoch, although it has become a standby of other data', () => {
    const swarm = withDatabase(STANDBY)
    swarm.held.add('copy')
    swarm.restore([])
    swarm.pass(MINUTE_MS)
    swarm.list('n3', [])
    swarm.turn('n3', 'ready')
    expect(swarm.volume().standbys).toMatchObject([{ nodeId: 'n3' }])

    swarm.comeBack('n3', 'standby', 4)

    expect(listSetAside(swarm)).toEqual(['n3'])
  })

  test('keeps the data of its mirror, which is newer than the restored backup', () => {
    const swarm = withDatabase({ mirrors: 1, backup: backupTo() })
    swarm.restore([])
    swarm.pass(MINUTE_MS)
    expect(swarm.volume().nodeId).toBe('new')

    swarm.comeBack('n2', 'standby', 1)

    expect(listSetAside(swarm)).toEqual(['n2'])
  })
})

describe('the stated loss', () => {
  test.each(['stopped', 'removed'])('counts a task that may still run for a %s service', (how) => {
    const swarm = withDatabase(STANDBY)
    if (how === 'removed') swarm.remove('db')
    else swarm.update('db', { settings: STANDBY, replicas: 0 })
    swarm.restore(['n1', 'n2'])
    const [standby = emptyStandby] = swarm.volume().standbys

    const lossMs = getLossMs(swarm.view, swarm.volume(), standby, swarm)

    expect(lossMs).toBe(getCopyAgeMs(standby, swarm) + 10 * SECOND_MS)
  })

  test('is no bound if a service has no fence, although the managers know no task of it', () => {
    const swarm = withDatabase(STANDBY)
    swarm.update('db', { settings: STANDBY, replicas: 0 })
    swarm.restore(['n1', 'n2'])
    swarm.comeBack('n1', 'live', 1)
    swarm.comeBack('n2', 'standby', 1)
    swarm.cutPower('n1')

    swarm.accepting('data').ask({ kind: 'promote', promote: { nodeId: 'n2', force: false } })

    expect(swarm.volume().outcomes).toMatchObject([{ kind: 'promote', error: '', isBound: false }])
  })

  test('is no bound if the home was never seen, whatever fence the backup knows', () => {
    const swarm = withDatabase(STANDBY, { disconnect: { stopAfterMs: 10 * SECOND_MS } })
    swarm.restore(['n2'])

    swarm.comeBack('n2', 'standby', 1)
    swarm.pass(MINUTE_MS)

    expect(swarm.volume().outcomes).toMatchObject([{ kind: 'promote', error: '', isBound: false }])
  })
})

test('a home learns which restore uses its copy, so that a later search can ask', () => {
  const swarm = withDatabase(STANDBY)
  swarm.restore(['n1'])

  swarm.comeBack('n1', 'live', 1)

  expect(swarm.orders('n1').homes).toMatchObject([{ restoreEpoch: swarm.volume().lostEpochsUntil }])
})

test('a service that is scaled while a survivor is awaited starts no replica on an empty volume', () => {
  const swarm = withDatabase(STANDBY)
  swarm.restore(['n3'])
  swarm.create('blog', { mounts: ['posts'] })

  swarm.update('blog', { mounts: ['posts'], replicas: 2 })

  expect(swarm.where('blog')).toEqual([])
})

test('paused backups do not hide why a volume has no mirror', () => {
  const swarm = withDatabase({ mirrors: 1, backup: backupTo({ everyMs: HOUR_MS }) })
  swarm.restore([])
  swarm.pass(MINUTE_MS)

  expect(swarm.volume().hindrance).toMatch(/^it has no mirror/)
  const problems = listVolumeProblems(swarm.view, swarm.volume(), swarm.wallMs)
  expect(problems.map(({ message }) => message)).toEqual(
    expect.arrayContaining([
      expect.stringContaining('it has no mirror'),
      expect.stringContaining('backups are paused'),
    ]),
  )
})
