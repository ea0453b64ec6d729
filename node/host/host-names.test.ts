/**
 * Tests that the DNS resolver in the keeper (the daemon's helper process) is started on demand and
 * receives name updates.
 */
import { expect, test } from 'vitest'
import type { NameTable } from '../../engine/network/dns/name-table.ts'
import { network } from '../../test/build.ts'
import { HostNames, type HostNamesOptions } from './host-names.ts'

const table = { network: network({ id: 'front' }), endpoints: new Map(), services: new Map() }
const told = { tables: [table], nodeId: 'n1', nameServers: new Map([['t1', ['192.0.2.9']]]) }

test('the resolver gets names when the first task needs them, and then only changes', async () => {
  const ports: number[] = []
  const names: NameTable[] = []
  const askers: ReturnType<HostNamesOptions['network']['listDnsClients']>[number][] = []
  const host = new HostNames({
    keeper: {
      openResolver: async () => 5_300,
      setNames: async (each) => {
        names.push(each)
      },
    },
    network: {
      gateway: '172.28.0.1',
      listDnsClients: () => askers,
      redirectDns: async (port) => {
        ports.push(port)
      },
    },
  })

  await host.setNetworks(told)
  const before = [...ports]
  askers.push({ taskId: 't1', address: '172.28.0.2', networkIds: ['front'] })
  await host.reconcile()
  await host.reconcile()
  askers.pop()
  await host.reconcile()

  expect(before).toEqual([])
  expect(new Set(ports)).toEqual(new Set([5_300]))
  expect(
    names.map((each) => each.askers.map(({ address, nameServers }) => [address, nameServers])),
  ).toEqual([[['172.28.0.2', ['192.0.2.9']]], []])
})
