/** Tests the calls to a daemon that is still starting, or whose swarm is changing its leader. */
import { spawnSync } from 'node:child_process'
import { expect, test } from 'vitest'
import type { World } from '../command.ts'
import type { Login } from './login.ts'
import { askDaemon, deleteNode, demoteNode } from './remote-daemon.ts'

const world = { nowMs: () => 0, sleep: async () => undefined } as unknown as World

function answering(replies: [status: number, message: string][]): Login {
  const run = async (): Promise<string> => {
    const [status, message] = replies.shift() ?? [500, 'one call too many']
    return JSON.stringify({ status, body: JSON.stringify({ message }) })
  }
  return { name: 'a', address: {}, run } as unknown as Login
}

test('a removal outlasts the demotion and a lost answer', async () => {
  const manager = answering([
    [400, 'It must be demoted to worker before removal'],
    [503, 'the leader changed, outcome unknown'],
    [404, 'node n1 not found'],
  ])

  expect(await deleteNode(manager, world, 'n1')).toBeUndefined()
})

test('another refusal is not repeated', async () => {
  await expect(deleteNode(answering([[403, 'denied']]), world, 'n1')).rejects.toThrow('a: denied')
})

test('a demotion outlasts a change of the leader', async () => {
  const manager = answering([
    [503, 'the leader changed'],
    [200, 'the node'],
    [200, 'updated'],
  ])

  expect(await demoteNode(manager, world, 'n1')).toBe(true)
})

test('Node.js is not started while the socket is missing', async () => {
  const fakes = 'id() { echo 0; }; tsswarm() { :; }'
  const run = async (_what: string, script: string): Promise<string> => {
    throw new Error(spawnSync('sh', ['-c', `${fakes}\n${script}`]).stderr.toString())
  }
  const login = { address: { socketPath: "/dev/null/it's missing" }, run } as unknown as Login

  await expect(askDaemon(login, '/info')).rejects.toThrow('its socket is missing')
})
