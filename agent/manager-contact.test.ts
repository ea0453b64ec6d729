/**
 * Tests how an agent tracks the time of its last contact with the managers, and whether that time
 * survives a restart.
 */
import { expect, test } from 'vitest'
import { ManagerContact } from './manager-contact.ts'

test('an answered heartbeat counts from the time at which it was sent', () => {
  const contact = new ManagerContact('boot', undefined)
  contact.sent(1, 1_000)

  contact.answered(1, true)

  expect(contact.ageMs(4_000)).toBe(3_000)
})

test('the contact age is infinite before the first contact', () => {
  expect(new ManagerContact('boot', undefined).ageMs(4_000)).toBe(Number.POSITIVE_INFINITY)
})

test('an early heartbeat reply counts once the first set arrives', () => {
  const contact = new ManagerContact('boot', undefined)
  contact.sent(1, 1_000)
  contact.answered(1, false)
  const before = contact.ageMs(4_000)

  contact.synced()

  expect([before, contact.ageMs(4_000)]).toEqual([Number.POSITIVE_INFINITY, 3_000])
})

test('late, repeated and old answers change nothing', () => {
  const contact = new ManagerContact('boot', undefined)
  for (const sequence of [1, 2, 3]) contact.sent(sequence, sequence * 1_000)
  contact.answered(2, true)
  contact.answered(1, true)
  contact.answered(2, true)
  contact.restart(4_000)
  contact.answered(3, true)

  expect(contact.ageMs(10_000)).toBe(8_000)
})

test('a pending reply is dropped with its session, and the next set counts as contact at hello time', () => {
  const contact = new ManagerContact('boot', undefined)
  contact.sent(1, 2_500)
  contact.answered(1, false)
  contact.restart(2_000)
  const before = contact.ageMs(4_000)

  contact.synced()

  expect([before, contact.ageMs(4_000)]).toEqual([Number.POSITIVE_INFINITY, 2_000])
})

test.each([
  ['of this boot', 'boot', 5_000],
  ['of another boot', 'other', Number.POSITIVE_INFINITY],
  ['of a kernel that does not name its boots', '', Number.POSITIVE_INFINITY],
])('contact age in a new process %s', (_name, bootId, expected) => {
  const contact = new ManagerContact(bootId, { bootId: bootId === '' ? '' : 'boot', bootMs: 1_000 })

  expect(contact.ageMs(6_000)).toBe(expected)
})

test('a contact in the future does not count, because the host was restored from an old snapshot', () => {
  const contact = new ManagerContact('boot', { bootId: 'boot', bootMs: 5_000 })

  expect(contact.ageMs(4_999)).toBe(Number.POSITIVE_INFINITY)
})

test('the contact time is saved again once it lags by a sixth of the disconnect timeout', () => {
  const contact = new ManagerContact('boot', { bootId: 'boot', bootMs: 1_000 })
  const stale = [3_000, 10_900, 11_000].map((sentMs, at) => {
    contact.sent(at, sentMs)
    contact.answered(at, true)
    return contact.isStale(60_000)
  })

  expect(stale).toEqual([false, false, true])
  expect(contact.save()).toEqual({ bootId: 'boot', bootMs: 11_000 })
  expect(contact.isStale(60_000)).toBe(false)
})
