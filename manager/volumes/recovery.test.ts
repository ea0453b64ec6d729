/** Tests rare paths on the way back from a fault. The simulator reaches them only by chance. */
import { expect, test } from 'vitest'
import { holding, VolumeSwarm, volumeNode } from '../../test/volume-swarm.ts'

function adoptEmpty(swarm: VolumeSwarm, nodeId: string): void {
  swarm.ask({ kind: 'adopt', adopt: { nodeId, empty: true, epoch: 0 } })
}

test('the home can begin without data although it would not be chosen as a new home', () => {
  const swarm = new VolumeSwarm()
  swarm.create('db')
  swarm.setAvailability('n1', 'pause')
  swarm.setAvailability('n2', 'pause')

  adoptEmpty(swarm, 'n1')

  expect(swarm.volume()).toMatchObject({ nodeId: 'n1', epoch: 2, claim: undefined })
  expect(() => adoptEmpty(swarm, 'n2')).toThrow('n2 has the availability pause')
})

test('a global task that waits for the data at the home does not prevent a new start', () => {
  const swarm = new VolumeSwarm()
  swarm.held.add('claim')
  swarm.create('db')
  swarm.create('exporter', { mode: 'global' })

  adoptEmpty(swarm, 'n1')
  swarm.release()

  expect(swarm.volume()).toMatchObject({ nodeId: 'n1', epoch: 2, claim: undefined })
  expect(() => adoptEmpty(swarm, 'n1')).toThrow('a service that keeps a copy on each node uses')
})

test('a standby that becomes the home with other data deletes its snapshots once its copy is kept', () => {
  const swarm = new VolumeSwarm()
  swarm.create('db', { settings: { standbys: 1 } })
  const [{ nodeId = '', snapshot = '' } = {}] = swarm.volume().standbys

  adoptEmpty(swarm, nodeId)

  expect(swarm.volume().copies).toContainEqual(
    expect.objectContaining({ nodeId, epoch: 2, snapshot: '' }),
  )
  const tidy = swarm.answered.find((order) => order.nodeId === nodeId && order.kind === 'tidy')
  expect(tidy).toMatchObject({ epoch: 3, keepSnapshots: expect.not.arrayContaining([snapshot]) })
})

test('files whose claim was overtaken stay listed, under both epochs that they may have', () => {
  const swarm = new VolumeSwarm()
  swarm.create('db')
  swarm.put(volumeNode('n1', holding('data')))
  swarm.held.add('claim')
  swarm.ask({ kind: 'adopt', adopt: { nodeId: 'n1', empty: false, epoch: 0 } })

  adoptEmpty(swarm, 'n2')

  expect(swarm.volume().copies).toMatchObject([
    { nodeId: 'n1', epoch: 2, reason: 'diverged' },
    { nodeId: 'n1', epoch: 1, reason: 'diverged' },
  ])
})

test('a job that may not restart does not run again after a switch has stopped it', () => {
  const swarm = new VolumeSwarm()
  swarm.create('migrate', { mode: 'job', task: { restart: { condition: 'none' } } })

  adoptEmpty(swarm, 'n2')

  expect(swarm.tasks('migrate')).toMatchObject([{ nodeId: 'n1', desiredState: 'shutdown' }])
})
