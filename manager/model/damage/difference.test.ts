/** Tests what the managers do about two copies that differ, and about other findings of nodes. */
import { expect, test } from 'vitest'
import { defined } from '../../../lib/assert.ts'
import { HOUR_MS, MINUTE_MS } from '../../../lib/clock.ts'
import { emptyCheckpoint, emptyVolumeCheckpoints } from '../../../proto/gen/checkpoints.ts'
import { emptyVolumeOrder, type VolumeReport } from '../../../proto/gen/volumes.ts'
import { VolumeSwarm, volumeNode } from '../../../test/volume-swarm.ts'
import { newFacts } from '../../problems/facts.ts'
import { findProblems } from '../../problems/sources.ts'
import { ABSENCES, toDownNode } from '../absence.ts'
import { hasDifference } from './difference.ts'
import { withFinding } from './findings.ts'

const finding = { lostCheckpointIds: [], copiesDiffer: true }

/** The volume lives on n1, and its mirror on n2 is complete. */
function newSwarm(finderId = 'n2'): VolumeSwarm {
  const swarm = new VolumeSwarm({
    nodes: ['n1', 'n2', 'n3'].map((id) => volumeNode(id, { mirrors: true })),
  })
  for (const id of ['n2', 'n3']) swarm.setAvailability(id, 'pause')
  swarm.create('db', { settings: { mirrors: 1 } })
  for (const id of ['n2', 'n3']) swarm.setAvailability(id, 'active')
  swarm.pass(MINUTE_MS)
  report(swarm, finderId, { finding })
  return swarm
}

function report(swarm: VolumeSwarm, nodeId: string, said: Partial<VolumeReport>): void {
  const { id: volumeId, mirror } = swarm.volume()
  swarm.finish(nodeId, { ...emptyVolumeOrder, volumeId, jobId: mirror?.link?.id ?? '' }, said)
  swarm.pass(0)
}

function choose(swarm: VolumeSwarm, nodeId: string, force = true): void {
  swarm.ask({ kind: 'promote', promote: { nodeId, force } })
}

function findProblem(swarm: VolumeSwarm) {
  return findProblems(newFacts(swarm.view, swarm.wallMs)).find(({ key }) =>
    key.includes('difference'),
  )
}

test('a difference is a problem that names both choices, and only the mirror can report it', () => {
  const swarm = newSwarm()

  expect(findProblem(swarm)).toMatchObject({
    severity: 'problem',
    fix: expect.stringMatching(/promote --force data n1'.*promote --force data n2'/),
  })
  expect(swarm.orders('n2').mirrors).toMatchObject([{ differs: true }])
  expect(hasDifference(newSwarm('n3').volume())).toBe(false)
})

test('a volume whose copies differ moves on no request', () => {
  const swarm = newSwarm()

  for (const id of ['n2', 'n3'])
    expect(() => swarm.move(id)).toThrow('copies of volume data differ')
  expect(() => choose(swarm, 'n2', false)).toThrow('copies of volume data differ')
})

test('a move that has begun ends when a difference is found', () => {
  const swarm = newSwarm('n3')
  swarm.held.add('stop')
  swarm.move('n2')

  report(swarm, 'n2', { finding })
  swarm.release()

  expect(swarm.where('db')).toEqual(['n1'])
})

test('on a drained home the service runs until the deadline, then says why it waits, and moves after the choice', () => {
  const swarm = newSwarm('n3')
  swarm.held.add('copy')
  const node = swarm.getNode('n1')
  const { id: volumeId } = swarm.volume()
  swarm.finish('n2', { ...emptyVolumeOrder, volumeId }, { finding })
  swarm.put({
    ...node,
    drainUntilMs: swarm.now + HOUR_MS,
    spec: { ...defined(node.spec, 'a node has a spec'), availability: 'drain' },
  })

  swarm.pass(30 * MINUTE_MS)
  expect(swarm.where('db')).toEqual(['n1'])
  swarm.pass(HOUR_MS)
  expect(swarm.reasons('db').join()).toContain('copies of volume data differ')
  expect(swarm.volume().hindrance).toContain('copies of volume data differ')
  choose(swarm, 'n1')
  report(swarm, 'n1', { linkFault: 'broken' })
  swarm.pass(MINUTE_MS)
  expect(swarm.orders('n2').orders).toMatchObject([{ kind: 'copy', comparesAll: true }])
  swarm.release()

  expect(swarm.where('db')).toEqual(['n2'])
})

test('the mirror does not take over from a home that was shut down, but from one that has died', () => {
  const [planned, sudden] = [newSwarm(), newSwarm()]

  planned.put(toDownNode(planned, planned.getNode('n1'), ABSENCES.shutDown))
  sudden.turn('n1', 'down')
  for (const swarm of [planned, sudden]) swarm.pass(10 * MINUTE_MS)

  expect([planned.volume().nodeId, sudden.where('db')]).toEqual(['n1', ['n2']])
  expect(planned.volume().hindrance).toContain('copies of volume data differ')
  expect(findProblem(sudden)?.fix).toContain('go back to an earlier point')
})

test.each([
  ['n1', 'n2'],
  ['n2', 'n1'],
])('the choice of %s ends the difference, and %s compares all blocks', (good, bad) => {
  const swarm = newSwarm()

  choose(swarm, good)
  if (swarm.volume().mirror?.link?.isEnding) report(swarm, 'n1', { linkFault: 'broken' })
  swarm.pass(MINUTE_MS)

  expect([swarm.where('db'), findProblem(swarm)]).toEqual([[good], undefined])
  expect(swarm.answered.findLast(({ kind }) => kind === 'copy')).toMatchObject({
    nodeId: bad,
    comparesAll: true,
  })
  expect(swarm.volume().mirror).toMatchObject({ comparesAll: false, link: { isComplete: true } })
})

test('a mirror whose copy may be the good one stays on its drained node', () => {
  const swarm = newSwarm()

  swarm.setAvailability('n2', 'drain')
  swarm.pass(10 * MINUTE_MS)

  expect(swarm.volume().mirror?.link).toMatchObject({ isComplete: true, isEnding: false })
})

test('other data ends the difference', () => {
  const swarm = newSwarm()

  swarm.ask({ kind: 'adopt', adopt: { nodeId: 'n3', empty: true, epoch: 0 } })

  expect([swarm.volume().nodeId, hasDifference(swarm.volume())]).toEqual(['n3', false])
})

test('a node that has lost a checkpoint no longer counts as its holder', () => {
  const points = ['a', 'b'].map((id) => ({ ...emptyCheckpoint, id, nodeIds: ['n1', 'n2'] }))
  const volume = { ...newSwarm('n3').volume(), checkpoints: { ...emptyVolumeCheckpoints, points } }

  const next = withFinding(volume, 'n1', { lostCheckpointIds: ['a'], copiesDiffer: false })

  expect(next.checkpoints?.points.map(({ nodeIds }) => nodeIds)).toEqual([['n2'], ['n1', 'n2']])
})
