/**
 * Tests connection draining. Other nodes learn of a task's shutdown with a delay, so the task keeps
 * running briefly to serve their connections.
 */
import { expect, test } from 'vitest'
import { emptyNetworkChange } from '../proto/gen/dispatcher.ts'
import { emptyNetwork, emptyNetworkAddress, type Task } from '../proto/gen/objects.ts'
import type { TaskState } from '../proto/gen/types.ts'
import { change, full, Host } from '../test/agent-host.ts'
import { task } from '../test/build.ts'

function onNetwork(desiredState: TaskState = 'running'): Task {
  const networks = [{ ...emptyNetworkAddress, networkId: 'front', addresses: ['10.0.1.3/24'] }]
  return task({ id: 't1', nodeId: 'n1', desiredState, networks, status: { state: 'assigned' } })
}

/**
 * Returns a simulated host with a running task that the manager has told to shut down. The manager
 * sent this instruction at log index 6.
 */
function newEndingHost(): Host {
  const host = new Host()
  host.run()
  host.assign(full(5, [onNetwork()]))
  host.done('prepare t1')
  host.done('start t1')
  host.wait(500)
  host.assign(change(5, 6, { updates: [onNetwork('shutdown')] }))
  return host
}

test('a task ends two seconds after the last node has removed it from its tables', () => {
  const host = newEndingHost()
  host.wait(1_500)
  host.receive({ kind: 'networksSettled', networksSettled: { index: 5 } })
  host.wait(1_500)
  const before = host.underway()

  host.receive({ kind: 'networksSettled', networksSettled: { index: 6 } })
  host.wait(1_950)
  const draining = host.underway()
  host.wait(100)

  expect([before, draining, host.underway()]).toEqual([[], [], ['stop t1']])
})

test('a task ends after seven seconds, whatever other nodes do', () => {
  const host = newEndingHost()

  host.wait(6_950)
  const draining = host.underway()
  host.wait(100)

  expect([draining, host.underway()]).toEqual([[], ['stop t1']])
})

test('a task that is assigned again while it drains continues, and drains again later (seed 3500133)', () => {
  const host = newEndingHost()
  // Simulate managers that have lost recent changes: the task disappears from this node's task
  // list. While the node is still shutting the task down, the managers assign the task to the node
  // again.
  host.assign(full(7, []))
  host.wait(1_000)
  host.assign(change(7, 8, { updates: [onNetwork()] }))

  host.answer()
  host.wait(2_500)
  host.answer()
  const after = host.underway()
  host.assign(change(8, 9, { updates: [onNetwork('shutdown')] }))
  host.receive({ kind: 'networksSettled', networksSettled: { index: 9 } })
  host.wait(1_950)
  const draining = host.underway()
  host.wait(100)

  expect([after, draining, host.underway()]).toEqual([[], [], ['stop t1']])
})

test('the agent reports network tables to the managers only once the kernel has them', () => {
  const host = new Host()
  host.run()
  const network = { ...emptyNetwork, id: 'front' }
  host.assign({ ...full(5, []), networks: [{ ...emptyNetworkChange, network, full: true }] })
  const before = host.sent.filter((body) => body?.kind === 'networksHeld')

  host.step({ kind: 'networks-held', mark: { epoch: 0, index: 5 } })

  expect([before, host.sent.at(-1)]).toEqual([
    [],
    { kind: 'networksHeld', networksHeld: { mark: { epoch: 0, index: 5 } } },
  ])
})
