/** Tests that the settings of a volume outlast the specs that declared them. */
import { expect, test } from 'vitest'
import { backupTo, VolumeSwarm } from '../../test/volume-swarm.ts'

const SAFE = {
  settings: { standbys: 1, intervalMs: 5_000, maxLossMs: 30_000 },
  task: { disconnect: { stopAfterMs: 10_000 } },
}

test('a volume still fails over after an update that declares nothing', () => {
  const swarm = new VolumeSwarm()
  swarm.create('db', { ...SAFE, settings: { ...SAFE.settings, maxLossMs: 120_000 } })
  swarm.update('db', { image: 'db:2' })
  swarm.pass(20_000)
  const { nodeId, standbys } = swarm.volume()
  swarm.turn(nodeId, 'down')
  swarm.pass(120_000)

  expect(swarm.where('db')).toEqual([standbys[0]?.nodeId])
})

test('an automatic rollback keeps the settings and their fence', () => {
  const swarm = new VolumeSwarm()
  swarm.create('db', { settings: { snapshots: true } })
  swarm.update('db', {
    ...SAFE,
    image: 'db:2',
    spec: { update: { failureAction: 'rollback', monitorMs: 60_000 } },
  })
  swarm.exit('db')
  swarm.pass(60_000)

  expect(swarm.running('db')).toMatchObject([
    { spec: { container: { image: 'db:1' }, ...SAFE.task } },
  ])
  expect(swarm.volume().settings).toMatchObject(SAFE.settings)
})

test('the snapshots that scheduled backups read outlast the standbys', () => {
  const swarm = new VolumeSwarm()
  const backup = backupTo({ everyMs: 86_400_000 })
  swarm.create('db', { settings: { standbys: 1, sizeBytes: 2 ** 29, backup } })
  swarm.update('db', { settings: { off: ['standbys'] } })

  expect(swarm.volume()).toMatchObject({
    standbys: [],
    settings: { snapshots: true, sizeBytes: 2 ** 29, backup },
  })
})
