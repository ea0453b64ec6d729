/**
 * Tests the labels in a container's record: Docker Swarm's labels, the user's labels, and the label
 * that records how the container ended.
 */
import { expect, test } from 'vitest'
import { emptyTask, type Task } from '../../proto/gen/objects.ts'
import { emptyContainerSpec, emptyTaskSpec } from '../../proto/gen/specs.ts'
import { emptyPortConfig } from '../../proto/gen/types.ts'
import type { Exit } from '../runtime/runtime.ts'
import {
  CONTAINER_FILTERS,
  EXIT_LABEL,
  findExit,
  formatExit,
  formatPorts,
  listForeignLabels,
  newLabels,
  parseNetworks,
  parsePorts,
  selectStorable,
} from './labels.ts'

const lan = { networkId: 'lan', addresses: ['192.168.7.64/24'] }
const facts = {
  stopSignal: 'SIGINT',
  address: '10.1.2.3',
  volumes: ['a', 'b'],
  networks: [lan, { networkId: 'front', addresses: ['10.0.1.2/24'] }],
}

function newTask(labels: Readonly<Record<string, string>>, changes: Partial<Task> = {}): Task {
  const container = { ...emptyContainerSpec, labels: new Map(Object.entries(labels)) }
  return {
    ...emptyTask,
    id: 't1',
    slot: 3,
    nodeId: 'n1',
    serviceId: 's1',
    serviceAnnotations: { name: 'web', labels: new Map([['of', 'the service']]) },
    spec: { ...emptyTaskSpec, container },
    ...changes,
  }
}

test('the labels contain the addresses that the node assigned', () => {
  const [, front] = facts.networks
  const networks = [{ ...lan, addresses: [] }, ...(front === undefined ? [] : [front])]

  expect(parseNetworks(newLabels(newTask({}, { networks }), facts))).toEqual([lan])
  expect(parseNetworks(newLabels(newTask({}), facts))).toEqual([])
})

test('newLabels returns Swarm’s and the user’s labels, which cannot replace ours', () => {
  const labels = newLabels(newTask({ mine: 'x', 'com.docker.swarm.task.id': 'forged' }), facts)

  expect(Object.fromEntries(labels)).toMatchObject({
    mine: 'x',
    'com.docker.swarm.task': '',
    'com.docker.swarm.task.id': 't1',
    'com.docker.swarm.task.name': 'web.3.t1',
    'com.docker.swarm.node.id': 'n1',
    'com.docker.swarm.service.id': 's1',
    'com.docker.swarm.service.name': 'web',
    'io.tsswarm.volumes': 'a b',
  })
  expect(labels.has('of')).toBe(false)
})

test('a standalone container does not have the labels by which older versions find tasks', () => {
  const labels = newLabels(newTask({ mine: 'x' }, { id: 'ab'.repeat(32) }), facts)

  expect([...labels.keys()].filter((name) => name.startsWith('com.docker.swarm'))).toEqual([])
  expect(Object.fromEntries(labels)).toMatchObject({ mine: 'x', 'io.tsswarm.volumes': 'a b' })
  const isFound = [...selectStorable('ab'.repeat(32), labels).keys()].some((name) =>
    CONTAINER_FILTERS.includes(`labels."${name}"`),
  )
  expect(isFound).toBe(true)
})

test('the task of a global service is named after its node', () => {
  const labels = newLabels(newTask({}, { slot: 0 }), facts)

  expect(labels.get('com.docker.swarm.task.name')).toBe('web.n1.t1')
})

test('selectStorable omits labels that containerd refuses or drops', () => {
  const labels = new Map([
    ['empty', ''],
    ['fits', 'x'.repeat(4_092)],
    ['not', 'x'.repeat(4_094)],
    ['bytes', 'é'.repeat(2_047)],
  ])

  expect([...selectStorable('t1', labels).keys()]).toEqual(['fits'])
})

test.each<Exit>([
  { taskId: 't', exitCode: 0, oomKilled: false, error: '', atMs: 1_763_000_000_000 },
  { taskId: 't', exitCode: 137, oomKilled: true, error: '', atMs: 5 },
  { taskId: 't', exitCode: -1, oomKilled: false, error: 'runtime lost', atMs: 5 },
])('an exit round-trips through its label: %j', (exit) => {
  expect(findExit('t', new Map([[EXIT_LABEL, formatExit(exit)]]))).toEqual(exit)
})

test('a running container has no exit, and a long error is cut', () => {
  const exit = { taskId: 't', exitCode: -1, oomKilled: false, error: 'e'.repeat(9_000), atMs: 5 }

  expect(findExit('t', new Map())).toBeUndefined()
  expect(formatExit(exit).length).toBeLessThan(2_000)
})

test('parsePorts reverses formatPorts', () => {
  const ports = [
    {
      ...emptyPortConfig,
      name: 'http',
      targetPort: 80,
      publishedPort: 8080,
      publishMode: 'host' as const,
    },
    {
      ...emptyPortConfig,
      protocol: 'udp' as const,
      targetPort: 53,
      publishedPort: 5353,
      publishMode: 'host' as const,
      address: '192.0.2.7',
    },
  ]

  expect(parsePorts(formatPorts(ports))).toEqual(ports)
  expect(parsePorts(new Map())).toEqual([])
  const many = Array.from({ length: 500 }, () => ports).flat()
  expect(parsePorts(formatPorts(many))).toEqual(many)
  expect(listForeignLabels('t', formatPorts(many), new Map())).toEqual([])
})

test.each([
  'containerd.io/restart.loguri',
  'containerd.io/gc.ref.content.x',
  'io.containerd.runc.v2.group',
  'nerdctl/log-uri',
  'example.com/anything',
  'io.tsswarm.exit',
  'io.tsswarm.started',
  'io.tsswarm.ports',
  'io.tsswarm.standalone',
])('a user’s label %s stays out of containerd’s labels', (name) => {
  const labels = newLabels(newTask({ [name]: 'x', 'com.example.mine': 'x' }), facts)

  expect(labels.get(name)).toBe('x')
  expect(selectStorable('t1', labels).has(name)).toBe(false)
  expect(selectStorable('t1', labels).has('com.example.mine')).toBe(true)
})

test('a standalone container cannot pass for a task', () => {
  const id = 'ab'.repeat(32)
  const labels = newLabels(newTask({ 'com.docker.swarm.service.id': 's2' }, { id }), facts)

  expect(selectStorable(id, labels).has('com.docker.swarm.service.id')).toBe(false)
})
