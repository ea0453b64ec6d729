/** Tests that a command waits for a role change that is under way. */
import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { silentLog } from '../../lib/log.ts'
import { RoleChanges, type RoleChangesOptions } from './role-changes.ts'

test('a leave begins when a renewal has failed, and before the next attempt', async () => {
  const calls: string[] = []
  const renewal = Promise.withResolvers<void>()
  const identity = {
    present: { claims: { role: 'manager' }, record: { raftId: 1 } },
    renew: () => {
      calls.push('renew')
      return renewal.promise
    },
  }
  const roles = new RoleChanges({
    identity,
    config: { advertiseAddr: '' },
    manager: { followLock: async () => undefined },
    member: { hasLog: () => true },
    loop: { now: () => ({ wallMs: 0 }) },
    log: silentLog,
    listManagers: () => [],
  } as unknown as RoleChangesOptions)
  roles.relocate = () => undefined
  roles.setDesired({ role: 'worker' } as Parameters<RoleChanges['setDesired']>[0])
  const demotion = roles.reconcile(true)

  const leave = roles.exclusively(async () => {
    calls.push('leave')
    await roles.reconcile(true)
  })
  await setImmediate()
  expect(calls).toEqual(['renew'])
  renewal.reject(new Error('the node was removed'))

  await expect(demotion).rejects.toThrow('removed')
  await leave
  expect(calls).toEqual(['renew', 'leave'])
})
