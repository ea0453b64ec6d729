/** Tests the choice of mirrors, their links, and the switches of sides. */

import { expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { MINUTE_MS } from '../../lib/clock.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { emptyToken } from '../../proto/gen/access.ts'
import { emptyEndpointSpec } from '../../proto/gen/specs.ts'
import { emptyPortConfig } from '../../proto/gen/types.ts'
import { emptyVolumeOrder, type LinkFault } from '../../proto/gen/volumes.ts'
import { VolumeSwarm, volumeNode } from '../../test/volume-swarm.ts'
import { listOverridden } from '../model/volumes/declared-settings.ts'
import { listVolumeProblems } from '../model/volumes/problems.ts'
import { newFacts } from '../problems/facts.ts'
import { findProblems } from '../problems/sources.ts'

const settings = { mirrors: 1 }

/** The volume lives on n1, and its mirror on n2 is complete. */
function newSwarm(mounts = ['data']): VolumeSwarm {
  const swarm = new VolumeSwarm({
    nodes: ['n1', 'n2', 'n3'].map((id) => volumeNode(id, { mirrors: true })),
  })
  for (const id of ['n2', 'n3']) swarm.setAvailability(id, 'pause')
  swarm.create('db', { settings, mounts })
  for (const id of ['n2', 'n3']) swarm.setAvailability(id, 'active')
  swarm.pass(MINUTE_MS)
  expect(describeSides(swarm)).toBe('n1 n2 complete')
  return swarm
}

function describeSides(swarm: VolumeSwarm, name = 'data'): string {
  const { nodeId, mirror } = swarm.volume(name)
  return `${nodeId} ${mirror?.nodeId} ${mirror?.link ? (mirror.link.isComplete ? 'complete' : 'catching up') : 'alone'}`
}

function report(swarm: VolumeSwarm, nodeId: string, linkFault: LinkFault, name = 'data'): void {
  const { id: volumeId, mirror } = swarm.volume(name)
  swarm.finish(
    nodeId,
    { ...emptyVolumeOrder, volumeId, jobId: mirror?.link?.id ?? '' },
    { linkFault },
  )
  swarm.pass(0)
}

function listProblems(swarm: VolumeSwarm): string {
  return listVolumeProblems(swarm.view, swarm.volume(), swarm.wallMs)
    .map(({ message }) => message)
    .join()
}

test('the volumes of a task fail over together at once, and the old home builds on its copy', () => {
  const swarm = newSwarm(['data', 'wal'])

  swarm.turn('n1', 'down')
  expect([swarm.where('db'), describeSides(swarm, 'wal')]).toEqual([['n2'], 'n2 n1 alone'])
  expect(listProblems(swarm)).toContain('has only one complete copy')
  swarm.turn('n1', 'ready')
  swarm.pass(MINUTE_MS)

  expect(swarm.answered.findLast(({ kind }) => kind === 'copy')).toMatchObject({ baseEpoch: 1 })
  expect([describeSides(swarm), swarm.volume().copies, listProblems(swarm)]).toEqual([
    'n2 n1 complete',
    [],
    '',
  ])
})

test('a mirror that is down stays complete until the home asks to write alone', () => {
  const swarm = newSwarm()

  swarm.turn('n2', 'down')
  report(swarm, 'n3', 'broken')
  expect(swarm.orders('n1').homes[0]?.link).toMatchObject({ isComplete: true, isEnding: true })
  report(swarm, 'n1', 'broken')
  swarm.turn('n1', 'down')
  swarm.turn('n2', 'ready')
  swarm.pass(MINUTE_MS)

  expect(swarm.reasons('db').join()).toMatch(
    /is not complete: start that node, or switch to its mirror's older data/,
  )
})

test('the home is asked to end the link to a mirror that its node no longer lists', () => {
  const swarm = newSwarm()

  swarm.put(volumeNode('n2', { mirrors: true, listsCopies: true }))
  swarm.pass(MINUTE_MS)

  expect(swarm.volume().mirror?.link?.isEnding).toBe(true)
})

test('a mirror that stays away is replaced after five minutes', () => {
  const swarm = newSwarm()
  swarm.turn('n2', 'down')
  report(swarm, 'n1', 'broken')

  swarm.pass(4 * MINUTE_MS)
  expect(describeSides(swarm)).toBe('n1 n2 alone')
  swarm.pass(2 * MINUTE_MS)

  expect([describeSides(swarm), swarm.volume().standbys.length]).toEqual(['n1 n3 complete', 1])
})

test('the mirrors on a drained node move by themselves, one after the other', () => {
  const swarm = newSwarm()
  swarm.setAvailability('n3', 'pause')
  swarm.create('other', { settings, mounts: ['other'] })
  if (swarm.volume('other').nodeId !== 'n1') swarm.move('n1', 'other')
  swarm.setAvailability('n3', 'active')
  swarm.pass(MINUTE_MS)
  const passAndObey = (ms: number): readonly string[] => {
    swarm.pass(ms)
    for (const { name, link } of swarm.orders('n1').homes)
      if (link?.isEnding) report(swarm, 'n1', 'broken', name)
    return ['data', 'other'].map((name) => describeSides(swarm, name)).sort()
  }

  swarm.setAvailability('n2', 'drain')
  swarm.held.add('copy')
  expect(passAndObey(4 * MINUTE_MS)).toEqual(['n1 n2 complete', 'n1 n2 complete'])
  expect(passAndObey(2 * MINUTE_MS)).toEqual(['n1 n2 complete', 'n1 n3 catching up'])
  expect(passAndObey(2 * MINUTE_MS)).toEqual(['n1 n2 complete', 'n1 n3 catching up'])
  swarm.release()

  expect(passAndObey(MINUTE_MS)).toEqual(['n1 n3 complete', 'n1 n3 complete'])
})

test('a complete mirror on a drained node is not given up for a node without room', () => {
  const swarm = newSwarm()
  swarm.put(volumeNode('n3', { mirrors: true, roomBytes: 1 }))
  swarm.set({ ...settings, sizeBytes: 2 ** 30 })

  swarm.setAvailability('n2', 'drain')
  swarm.pass(10 * MINUTE_MS)

  expect(swarm.volume().mirror?.link).toMatchObject({ isComplete: true, isEnding: false })
})

test('a former side that was away stays if the home and its new mirror are lost meanwhile', () => {
  const swarm = newSwarm()
  swarm.turn('n1', 'down')
  swarm.pass(10 * MINUTE_MS)
  expect(describeSides(swarm)).toBe('n2 n3 complete')

  for (const id of ['n3', 'n2']) swarm.turn(id, 'down')
  swarm.turn('n1', 'ready')
  swarm.pass(MINUTE_MS)
  expect(swarm.volume().copies).toMatchObject([{ nodeId: 'n1', isDiscarded: false }])

  for (const id of ['n2', 'n3']) swarm.turn(id, 'ready')
  swarm.pass(10 * MINUTE_MS)
  expect(swarm.volume().copies).toEqual([])
})

test('a drain waits for the mirror to catch up, and then switches sides', () => {
  const swarm = newSwarm()
  swarm.held.add('copy')
  report(swarm, 'n1', 'broken')

  swarm.setAvailability('n1', 'drain')
  expect([swarm.where('db'), describeSides(swarm)]).toEqual([['n1'], 'n1 n2 catching up'])
  swarm.release()

  expect([swarm.where('db'), swarm.volume().outcomes.at(-1)?.usesMirror]).toEqual([['n2'], true])
})

test('a home that has lost its copy never gets to write alone', () => {
  const swarm = newSwarm()
  swarm.setAvailability('n2', 'pause')

  report(swarm, 'n1', 'lost')
  expect(describeSides(swarm)).toBe('n1 n2 complete')
  swarm.setAvailability('n2', 'active')

  expect(swarm.where('db')).toEqual(['n2'])
})

test('managers that were forced into a new cluster trust no link from before', () => {
  const swarm = newSwarm()
  swarm.held.add('copy')

  swarm.write(
    [...swarm.view.clusters.list()].map((each) => ({
      kind: 'update',
      table: 'clusters',
      object: { ...each, epoch: each.epoch + 1 },
    })),
  )
  swarm.turn('n1', 'down')

  expect(describeSides(swarm)).toBe('n1 n2 alone')
})

test.each([
  ['failover', 'n1'],
  ['move', 'n2'],
])('after a %s to a node with another database, the volume ends up on %s', (cause, nodeId) => {
  const swarm = newSwarm()
  swarm.create('other', { settings, mounts: ['other'] })
  if (swarm.volume('other').nodeId !== 'n2') swarm.move('n2', 'other')

  if (cause === 'move') swarm.move('n2')
  else for (const state of ['down', 'ready'] as const) swarm.turn('n1', state)
  swarm.pass(9 * MINUTE_MS)
  expect(swarm.where('db')).toEqual(['n2'])
  swarm.pass(30 * MINUTE_MS)

  expect([swarm.where('db'), swarm.where('other')]).toEqual([[nodeId], ['n2']])
})

test('a volume without its setting becomes plain, and loses its mirror', () => {
  const swarm = newSwarm()

  swarm.set({})
  swarm.pass(MINUTE_MS)

  expect(swarm.volume()).toMatchObject({ hasBlockFile: false, mirror: undefined, standbys: [] })
})

test('a further volume without a mirror is a problem', () => {
  const swarm = newSwarm()

  swarm.update('db', { mounts: ['data', 'wal'] })
  swarm.pass(MINUTE_MS)

  expect(listProblems(swarm)).toContain('also use volume wal, which has no mirror')
})

test('a mirror is refused beforehand if the nodes lack its programs, or the settings do not fit', () => {
  const swarm = new VolumeSwarm()

  expect(() => swarm.set(settings)).toThrow('install qemu-storage-daemon')
  expect(() => swarm.create('db', { settings })).toThrow('install qemu-storage-daemon')
  expect(() => swarm.set({ mirrors: 2 })).toThrow('0 or 1')
  expect(() => swarm.set({ ...settings, standbys: 1 })).toThrow('either a mirror or standbys')
})

test('an old declaration with a standby keeps the mirror, and doctor says how to end its fence', () => {
  const swarm = newSwarm()

  swarm.update('db', {
    settings: { standbys: 1, intervalMs: 5_000, maxLossMs: 60_000 },
    task: { disconnect: { stopAfterMs: 10_000 } },
  })
  swarm.pass(MINUTE_MS)

  expect(describeSides(swarm)).toBe('n1 n2 complete')
  expect(listOverridden(swarm.volume())).toEqual(['standbys', 'interval', 'max_loss'])
  expect(listVolumeProblems(swarm.view, swarm.volume(), swarm.wallMs)).toMatchObject([
    { advice: expect.stringContaining('in the Compose file') },
  ])
})

test.each(['ready', 'down'] as const)(
  'doctor names the command for a drained mirror whose home is %s',
  (state) => {
    const swarm = newSwarm()

    swarm.setAvailability('n2', 'drain')
    swarm.turn('n1', state)

    expect(listVolumeProblems(swarm.view, swarm.volume(), swarm.wallMs)[0]?.advice).toContain(
      'node update --availability active n2',
    )
  },
)

test('an adoption of the mirror points to the promotion', () => {
  const adopt = { nodeId: 'n2', empty: false, epoch: 0 }

  expect(() => newSwarm().ask({ kind: 'adopt', adopt })).toThrow('volume promote data n2')
})

test('a size that was lowered does not make the next copy smaller', () => {
  const swarm = newSwarm()
  swarm.held.add('measure')
  swarm.set({ ...settings, sizeBytes: 2 ** 28 })
  for (const order of swarm.orders('n1').orders)
    swarm.finish('n1', order, { capacityBytes: 2 ** 30 })
  swarm.held.add('copy')

  swarm.move('n3')

  expect(swarm.orders('n3').orders).toMatchObject([{ kind: 'copy', sizeBytes: 2 ** 30 }])
})

test('a mirror gets the ports that no service has kept, and doctor names that service', () => {
  const swarm = newSwarm()
  const findTitles = (): readonly string[] =>
    findProblems(newFacts(swarm.view, swarm.wallMs)).map(({ title }) => title)
  const title = '"db" publishes a port that mirrors need'
  expect(findTitles()).not.toContain(title)
  const ports = [{ ...emptyPortConfig, publishedPort: 7_951, targetPort: 1 }]
  const { spec, ...db } = swarm.service('db')
  const object = { ...db, spec: spec && { ...spec, endpoint: { ...emptyEndpointSpec, ports } } }
  swarm.write([{ kind: 'update', table: 'services', object }])

  report(swarm, 'n1', 'broken')
  swarm.pass(MINUTE_MS)

  const given = swarm.answered.flatMap(({ mirrorPorts }) => mirrorPorts ?? [])
  expect(given.map(({ numbers }) => numbers.slice(0, 2))).toEqual([
    [7_950, 7_951],
    [7_950, 7_952],
  ])
  expect(findTitles()).toContain(title)
})

test('a failover also replaces a server whose restart policy is none', () => {
  const swarm = newSwarm()
  swarm.update('db', { settings, task: { restart: { condition: 'none' } } })
  swarm.pass(MINUTE_MS)
  expect(swarm.where('db')).toEqual(['n1'])
  swarm.listen('db')

  swarm.turn('n1', 'down')
  swarm.pass(MINUTE_MS)

  expect(swarm.where('db')).toEqual(['n2'])
})

test('a switch in which the nodes have swapped their roles ends with a complete mirror', () => {
  const swarm = newSwarm()
  swarm.held.add('copy').add('tidy')
  swarm.move('n2')
  const order = defined(swarm.orders('n2').orders[0], 'the last job of the switch')

  swarm.finish('n2', order, { hasSwapped: true })
  swarm.pass(0)
  const sides = describeSides(swarm)
  swarm.release()
  const { copies } = swarm.volume()
  swarm.turn('n2', 'down')

  expect([order.swapsSides, sides, copies]).toEqual([true, 'n2 n1 complete', []])
  expect(swarm.where('db')).toEqual(['n1'])
})

test('a mirror may read its home to grow or to scrub, but not during a move', () => {
  const swarm = newSwarm()
  const describeOrders = (): readonly unknown[] => {
    const { link, growth, scrub } = swarm.orders('n2').mirrors[0] ?? {}
    const mayRead = swarm.orders('n1').homes[0]?.readers.some(({ jobId }) => jobId === link?.id)
    return [mayRead, growth?.source?.nodeId, scrub?.nodeId]
  }

  swarm.held.add('measure')
  swarm.set({ ...settings, sizeBytes: 2 ** 35 })
  expect(describeOrders()).toEqual([true, 'n1', undefined])
  swarm.release()
  expect(describeOrders()).toEqual([true, undefined, 'n1'])
  swarm.held.add('copy')
  swarm.move('n3')
  expect(describeOrders()).toEqual([false, undefined, undefined])
})

test('a lost mirror that no node can replace is named as a hindrance', () => {
  const swarm = newSwarm()
  swarm.setAvailability('n3', 'pause')
  swarm.turn('n2', 'down')
  report(swarm, 'n1', 'broken')

  swarm.pass(6 * MINUTE_MS)

  expect(swarm.volume().hindrance).toContain('its mirror is not replaced')
})

test('the copy from before a conversion stays until the mirror is whole', () => {
  const swarm = new VolumeSwarm({
    nodes: ['n1', 'n2'].map((id) => volumeNode(id, { mirrors: true })),
  })
  swarm.create('db')
  const { nodeId } = swarm.volume()
  const finish = swarm.finish.bind(swarm)
  swarm.finish = (id, order, said) => (id === nodeId ? finish(id, order, said) : undefined)

  swarm.set({ mirrors: 1, keepOldMs: 0 })
  swarm.pass(MINUTE_MS)
  expect(swarm.volume().copies).toMatchObject([{ nodeId, reason: 'moved' }])
  swarm.finish = finish
  swarm.pass(MINUTE_MS)

  expect(swarm.volume().copies).toEqual([])
})

test("a scope gets half of a node's mirrors, also if its volumes switch sides", () => {
  const swarm = new VolumeSwarm({
    nodes: ['n1', 'n2'].map((id) => volumeNode(id, { mirrors: true })),
    tokens: [{ ...emptyToken, id: 'ci', name: 'ci', role: 'deploy', stacks: ['blog'] }],
  })
  const create = (stack: string, name: string, length: number, mirrorId: string): void => {
    const annotations = { name, labels: new Map([[STACK_LABEL, stack]]) }
    const mounts = Array.from({ length }, (_, at) => `${name}${at}`)
    swarm.setAvailability(mirrorId, 'pause')
    swarm.create(name, { settings, mounts, spec: { annotations } })
    swarm.setAvailability(mirrorId, 'active')
    swarm.pass(MINUTE_MS)
  }

  create('blog', 'blog_db', 27, 'n2')
  // A failover would put this mirror beside the others.
  create('blog', 'blog_web', 1, 'n1')
  create('shop', 'shop_db', 1, 'n2')

  const left = [...swarm.view.volumes.list()].filter(({ mirror }) => mirror === undefined)
  expect(left.map(({ hindrance }) => hindrance)).toEqual(
    Array(3).fill(expect.stringContaining('its share')),
  )
  expect(describeSides(swarm, 'shop_db0')).toBe('n1 n2 complete')
})
