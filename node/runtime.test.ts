/**
 * Tests that a node offers the cluster its machine's resources minus the configured reservations.
 */
import { expect, test } from 'vitest'
import { emptyResources } from '../proto/gen/types.ts'
import { offered, refusedPorts } from './runtime.ts'

const machine = { ...emptyResources, nanoCpus: 2e9, memoryBytes: 4_096 }

test('resources reserved for the system are not offered to tasks', () => {
  const reserved = { nanoCpus: 5e8, memoryBytes: 96 }

  expect(offered(machine, { reserved })).toEqual({
    ...machine,
    nanoCpus: 1.5e9,
    memoryBytes: 4_000,
  })
})

test.each([
  [{ nanoCpus: 2e9, memoryBytes: 0 }, /--reserve-cpu leaves nothing for tasks: .* 2 processors/],
  [{ nanoCpus: 0, memoryBytes: 4_096 }, /--reserve-memory leaves nothing/],
])('%j is refused', (reserved, message) => {
  expect(() => offered(machine, { reserved })).toThrow(message)
})

test('a service may publish any port except those that other nodes need', () => {
  const ports = refusedPorts({ listen: '0.0.0.0:2377', raftListen: '0.0.0.0:17946' })

  expect([...ports.keys()]).toEqual(['2377/tcp', '17946/tcp', '4789/udp'])
})
