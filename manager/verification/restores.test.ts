/** Tests that the managers watch a service whose data is restored. */
import { expect, test } from 'vitest'
import { MINUTE_MS } from '../../lib/clock.ts'
import { emptyVolumeRestore } from '../../proto/gen/volumes.ts'
import { backupTo, VolumeSwarm } from '../../test/volume-swarm.ts'

/** Returns a swarm in which a slow restore has just ended. */
function restore(): VolumeSwarm {
  const swarm = new VolumeSwarm()
  swarm.create('db', { settings: { backup: backupTo({ stop: true }) } })
  swarm.pass(MINUTE_MS)
  swarm.held.add('restore')
  swarm.ask({
    kind: 'restore',
    restore: { ...emptyVolumeRestore, sourceName: 'data', replace: true },
  })
  swarm.pass(20 * MINUTE_MS)
  expect(swarm.service('db').verification).toMatchObject({ change: 'restore', state: 'open' })
  swarm.release('restore')
  swarm.pass(20_000)
  return swarm
}

test('a service that crashes on an adopted copy fails the adoption', () => {
  const swarm = restore()
  swarm.pass(MINUTE_MS)
  const { nodeId = '', epoch = 0 } = swarm.volume().copies[0] ?? {}

  swarm.ask({ kind: 'adopt', adopt: { nodeId, epoch, empty: false } })
  swarm.pass(20_000)
  swarm.exit('db')
  swarm.pass(MINUTE_MS)

  expect(swarm.service('db').verification).toMatchObject({ change: 'restore', state: 'failed' })
})

test('the watch begins when the data is back', () => {
  const swarm = restore()
  expect(swarm.service('db').verification?.state).toBe('open')

  swarm.pass(20_000)

  expect(swarm.service('db').verification?.state).toBe('passed')
})

test('a service that crashes on the restored data fails the restore, and nothing is undone', () => {
  const swarm = restore()

  swarm.exit('db')
  swarm.pass(MINUTE_MS)

  const { verification, specVersion } = swarm.service('db')
  expect([verification?.state, specVersion]).toEqual(['failed', 1])
  expect(verification?.reason).toContain('service db has crashed after 20 s')
})
