/** Tests that a task with a fixed address is replaced, although its successor must wait for that. */
import { expect, test } from 'vitest'
import { emptyIpamConfig, emptyNetworkAttachment } from '../../proto/gen/specs.ts'
import { DEFAULT_UPDATE } from '../../rules/default-update.ts'
import { network } from '../../test/build.ts'
import { VolumeSwarm, type Wanted } from '../../test/volume-swarm.ts'

const ipam = [{ ...emptyIpamConfig, subnet: '10.9.0.0/24', gateway: '10.9.0.1' }]
const task = { networks: [{ ...emptyNetworkAttachment, target: 'back', addresses: ['10.9.0.50'] }] }

function start(wanted: Wanted): VolumeSwarm {
  const swarm = new VolumeSwarm({ networks: [network({ id: 'back', ipam })] })
  swarm.create('web', wanted)
  swarm.pass(60_000)
  return swarm
}

function describeRunning(swarm: VolumeSwarm): readonly unknown[] {
  return swarm
    .running('web')
    .map(({ spec, networks }) => [spec?.container?.image, networks[0]?.addresses])
}

const CASES: readonly (readonly [string, Wanted])[] = [
  ['no order', { mounts: [], task }],
  ['a volume', { task }],
  ['stop-first', { mounts: [], task, spec: { update: DEFAULT_UPDATE } }],
  [
    'start-first',
    { mounts: [], task, spec: { update: { ...DEFAULT_UPDATE, order: 'start-first' } } },
  ],
]

test.each(CASES)('an update and a rollback with %s pass the address on', (_, wanted) => {
  const swarm = start(wanted)

  swarm.update('web', { ...wanted, image: 'db:2' })
  swarm.pass(60_000)
  expect(describeRunning(swarm)).toEqual([['db:2', ['10.9.0.50/24']]])

  swarm.update('web', 'rollback')
  swarm.pass(60_000)
  expect(describeRunning(swarm)).toEqual([['db:1', ['10.9.0.50/24']]])
})

test.each(CASES)('a drain with %s passes the address on', (_, wanted) => {
  const swarm = start(wanted)
  const drained = swarm.running('web')[0]?.nodeId ?? ''

  swarm.setAvailability(drained, 'drain')
  swarm.pass(60_000)

  expect(describeRunning(swarm)).toEqual([['db:1', ['10.9.0.50/24']]])
  expect(swarm.running('web')[0]?.nodeId).not.toBe(drained)
})
