/** Tests what each update state means. Starting a rollback is tested elsewhere. */
import { expect, test } from 'vitest'
import { emptyUpdateStatus } from '../../proto/gen/objects.ts'
import { DEFAULT_UPDATE } from '../../rules/default-update.ts'
import { service, storeWith } from '../../test/build.ts'
import { getUpdateConfig, isPaused, isRollback, isUnderWay } from './update-status.ts'

test.each([
  ['updating', true, false, false],
  ['paused', false, true, false],
  ['completed', false, false, false],
  ['rollback-started', true, false, true],
  ['rollback-paused', false, true, true],
  ['rollback-completed', false, false, true],
] as const)('%s: under way %s, paused %s, rollback %s', (state, underWay, paused, rollback) => {
  const status = { ...emptyUpdateStatus, state }

  expect([isUnderWay(status), isPaused(status), isRollback(status)]).toEqual([
    underWay,
    paused,
    rollback,
  ])
})

test('a service without a status has no update at all', () => {
  expect([isUnderWay(undefined), isPaused(undefined), isRollback(undefined)]).toEqual([
    false,
    false,
    false,
  ])
})

test.each([
  ['stop-first', 'stop-first'],
  ['unset', 'start-first'],
] as const)('with the update order %s, a rollback that names none is %s', (order, wanted) => {
  const web = service({ spec: { update: { ...DEFAULT_UPDATE, order } } })
  const state = 'rollback-started'
  const updateStatus = { ...emptyUpdateStatus, state, targetSpecVersion: web.specVersion } as const

  expect(getUpdateConfig(storeWith({}).view(), { ...web, updateStatus }).order).toBe(wanted)
})
