/** Tests the removal of a node while its demotion changes the leader. */
import { expect, test } from 'vitest'
import type { World } from '../command.ts'
import type { Login } from './login.ts'
import { deleteNode } from './remote-daemon.ts'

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
