/** Tests that the only writer of a volume on a server never runs beside its replacement. */
import { expect, test } from 'vitest'
import { MINUTE_MS } from '../../../lib/clock.ts'
import { specOf, VolumeSwarm, volumeMount, type Wanted } from '../../../test/volume-swarm.ts'

function withType(type: string, readOnly = false): Wanted {
  const volumeOptions = new Map(Object.entries({ type, device: ':/data' }))
  return { mounts: [volumeMount('data', { volumeOptions, readOnly })] }
}

const NFS = withType('nfs')

function getFenceMs(swarm: VolumeSwarm): number {
  return swarm.service('db').spec?.task?.disconnect?.stopAfterMs ?? 0
}

test('the replacement of a cut-off task starts only after that must have stopped', () => {
  const swarm = new VolumeSwarm()
  swarm.create('db', NFS)
  swarm.turn(swarm.where('db')[0] ?? '', 'down')
  swarm.pass(MINUTE_MS)
  const early = swarm.where('db')
  swarm.pass(MINUTE_MS)

  expect([early.length, swarm.where('db').length]).toEqual([0, 1])
})

test.each<[string, Wanted, number]>([
  ['SMB', withType('cifs'), MINUTE_MS],
  ['memory', withType('tmpfs'), 0],
  ['a volume with a home', {}, 0],
  ['a read-only mount', withType('nfs', true), 0],
  ['two replicas', { ...NFS, replicas: 2 }, 0],
  ['start-first', { ...NFS, spec: { update: { order: 'start-first', parallelism: 1 } } }, 0],
  ['a rule of its own', { ...NFS, task: { disconnect: { lostAfterMs: 1_000 } } }, 0],
])('a service with %s has the right fence', (_, wanted, fenceMs) => {
  const swarm = new VolumeSwarm()
  swarm.create('db', wanted)

  expect(getFenceMs(swarm)).toBe(fenceMs)
})

test('a service without a fence gets one only with new tasks, and then keeps it', () => {
  const swarm = new VolumeSwarm()
  swarm.create('db', NFS)
  swarm.setSpec(swarm.service('db').id, specOf('db', NFS))
  swarm.update('db', NFS)
  const unchanged = getFenceMs(swarm)
  swarm.update('db', { ...NFS, image: 'db:2' })
  const { specVersion } = swarm.service('db')
  swarm.update('db', { ...NFS, image: 'db:2' })

  expect([unchanged, getFenceMs(swarm)]).toEqual([0, MINUTE_MS])
  expect(swarm.service('db').specVersion).toBe(specVersion)
})
