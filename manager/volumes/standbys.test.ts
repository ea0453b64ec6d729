/** Tests the choice of standbys, and their copies. */
import { expect, test } from 'vitest'
import { HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import { VolumeSwarm, volumeNode } from '../../test/volume-swarm.ts'

const ONE = { standbys: 1, intervalMs: 5_000 }

function withStandby(swarm = new VolumeSwarm()): VolumeSwarm {
  swarm.create('db', { settings: ONE })
  return swarm
}

function standbysOf(swarm: VolumeSwarm, name = 'data'): readonly string[] {
  return swarm.volume(name).standbys.map(({ nodeId }) => nodeId)
}

test('a standby copies once per interval, and the home keeps only the last snapshot', () => {
  const swarm = withStandby()

  swarm.pass(MINUTE_MS - 1_000)

  const copies = swarm.answered.filter(({ kind }) => kind === 'copy')
  const last = copies.at(-1)?.jobId
  expect(copies).toHaveLength(12)
  expect(copies[0]).toMatchObject({ nodeId: 'n2', epoch: 0, images: [{ image: 'db:1' }] })
  expect(swarm.volume().standbys).toMatchObject([{ nodeId: 'n2', snapshot: last }])
  expect(swarm.orders('n1').homes).toMatchObject([
    { keepSnapshots: [last], readers: [{ nodeId: 'n2', jobId: last, isFinal: false }] },
  ])
})

test('a failing copy is repeated with pauses, and the last good one stays', () => {
  const swarm = withStandby()
  const { standbys } = swarm.volume()
  swarm.failing.set('copy', 'no space left')
  swarm.pass(10 * MINUTE_MS)
  const failing = swarm.volume()

  swarm.failing.clear()
  swarm.pass(MINUTE_MS)

  expect(failing).toMatchObject({ standbys, failures: [{ nodeId: 'n2', error: 'no space left' }] })
  expect(failing.failures[0]?.count).toBeLessThan(45)
  expect(swarm.volume().failures).toEqual([])
})

test('an absent standby is replaced after ten minutes, and dropped when the next has a copy', () => {
  const swarm = withStandby()
  swarm.held.add('copy')
  swarm.turn('n2', 'down')
  swarm.pass(9 * MINUTE_MS)
  const early = standbysOf(swarm)
  swarm.pass(2 * MINUTE_MS)
  const copying = standbysOf(swarm)

  swarm.release()
  swarm.turn('n2', 'ready')

  expect([early, copying, standbysOf(swarm)]).toEqual([['n2'], ['n2', 'n3'], ['n3']])
  expect(swarm.answered.at(-1)).toMatchObject({ nodeId: 'n2', kind: 'tidy', keepSnapshots: [] })
})

test.each<[string, (swarm: VolumeSwarm) => void, readonly string[]]>([
  ['is drained', (swarm) => swarm.setAvailability('n2', 'drain'), ['n3']],
  ['is paused', (swarm) => swarm.setAvailability('n2', 'pause'), ['n2']],
  ['is removed', (swarm) => swarm.removeNode('n2'), ['n3']],
  ['becomes the home', (swarm) => swarm.move('n2'), ['n1']],
  ['gets company', (swarm) => swarm.set({ ...ONE, standbys: 2 }), ['n2', 'n3']],
  ['is no longer wanted', (swarm) => swarm.set({}), []],
])('the standbys after one %s', (_name, happen, nodes) => {
  const swarm = withStandby()

  happen(swarm)

  expect(standbysOf(swarm)).toEqual(nodes)
})

test('a missing standby is explained, and chosen when a node gets btrfs', () => {
  const nodes = [volumeNode('n1'), volumeNode('n2', { btrfs: false })]
  const swarm = withStandby(new VolumeSwarm({ nodes }))
  const { hindrance } = swarm.volume()

  swarm.put(volumeNode('n2'))

  expect(hindrance).toMatch(/^it has 0 of 1 standbys/)
  expect([standbysOf(swarm), swarm.volume().hindrance]).toEqual([['n2'], ''])
})

test('a standby stays while the home is lost, whatever the settings say', () => {
  const swarm = withStandby()
  swarm.turn('n1', 'down')

  swarm.set({})
  swarm.pass(HOUR_MS)

  expect(standbysOf(swarm)).toEqual(['n2'])
})

test('volumes that share a task share their standby', () => {
  const swarm = withStandby()
  swarm.setAvailability('n2', 'drain')
  swarm.setAvailability('n2', 'active')

  swarm.update('db', { mounts: ['data', 'wal'], settings: ONE })

  expect(standbysOf(swarm, 'wal')).toEqual(standbysOf(swarm))
})
