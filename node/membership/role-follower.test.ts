/**
 * Tests which step a node takes next to reach its desired role, including after a crash that lost
 * the result of an earlier step.
 */
import { expect, test } from 'vitest'
import { type RoleFacts, RoleFollower, type RoleStep } from './role-follower.ts'

const worker: RoleFacts = {
  claims: { role: 'worker' },
  raftId: 0,
  hasLog: false,
  isManager: false,
}
const manager: RoleFacts = {
  claims: { role: 'manager' },
  raftId: 7,
  hasLog: true,
  isManager: true,
}

/**
 * Returns a RoleFollower for a node whose certificate is valid from 0 to 1000 ms and must be
 * renewed at 500 ms.
 */
function follower(): RoleFollower {
  const made = new RoleFollower()
  made.setCertificate({ notBeforeMs: 0, notAfterMs: 1_000 }, 0)
  return made
}

test.each<[string, RoleFacts, RoleStep | undefined]>([
  ['a worker is as it should be', worker, undefined],
  ['a manager is as it should be', manager, undefined],
  ['a manager that does not run is started', { ...manager, isManager: false }, 'start'],
  [
    'a manager without a Raft id joins the group',
    { ...manager, raftId: 0, isManager: false },
    'join-and-start',
  ],
  [
    'a manager without its log joins the group anew',
    { ...manager, hasLog: false, isManager: false },
    'join-and-start',
  ],
  [
    'what a worker runs of a manager is stopped first',
    { ...manager, claims: { role: 'worker' } },
    'stop',
  ],
  [
    'what a worker has of a member is forgotten, wherever the process died',
    { ...manager, claims: { role: 'worker' }, isManager: false },
    'forget-member',
  ],
  ['a manager whose group was replaced stops', { ...manager, isShutOut: true }, 'stop'],
  [
    'a manager whose group was replaced is not started, and keeps its log',
    { ...manager, isManager: false, isShutOut: true },
    undefined,
  ],
  [
    'a manager whose group was replaced and that is to be a worker forgets its log',
    { ...manager, claims: { role: 'worker' }, isManager: false, isShutOut: true },
    'forget-member',
  ],
])('%s', (_, facts, step) => {
  expect(follower().next(facts, 0)).toBe(step)
})

test('next() renews an old certificate, and waits for a while after a failure', () => {
  const made = follower()

  const steps = [499, 500].map((wallMs) => made.next(worker, wallMs))
  made.failed(500)
  const later = [5_499, 5_500].map((wallMs) => made.next(worker, wallMs))

  expect(steps).toEqual([undefined, 'renew'])
  expect(later).toEqual([undefined, 'renew'])
})

test('next() renews while the cluster wants another role, until there is a new certificate', () => {
  const made = follower()

  made.setDesired({ role: 'manager', renewCertificate: true })
  const before = made.next(worker, 0)
  made.failed(0)
  const again = made.next(worker, 0)
  made.renewed(0)

  expect([before, again]).toEqual(['renew', 'renew'])
  expect(made.next({ ...worker, claims: { role: 'manager' } }, 0)).toBe('join-and-start')
})

test('next() renews if the cluster’s record is ahead of the node’s certificate', () => {
  const made = follower()

  made.setDesired({ role: 'manager', renewCertificate: false })

  expect(made.next(worker, 0)).toBe('renew')
})

test('a manager without a leader asks repeatedly whether it is a member', () => {
  const made = follower()
  const at = (wallMs: number, isAlone: boolean): boolean =>
    made.isMemberCheckDue({ isManager: true, isAlone }, wallMs)

  const asked = [at(0, true), at(9_999, true), at(10_000, true), at(10_001, true)]
  const again = [at(15_000, false), at(20_000, true), at(29_999, true), at(30_000, true)]

  expect(asked).toEqual([false, false, true, false])
  expect(again).toEqual([false, false, false, true])
})

