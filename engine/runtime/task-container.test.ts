/** Tests how the container settings of a task are derived from its service's spec. */
import { expect, test } from 'vitest'
import { emptyContainerSpec, emptyMount, type Mount } from '../../proto/gen/specs.ts'
import { task } from '../../test/build.ts'
import { containerOf, withResourceEnv } from './task-container.ts'

test('generic resources are set as variables with capital letters, after the service’s own', () => {
  const container = { ...emptyContainerSpec, env: ['A=1', 'DOCKER_RESOURCE_SSD=9'] }
  const assignedGeneric = [
    { kind: 'Nvidia-gpu', name: 'uuid-1', count: 1 },
    { kind: 'SSD', name: '', count: 3 },
    { kind: 'Nvidia-gpu', name: 'uuid-2', count: 1 },
  ]

  expect(withResourceEnv(container, task({ assignedGeneric })).env).toEqual([
    'A=1',
    'DOCKER_RESOURCE_SSD=9',
    'DOCKER_RESOURCE_NVIDIA-GPU=uuid-1,uuid-2',
    'DOCKER_RESOURCE_SSD=3',
  ])
  expect(withResourceEnv(container, task())).toBe(container)
})

const HOST = { hostname: 'alpha', platform: { architecture: 'x86_64', os: 'linux' } }

test('the service’s templates are expanded', () => {
  const container = { env: ['A={{.Node.Hostname}}'] }

  expect(containerOf(task({ spec: { container } }), HOST).env).toEqual(['A=alpha'])
  expect(() => containerOf(task({ spec: undefined }), HOST)).toThrow('has no container to run')
})

const bind = (source: string): Mount => ({ ...emptyMount, type: 'bind', source, target: '/x' })

test.each([
  [
    "Docker's socket",
    '/var/run/docker.sock',
    [],
    { source: '/run/own.sock', bindCreateSource: false },
  ],
  ['the same by its other name', '/run/docker.sock', ['x'], { source: '/run/own.sock' }],
  ['a folder', '/srv/a', [], { source: '/srv/a', bindCreateSource: false }],
  ['a folder of a stack', '/srv/a', ['x'], { source: '/srv/a', bindCreateSource: true }],
  ['another socket of a stack', '/run/x.sock', ['x'], { bindCreateSource: false }],
])('a bind mount of %s', (_what, source, stacks, expected) => {
  const labels = new Map(stacks.map((name) => ['com.docker.stack.namespace', name]))
  const made = task({
    serviceAnnotations: { name: 'a', labels },
    spec: { container: { image: 'a', mounts: [bind(source)] } },
  })

  const [mount] = containerOf(made, { ...HOST, apiSocket: '/run/own.sock' }).mounts

  expect(mount).toMatchObject(expected)
})
