/**
 * Tests how updates from the managers are applied to a network table, the list of a network's tasks
 * and services. An update returns a new table and leaves the original unmodified.
 */
import { expect, test } from 'vitest'
import {
  emptyEndpoint,
  emptyNetworkChange,
  emptyNetworkService,
  type NetworkChange,
} from '../../../proto/gen/dispatcher.ts'
import { network } from '../../../test/build.ts'
import { changeTable } from './table-changes.ts'

const endpoint = (id: string, serving = false) => ({ ...emptyEndpoint, id, serving })
const change = (part: Partial<NetworkChange>): NetworkChange => ({ ...emptyNetworkChange, ...part })
const first = changeTable(
  undefined,
  change({
    network: network({ id: 'front' }),
    full: true,
    endpoints: [endpoint('a'), endpoint('b')],
    services: [{ ...emptyNetworkService, id: 'web' }],
  }),
)

test('changeTable() changes only the entries in the message', () => {
  const next = changeTable(
    first,
    change({ endpoints: [endpoint('a', true), endpoint('c')], removedIds: ['b'] }),
  )

  expect([...next.endpoints.values()]).toEqual([endpoint('a', true), endpoint('c')])
  expect(next.network.id).toBe('front')
  expect(next.services).toBe(first.services)
  expect([...first.endpoints.keys()]).toEqual(['a', 'b'])
})

test('changeTable() removes everything that a full message does not contain', () => {
  const next = changeTable(first, change({ full: true, endpoints: [endpoint('c')] }))

  expect([...next.endpoints.keys()]).toEqual(['c'])
  expect(next.services.size).toBe(0)
  expect(next.network.id).toBe('front')
})