test('a removed member that should be a manager again forgets its old membership and joins again', () => {
  const made = follower()

  made.removed()
  const steps = [
    made.next(manager, 0),
    made.next({ ...manager, isManager: false }, 0),
    made.next({ ...manager, isManager: false, raftId: 0, hasLog: false }, 0),
    made.next({ ...manager, raftId: 8 }, 0),
  ]

  expect(steps).toEqual(['stop', 'forget-member', 'join-and-start', undefined])
})

test('renewed() keeps role changes requested during the renewal', () => {
  const made = follower()

  made.setDesired({ role: 'manager', renewCertificate: true })
  made.next(worker, 0)
  made.setDesired({ role: 'worker', renewCertificate: true })
  made.renewed(0)

  expect(made.next({ ...worker, claims: { role: 'manager' } }, 0)).toBe('renew')
})

test('next() waits before renewing again if the new certificate is old by the local clock', () => {
  const made = follower()

  made.renewed(600)
  const steps = [600, 600_599, 600_600].map((wallMs) => made.next(worker, wallMs))

  expect(steps).toEqual([undefined, undefined, 'renew'])
})

test('next() does not wait longer after a failure if the clock was set back', () => {
  const [failed, renewed] = [follower(), follower()]

  failed.failed(9_000_000)
  renewed.renewed(9_000_000)

  expect(failed.next(worker, 500)).toBe('renew')
  expect(renewed.next(worker, 500)).toBe('renew')
})

test('a leaderless manager checks its membership soon even if its clock was set back', () => {
  const made = follower()
  const at = (wallMs: number): boolean =>
    made.isMemberCheckDue({ isManager: true, isAlone: true }, wallMs)

  expect([at(9_000_000), at(500), at(501), at(10_500)]).toEqual([false, true, false, true])
})

test('a manager whose membership check is denied renews its certificate and takes the new role', () => {
  const made = follower()

  made.refused('unavailable')
  const unheard = made.next(manager, 0)
  made.refused('permission-denied')
  const asked = made.next(manager, 0)
  made.renewed(0)
  const demoted = made.next({ ...manager, claims: { role: 'worker' } }, 0)
  const kept = made.next(manager, 0)

  expect([unheard, asked, demoted, kept]).toEqual([undefined, 'renew', 'stop', undefined])
})

test('non-urgent renewals are spread over the period that the cluster specifies', () => {
  const spread = new RoleFollower()
  spread.setCertificate({ notBeforeMs: 0, notAfterMs: 1_000_000 }, 0.5)
  spread.setDesired({ role: 'worker', renewCertificate: true, renewWithinMs: 1_000 })

  expect([10, 509, 510].map((wallMs) => spread.next(worker, wallMs))).toEqual([
    undefined,
    undefined,
    'renew',
  ])
  spread.setDesired({ role: 'manager', renewCertificate: true, renewWithinMs: 0 })
  expect(spread.next(worker, 10)).toBe('renew')
})

test('an excluded manager rejoins when it is demoted and immediately promoted', () => {
  const roles = follower()
  const shutOut = { ...manager, isManager: false, isShutOut: true }
  expect(roles.next(shutOut, 0)).toBeUndefined()

  roles.setDesired({ role: 'worker', renewCertificate: true })
  roles.setDesired({ role: 'manager', renewCertificate: false })

  expect(roles.next(shutOut, 1)).toBe('forget-member')
  expect(roles.next({ ...shutOut, isShutOut: false, raftId: 0, hasLog: false }, 2)).toBe(
    'join-and-start',
  )
})

test('a demotion before a manager was excluded does not remove its log', () => {
  const roles = follower()
  roles.setDesired({ role: 'worker', renewCertificate: true })
  roles.setDesired({ role: 'manager', renewCertificate: false })

  expect(roles.next({ ...manager, isManager: false, isShutOut: true }, 0)).toBeUndefined()
})

test('an excluded manager rejoins when it was disconnected during its demotion', () => {
  const roles = follower()
  const shutOut = { ...manager, isManager: false, isShutOut: true }

  roles.setDesired({ role: 'manager', renewCertificate: true, isRoleChanged: true })

  expect(roles.next(shutOut, 0)).toBe('forget-member')
})
