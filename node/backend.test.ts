/** Tests that a node does not leave its swarm with the only current copy of a volume. */
import { expect, test } from 'vitest'
import { NodeBackend } from './backend.ts'

/** The node is the only one with the volumes `db` and `files`. */
function leave(losses: readonly string[], managers: readonly string[], isManager: boolean) {
  const node = {
    state: 'active',
    manager: isManager ? {} : undefined,
    agent: { listFailingOver: () => [], listSoleHomes: () => ['db', 'files'] },
    listManagers: () => managers,
    leave: async (check: () => void) => check(),
  }
  return new NodeBackend(Object({ node, runtime: {}, config: {} })).leave({ force: true, losses })
}

test.each([false, true])('--force accepts no loss (manager: %s)', async (isManager) => {
  const managers = ['m1', 'm2']

  await expect(leave([], managers, isManager)).rejects.toThrow(
    '--accept-loss db --accept-loss files',
  )
  await expect(leave(['db'], managers, isManager)).rejects.toThrow(/with --accept-loss files$/)
  await expect(leave(['db', 'files'], managers, isManager)).resolves.toBeUndefined()
})

test('the last manager ends the swarm, but its worker has to accept the loss', async () => {
  await expect(leave([], ['m1'], true)).resolves.toBeUndefined()
  await expect(leave([], ['m1'], false)).rejects.toThrow('--accept-loss db')
})
