/** Tests which address a node gets after its network interfaces or its settings have changed. */
import type { networkInterfaces } from 'node:os'
import { expect, test } from 'vitest'
import type { NodeRecord } from '../identity/identity.ts'
import { findRelocation } from './relocation.ts'

/**
 * A node record as tsswarm 0.1.0 saved it. It lacks the field `overriddenSetting`, which records
 * that `init` or `join` has overridden the daemon's `--advertise-addr`.
 */
const RELEASED: NodeRecord = {
  raftId: 1,
  epoch: 1,
  shutOutBy: 0,
  managers: [],
  listenAddr: '0.0.0.0:2377',
  raftListenAddr: '0.0.0.0:7946',
  advertiseAddr: '10.0.0.1:2377',
  advertiseLink: 'eth0',
  dataPathAddr: '',
}
const RECORD: NodeRecord = { ...RELEASED, overriddenSetting: '' }

/** Builds fake network interfaces from a map of interface names to addresses. */
function links(
  found: Readonly<Record<string, readonly string[]>>,
): ReturnType<typeof networkInterfaces> {
  const of = (address: string) =>
    ({ address, family: address.includes(':') ? 'IPv6' : 'IPv4', internal: false }) as never
  return Object.fromEntries(Object.entries(found).map(([name, list]) => [name, list.map(of)]))
}

test.each<
  [string, Partial<NodeRecord>, string, Readonly<Record<string, readonly string[]>>, string]
>([
  ['a new lease on its interface', {}, '', { eth0: ['fe80::1', '10.0.0.9'] }, '10.0.0.9:2377'],
  ['a second address beside its own', {}, '', { eth0: ['10.0.0.9', '10.0.0.1'] }, '10.0.0.1:2377'],
  ['no lease at the moment', {}, '', { eth0: [] }, '10.0.0.1:2377'],
  ['another interface only', {}, '', { eth1: ['10.0.0.9'] }, '10.0.0.1:2377'],
  [
    'an address that was never on an interface',
    { advertiseAddr: '203.0.113.5:2377', advertiseLink: '' },
    '',
    { eth0: ['10.0.0.9'] },
    '203.0.113.5:2377',
  ],
  [
    'a new IPv6 address beside an IPv4 one',
    { advertiseAddr: '[fd00::1]:2377' },
    '',
    { eth0: ['10.0.0.1', 'fe80::1', 'fd00::9'] },
    '[fd00::9]:2377',
  ],
  ['a setting with a new address', {}, '10.0.0.9', { eth0: ['10.0.0.1'] }, '10.0.0.9:2377'],
  ['a setting with a port', {}, '10.0.0.9:99', { eth0: ['10.0.0.9'] }, '10.0.0.9:99'],
  ['a setting that names an interface', {}, 'eth1', { eth1: ['10.0.1.9'] }, '10.0.1.9:2377'],
  ['a setting that names one without address', {}, 'eth1', { eth1: [] }, '10.0.0.1:2377'],
  [
    'a setting that init has overridden',
    { overriddenSetting: '10.0.1.9' },
    '10.0.1.9',
    { eth0: ['10.0.0.1'], eth1: ['10.0.1.9'] },
    '10.0.0.1:2377',
  ],
  [
    'a setting that has changed since init overrode it',
    { overriddenSetting: '10.0.1.8' },
    '10.0.1.9',
    { eth0: ['10.0.0.1'], eth1: ['10.0.1.9'] },
    '10.0.1.9:2377',
  ],
])('%s', (_, record, setting, interfaces, expected) => {
  const before = { ...RECORD, ...record }

  const after = { ...before, ...findRelocation(before, setting, links(interfaces)) }

  expect(after.advertiseAddr).toBe(expected)
  expect(findRelocation(after, setting, links(interfaces))).toBeUndefined()
})

test('other listeners on the old address move too', () => {
  const bound = { listenAddr: '10.0.0.1:2377', raftListenAddr: '10.0.0.1:7946' }
  const record = { ...RECORD, ...bound, dataPathAddr: '10.0.0.1' }

  expect(findRelocation(record, '', links({ eth0: ['10.0.0.9'] }))).toEqual({
    advertiseAddr: '10.0.0.9:2377',
    advertiseLink: 'eth0',
    dataPathAddr: '10.0.0.9',
    listenAddr: '10.0.0.9:2377',
    raftListenAddr: '10.0.0.9:7946',
  })
})

test.each([
  ['keeps an address that it still has', ['10.0.0.1', '10.0.0.9'], '10.0.0.1:2377'],
  ['uses its setting if the address is gone', ['10.0.0.9'], '10.0.0.9:2377'],
])('an upgraded node %s', (_, eth0, expected) => {
  const after = { ...RELEASED, ...findRelocation(RELEASED, '10.0.0.9', links({ eth0 })) }

  expect(after.advertiseAddr).toBe(expected)
  expect(findRelocation(after, '10.0.0.9', links({ eth0 }))).toBeUndefined()
})
