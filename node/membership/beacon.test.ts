/** Tests where beacons are sent, and which beacons a node believes. */
import { expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { findLan, formatBeacon, parseBeacon } from './beacon.ts'

function info(cidr: string, internal = false) {
  const [address = ''] = cidr.split('/')
  return { address, cidr, internal, family: 'IPv4' as const, netmask: '', mac: '' }
}

const INTERFACES = {
  lo: [info('127.0.0.1/8', true)],
  eth0: [info('192.0.2.130/25'), info('2001:db8::5/64')],
  eth1: [info('198.51.100.7/32')],
}

test.each([
  ['192.0.2.130', '192.0.2.255'],
  ['2001:DB8:0::5', 'ff02::1%eth0'],
  ['198.51.100.7', undefined],
  ['127.0.0.1', undefined],
  ['203.0.113.9', undefined],
  ['manager.example', undefined],
])('a node with the address %s broadcasts to %s', (host, broadcast) => {
  expect(findLan(host, INTERFACES)?.broadcast).toBe(broadcast)
})

test.each([
  ['192.0.2.130', '192.0.2.131:2377'],
  ['2001:db8::5', '[2001:db8::6]:3377'],
])('a node at %s believes the beacon of a manager at %s', (host, addr) => {
  const lan = defined(findLan(host, INTERFACES), 'the host has a network')

  expect(parseBeacon(formatBeacon('ours', addr), 'ours', lan)).toBe(addr)
})

test.each([
  ['of another cluster', formatBeacon('theirs', '192.0.2.131:2377')],
  ['with an address in another subnet', formatBeacon('ours', '192.0.2.1:2377')],
  ['with a host name', formatBeacon('ours', 'manager.example:2377')],
  ['without a port', formatBeacon('ours', '192.0.2.131')],
  ['with port 0', formatBeacon('ours', '192.0.2.131:0')],
  ['with too high a port', formatBeacon('ours', '192.0.2.131:65536')],
  ['that is empty', ''],
])('a beacon %s is ignored', (_name, text) => {
  const lan = defined(findLan('192.0.2.130', INTERFACES), 'the host has a network')

  expect(parseBeacon(text, 'ours', lan)).toBeUndefined()
})
