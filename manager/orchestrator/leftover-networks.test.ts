/** Tests the end of a network whose stack was removed while a node was down. */
import { expect, test } from 'vitest'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { emptyNetworkAttachment, emptyTaskSpec } from '../../proto/gen/specs.ts'
import { network, task } from '../../test/build.ts'
import { specOf, VolumeSwarm } from '../../test/volume-swarm.ts'
import { isLeftover } from '../model/networks.ts'

function newSwarm(): VolumeSwarm {
  const annotations = { name: 'shop_default', labels: new Map([[STACK_LABEL, 'shop']]) }
  const swarm = new VolumeSwarm({ networks: [network({ id: 'net', spec: { annotations } })] })
  swarm.turn('n3', 'down')
  const networks = [{ networkId: 'net', addresses: ['10.0.0.4/24'] }]
  const left: Task = task({
    nodeId: 'n3',
    serviceId: 'gone',
    status: { state: 'running' },
    networks,
  })
  swarm.write([{ kind: 'create', table: 'tasks', object: left }])
  swarm.send({ kind: 'networkRemove', networkRemove: { id: 'net' } })
  swarm.pass(60_000)
  expect(isLeftover(swarm.view.networks.get('net'))).toBe(true)
  return swarm
}

test.each<[string, (swarm: VolumeSwarm) => void]>([
  ['has come back', (swarm) => swarm.turn('n3', 'ready')],
  ['was removed', (swarm) => swarm.removeNode('n3')],
])('the network goes by itself once the node %s', (_, end) => {
  const swarm = newSwarm()

  end(swarm)
  swarm.pass(60_000)

  expect(swarm.view.networks.get('net')).toBeUndefined()
})

test('a network that a service has used again stays, also after that service', () => {
  const swarm = newSwarm()
  const { task: own = emptyTaskSpec, ...rest } = specOf('web', { mounts: [] })
  const spec = {
    ...rest,
    task: { ...own, networks: [{ ...emptyNetworkAttachment, target: 'net' }] },
  }

  swarm.send({ kind: 'serviceCreate', serviceCreate: { spec } })
  swarm.turn('n3', 'ready')
  swarm.pass(60_000)
  swarm.remove('web')
  swarm.pass(60_000)

  expect(swarm.view.networks.get('net')?.spec?.annotations?.labels).toEqual(
    new Map([[STACK_LABEL, 'shop']]),
  )
})
