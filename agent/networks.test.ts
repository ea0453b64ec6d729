/**
 * Scenario tests for an agent with networked tasks: which networks should be configured in the
 * kernel, and when tasks start and stop accepting connections.
 */
import { expect, test } from 'vitest'
import { emptyEndpoint, emptyNetworkChange, type NetworkChange } from '../proto/gen/dispatcher.ts'
import type { Task } from '../proto/gen/objects.ts'
import { emptyContainerSpec, emptyDnsConfig, emptyTaskSpec } from '../proto/gen/specs.ts'
import { assigned, change, full, Host } from '../test/agent-host.ts'
import { network } from '../test/build.ts'
import { Networks } from './networks.ts'

const on = (id: string, desiredState: Task['desiredState'] = 'running'): Task => ({
  ...assigned(id, desiredState),
  networks: [{ networkId: 'front', addresses: ['10.0.1.2/24'] }],
})
const told = (part: Partial<NetworkChange>, id = 'front'): NetworkChange => ({
  ...emptyNetworkChange,
  network: network({ id }),
  ...part,
})

test('all tables are passed on after each change, with the name servers of tasks', () => {
  const networks = new Networks('n1')
  const dns = { ...emptyDnsConfig, nameservers: ['192.0.2.9'] }
  const container = { ...emptyContainerSpec, dns }
  const task: Task = { ...on('t1'), spec: { ...emptyTaskSpec, container } }
  const take = () => networks.take(() => [task, assigned('t2')])
  const before = take()

  const endpoints = [{ ...emptyEndpoint, id: 't1' }]
  networks.accept({ ...full(5, []), networks: [told({ full: true, endpoints }), told({}, 'back')] })
  const first = take()
  const between = take()
  networks.accept(change(5, 6, { removedNetworkIds: ['back'] }))
  networks.accept(change(6, 7, {}))

  expect([before, between]).toEqual([undefined, undefined])
  expect(first?.mark.index).toBe(5)
  expect(first?.told.tables.map((each) => [each.network.id, each.endpoints.size])).toEqual([
    ['front', 1],
    ['back', 0],
  ])
  expect(first?.told.nameServers).toEqual(new Map([['t1', ['192.0.2.9']]]))
  expect(take()?.told.tables.map((each) => each.network.id)).toEqual(['front'])
  networks.accept(full(8, []))
  expect(take()?.told.tables).toEqual([])
})

test('a task without a health check gets a moment to start listening before connections arrive', () => {
  const host = new Host()
  host.run()
  host.assign(full(5, [on('t1')]))
  host.done('prepare t1')
  host.done('start t1')

  host.wait(400)
  const early = host.reported()
  host.wait(200)

  expect([early, host.reported()]).toEqual([{ t1: 'starting' }, { t1: 'running' }])
})

test('a running task drains its connections before it is stopped', () => {
  const host = new Host()
  host.run()
  host.assign(full(5, [on('t1'), on('t2')]))
  for (const id of ['t1', 't2']) host.done(`prepare ${id}`)
  for (const id of ['t1', 't2']) host.done(`start ${id}`)
  host.wait(600)
  host.step({
    kind: 'exited',
    exit: { taskId: 't2', exitCode: 1, oomKilled: false, error: '', atMs: 0 },
  })

  host.assign(change(5, 6, { updates: [on('t1', 'shutdown'), on('t2', 'shutdown')] }))
  host.receive({ kind: 'networksSettled', networksSettled: { index: 6 } })
  host.wait(1_900)
  const early = host.underway()
  host.wait(200)

  expect([early, host.underway()]).toEqual([[], ['stop t1']])
})
