/** Tests the histories of stacks and services, and what a deployment keeps of earlier changes. */
import { expect, onTestFinished, test } from 'vitest'
import { StackSwarm } from '../../test/stack-swarm.ts'

const FORMAT = ['--format', '{{.Revision}}|{{.Author}}|{{.Result}}|{{.Changes}}']

async function startScaled(): Promise<StackSwarm> {
  const swarm = await StackSwarm.start()
  onTestFinished(() => swarm.close())
  await swarm.deploy('services: { web: { image: "web:1" } }')
  await swarm.cli.run('service', 'scale', '--detach', 'shop_web=3')
  return swarm
}

test('history lists the revisions with their changes, but no values of variables', async () => {
  const swarm = await startScaled()
  await swarm.deploy('services: { web: { image: "web:2", environment: { KEY: hunter2 } } }')

  const service = await swarm.cli.run('service', 'history', ...FORMAT, 'shop_web')
  const stack = await swarm.cli.run('stack', 'history', ...FORMAT, 'shop')

  expect(service.out.trim().split('\n')).toEqual([
    '3|local|succeeded|image web:1 -> web:2; env KEY',
    '2|local|succeeded (rollback target)|replicas 1 -> 3',
    '1|local|succeeded|created',
  ])
  expect(stack.out.trim().split('\n')).toEqual([
    '3|local|succeeded|web: image web:1 -> web:2, env KEY',
    '2|local|succeeded (rollback target)|web: replicas 1 -> 3',
    '1|local|succeeded|web: created',
  ])
})

test.each([
  ['', 3],
  ['scale: 1', 1],
  ['deploy: { replicas: 0 }', 0],
])('a deployment with "%s" leaves a scaled service with %i replicas', async (keys, replicas) => {
  const swarm = await startScaled()

  await swarm.deploy(`services: { web: { image: "web:2", ${keys} } }`)

  expect(swarm.getService('web').spec).toMatchObject({
    mode: { replicated: { replicas } },
    task: { container: { image: 'web:2' } },
  })
})

test('docker stack deploy keeps the scale too if it sends no count', async () => {
  const swarm = await startScaled()
  const { id, meta } = swarm.getService('web')

  await swarm.postAsDocker(`/services/${id}/update?version=${meta?.version}`, {
    Name: 'shop_web',
    Labels: { 'com.docker.stack.namespace': 'shop' },
    TaskTemplate: { ContainerSpec: { Image: 'web:2' } },
    Mode: { Replicated: {} },
  })

  expect(swarm.getService('web').spec).toMatchObject({
    mode: { replicated: { replicas: 3 } },
    task: { container: { image: 'web:2' } },
  })
})
