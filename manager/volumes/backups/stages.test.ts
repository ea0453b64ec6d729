/** Tests that the volumes of a stack are backed up from one instant, and that requests take turns. */
import { describe, expect, test } from 'vitest'
import { HOUR_MS, MINUTE_MS } from '../../../lib/clock.ts'
import { listCompleteSets } from '../../../rules/data/backup-sets.ts'
import { BackupSwarm } from '../../../test/backup-swarm.ts'
import { backupTo, VolumeSwarm, volumeNode } from '../../../test/volume-swarm.ts'

const SHOP = { db: {}, web: { mounts: ['files'] } }
const NAMES = ['data', 'files']
const SIX = ['a', 'b', 'c', 'd', 'e', 'f']

function open(swarm = new BackupSwarm()): BackupSwarm {
  swarm.open(SHOP).pass(10 * MINUTE_MS)
  return swarm
}

function write(swarm: BackupSwarm, word: string, names = NAMES): void {
  for (const name of names) swarm.data.set(name, word)
}

function findLastSet(swarm: BackupSwarm, names = NAMES) {
  const ids = names.map((name) => swarm.volume(name).id)
  const set = listCompleteSets(swarm.repository, ids).at(-1)
  return { pointId: set?.marks.pointId, data: ids.map((id) => set?.byVolume.get(id)?.data) }
}

function countSending(swarm: VolumeSwarm): number {
  return swarm.orders('n1').orders.filter((each) => each.backupPart?.stage === 'sending').length
}

describe('a set', () => {
  test('has the instant of one checkpoint, although the tasks write between its backups', () => {
    const swarm = open()
    write(swarm, 'before')
    swarm.onStored = () => write(swarm, 'between')

    while (swarm.data.get('data') === 'before') swarm.pass(MINUTE_MS)

    const { pointId, data } = findLastSet(swarm)
    expect(data).toEqual(['before', 'before'])
    expect(NAMES.map((name) => swarm.read(pointId, name))).toEqual(data)
  })

  test.each<[string, () => BackupSwarm]>([
    ['its volumes have no block files', () => open(new BackupSwarm({}))],
    ['its checkpoint fails', () => Object.assign(open(), { broken: new Set(['save']) })],
  ])('claims no instant if %s', (_name, make) => {
    const swarm = make()
    write(swarm, 'new')

    swarm.pass(HOUR_MS)

    expect(findLastSet(swarm)).toEqual({ pointId: '', data: ['new', 'new'] })
  })

  test('stores nothing for an unchanged volume, and is complete all the same', () => {
    const swarm = open()
    const count = swarm.repository.length

    swarm.pass(2 * HOUR_MS)
    expect(swarm.repository).toHaveLength(count)
    write(swarm, 'new', ['data'])
    swarm.pass(HOUR_MS)

    expect(swarm.repository.slice(count).map(({ name }) => name)).toEqual(['data'])
    expect(findLastSet(swarm).data).toEqual(['new', 'v1'])
  })

  test('is made again for all volumes after one has failed', () => {
    const swarm = open()
    write(swarm, 'new')
    swarm.unsaved.add('files')
    swarm.backUp('data')
    swarm.pass(MINUTE_MS)
    expect(swarm.volume().outcomes.at(-1)?.facts?.missingNames).toEqual(['files'])
    expect(findLastSet(swarm).data).toEqual(['v1', 'v1'])

    swarm.unsaved.clear()
    swarm.pass(HOUR_MS)

    expect(findLastSet(swarm).data).toEqual(['new', 'new'])
  })

  test('leaves a trace after an incomplete one, although nothing has changed since', () => {
    const swarm = open()
    write(swarm, 'new', ['data'])
    swarm.held.add('backup')
    swarm.backUp('data')
    swarm.ask({ kind: 'cancel', cancel: {} }, 'files')
    swarm.mend(MINUTE_MS)
    expect(findLastSet(swarm).data).toEqual(['v1', 'v1'])

    swarm.pass(HOUR_MS)

    expect(findLastSet(swarm).data).toEqual(['new', 'v1'])
  })

  test.each([
    ['one pause', 'pause', false],
    ['no instant', '', true],
  ])('stands in for a checkpoint, whose point says so if it has %s', (_name, pauseId, isApart) => {
    const swarm = open(new BackupSwarm({}))
    swarm.pauseId = pauseId
    write(swarm, 'before')

    swarm.deploy('v2', SHOP)

    expect(findLastSet(swarm)).toEqual({ pointId: pauseId, data: ['before', 'before'] })
    expect(NAMES.map((name) => swarm.state(name).points.at(-1)?.isApart)).toEqual([
      isApart,
      isApart,
    ])
  })

  test('is not formed on nodes of the previous release, which back up each volume alone', () => {
    const swarm = open()
    swarm.put(volumeNode('n1', { mirrors: true, checkpoints: true }))
    swarm.answered.length = 0

    swarm.pass(HOUR_MS)

    const backups = swarm.answered.filter(({ kind }) => kind === 'backup')
    expect(backups.map(({ backupPart }) => backupPart?.marks?.setId)).toEqual(['', ''])
  })
})

describe('requests', () => {
  test('for six volumes of one node take turns', () => {
    const swarm = new VolumeSwarm({ nodes: [volumeNode('n1')] })
    for (const name of SIX) swarm.create(name, { mounts: [name], settings: { snapshots: true } })
    swarm.held.add('backup')

    for (const name of SIX)
      swarm.ask({ kind: 'backup', backup: { settings: backupTo(), startAgain: false } }, name)

    expect(countSending(swarm)).toBe(2)
    expect(swarm.volume('f').hindrance).toBe('it waits for its turn')
    swarm.release()
    swarm.pass(MINUTE_MS)
    expect(SIX.map((name) => swarm.volume(name).outcomes.at(-1)?.error)).toEqual(SIX.map(() => ''))
  })

  test('do not wait for a deployment whose backup waits for them', () => {
    const swarm = open()
    swarm.slow.add('save')
    swarm.deploy('v2', SHOP)
    swarm.ask({ kind: 'backup', backup: { settings: undefined, startAgain: false } })

    swarm.slow.clear()
    swarm.broken.add('save')
    swarm.pass(MINUTE_MS)

    expect(swarm.data.get('data')).toBe('v2')
  })

  test('for six volumes of one stack all succeed, and end in a complete set', () => {
    const swarm = new BackupSwarm()
    swarm.open(Object.fromEntries(SIX.map((name) => [name, { mounts: [name] }])))
    swarm.pass(10 * MINUTE_MS)
    write(swarm, 'new', SIX)
    let othersMax = 0
    swarm.onStored = () => (othersMax = Math.max(othersMax, countSending(swarm)))
    swarm.held.add('backup')

    for (const name of SIX) swarm.backUp(name)
    swarm.mend(MINUTE_MS)

    for (const name of SIX)
      expect(swarm.volume(name).outcomes.findLast(({ cause }) => cause === 'request')?.error).toBe(
        '',
      )
    expect(findLastSet(swarm, SIX).data).toEqual(SIX.map(() => 'new'))
    expect(othersMax).toBe(1)
  })
})
