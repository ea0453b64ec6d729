/** Tests when a task that uses the network of another one starts and ends. */
import { expect, test } from 'vitest'
import { STACK_LABEL } from '../lib/docker/labels.ts'
import type { Task } from '../proto/gen/objects.ts'
import { emptyNetworkAttachment, emptyTaskSpec } from '../proto/gen/specs.ts'
import { full, Host } from '../test/agent-host.ts'
import { task } from '../test/build.ts'

function newTask(id: string, target: string, stack = 'shop'): Task {
  return {
    ...task({ id, nodeId: 'n1', desiredState: 'running', status: { state: 'assigned' } }),
    serviceAnnotations: { name: `shop_${id}`, labels: new Map([[STACK_LABEL, stack]]) },
    spec: { ...emptyTaskSpec, networks: [{ ...emptyNetworkAttachment, target }] },
  }
}

function start(lender: Task): Host {
  const host = new Host()
  host.run()
  host.assign(full(5, [newTask('app', 'service:shop_vpn'), lender]))
  for (const step of ['prepare app', 'prepare vpn']) host.done(step)
  expect(host.underway()).toEqual(['start vpn'])
  host.done('start vpn')
  host.wait(50)
  return host
}

test('a borrower starts after its lender, and fails without blame when that ends', () => {
  const host = start(newTask('vpn', 'none'))
  host.done('start app')

  const exit = { taskId: 'vpn', exitCode: 1, oomKilled: false, error: '', atMs: 1 }
  host.step({ kind: 'exited', exit })
  host.wait(50)
  host.done('stop app')

  expect(host.agent.listContainers()[0]?.status).toMatchObject({
    state: 'failed',
    unseen: true,
    error: 'task: it has lost the network of shop_vpn',
  })
})

test.each([
  ["the host's network", newTask('vpn', 'host')],
  ['a service of another stack', newTask('vpn', 'none', 'other')],
])('nobody borrows %s', (_, lender) => {
  expect(start(lender).underway()).toEqual([])
})
