/** Tests that the gate compares the paths of mounts, however they are spelled. */
import { expect, test } from 'vitest'
import { VolumeSwarm, volumeMount } from '../../../test/volume-swarm.ts'

test('another folder of a volume is refused at another spelling of its path', () => {
  const swarm = new VolumeSwarm()
  swarm.create('db', { mounts: [volumeMount('data', { target: '/data', volumeSubpath: 'a' })] })
  const mounts = [volumeMount('data', { target: '/data/', volumeSubpath: 'b' })]

  expect(() => swarm.update('db', { mounts })).toThrow('swap the folder a of volume data for b')
})
