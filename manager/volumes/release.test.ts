/** Tests what a node must ask for before it removes its own volume of a name. */
import { expect, test } from 'vitest'
import { holding, VolumeSwarm, volumeNode } from '../../test/volume-swarm.ts'
import { planRelease } from './release.ts'

test('only the home has the managers remove a volume, or forget a cache, and never by force', () => {
  const swarm = new VolumeSwarm()
  swarm.create('db')

  expect(planRelease(swarm.view, 'n1', 'data')?.action?.kind).toBe('remove')
  swarm.set({ perNode: true })
  expect(planRelease(swarm.view, 'n1', 'data')?.action).toEqual({
    kind: 'forget',
    forget: { force: false },
  })
  expect(planRelease(swarm.view, 'n2', 'data')).toBeUndefined()
  expect(planRelease(swarm.view, 'n1', 'other')).toBeUndefined()
})

test('a former home may not remove its copy before it has set the copy aside', () => {
  const swarm = new VolumeSwarm()
  swarm.create('db')
  swarm.held.add('tidy')
  swarm.move('n2')

  expect(() => planRelease(swarm.view, 'n1', 'data')).toThrow('tsswarm volume discard data')
})

test('files that the home has not confirmed yet are not deleted at once', () => {
  const swarm = new VolumeSwarm({ nodes: [volumeNode('n1', holding('data'))] })
  swarm.held.add('claim')
  swarm.createAll({ db: {}, cache: { mounts: ['new'] } })
  for (const name of ['db', 'cache']) swarm.remove(name)

  expect(() => planRelease(swarm.view, 'n1', 'data')).toThrow('is still being set up')
  expect(planRelease(swarm.view, 'n1', 'new')?.action?.kind).toBe('forget')
  swarm.release()
  expect(planRelease(swarm.view, 'n1', 'data')?.action?.kind).toBe('remove')
})
